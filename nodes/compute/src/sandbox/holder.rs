//! Creates the sandbox's namespaces and the process that holds them.

use super::{OWN_PROGRAM, ids, read_pid_file, unshare, write_own_pid_file};
use anyhow::{Context, Result, bail};
use rustix::mount::{MountPropagationFlags, mount_change};
use rustix::thread::{CapabilitySet, UnshareFlags};
use std::io::{Read, Write};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

pub const STEP: &str = "sandbox";

fn step(name: &str, pid_file: &Path) -> Command {
    let mut command = Command::new(OWN_PROGRAM);
    command.arg0("compute-node").args([STEP, name]).arg(pid_file);
    command
}

/// Returns the holder's process id.
pub fn start(pid_file: &Path) -> Result<u32> {
    let is_privileged = rustix::thread::capabilities(None)?.effective.contains(CapabilitySet::SYS_ADMIN);
    let mut command = step(if is_privileged { "create" } else { "create-as-user" }, pid_file);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    let (mut input, mut output) = child.stdin.take().zip(child.stdout.take()).context("the pipes are missing")?;
    let mut mapped = Ok(());
    if !is_privileged && output.read_exact(&mut [0]).is_ok() {
        mapped = ids::map_sandbox(child.id()).and_then(|()| Ok(input.write_all(b".")?));
    }
    drop(input);
    // The holder closes this pipe once it has written its file.
    let errors = child.wait_with_output()?.stderr;
    mapped?;
    read_pid_file(pid_file).with_context(|| String::from_utf8_lossy(&errors).trim().to_owned())
}

pub fn run_step(arguments: &[String]) -> Result<()> {
    let [name, pid_file] = arguments else { bail!("this step is internal") };
    let pid_file = Path::new(pid_file);
    match name.as_str() {
        "create-as-user" => create_user_namespace().and_then(|()| create(pid_file)),
        "create" => create(pid_file),
        "hold" => hold(pid_file),
        _ => bail!("this step is internal"),
    }
}

fn create_user_namespace() -> Result<()> {
    unshare(UnshareFlags::NEWUSER).context(
        "the machine forbids user namespaces: run as root, allow them (sysctl kernel.unprivileged_userns_clone, \
         kernel.apparmor_restrict_unprivileged_userns), or give the container the options of docker-compose.yml",
    )?;
    let mut output = std::io::stdout();
    output.write_all(b".").and_then(|()| output.flush())?;
    std::io::stdin().read_exact(&mut [0]).context("the user ids weren't mapped")
}

fn create(pid_file: &Path) -> Result<()> {
    unshare(UnshareFlags::NEWNS | UnshareFlags::NEWPID).context("the machine forbids mount or PID namespaces")?;
    mount_change("/", MountPropagationFlags::DOWNSTREAM | MountPropagationFlags::REC)
        .context("the machine forbids private mounts, as in a chroot or under a container's AppArmor profile")?;
    // The holder is meant to outlive this process.
    step("hold", pid_file).stdin(Stdio::null()).stdout(Stdio::null()).spawn()?;
    Ok(())
}

fn hold(pid_file: &Path) -> Result<()> {
    // SAFETY: Ignoring a signal installs no handler. It makes the kernel reap the processes that the holder adopts.
    #[allow(unsafe_code)]
    unsafe {
        libc::signal(libc::SIGCHLD, libc::SIG_IGN);
    }
    write_own_pid_file(pid_file)?;
    std::env::set_current_dir("/")?;
    rustix::stdio::dup2_stderr(std::fs::File::options().write(true).open("/dev/null")?)?;
    loop {
        std::thread::park();
    }
}
