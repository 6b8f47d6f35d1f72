//! The Procfile, which names the application's processes. The engine in an instance runs them.

use crate::{ConfigurationError, invalid};
use std::collections::BTreeSet;

/// A command may contain a secret, so errors name only its line.
pub fn check(text: &str) -> Result<(), ConfigurationError> {
    let mut names = BTreeSet::new();
    for (number, line) in (1..).zip(text.lines().map(str::trim)) {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let (name, command) = line.split_once(':').unwrap_or_default();
        let name = name.trim_end();
        let is_name = !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c));
        if !is_name || command.is_empty() {
            return invalid(format!("Line {number} of the Procfile doesn't have the form 'name: command'."));
        }
        if !names.insert(name) {
            return invalid(format!("Line {number} of the Procfile repeats the name of a process."));
        }
    }
    if names.contains("web") { Ok(()) } else { invalid("The Procfile has no process named 'web'.") }
}
