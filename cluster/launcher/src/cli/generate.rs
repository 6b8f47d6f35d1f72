//! `breakwater generate`.

use super::Cli;
use anyhow::{Context, Result};
use clap::{Args, CommandFactory};
use clap_complete::Shell;
use std::fs;
use std::path::{Path, PathBuf};

/// The completion file of each shell, relative to the data folder.
const COMPLETIONS: [(Shell, &str); 3] = [
    (Shell::Bash, "bash-completion/completions/breakwater"),
    (Shell::Zsh, "zsh/site-functions/_breakwater"),
    (Shell::Fish, "fish/vendor_completions.d/breakwater.fish"),
];

#[derive(Args)]
pub struct Generate {
    /// Data folder, such as ~/.local/share. Files are written to man/man1 and to the completion folders of bash, zsh
    /// and fish.
    folder: PathBuf,
}

impl Generate {
    pub fn run(&self) -> Result<()> {
        write(&self.folder).with_context(|| format!("can't write to {}", self.folder.display()))
    }
}

fn write(folder: &Path) -> Result<()> {
    let pages = folder.join("man/man1");
    fs::create_dir_all(&pages)?;
    clap_mangen::generate_to(Cli::command(), pages)?;
    for (shell, name) in COMPLETIONS {
        let path = folder.join(name);
        fs::create_dir_all(path.parent().unwrap_or(folder))?;
        clap_complete::generate(shell, &mut Cli::command(), "breakwater", &mut fs::File::create(path)?);
    }
    Ok(())
}
