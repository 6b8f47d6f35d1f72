//! The terminal on standard input.

use breakwater_commands_contract::sessions::{Terminal, WindowSize};
use rustix::stdio::stdin;
use rustix::termios::{OptionalActions, Termios, tcgetattr, tcgetwinsize, tcsetattr};
use std::io;

const NAME_BYTES_MAX: usize = 128;

/// Returns None if standard input isn't a terminal.
pub fn size() -> Option<WindowSize> {
    tcgetwinsize(stdin()).ok().map(|size| WindowSize { rows: size.ws_row, columns: size.ws_col })
}

/// Returns None if standard input isn't a terminal.
pub fn describe() -> Option<Terminal> {
    let name = std::env::var("TERM").ok().filter(|name| (1..=NAME_BYTES_MAX).contains(&name.len()));
    Some(Terminal { size: size()?, name: name.unwrap_or_else(|| "dumb".to_owned()) })
}

/// While it exists, every key is passed on as it is, Ctrl-C too.
pub struct RawMode {
    previous: Termios,
}

impl RawMode {
    pub fn enter() -> io::Result<RawMode> {
        let previous = tcgetattr(stdin())?;
        let mut raw = previous.clone();
        raw.make_raw();
        tcsetattr(stdin(), OptionalActions::Now, &raw)?;
        Ok(RawMode { previous })
    }
}

impl Drop for RawMode {
    fn drop(&mut self) {
        // This fails only if the terminal is gone.
        let _ = tcsetattr(stdin(), OptionalActions::Now, &self.previous);
    }
}
