//! The parent of an instance's first process. It creates the namespaces, stores the console's output, and records how
//! the instance ended. It stays outside the instance's namespaces and cgroups, and does all that without the node.

use super::channel::{Channel, Progress};
use super::processes::Exit;
use super::{STEP, console, init, trial};
use crate::sandbox::{OWN_PROGRAM, open_process};
use anyhow::{Context, Result, bail, ensure};
use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::{Errno, retry_on_intr};
use rustix::net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, recvmsg};
use rustix::process::{Pid, Resource, Rlimit, Uid, WaitOptions, getrlimit, getuid, setrlimit, waitpid};
use rustix::pty::{OpenptFlags, ioctl_tiocgptpeer};
use rustix::thread::{CapabilitiesSecureBits, CapabilitySet, set_capabilities_secure_bits, set_thread_res_uid};
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::io::{self, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// The first process adds the cgroup namespace once it is in its cgroups.
const NAMESPACES: libc::c_int = libc::CLONE_NEWUSER
    | libc::CLONE_NEWNS
    | libc::CLONE_NEWPID
    | libc::CLONE_NEWNET
    | libc::CLONE_NEWUTS
    | libc::CLONE_NEWIPC;
/// The delay after each read. It limits the CPU time that an instance can cause outside its cgroups.
const CONSOLE_READ_DELAY: Duration = Duration::from_millis(2);

/// The node's first message on the channel.
#[derive(Serialize, Deserialize)]
pub struct Launch {
    pub console_file: PathBuf,
    pub exit_file: PathBuf,
    /// The user who owns the user namespace. The kernel counts all processes and inotify instances in a namespace
    /// against the limits of its owner, so instances shouldn't share one.
    pub owner: u32,
    pub tasks_max: u64,
}

/// The command `boot` expects the channel as its standard input.
pub fn command(name: &str) -> Command {
    let mut command = Command::new(OWN_PROGRAM);
    command.arg0("compute-node").args([STEP, name]).env_clear();
    command
}

/// Checks that the machine allows an instance's namespaces.
pub fn probe() -> Result<()> {
    let output = command("probe").output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(())
}

pub fn run_step(arguments: &[String]) -> Result<()> {
    match arguments {
        [name] if name == "probe" => {
            if let Some(child) = create_namespaces()? {
                waitpid(Some(child), WaitOptions::empty())?;
            }
            Ok(())
        }
        [name] if name == "trial" => {
            let Some(child) = create_namespaces()? else { return trial::act_as_instance() };
            let status = waitpid(Some(child), WaitOptions::empty())?.and_then(|(_, status)| status.exit_status());
            std::process::exit(status.unwrap_or(1))
        }
        [name] if name == "boot" => boot(),
        _ => bail!("this step is internal"),
    }
}

/// Forks into new namespaces, and returns None in the child. The process must have a single thread.
pub fn fork(namespaces: libc::c_int) -> io::Result<Option<Pid>> {
    let (flags, none) = (libc::c_long::from(namespaces | libc::SIGCHLD), std::ptr::null_mut::<libc::c_void>());
    // SAFETY: Without a new stack or shared memory, clone is fork. No other thread can hold a lock.
    #[allow(unsafe_code)]
    let pid = unsafe { libc::syscall(libc::SYS_clone, flags, none, none, none, none) };
    if pid < 0 { Err(io::Error::last_os_error()) } else { Ok(Pid::from_raw(pid as i32)) }
}

fn create_namespaces() -> Result<Option<Pid>> {
    fork(NAMESPACES).context(
        "the machine forbids an instance's namespaces: raise the limits user.max_*_namespaces with sysctl, or give the \
         container the options of docker-compose.yml",
    )
}

/// The process's id in the node's `/proc`.
pub fn own_pid() -> Result<u32> {
    Ok(fs::read_link("/proc/self")?.to_string_lossy().parse()?)
}

fn boot() -> Result<()> {
    // The sandbox's holder adopts the child.
    if fork(0)?.is_some() {
        return Ok(());
    }
    let channel = Channel(io::stdin().as_fd().try_clone_to_owned()?.into());
    match start_init(&channel) {
        Ok((launch, init, socket)) => {
            drop(channel);
            supervise(&launch, init, &socket)
        }
        Err(error) => channel.send(&Progress::Failed(format!("{error:#}"))).and(Err(error)),
    }
}

/// Returns the first process, and the socket on which it sends its console. In that process, it returns only errors.
fn start_init(channel: &Channel) -> Result<(Launch, Pid, UnixStream)> {
    rustix::stdio::dup2_stdin(File::open("/dev/null")?)?;
    rustix::process::setsid()?;
    let launch: Launch = channel.receive()?.context("the node has stopped")?;
    let tasks_max = getrlimit(Resource::Nproc).maximum.unwrap_or(u64::MAX).min(launch.tasks_max);
    setrlimit(Resource::Nproc, Rlimit { current: Some(tasks_max), maximum: Some(tasks_max) })?;
    let (monitor_pid, user) = (own_pid()?, getuid());
    let (socket, init_socket) = UnixStream::pair()?;
    // Without this capability, as in a container, the node can enter only the namespaces that it owns.
    if rustix::thread::capabilities(None)?.effective.contains(CapabilitySet::SYS_PTRACE) {
        set_capabilities_secure_bits(CapabilitiesSecureBits::NO_SETUID_FIXUP)?;
        let owner = Uid::from_raw(launch.owner);
        set_thread_res_uid(owner, owner, user).context("failed to switch to the namespace's owner")?;
    }
    let Some(init) = create_namespaces()? else {
        drop(socket);
        match init::run(channel, init_socket, monitor_pid)? {}
    };
    set_thread_res_uid(user, user, user)?;
    Ok((launch, init, socket))
}

fn supervise(launch: &Launch, init: Pid, socket: &UnixStream) -> Result<()> {
    if let Some(terminal) = receive_descriptor(socket)? {
        copy_console(&terminal, &open_process(init.as_raw_pid().unsigned_abs())?, &launch.console_file)?;
    }
    let status = retry_on_intr(|| waitpid(Some(init), WaitOptions::empty()))?;
    // In a PID namespace, reboot(2) ends the first process as if by one of these signals.
    match status.and_then(|(_, status)| status.terminating_signal()) {
        Some(libc::SIGHUP) => Exit::Rebooted.write(&launch.exit_file),
        Some(libc::SIGINT) => Exit::PoweredOff.write(&launch.exit_file),
        _ => Ok(()),
    }
}

fn receive_descriptor(socket: &UnixStream) -> Result<Option<OwnedFd>> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    retry_on_intr(|| recvmsg(socket, &mut [IoSliceMut::new(&mut [0])], &mut control, RecvFlags::CMSG_CLOEXEC))?;
    Ok(control.drain().find_map(|message| match message {
        RecvAncillaryMessage::ScmRights(mut descriptors) => descriptors.next(),
        _ => None,
    }))
}

/// Returns when `init` has exited and all its output is stored.
fn copy_console(terminal: &OwnedFd, init: &OwnedFd, file: &Path) -> Result<()> {
    // While no process has the other side open, a terminal signals a hangup.
    let _peer = ioctl_tiocgptpeer(terminal, OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC)?;
    rustix::io::ioctl_fionbio(terminal, true)?;
    let mut buffer = [0; 4_096];
    loop {
        let mut events = [PollFd::new(terminal, PollFlags::IN), PollFd::new(init, PollFlags::IN)];
        retry_on_intr(|| poll(&mut events, None))?;
        match rustix::io::read(terminal, &mut buffer) {
            // Output is dropped while the host's disk is full, because the instance must not block on its console.
            Ok(length @ 1..) => drop(console::append(file, &buffer[..length])),
            Err(Errno::INTR) => {}
            _ if !events[1].revents().is_empty() => return Ok(()),
            _ => {}
        }
        std::thread::sleep(CONSOLE_READ_DELAY);
    }
}
