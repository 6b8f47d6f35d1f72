//! A PostgreSQL server's processes.

use crate::session::SOCKETS;
use breakwater_handover::Preload;
use breakwater_supervisor::Programs;
use rustix::process::{Pid, Signal, kill_process};
use std::fs::{self, File};
use std::net::{SocketAddr, SocketAddrV4};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use tokio::process::Child;

/// A fast stop may wait for a standby that isn't there.
const STOP_MAX: Duration = Duration::from_secs(6);
const QUIT_MAX: Duration = Duration::from_secs(2);

pub struct Server {
    child: Child,
    pid: u32,
}

fn send(pid: u32, signal: Signal) {
    let pid = i32::try_from(pid).ok().and_then(Pid::from_raw);
    // It may have ended just now.
    let _ = pid.map(|pid| kill_process(pid, signal));
}

fn children(of: u32) -> Vec<u32> {
    let parent = |pid: u32| -> Option<u32> {
        let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
        stat.rsplit_once(')')?.1.split_whitespace().nth(1)?.parse().ok()
    };
    let all = fs::read_dir("/proc").into_iter().flatten().flatten();
    let pids = all.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    pids.filter(|pid| parent(*pid) == Some(of)).collect()
}

/// Ends a server with all of its sessions at once: alone, its first process would leave them, and they would go on writing.
fn kill(pid: u32) {
    send(pid, Signal::STOP);
    children(pid).into_iter().for_each(|child| send(child, Signal::KILL));
    send(pid, Signal::KILL);
}

/// What a server leaves that was ended by force. Another process may have its number by now.
pub fn clean(folder: &Path, port: u16) {
    let noted = fs::read_to_string(folder.join("postmaster.pid")).unwrap_or_default();
    if let Some(pid) = noted.lines().next().and_then(|pid| pid.trim().parse::<u32>().ok()) {
        let name = fs::read_to_string(format!("/proc/{pid}/comm")).unwrap_or_default();
        // A server works in its folder, whatever its mount namespace calls that. One that has ended works nowhere.
        let place = |path: &Path| fs::metadata(path).map(|found| (found.dev(), found.ino())).ok();
        let works_in = format!("/proc/{pid}/cwd");
        let is_ours = || place(Path::new(&works_in)).is_some_and(|at| Some(at) == place(folder));
        if name.trim() == "postgres" && is_ours() {
            kill(pid);
            while is_ours() {
                std::thread::sleep(Duration::from_millis(5));
            }
        }
    }
    let socket = format!("{SOCKETS}/.s.PGSQL.{port}");
    for file in ["postmaster.pid".to_owned(), format!("{socket}.lock"), socket] {
        let _ = fs::remove_file(folder.join(file));
    }
}

impl Server {
    /// `address`: where it is found. What connects there from this host may hand it its clients' connections instead.
    pub fn start(
        programs: &Programs,
        folder: &Path,
        address: Option<SocketAddr>,
        log: &Path,
    ) -> Result<Server, String> {
        let failed = |e: std::io::Error| format!("postgres can't be started: {e}");
        let output = File::options().create(true).append(true).open(log).map_err(failed)?;
        let (mut command, here) = programs.server(folder, "postgres", |_| match address {
            Some(SocketAddr::V4(server)) => Some(Preload {
                place: SocketAddrV4::new(Preload::NOWHERE, server.port()),
                server,
                name: breakwater_handover::name(server.into()),
                lease: None,
            }),
            _ => None,
        });
        command.args(["-D", &here]).stdin(Stdio::null()).current_dir("/").env("LC_ALL", "C");
        command.stdout(output.try_clone().map_err(failed)?).stderr(output);
        let child = command.spawn().map_err(failed)?;
        let pid = child.id().ok_or("postgres ended at once")?;
        Ok(Server { child, pid })
    }

    pub fn runs(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(None))
    }

    /// The title of the process that replays the log, which names the segment that it has reached.
    pub fn recovery_title(&self) -> Option<String> {
        let titles =
            children(self.pid).into_iter().filter_map(|pid| fs::read_to_string(format!("/proc/{pid}/cmdline")).ok());
        let mut startup = titles.filter(|title| title.starts_with("postgres: startup"));
        // The words before the segment alternate while it waits.
        startup.next()?.split(['\0', ' ']).rfind(|word| !word.is_empty()).map(str::to_owned)
    }

    pub fn reload(&self) {
        send(self.pid, Signal::HUP);
    }

    /// In order, within a bound; then by force.
    pub async fn stop(mut self) {
        for (signal, limit) in [(Signal::INT, STOP_MAX), (Signal::QUIT, QUIT_MAX)] {
            send(self.pid, signal);
            if tokio::time::timeout(limit, self.child.wait()).await.is_ok() {
                return;
            }
        }
        self.kill().await;
    }

    pub async fn kill(mut self) {
        kill(self.pid);
        let _ = self.child.wait().await;
    }
}
