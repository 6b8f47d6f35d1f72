//! The agent's side of a [`runner`].

use super::entry::Outcome;
use super::journal::Log;
use super::{NodeType, runner};
use rustix::fs::{CWD, FileType, Mode, mknodat};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use tokio::io::{AsyncWriteExt, Interest};
use tokio::net::unix::pipe;
use tokio::process::Command;

/// The compute-node provides this program in every instance.
const AGENT_PROGRAM: &str = "/usr/lib/breakwater/ssm-agent";
/// Steps in an instance have their cgroups here. They are outside the agent's unit, so systemd leaves them running when
/// it stops the agent.
const CGROUPS: &str = "/sys/fs/cgroup/ssm-commands";
/// A host's agent has inherited the rest of its environment from the user who started the region.
const HOST_VARIABLES: [&str; 5] = ["PATH", "HOME", "USER", "LOGNAME", "LANG"];
/// These describe the agent's own unit.
const UNIT_VARIABLES: [&str; 3] = ["INVOCATION_ID", "JOURNAL_STREAM", "SYSTEMD_EXEC_PID"];

fn fifo(log: &Log) -> PathBuf {
    log.directory().join("runner.fifo")
}

fn cgroup(log: &Log) -> PathBuf {
    let entry = log.entry();
    Path::new(CGROUPS).join(format!("{}.{}", entry.order.command_id, entry.step_index()))
}

pub fn start(node_type: NodeType, log: &Log) -> io::Result<()> {
    if !fifo(log).exists() {
        mknodat(CWD, fifo(log), FileType::Fifo, Mode::RUSR | Mode::WUSR, 0)?;
    }
    // This is the running program even after an upgrade has replaced its file. In an instance it would be the loader.
    let mut command = Command::new(if node_type == NodeType::Host { "/proc/self/exe" } else { AGENT_PROGRAM });
    command.arg(runner::SUBCOMMAND).arg(std::path::absolute(log.directory())?);
    match node_type {
        NodeType::Host => {
            let variables = HOST_VARIABLES.into_iter().filter_map(|name| Some((name, std::env::var_os(name)?)));
            command.arg0("host-agent").env_clear().envs(variables);
        }
        NodeType::Instance => {
            command.arg(cgroup(log));
            for name in UNIT_VARIABLES {
                command.env_remove(name);
            }
        }
    }
    let input = File::options().read(true).write(true).open(fifo(log))?;
    let mut child = command.stdin(input).stdout(Stdio::null()).spawn()?;
    tokio::spawn(async move { child.wait().await });
    Ok(())
}

/// Waits until the step has no runner, whichever agent has started it. Returns None if it has left no result.
pub async fn collect(node_type: NodeType, log: &Log, cancelled: impl Future<Output = ()>) -> Option<Outcome> {
    // A FIFO without a reader can't be opened for writing, and is in error once its last reader has exited.
    if let Ok(mut fifo) = pipe::OpenOptions::new().open_sender(fifo(log)) {
        tokio::select! {
            _ = fifo.ready(Interest::ERROR) => {}
            () = cancelled => {
                if fifo.write_all(b".").await.is_ok() {
                    let _ = fifo.ready(Interest::ERROR).await;
                }
            }
        }
    }
    let outcome = fs::read(runner::outcome_file(log)).ok().and_then(|bytes| postcard::from_bytes(&bytes).ok());
    if node_type == NodeType::Instance && outcome.is_none() {
        // If only the runner was killed, nothing enforces the script's timeout any more.
        let _ = fs::write(cgroup(log).join("cgroup.kill"), "1");
    }
    outcome
}

/// Removes the cgroups of finished commands. Those in which a daemon still runs can't be removed.
pub fn remove_cgroups(is_active: impl Fn(&str) -> bool) {
    for path in fs::read_dir(CGROUPS).into_iter().flatten().flatten().map(|entry| entry.path()) {
        if path.is_dir() && !path.file_stem().is_some_and(|id| is_active(&id.to_string_lossy())) {
            let _ = fs::remove_dir(path);
        }
    }
}
