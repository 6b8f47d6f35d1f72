//! Reads secrets from standard input.

use anyhow::Result;
use rustix::termios::{LocalModes, OptionalActions, isatty, tcgetattr, tcsetattr};
use std::io::{self, BufRead};

/// Reads a line without echoing it to the terminal.
pub fn hidden_line() -> Result<Option<String>> {
    let input = io::stdin();
    let original = if isatty(&input) { tcgetattr(&input).ok() } else { None };
    if let Some(original) = &original {
        let mut hidden = original.clone();
        hidden.local_modes.remove(LocalModes::ECHO);
        tcsetattr(&input, OptionalActions::Now, &hidden)?;
    }
    let mut line = String::new();
    let read = input.lock().read_line(&mut line);
    if let Some(original) = &original {
        tcsetattr(&input, OptionalActions::Now, original)?;
    }
    Ok((read? > 0).then_some(line))
}
