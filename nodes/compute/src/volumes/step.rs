//! Work that needs a process of its own, because it enters other namespaces or must outlive the node.

use super::device::Device;
use super::mount_options::MountOptions;
use super::store::IMAGE;
use super::{copies, device_file, mounting};
use crate::host::Host;
use crate::sandbox::{OWN_PROGRAM, open_process, read_pid_file, start_time, watch_readable};
use anyhow::{Context, Result, bail, ensure};
use breakwater_encrypted_fs::{Access, Layout, Server};
use rustix::io::Errno;
use rustix::process::{Signal, pidfd_send_signal};
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::io::Write;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Output, Stdio};
use std::time::Duration;
use tokio::process::Command;

/// The first argument of the program when it runs [`run_step`].
pub const STEP: &str = "volume";
/// Mounting may replay a journal.
const STEP_TIMEOUT: Duration = Duration::from_secs(120);
const KILL_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Serialize, Deserialize)]
pub enum Step {
    /// Starts a program that inherits the standard input, and lives until the sandbox dies.
    Daemon {
        program: PathBuf,
        arguments: Vec<PathBuf>,
        pid_file: PathBuf,
        log: PathBuf,
    },
    Mount(MountStep),
    /// Mounts `node` into an instance's `/dev`, and links the device's names to it.
    AddDevice {
        device: Device,
        node: PathBuf,
    },
    /// Removes the device from an instance's `/dev`, and unmounts its file system there.
    RemoveDevice(Device),
    /// Makes fuse2fs write what it has cached.
    Flush(Device),
    /// Serves an image as a file of fixed size.
    ServeFile {
        image: PathBuf,
        node: PathBuf,
        owner: u32,
    },
    /// Serves the plaintext of an encrypted volume's directory. The key is on the standard input.
    ServeEncrypted {
        directory: PathBuf,
        mount_point: PathBuf,
        has_redundant_headers: bool,
    },
    /// Keeps a device's file system frozen until the standard input is closed.
    Freeze {
        node: PathBuf,
    },
    /// Keeps fuse2fs stopped until the standard input is closed.
    Pause {
        pid_file: PathBuf,
    },
}

impl Step {
    /// Returns the step that starts this one as a [`Step::Daemon`].
    pub fn as_daemon(&self, pid_file: &Path, log: &Path) -> Result<Step> {
        let arguments = vec![STEP.into(), serde_json::to_string(self)?.into()];
        Ok(Step::Daemon { program: OWN_PROGRAM.into(), arguments, pid_file: pid_file.into(), log: log.into() })
    }
}

#[derive(Serialize, Deserialize)]
pub struct MountStep {
    pub device: Device,
    pub driver: Driver,
    pub options: MountOptions,
    pub destination: Destination,
}

#[derive(Serialize, Deserialize)]
pub enum Driver {
    Kernel { device_number: u64, file_system: String },
    Fuse { program: PathBuf, image: PathBuf, pid_file: PathBuf },
}

#[derive(Serialize, Deserialize)]
pub enum Destination {
    /// A path in the mount namespace of an instance that hasn't run any of its own code yet.
    Path(PathBuf),
    /// The mount's descriptor is sent to the socket on the standard input. The instance attaches it by itself.
    Socket,
}

pub fn run_step(arguments: &[String]) -> Result<()> {
    let [step] = arguments else { bail!("this step is internal") };
    match serde_json::from_str(step).context("this step is internal")? {
        Step::Daemon { program, arguments, pid_file, log } => {
            let (pid_file, log) = (File::create(pid_file)?, File::create(log)?);
            let mut command = std::process::Command::new(program);
            command.args(arguments).process_group(0).stdout(log.try_clone()?).stderr(log);
            record_child(&command.spawn()?, pid_file)
        }
        Step::Mount(step) => mounting::mount_volume(&step),
        Step::AddDevice { device, node } => mounting::add_device(&device, &node),
        Step::RemoveDevice(device) => mounting::remove_device(&device),
        Step::Flush(device) => mounting::flush_fuse(&device),
        Step::ServeFile { image, node, owner } => device_file::serve(&image, &node, owner),
        Step::ServeEncrypted { directory, mount_point, has_redundant_headers } => {
            let layout = if has_redundant_headers { Layout::Redundant } else { Layout::Single };
            Ok(Server::mount(&directory, IMAGE, &mount_point, "volume", Access::ByPermissions, layout)?.run()?)
        }
        Step::Freeze { node } => copies::freeze(&node),
        Step::Pause { pid_file } => copies::pause(&pid_file),
    }
}

/// Writes the file that `read_pid_file` reads. The child's own id is only valid in the sandbox's PID namespace.
pub fn record_child(child: &Child, mut pid_file: File) -> Result<()> {
    let process = open_process(child.id())?;
    let details = fs::read_to_string(format!("/proc/self/fdinfo/{}", process.as_raw_fd()))?;
    let pid = details.lines().find_map(|line| line.strip_prefix("Pid:")?.trim().parse().ok());
    let pid: u32 = pid.context("failed to find a process's id")?;
    // A process that has already exited is recorded as such.
    Ok(writeln!(pid_file, "{pid} {}", start_time(pid).unwrap_or_default())?)
}

pub fn command(step: &Step) -> Result<Command> {
    let mut command = Command::new(OWN_PROGRAM);
    command.arg0("compute-node").arg(STEP).arg(serde_json::to_string(step)?);
    Ok(command)
}

pub async fn run(host: &Host, step: &Step, input: Stdio) -> Result<()> {
    let mut command = command(step)?;
    let finished = tokio::time::timeout(STEP_TIMEOUT, run_program(host, command.stdin(input))).await;
    finished.context("a step timed out")?
}

/// Runs a program in the sandbox, and fails with its error output.
pub async fn run_program(host: &Host, command: &mut Command) -> Result<()> {
    let output = output_of(host, command).await?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{} ({})", errors.trim(), output.status);
    Ok(())
}

pub async fn output_of(host: &Host, command: &mut Command) -> Result<Output> {
    let child = host.sandbox.spawn(command.stdout(Stdio::null()).stderr(Stdio::piped()).kill_on_drop(true))?;
    Ok(child.wait_with_output().await?)
}

/// Opens the process of a pid file, if it still runs.
pub fn open_recorded(pid_file: &Path) -> Option<OwnedFd> {
    let process = open_process(read_pid_file(pid_file)?).ok()?;
    // The id may have been reused before it was opened.
    read_pid_file(pid_file).map(|_| process)
}

/// Returns whether the process has exited within `timeout`.
pub async fn wait_for_exit(process: OwnedFd, timeout: Duration) -> Result<bool> {
    let process = watch_readable(process)?;
    Ok(tokio::time::timeout(timeout, process.readable()).await.is_ok())
}

pub async fn kill(pid_file: &Path) -> Result<()> {
    let Some(process) = open_recorded(pid_file) else { return Ok(()) };
    match pidfd_send_signal(&process, Signal::KILL) {
        Ok(()) | Err(Errno::SRCH) => {}
        Err(error) => return Err(error).context("failed to kill a volume's process"),
    }
    ensure!(wait_for_exit(process, KILL_TIMEOUT).await?, "a volume's process did not exit");
    Ok(())
}
