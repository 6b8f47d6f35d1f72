//! Secrets from the standard input.

use anyhow::Result;
use rustix::termios::{LocalModes, OptionalActions, isatty, tcgetattr, tcsetattr};
use std::io::{self, BufRead};

/// A line that isn't shown while it is typed.
pub fn hidden_line() -> Result<Option<String>> {
    let input = io::stdin();
    let shown = if isatty(&input) { tcgetattr(&input).ok() } else { None };
    if let Some(shown) = &shown {
        let mut hidden = shown.clone();
        hidden.local_modes.remove(LocalModes::ECHO);
        tcsetattr(&input, OptionalActions::Now, &hidden)?;
    }
    let mut line = String::new();
    let read = input.lock().read_line(&mut line);
    if let Some(shown) = &shown {
        tcsetattr(&input, OptionalActions::Now, shown)?;
    }
    Ok((read? > 0).then_some(line))
}
