//! Shows the logs of hosts.

use crate::Region;
use anyhow::{Context, Result, bail};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;

/// The number of existing lines to print from each file.
const LINES: &str = "40";

impl Region {
    /// The log files of one host, or of all.
    fn log_files(&self, host: Option<&str>) -> Result<Vec<PathBuf>> {
        let hosts = self.hosts.iter().filter(|h| host.is_none_or(|host| host == h.name.as_str()));
        let mut files = Vec::new();
        for host in hosts {
            let of_host = std::fs::read_dir(host.dir(&self.root).join("log")).into_iter().flatten().flatten();
            files.extend(of_host.map(|file| file.path()).filter(|path| path.extension().is_some_and(|e| e == "log")));
        }
        if files.is_empty() {
            let what = host.unwrap_or("hosts");
            bail!("there are no logs of {what}: {} lists the hosts", self.hints.command("status"));
        }
        files.sort_unstable();
        Ok(files)
    }

    /// Replaces this process with `tail`, which prints the last lines and, with `follow`, new ones.
    pub fn show_logs(&self, host: Option<&str>, follow: bool) -> Result<()> {
        let files = self.log_files(host)?;
        let mut tail = Command::new("tail");
        tail.args(["-n", LINES]).args(follow.then_some("-F")).args(files);
        Err(tail.exec()).context("failed to run tail")
    }
}
