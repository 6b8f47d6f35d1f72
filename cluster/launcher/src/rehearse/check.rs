//! Runs the user's own check once.

use super::load::{MESSAGE_BYTES_MAX, ProbeResult};
use crate::admin_key;
use crate::environment::ClientEnvironment;
use breakwater_rehearsal_report::ErrorKind;
use rustix::process::{Pid, Signal};
use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe;

/// A process that has left the group may hold the pipe open.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(200);

pub struct Check {
    pub program: OsString,
    pub arguments: Vec<OsString>,
    pub environment: Arc<ClientEnvironment>,
}

/// A command that uses the account which is being rehearsed.
pub fn command_in(environment: &ClientEnvironment, program: &OsStr) -> Command {
    let mut command = Command::new(program);
    environment.apply(&mut command);
    for name in admin_key::VARIABLES {
        command.env_remove(name);
    }
    command
}

/// Kills what a check has left running, also if its future is dropped.
struct ProcessGroup(Option<Pid>);

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        if let Some(id) = self.0 {
            let _ = rustix::process::kill_process_group(id, Signal::KILL);
        }
    }
}

/// Reads until the pipe closes, and retains the end of the output.
async fn read_tail(pipe: &mut pipe::Receiver, tail: &mut Vec<u8>) {
    let mut buffer = vec![0; 4 * MESSAGE_BYTES_MAX];
    while let Ok(length @ 1..) = pipe.read(&mut buffer).await {
        tail.extend_from_slice(&buffer[..length]);
        tail.drain(..tail.len().saturating_sub(MESSAGE_BYTES_MAX));
    }
}

impl Check {
    pub async fn run(&self, key: &str) -> ProbeResult {
        match self.output(key).await {
            Ok((status, _)) if status.success() => Ok(()),
            Ok((status, output)) => {
                Err((status.code().map_or(ErrorKind::Signal(status.signal().unwrap_or(0)), ErrorKind::Exit), output))
            }
            Err(error) => Err((ErrorKind::NotStarted, error.to_string().into_bytes())),
        }
    }

    async fn output(&self, key: &str) -> io::Result<(ExitStatus, Vec<u8>)> {
        let (reader, writer) = io::pipe()?;
        let mut pipe = pipe::Receiver::from_owned_fd(reader.into())?;
        let mut command = command_in(&self.environment, &self.program);
        command.args(&self.arguments).env("BREAKWATER_KEY", key).process_group(0);
        command.stdin(Stdio::null()).stdout(writer.try_clone()?).stderr(writer);
        let mut child = tokio::process::Command::from(command).kill_on_drop(true).spawn()?;
        let group = ProcessGroup(child.id().and_then(|id| Pid::from_raw(id.cast_signed())));
        let mut tail = Vec::new();
        let status = tokio::select! {
            status = child.wait() => status?,
            () = read_tail(&mut pipe, &mut tail) => child.wait().await?,
        };
        drop(group);
        let _ = tokio::time::timeout(DRAIN_TIMEOUT, read_tail(&mut pipe, &mut tail)).await;
        Ok((status, tail))
    }
}
