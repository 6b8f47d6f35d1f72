//! A server's process, and its socket. The folder may have a longer name than a socket's can be: it is opened first, and named by its
//! number.

use crate::redis::SOCKET;
use breakwater_handover::Preload;
use breakwater_supervisor::Programs;
use std::fs::File;
use std::net::SocketAddr;
use std::os::fd::AsRawFd;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use tokio::net::UnixStream;
use tokio::process::{Child, Command};
use tokio::time::Instant;

/// The file of its lease, in its folder.
pub const LEASE: &str = "lease";
const START: Duration = Duration::from_secs(30);
const STOP: Duration = Duration::from_secs(20);
const LOOK: Duration = Duration::from_millis(5);

/// Connects to a server's socket in its folder.
pub async fn dial(folder: &Path, socket: &str) -> std::io::Result<UnixStream> {
    let held = File::open(folder)?;
    UnixStream::connect(format!("/proc/self/fd/{}/{socket}", held.as_raw_fd())).await
}

/// Under which name the server takes connections that were made to its member's address.
pub fn engine(address: SocketAddr) -> String {
    format!("{}/server", breakwater_handover::name(address))
}

/// Why a server didn't start.
pub struct StartError {
    /// None where it didn't exit by itself.
    pub exit_code: Option<i32>,
    message: String,
}

impl From<StartError> for String {
    fn from(error: StartError) -> String {
        error.message
    }
}

/// Ends with this process: nobody would say any more whether it may go on.
pub struct Server {
    child: Child,
}

impl Server {
    /// Returns when it takes connections. `arguments` are given how the folder is named.
    pub async fn start(
        programs: &Programs,
        folder: &Path,
        program: &str,
        arguments: impl FnOnce(&str) -> Vec<String>,
        socket: &str,
        log: &Path,
    ) -> Result<Server, StartError> {
        let (mut command, here) = programs.command(folder, program);
        command.args(arguments(&here));
        Server::launch(command, folder, program, socket, log).await
    }

    /// Starts Redis so that it takes the connections that were made to `address` ([`engine`]); where it can't, without.
    pub async fn start_redis(
        programs: &Programs,
        folder: &Path,
        address: SocketAddr,
        log: &Path,
    ) -> Result<Server, StartError> {
        let program = "redis-server";
        let config = |here: &str| format!("{here}/{}", crate::redis::CONFIG);
        if let SocketAddr::V4(place) = address {
            let (mut command, here) = programs.server(folder, program, |here| {
                Some(Preload { place, server: place, name: engine(address), lease: Some(format!("{here}/{LEASE}")) })
            });
            // The port is this member's own already: without the library Redis can't have it, and doesn't start.
            command.args([&config(&here), "--port", &address.port().to_string()]);
            match Server::launch(command, folder, program, SOCKET, log).await {
                Ok(server) => return Ok(server),
                Err(e) => tracing::warn!(
                    why = e.message,
                    "Redis is started again, and has its clients' connections forwarded"
                ),
            }
        }
        Server::start(programs, folder, program, |here| vec![config(here)], SOCKET, log).await
    }

    async fn launch(
        mut command: Command,
        folder: &Path,
        program: &str,
        socket: &str,
        log: &Path,
    ) -> Result<Server, StartError> {
        let failed =
            |e: std::io::Error| StartError { exit_code: None, message: format!("{program} can't be started: {e}") };
        let _ = std::fs::remove_file(folder.join(socket));
        let output = File::options().create(true).append(true).open(log).map_err(failed)?;
        command.stdin(Stdio::null()).current_dir(folder).env("LC_ALL", "C");
        // A member's task that panics is restarted, and needs the server's ports.
        command.kill_on_drop(true);
        command.stdout(output.try_clone().map_err(failed)?).stderr(output);
        let mut server = Server { child: command.spawn().map_err(failed)? };
        let limit = Instant::now() + START;
        while dial(folder, socket).await.is_err() {
            if !server.runs() || Instant::now() > limit {
                let exit_code = server.child.try_wait().ok().flatten().and_then(|status| status.code());
                server.kill().await;
                return Err(StartError {
                    exit_code,
                    message: format!("{program} doesn't start: {} says why", log.display()),
                });
            }
            tokio::time::sleep(LOOK).await;
        }
        Ok(server)
    }

    pub fn runs(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(None))
    }

    /// After it was told to end. False where it had to be killed, or ended with an error: then it has saved nothing.
    pub async fn ended(mut self) -> bool {
        match tokio::time::timeout(STOP, self.child.wait()).await {
            Ok(ended) => ended.is_ok_and(|status| status.success()),
            Err(_) => {
                self.kill().await;
                false
            }
        }
    }

    pub async fn kill(mut self) {
        let _ = self.child.start_kill();
        let _ = self.child.wait().await;
    }
}
