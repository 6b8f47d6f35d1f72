//! Starts and stops the process of the fault controller.

use super::ledger;
use crate::hosts::Place;
use crate::processes::AGENT_PID;
use crate::region::create_folder;
use crate::{Region, admin_key, pid_file};
use anyhow::{Context, Result};
use rustix::process::{Pid, Signal};
use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::time::{Duration, Instant};

pub const SUBCOMMAND: &str = "fault-controller";
const EXIT_TIMEOUT: Duration = Duration::from_secs(5);

fn pid_path(region: &Region) -> PathBuf {
    ledger::folder(region).join("controller.pid")
}

pub fn is_running(region: &Region) -> bool {
    pid_file::running(&pid_path(region)).is_some()
}

pub fn is_current_process(region: &Region) -> bool {
    let recorded = fs::read_to_string(pid_path(region)).unwrap_or_default();
    recorded.split(' ').next() == Some(&std::process::id().to_string())
}

/// Returns the temporary settings of nodes in the contents of `/proc/PID/environ`.
fn node_settings(environment: &[u8]) -> &[u8] {
    let mut variables = environment.split(|byte| *byte == 0);
    variables.find_map(|variable| variable.strip_prefix(b"BREAKWATER_NODE_SETTINGS=")).unwrap_or_default()
}

/// Starts the controller unless it is running with this program and these temporary settings. Another one would start
/// hosts with its own settings.
pub fn start(region: &Region) -> Result<()> {
    let program = std::env::current_exe()?;
    let identify = |path: &std::path::Path| fs::metadata(path).ok().map(|file| (file.dev(), file.ino()));
    let running = pid_file::running(&pid_path(region));
    let environment = |pid: u32| fs::read(format!("/proc/{pid}/environ")).unwrap_or_default();
    let is_current = |pid: u32| {
        identify(format!("/proc/{pid}/exe").as_ref()) == identify(&program)
            && node_settings(&environment(pid)) == node_settings(&environment(std::process::id()))
    };
    if running.is_some_and(is_current) {
        return Ok(());
    }
    stop(region);
    create_folder(&ledger::folder(region))?;
    let log = File::create(ledger::folder(region).join("controller.log"))?;
    let regions = region.root.parent().context("the region's folder has no parent")?;
    let name = region.root.file_name().context("the region's folder has no name")?;
    let mut command = pid_file::command(program.as_os_str());
    command.arg(SUBCOMMAND).arg("--root").arg(regions).arg("--name").arg(name);
    command.args((region.place == Place::Containers).then_some("--docker"));
    for variable in admin_key::VARIABLES {
        command.env_remove(variable);
    }
    command.stdout(log.try_clone()?).stderr(log).current_dir("/");
    let agent = |host: &crate::Host| pid_file::running(&host.dir(&region.root).join("run").join(AGENT_PID));
    pid_file::start(command, &pid_path(region), region.hosts.iter().find_map(agent))
}

/// Hosts that it has started keep running. Whatever it was doing is in the ledger, and the next controller repeats it.
pub fn stop(region: &Region) {
    let Some(pid) = pid_file::running(&pid_path(region)) else { return };
    if let Some(pid) = i32::try_from(pid).ok().and_then(Pid::from_raw) {
        let _ = rustix::process::kill_process(pid, Signal::KILL);
    }
    let deadline = Instant::now() + EXIT_TIMEOUT;
    while pid_file::running(&pid_path(region)).is_some() && Instant::now() < deadline {
        std::thread::sleep(Duration::from_millis(5));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_settings_of_nodes_distinguish_two_environments() {
        assert_eq!(node_settings(b"HOME=/a\0BREAKWATER_NODE_SETTINGS=log = 1\0A=b\0"), b"log = 1");
        assert_eq!(node_settings(b"BREAKWATER_NODE_SETTINGS=\0"), node_settings(b"A=BREAKWATER_NODE_SETTINGS=1\0"));
    }
}
