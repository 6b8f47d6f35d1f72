//! The mount and PID namespaces that hold everything a compute-node creates.
//!
//! An idle process, the *holder*, is the first process of both. The node joins the mount namespace, and starts its
//! programs in the PID namespace. When the node restarts, it finds the holder by `sandbox.pid` and joins again. When the
//! holder is killed, the kernel kills every instance and helper program, and drops their mounts and networks.
//!
//! Without root's privileges, the sandbox also has a user namespace in which the user is root. The node stays in the
//! machine's network namespace either way.

mod holder;
pub mod ids;
mod namespaces;

pub use holder::{STEP, run_step};
pub use namespaces::{NetNamespace, unshare};

use anyhow::{Context, Result};
use breakwater_requirements::programs;
use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use std::fs::{self, File};
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::process::{Child, Command};

/// The running program, even after an upgrade has replaced its file.
pub const OWN_PROGRAM: &str = "/proc/self/exe";

pub struct Sandbox {
    holder: OwnedFd,
    pid_namespace: File,
    is_privileged: bool,
}

impl Sandbox {
    /// Joins the host's sandbox, and creates it if it doesn't exist. The process must have a single thread.
    pub fn enter(run_dir: &Path) -> Result<Sandbox> {
        let pid_file = run_dir.join("sandbox.pid");
        let pid = match read_pid_file(&pid_file) {
            Some(pid) => pid,
            None => {
                fs::create_dir_all(run_dir).with_context(|| run_dir.display().to_string())?;
                holder::start(&pid_file)?
            }
        };
        let holder = open_process(pid).context("failed to open the sandbox's process")?;
        let open = |name: &str| File::open(format!("/proc/{pid}/ns/{name}")).context("failed to open the sandbox");
        let (user, mount, pid_namespace) = (open("user")?, open("mnt")?, open("pid")?);
        let is_privileged = user.metadata()?.ino() == fs::metadata("/proc/self/ns/user")?.ino();
        let directory = std::env::current_dir();
        if !is_privileged {
            move_into_link_name_space(user.as_fd(), Some(LinkNameSpaceType::User))
                .context("failed to join the sandbox's user namespace")?;
        }
        move_into_link_name_space(mount.as_fd(), Some(LinkNameSpaceType::Mount))
            .context("failed to join the sandbox's mount namespace")?;
        // Settings may have relative paths. A directory that is gone had none that work.
        let _ = directory.and_then(std::env::set_current_dir);
        Ok(Sandbox { holder, pid_namespace, is_privileged })
    }

    /// Whether the node has the privileges of the machine's root, and so can mount block devices.
    pub fn is_privileged(&self) -> bool {
        self.is_privileged
    }

    /// The user and group id that root in an instance has for the node. It is the first of [`ids::COUNT`].
    pub fn first_instance_id(&self) -> u32 {
        if self.is_privileged { ids::FIRST_FOR_ROOT } else { 1 }
    }

    /// Starts a program that dies with the host. To outlive the node, it must fork and let its first process exit, so
    /// that the holder adopts it. Its own process id is that of the sandbox, but `/proc/self` gives the node's view.
    pub fn spawn(&self, command: &mut Command) -> io::Result<Child> {
        namespaces::run_in(self.pid_namespace.as_fd(), LinkNameSpaceType::ProcessID, || command.spawn())?
    }

    pub fn kill(self) -> Result<()> {
        pidfd_send_signal(&self.holder, Signal::KILL).context("failed to kill the sandbox")
    }

    /// Returns when the holder has exited.
    pub async fn exited(&self) -> Result<()> {
        watch_readable(self.holder.try_clone()?)?.readable().await?.retain_ready();
        Ok(())
    }
}

/// Registers a descriptor with the runtime, to wait until it is readable.
pub fn watch_readable(descriptor: OwnedFd) -> io::Result<AsyncFd<OwnedFd>> {
    // SAFETY: An `OwnedFd` stays open, and stays the same file, for as long as the result owns it.
    #[allow(unsafe_code)]
    Ok(unsafe { AsyncFd::register_with_interest(descriptor, Interest::READABLE) }?)
}

/// Finds a program in `PATH` and in the administrator's directories, which an ordinary user's `PATH` lacks.
pub fn find_program(name: &str, package: &str) -> Result<PathBuf> {
    Ok(programs::require(name, package)?)
}

/// Like [`find_program`], but also runs it with arguments that only print its version or usage, and returns the output.
pub fn check_program(name: &str, arguments: &[&str], package: &str) -> Result<String> {
    Ok(programs::check(&find_program(name, package)?, arguments, package)?)
}

/// Returns a descriptor that becomes readable when the process exits, and that no later process can be confused with.
pub fn open_process(pid: u32) -> io::Result<OwnedFd> {
    let pid = i32::try_from(pid).ok().and_then(Pid::from_raw).ok_or(io::ErrorKind::InvalidInput)?;
    Ok(pidfd_open(pid, PidfdFlags::empty())?)
}

/// When a process started, in clock ticks since boot. None if it has exited.
pub fn start_time(pid: u32) -> Option<u64> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let mut fields = stat.rsplit_once(')')?.1.split_whitespace();
    fields.next().filter(|state| !matches!(*state, "Z" | "X"))?;
    fields.nth(18)?.parse().ok()
}

/// Reads a file with `PID START_TIME`, and returns the id if that process still runs.
pub fn read_pid_file(path: &Path) -> Option<u32> {
    let text = fs::read_to_string(path).ok()?;
    let mut words = text.split_whitespace();
    let (pid, started) = (words.next()?.parse().ok()?, words.next()?.parse().ok()?);
    (start_time(pid) == Some(started)).then_some(pid)
}

/// Whether the process of a pid file has exited. False if the file can't be read, as when no descriptor is left.
pub fn has_exited(path: &Path) -> bool {
    // The file is opened again afterwards, because a lack of descriptors would also hide the process.
    let is_readable = || fs::read_to_string(path).is_ok_and(|text| !text.is_empty());
    is_readable() && read_pid_file(path).is_none() && is_readable()
}

/// Writes the file of [`read_pid_file`] for the calling process, whichever PID namespace it is in.
pub fn write_own_pid_file(path: &Path) -> Result<()> {
    let pid: u32 = fs::read_link("/proc/self")?.to_string_lossy().parse()?;
    let started = start_time(pid).context("failed to read the process's start time")?;
    fs::write(path, format!("{pid} {started}\n")).with_context(|| path.display().to_string())
}
