//! Formats the commands that messages suggest to the user.

use crate::data_folder::default_root;
use std::path::Path;

/// The scripts of a checkout set this to their folder, so that hints show `scripts/status` instead of `breakwater
/// status`.
pub const SCRIPTS: &str = "BREAKWATER_SCRIPTS";

/// Suggests commands for one region.
#[derive(Clone, Debug)]
pub struct Hints {
    /// `breakwater `, or the folder of the scripts.
    program: String,
    /// The options that select the region, unless it is the default one.
    options: String,
}

impl Hints {
    /// `root` is the region's folder.
    pub fn new(root: &Path, name: &str, docker: bool) -> Hints {
        let scripts = std::env::var(SCRIPTS).ok().filter(|folder| !folder.is_empty());
        let program = scripts.map_or("breakwater ".to_owned(), |folder| format!("{folder}/"));
        let mut options = String::new();
        if name != "breakwater" {
            options.push_str(&format!(" --name {name}"));
        }
        if let Some(regions) = root.parent().filter(|regions| default_root().as_deref() != Some(regions)) {
            let path = regions.display().to_string();
            let is_plain = path.chars().all(|c| c.is_alphanumeric() || "/._-+".contains(c));
            options.push_str(&if is_plain { format!(" --root {path}") } else { format!(" --root '{path}'") });
        }
        if docker {
            options.push_str(" --docker");
        }
        Hints { program, options }
    }

    /// Formats a command for a line of its own. `words` are a subcommand and its arguments, such as `chaos kill az-b`.
    pub fn line(&self, words: &str) -> String {
        format!("{}{words}{}", self.program, self.options)
    }

    /// Formats a command in backquotes, for use within a sentence.
    pub fn command(&self, words: &str) -> String {
        format!("`{}`", self.line(words))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_suggested_command_names_its_region() {
        let hints = Hints::new(Path::new("/srv/regions/second"), "second", true);
        let command = hints.line("chaos start az-b");
        assert!(command.ends_with("chaos start az-b --name second --root /srv/regions --docker"), "{command}");
        let root = default_root().unwrap().join("breakwater");
        let command = Hints::new(&root, "breakwater", false).line("status");
        assert!(command.ends_with("status"), "{command}");
    }
}
