//! A server's process and its socket. The folder's path may be too long for a socket address, so the folder is opened
//! first and addressed by its descriptor.

use crate::error::CacheError;
use crate::installed::Package;
use crate::redis::SOCKET;
use breakwater_handover::Preload;
use breakwater_supervisor::{Programs, SupervisorError, Timeout};
use std::fs::File;
use std::net::SocketAddr;
use std::os::fd::AsRawFd;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use tokio::net::UnixStream;
use tokio::process::{Child, Command};

/// The name of the lease file in the server's folder.
pub const LEASE_FILE: &str = "lease";
/// How long a server may make no progress while it starts, and while it saves its data and stops.
const START_TIMEOUT: Duration = Duration::from_secs(30);
const STOP_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Connects to a server's socket in its folder.
pub async fn dial(folder: &Path, socket: &str) -> std::io::Result<UnixStream> {
    let opened_folder = File::open(folder)?;
    UnixStream::connect(format!("/proc/self/fd/{}/{socket}", opened_folder.as_raw_fd())).await
}

/// The name under which the server receives the connections that were made to its member's address.
pub fn receiver_name(address: SocketAddr) -> String {
    format!("{}/server", breakwater_handover::name(address))
}

/// A server process. It is killed when this process exits, because nothing would enforce its lease any more.
pub struct Server {
    child: Child,
}

impl Server {
    /// Starts a server, and returns when it accepts connections. `arguments` receives the path under which it sees
    /// `folder`.
    pub async fn start(
        programs: &Programs,
        folder: &Path,
        program: &str,
        arguments: impl FnOnce(&str) -> Vec<String>,
        socket: &str,
        log: &Path,
    ) -> Result<Server, CacheError> {
        let (mut command, visible_dir) = programs.command(folder, program);
        command.args(arguments(&visible_dir));
        Server::launch(command, folder, program, socket, log, None).await
    }

    /// Starts Redis so that it receives the connections that were made to `address` ([`receiver_name`]). If that fails,
    /// starts it without handover. `input` becomes its standard input.
    pub async fn start_redis(
        package: &Package,
        folder: &Path,
        address: SocketAddr,
        log: &Path,
        input: Option<&File>,
    ) -> Result<Server, CacheError> {
        let (programs, program) = (&package.programs, package.program);
        let config = |visible_dir: &str| format!("{visible_dir}/{}", crate::redis::CONFIG);
        if let SocketAddr::V4(server) = address {
            let (mut command, visible_dir) = programs.server(folder, program, |visible_dir| {
                Some(Preload {
                    bind_address: server,
                    server,
                    name: receiver_name(address),
                    lease: Some(format!("{visible_dir}/{LEASE_FILE}")),
                })
            });
            // The proxy already listens on this port, so Redis fails to start unless the library intercepts its `bind`.
            command.args([&config(&visible_dir), "--port", &address.port().to_string()]);
            match Server::launch(command, folder, program, SOCKET, log, input).await {
                Ok(server) => return Ok(server),
                Err(e) => tracing::warn!(
                    error = %e,
                    "failed to start Redis with connection handover, retrying without it"
                ),
            }
        }
        let (mut command, visible_dir) = programs.command(folder, program);
        command.arg(config(&visible_dir));
        Server::launch(command, folder, program, SOCKET, log, input).await
    }

    async fn launch(
        mut command: Command,
        folder: &Path,
        program: &str,
        socket: &str,
        log: &Path,
        input: Option<&File>,
    ) -> Result<Server, CacheError> {
        let failed = |source| SupervisorError::ProgramIo { program: program.to_owned(), source };
        let _ = std::fs::remove_file(folder.join(socket));
        let output = File::options().create(true).append(true).open(log).map_err(failed)?;
        let input = input.map(File::try_clone).transpose().map_err(failed)?;
        command.stdin(input.map_or_else(Stdio::null, Stdio::from)).current_dir(folder).env("LC_ALL", "C");
        // Redis logs the local time without its zone.
        command.env("TZ", "UTC");
        // A member's task that panics is restarted, and needs the server's ports.
        command.kill_on_drop(true);
        command.stdout(output.try_clone().map_err(failed)?).stderr(output);
        let mut server = Server { child: command.spawn().map_err(failed)? };
        let mut timeout = Timeout::for_progress(START_TIMEOUT, server.pid());
        while dial(folder, socket).await.is_err() {
            if !server.is_running() || timeout.has_expired() {
                let exit_code = server.child.try_wait().ok().flatten().and_then(|status| status.code());
                server.kill().await;
                return Err(CacheError::StartFailed { program: program.to_owned(), exit_code, log: log.to_owned() });
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(server)
    }

    /// Returns None if the server has exited.
    pub fn pid(&self) -> Option<u32> {
        self.child.id()
    }

    pub fn is_running(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(None))
    }

    /// Waits for the exit after a shutdown command. Returns false if the server failed or had to be killed, in which
    /// case it saved nothing.
    pub async fn wait_for_exit(mut self) -> bool {
        match Timeout::for_progress(STOP_TIMEOUT, self.pid()).run(self.child.wait()).await {
            Some(result) => result.is_ok_and(|status| status.success()),
            None => {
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
