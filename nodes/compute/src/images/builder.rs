//! Runs a script that fills a directory, and turns that directory into an ext4 disk.
//!
//! The script is root in a user namespace with the ids of an instance, and so has no privilege on the machine. Its
//! directory is in memory and the disk has no name yet, so a build that fails or is killed leaves nothing.

use super::STEP;
use crate::sandbox::{OWN_PROGRAM, find_program, ids, unshare};
use anyhow::{Context, Result, bail, ensure};
use breakwater_compute_contract::images::BASE_IMAGE_GIB;
use rustix::fs::{Mode, OFlags};
use rustix::mount::{MountFlags, MountPropagationFlags, mount, mount_change};
use rustix::process::{Gid, Signal, Uid, set_parent_process_death_signal};
use rustix::thread::{UnshareFlags, set_thread_groups, set_thread_res_gid, set_thread_res_uid};
use std::collections::VecDeque;
use std::fs::{self, File, Permissions};
use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};

pub const BASE_SCRIPT: &str = include_str!("../../guest/build/base.sh");
pub const DISK_SCRIPT: &str = include_str!("../../guest/build/disk.sh");
pub const PLATFORM_SCRIPT: &str = include_str!("../../guest/build/platform.sh");
const UNPACK_SCRIPT: &str = include_str!("../../guest/build/unpack.sh");
const SEARCH_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
const LINE_BYTES_MAX: u64 = 300;
const ERROR_LINES_MAX: usize = 4;

pub struct Build<'a> {
    /// The step of [`super::run_step`] that runs the script.
    pub step: &'static str,
    /// The id that root in an instance has for the caller.
    pub first_id: u32,
    pub environment: Vec<(String, String)>,
    /// The script's standard input.
    pub input: &'a mut (dyn Read + Send),
    /// Receives each step that the script announces.
    pub on_progress: &'a dyn Fn(&str),
}

impl Build<'_> {
    /// Returns the disk, a file without a name in `directory`. The build dies with the calling thread. When the
    /// script starts, the disk is a copy of `original`, whose path the script's user may not be allowed to follow.
    pub fn run(self, directory: &Path, original: Option<&Path>) -> Result<File> {
        let disk = rustix::fs::open(directory, OFlags::TMPFILE | OFlags::RDWR | OFlags::CLOEXEC, Mode::RUSR)
            .with_context(|| format!("failed to create a temporary file in {}", directory.display()))?;
        let disk = File::from(disk);
        if let Some(original) = original {
            crate::volumes::copy_image(&File::open(original)?, &disk).context("failed to copy the base image")?;
        }
        disk.set_len(u64::from(BASE_IMAGE_GIB) << 30)?;
        // mke2fs opens it again, as another user.
        disk.set_permissions(Permissions::from_mode(0o666))?;
        let mut command = own_step(self.step);
        command.env_clear().env("PATH", SEARCH_PATH).env("HOME", "/tmp").envs(self.environment);
        let mut child = command.stdout(disk.try_clone()?).spawn()?;
        let map = format!("0 {} {}\n", self.first_id, ids::COUNT);
        map_child(&mut child, |pid| {
            let written =
                ["uid_map", "gid_map"].iter().try_for_each(|name| fs::write(format!("/proc/{pid}/{name}"), &map));
            written.context("failed to assign user ids to the build")
        })?;
        let (mut input, output) = child.stdin.take().zip(child.stderr.take()).context("the pipes are missing")?;
        let errors = std::thread::scope(|scope| {
            // If the input ends early, the script fails. If the script exits early, its status says why.
            scope.spawn(move || std::io::copy(self.input, &mut input));
            follow_output(output, self.on_progress)
        });
        let status = child.wait()?;
        ensure!(status.success(), "{}", if errors.is_empty() { status.to_string() } else { errors });
        disk.set_permissions(Permissions::from_mode(0o444))?;
        Ok(disk)
    }
}

/// Reports the lines that start with `I: `, and returns the first errors, or else the last lines.
fn follow_output(output: impl Read, on_progress: &dyn Fn(&str)) -> String {
    let (mut output, mut line) = (BufReader::new(output), Vec::new());
    let (mut errors, mut last_lines) = (Vec::new(), VecDeque::new());
    while output.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut line).is_ok_and(|length| length > 0) {
        let text: String = String::from_utf8_lossy(&line).trim().chars().filter(|c| !c.is_control()).collect();
        line.clear();
        if let Some(step) = text.strip_prefix("I: ") {
            on_progress(step.trim_end_matches('.'));
        } else if let Some(error) = text.strip_prefix("E: ") {
            errors.extend((errors.len() < ERROR_LINES_MAX).then(|| error.to_owned()));
        } else if !text.is_empty() {
            last_lines.push_back(text);
            last_lines.drain(..last_lines.len().saturating_sub(ERROR_LINES_MAX));
        }
    }
    if errors.is_empty() { Vec::from(last_lines) } else { errors }.join("; ")
}

/// A command for a step that starts with [`enter_user_namespace`].
pub fn own_step(name: &str) -> Command {
    let mut command = Command::new(OWN_PROGRAM);
    command.arg0("compute-node").args([STEP, name]).stdin(Stdio::piped()).stderr(Stdio::piped());
    command
}

/// Waits until the child has its user namespace, maps its ids, and lets it continue.
pub fn map_child(child: &mut Child, map: impl FnOnce(u32) -> Result<()>) -> Result<()> {
    let pid = child.id();
    let (input, output) = child.stdin.as_mut().zip(child.stderr.as_mut()).context("the pipes are missing")?;
    let mut first = [0];
    let mapped = output.read_exact(&mut first).context("the build exited at once").and_then(|()| {
        if first != [0] {
            bail!("{}", std::io::read_to_string(first.chain(output))?.trim());
        }
        map(pid)?;
        Ok(input.write_all(&[0])?)
    });
    if mapped.is_err() {
        let _ = child.kill();
        let _ = child.wait();
    }
    mapped
}

/// The child's side of [`map_child`].
pub fn enter_user_namespace() -> Result<()> {
    unshare(UnshareFlags::NEWUSER).context("the machine forbids user namespaces")?;
    std::io::stderr().write_all(&[0])?;
    // A buffered read would take input from the script.
    ensure!(rustix::io::read(std::io::stdin(), &mut [0; 1])? == 1, "the user ids weren't mapped");
    Ok(())
}

pub fn install_debian() -> Result<()> {
    run_script(BASE_SCRIPT, MountFlags::empty(), &[])
}

pub fn add_platform() -> Result<()> {
    run_script(PLATFORM_SCRIPT, MountFlags::empty(), &[])
}

/// The archive is untrusted. No symbolic link in it is followed, and its programs can't run.
pub fn unpack_archive() -> Result<()> {
    run_script(UNPACK_SCRIPT, MountFlags::NOSYMFOLLOW | MountFlags::NOEXEC, &["--net", "--ipc"])
}

fn run_script(script: &str, flags: MountFlags, more_namespaces: &[&str]) -> Result<()> {
    enter_user_namespace()?;
    set_thread_groups(&[])?;
    set_thread_res_gid(Gid::ROOT, Gid::ROOT, Gid::ROOT)?;
    set_thread_res_uid(Uid::ROOT, Uid::ROOT, Uid::ROOT)?;
    set_parent_process_death_signal(Some(Signal::KILL))?;
    unshare(UnshareFlags::NEWNS).context("the machine forbids mount namespaces")?;
    mount_change("/", MountPropagationFlags::PRIVATE | MountPropagationFlags::REC)?;
    mount("build", "/tmp", "tmpfs", flags, c"size=2g,nr_inodes=300k").context("failed to mount the build directory")?;
    rustix::process::umask(Mode::from_raw_mode(0o022));
    fs::create_dir("/tmp/root")?;
    let mut command = Command::new(find_program("unshare", "util-linux")?);
    command.current_dir("/tmp").args(["--pid", "--kill-child"]).args(more_namespaces);
    Err(command.args(["sh", "-c", &format!("exec 3>&1 1>&2\n{script}{DISK_SCRIPT}")]).exec().into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::RefCell;

    #[test]
    fn steps_are_reported_and_errors_are_preferred_to_other_lines() {
        let steps = RefCell::new(Vec::new());
        let record = |step: &str| steps.borrow_mut().push(step.to_owned());
        assert_eq!(follow_output(&b"I: downloading...\nnoise\nE: no route\nmore noise\n"[..], &record), "no route");
        assert_eq!(*steps.borrow(), ["downloading"]);
        assert_eq!(follow_output(&b"1\n2\n\n3\n4\n\xff5"[..], &record), "2; 3; 4; \u{fffd}5");
    }
}
