//! Starts, finds and stops the HAProxy processes of a node. The files of each are named after its generation.

use super::runtime::Runtime;
use super::{access_logs, config};
use crate::sandbox::{
    OWN_PROGRAM, Sandbox, find_program, open_process, read_pid_file, watch_readable, write_own_pid_file,
};
use anyhow::{Context, Result, bail, ensure};
use breakwater_balancer_contract::routes::NodeSockets;
use breakwater_handover::{Preload, SOCKET_VARIABLE};
use breakwater_requirements::{has_trials, is_older, programs};
use parking_lot::Mutex;
use rustix::process::{Signal, pidfd_send_signal};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use std::fs::{self, File};
use std::io::Write;
use std::net::TcpListener;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, SystemTime};
use tokio::io::unix::AsyncFd;

/// The first argument of the program when it runs [`run_step`].
pub const STEP: &str = "balancer";
/// The mount point of the node's network namespace.
pub const NAMESPACE_FILE: &str = "network";
const START_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(10);
const ERROR_CHARACTERS_MAX: usize = 500;

/// The configuration has `fd-hard-limit` and `idle-close-on-response`. Ubuntu 22.04 has version 2.4.
const VERSION_MIN: &str = "2.6";
const UNTESTED_FROM: &str = "3.1";

/// Returns HAProxy's path and version. The program is run again only after it has changed or failed.
fn installed() -> Result<(PathBuf, String)> {
    static CHECKED: Mutex<Option<((PathBuf, SystemTime), String)>> = Mutex::new(None);
    let path = find_program("haproxy", "haproxy")?;
    let file = (path.clone(), fs::metadata(&path)?.modified()?);
    if let Some((_, version)) = CHECKED.lock().as_ref().filter(|(checked, _)| *checked == file) {
        return Ok((path, version.clone()));
    }
    // The first line is like `HAProxy version 2.6.12-1+deb12u1 2023/12/16`.
    let output = programs::check(&path, &["-v"], "haproxy")?;
    let version = output.split_whitespace().nth(2);
    let version = version.ok_or_else(|| programs::broken(&path, "it prints no version", "haproxy"))?;
    ensure!(
        !is_older(version, VERSION_MIN),
        "HAProxy {version} is too old: put version {VERSION_MIN} or later on the PATH, as from https://haproxy.debian.net"
    );
    *CHECKED.lock() = Some((file, version.to_owned()));
    Ok((path, version.to_owned()))
}

pub fn program() -> Result<PathBuf> {
    Ok(installed()?.0)
}

/// Describes the installed HAProxy for `breakwater doctor`. In a trial, it also has it check a configuration.
pub fn check_program() -> Result<String> {
    let (path, version) = installed()?;
    if has_trials() {
        let mut command = Command::new(&path);
        command.args(["-c", "-f", "/dev/stdin"]).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped());
        let mut child = command.spawn()?;
        // A program that exits without reading reports its own reason.
        let _ = child.stdin.take().map(|mut pipe| pipe.write_all(super::sample::render().as_bytes()));
        let output = child.wait_with_output()?;
        let errors = String::from_utf8_lossy(&output.stderr);
        let reason = errors.lines().find(|line| line.contains("[ALERT]")).unwrap_or(errors.trim());
        ensure!(output.status.success(), "HAProxy {version} refuses a load balancer's configuration: {reason}");
    }
    let caveat =
        if is_older(&version, UNTESTED_FROM) { "" } else { ", which is newer than the versions that were tested" };
    Ok(format!("HAProxy {version} at {}{caveat}", path.display()))
}

fn step(name: &str) -> Command {
    let mut command = Command::new(OWN_PROGRAM);
    command.arg0("compute-node").args([STEP, name]).env_clear();
    command
}

/// It runs in the node's directory. The arguments after the name are a pid file and HAProxy's command line.
pub fn run_step(arguments: &[String]) -> Result<()> {
    match arguments {
        // The sandbox's holder adopts the child.
        [name, rest @ ..] if name == "start" => Ok(step("execute").args(rest).spawn().map(drop)?),
        [name, pid_file, program, rest @ ..] if name == "execute" => {
            rustix::process::setsid()?;
            write_own_pid_file(Path::new(pid_file))?;
            move_into_link_name_space(File::open(NAMESPACE_FILE)?.as_fd(), Some(LinkNameSpaceType::Network))?;
            let mut command = Command::new(program);
            if let Err(error) = install_handover_library() {
                eprintln!("failed to install the handover library, so the edge proxies connections: {error}");
            } else {
                command
                    .env("LD_PRELOAD", format!("./{}", Preload::FILE))
                    .env(SOCKET_VARIABLE, NodeSockets::HANDOVER_FILE);
            }
            Err(command.args(rest).exec()).context("failed to execute HAProxy")
        }
        _ => bail!("this step is internal"),
    }
}

/// It replaces the file by renaming, because running processes have mapped it.
fn install_handover_library() -> std::io::Result<()> {
    let temporary = format!("{}.new", Preload::FILE);
    fs::write(&temporary, Preload::library())?;
    fs::rename(temporary, Preload::FILE)
}

pub struct Process {
    pub generation: u64,
    pub runtime: Runtime,
    descriptor: AsyncFd<OwnedFd>,
}

/// The generations that have files in a directory, in ascending order.
pub fn generations(directory: &Path) -> Vec<u64> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let generation = |entry: fs::DirEntry| entry.file_name().to_str()?.strip_suffix(".cfg")?.parse().ok();
    let mut generations: Vec<u64> = entries.filter_map(generation).collect();
    generations.sort_unstable();
    generations
}

pub fn remove_files(directory: &Path, generation: u64) {
    for extension in ["pid", "sock", "log", "cfg"] {
        // A process that failed to start lacks some.
        let _ = fs::remove_file(directory.join(format!("{generation}.{extension}")));
    }
}

impl Process {
    /// Returns None if it has exited.
    pub fn open(directory: &Path, generation: u64) -> Option<Process> {
        let pid_file = directory.join(format!("{generation}.pid"));
        let descriptor = open_process(read_pid_file(&pid_file)?).ok()?;
        // The id may have passed to another process before it was opened.
        read_pid_file(&pid_file)?;
        let runtime = Runtime { directory: directory.to_owned(), file: format!("{generation}.sock") };
        Some(Process { generation, runtime, descriptor: watch_readable(descriptor).ok()? })
    }

    /// Returns once the process accepts connections. It shares the listeners of `previous`, so that none is lost.
    pub async fn start(
        sandbox: &Sandbox,
        directory: &Path,
        config: &str,
        edge_listener: Option<&TcpListener>,
        previous: Option<&Process>,
    ) -> Result<Process> {
        let program = program()?;
        let generation = generations(directory).last().map_or(1, |last| last + 1);
        let file = |extension: &str| format!("{generation}.{extension}");
        let start = async {
            fs::write(directory.join(file("cfg")), config::render_runtime_socket(&file("sock")) + config)?;
            let input = edge_listener.map(TcpListener::try_clone).transpose()?;
            let mut command = tokio::process::Command::from(step("start"));
            command.arg(file("pid")).arg(program).args(["-db", "-f", &file("cfg")]).current_dir(directory);
            command.args(previous.into_iter().flat_map(|previous| ["-x", &previous.runtime.file]));
            command.stdin(input.map_or_else(Stdio::null, |listener| OwnedFd::from(listener).into()));
            command.stdout(access_logs::open_spool(directory)?).stderr(File::create(directory.join(file("log")))?);
            ensure!(sandbox.spawn(&mut command)?.wait().await?.success(), "failed to start a process");
            Process::wait_until_ready(directory, generation).await
        };
        let started = tokio::time::timeout(START_TIMEOUT, start).await.context("HAProxy timed out while starting");
        started.and_then(|result| result).map_err(|error| {
            if let Some(process) = Process::open(directory, generation) {
                process.kill();
            }
            let log = fs::read_to_string(directory.join(file("log"))).unwrap_or_default();
            let log = log.lines().filter(|line| !line.starts_with("[NOTICE]")).collect::<Vec<_>>().join(" ");
            remove_files(directory, generation);
            anyhow::anyhow!("{error:#}: {}", log.chars().take(ERROR_CHARACTERS_MAX).collect::<String>())
        })
    }

    async fn wait_until_ready(directory: &Path, generation: u64) -> Result<Process> {
        let pid_file = directory.join(format!("{generation}.pid"));
        while !fs::read(&pid_file).is_ok_and(|text| text.ends_with(b"\n")) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        let process = Process::open(directory, generation).context("HAProxy exited")?;
        while process.runtime.statistics().await.is_err() {
            ensure!(tokio::time::timeout(POLL_INTERVAL, process.exited()).await.is_err(), "HAProxy exited");
        }
        Ok(process)
    }

    /// The process closes its listeners, and exits when its last connection has ended.
    pub fn stop_gracefully(&self) {
        self.signal(Signal::USR1);
    }

    pub fn kill(&self) {
        self.signal(Signal::KILL);
    }

    fn signal(&self, signal: Signal) {
        // This fails only if the process has exited.
        let _ = pidfd_send_signal(&self.descriptor, signal);
    }

    pub fn has_exited(&self) -> bool {
        futures::FutureExt::now_or_never(self.exited()).is_some()
    }

    pub async fn exited(&self) {
        // This fails only while the runtime shuts down.
        if self.descriptor.readable().await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}
