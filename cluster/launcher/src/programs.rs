//! Where the programs of hosts are.

use crate::Host;
use anyhow::{Context, Result, bail};
use std::path::{Path, PathBuf};

/// Of each host, whatever else it runs.
pub(crate) const AGENT: &str = "host-agent";

/// The folder of the programs that hosts run: this one's own, or, where the Debian package has put them, `../lib/breakwater`.
pub fn find_programs() -> Result<PathBuf> {
    let own = std::env::current_exe()?;
    let own = own.parent().context("this program has no folder")?;
    let packaged = own.with_file_name("lib").join("breakwater");
    let is_there = |folder: &Path| folder.join(AGENT).is_file();
    Ok(if !is_there(own) && is_there(&packaged) { packaged } else { own.to_owned() })
}

/// Whether a program of others is among those that the user can run.
pub(crate) fn is_installed(program: &str) -> bool {
    std::env::var_os("PATH").is_some_and(|path| std::env::split_paths(&path).any(|dir| dir.join(program).is_file()))
}

/// An error where a region can't be started for want of them.
pub(crate) fn must_be_there(folder: &Path) -> Result<()> {
    if !folder.join(AGENT).is_file() {
        bail!(
            "{AGENT} is missing in {}: `cargo install --git URL breakwater`, the Debian package, or scripts/up in a checkout \
             brings it",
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
