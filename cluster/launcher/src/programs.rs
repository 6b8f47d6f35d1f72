//! Locates the programs that hosts run.

use crate::Host;
use anyhow::{Context, Result, bail};
use std::path::{Path, PathBuf};

/// The program that runs on every host.
pub(crate) const AGENT: &str = "host-agent";

/// Where packages put the hosts' programs, relative to the parent of this executable's folder: the Debian package and the
/// tar archive, an installed wheel, and an unpacked wheel, to which uv may link.
const PACKAGED_FOLDERS: [&str; 3] = ["lib/breakwater", "libexec/breakwater", "data/libexec/breakwater"];

/// Returns the folder of the hosts' programs: that of this executable, or the one where its package has them.
pub fn find_programs() -> Result<PathBuf> {
    // Symbolic links, such as those of pipx, are already resolved.
    let own = std::env::current_exe()?;
    let own = own.parent().context("this program has no folder")?;
    let packaged = PACKAGED_FOLDERS.iter().filter_map(|folder| Some(own.parent()?.join(folder)));
    let mut folders = std::iter::once(own.to_owned()).chain(packaged);
    Ok(folders.find(|folder| folder.join(AGENT).is_file()).unwrap_or_else(|| own.to_owned()))
}

/// Whether a program is in the user's `PATH`.
pub(crate) fn is_installed(program: &str) -> bool {
    std::env::var_os("PATH").is_some_and(|path| std::env::split_paths(&path).any(|dir| dir.join(program).is_file()))
}

/// Fails if the hosts' programs are not installed.
pub(crate) fn must_be_there(folder: &Path) -> Result<()> {
    if !folder.join(AGENT).is_file() {
        bail!(
            "{AGENT} is missing in {}: the wheel, the Debian package, `cargo install --git URL breakwater`, or scripts/up \
             in a checkout installs it",
            folder.display()
        );
    }
    Ok(())
}

/// Fails if the program of one of these hosts is missing, so that an upgrade stops no host that it can't start.
pub(crate) fn all_must_be_there(folder: &Path, hosts: &[Host]) -> Result<()> {
    must_be_there(folder)?;
    match hosts.iter().map(|host| host.kind.binary()).find(|program| !folder.join(program).is_file()) {
        Some(program) => bail!("{program} is missing in {}", folder.display()),
        None => Ok(()),
    }
}
