//! Writes to standard output.

use std::io::Write;

/// Like `println!`, but returns an error instead of panicking if the pipe is closed.
pub fn print(text: &str) -> std::io::Result<()> {
    let mut out = std::io::stdout().lock();
    writeln!(out, "{text}")?;
    out.flush()
}

/// Reports progress and ignores a closed pipe, so that `breakwater up | head` still starts the region.
pub fn say(text: &str) {
    let _ = print(text);
}

/// Reports one step of a command, indented.
pub fn step(text: &str) {
    say(&format!("  {text}"));
}
