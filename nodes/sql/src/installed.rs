//! The PostgreSQL versions that are installed on this host. PostgreSQL refuses to run as root, so a node that is root
//! runs it as the user `postgres`.

use crate::node::Host;
use breakwater_net::idle;
use breakwater_supervisor::{Programs, User};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

pub const USER: &str = "postgres";
/// These programs come in two packages, and a version counts only when both are installed.
const REQUIRED: [&str; 4] = ["postgres", "initdb", "pg_basebackup", "pg_rewind"];
const SCAN_INTERVAL: Duration = Duration::from_secs(1);

/// Extracts `15.18` from `postgres (PostgreSQL) 15.18 (Debian 15.18-0+deb12u1)`.
fn version_of(bin: &Path) -> Option<String> {
    let output = std::process::Command::new(bin.join("postgres")).arg("--version").output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    text.split_whitespace().nth(2).map(str::to_owned)
}

/// The versions under a folder such as Debian's `/usr/lib/postgresql`.
pub struct Installed {
    root: PathBuf,
    /// Cached by folder and modification time of the server program, so that each is run only once.
    versions: BTreeMap<(PathBuf, SystemTime), String>,
    has_warned: bool,
}

impl Installed {
    pub fn new(root: PathBuf) -> Self {
        Installed { root, versions: BTreeMap::new(), has_warned: false }
    }

    /// The programs that can be run now, by version.
    pub fn scan(&mut self) -> BTreeMap<String, Programs> {
        let bins = fs::read_dir(&self.root).into_iter().flatten().flatten().map(|folder| folder.path().join("bin"));
        let complete = bins.filter(|bin| REQUIRED.iter().all(|program| bin.join(program).exists()));
        let versions = complete.filter_map(|bin| {
            let modified = fs::metadata(bin.join("postgres")).and_then(|file| file.modified()).ok()?;
            let key = (bin, modified);
            let version = self.versions.get(&key).cloned().or_else(|| version_of(&key.0))?;
            Some((key, version))
        });
        self.versions = versions.collect();
        match User::to_run_as(USER) {
            Ok(user) => {
                let versions = self.versions.iter();
                versions.map(|((bin, _), version)| (version.clone(), Programs::new(bin.clone(), user))).collect()
            }
            Err(error) => {
                if !std::mem::replace(&mut self.has_warned, true) {
                    tracing::warn!(%error, "this host runs no databases until PostgreSQL is installed");
                }
                BTreeMap::new()
            }
        }
    }

    /// Picks up versions that are installed or upgraded while the node runs.
    pub async fn watch(mut self, host: Arc<Host>) {
        loop {
            tokio::time::sleep(idle::aligned(SCAN_INTERVAL)).await;
            let Ok((found, installed)) = tokio::task::spawn_blocking(move || (self.scan(), self)).await else { return };
            self = installed;
            let mut programs = host.programs.lock();
            // Missing versions aren't removed: a package upgrade hides one briefly, and its servers still need
            // supervision.
            for (version, new) in found {
                if !programs.contains_key(&version) {
                    tracing::info!(version, "found a newly installed PostgreSQL");
                    programs.retain(|_, old| old.bin() != new.bin());
                    programs.insert(version, new);
                }
            }
        }
    }
}
