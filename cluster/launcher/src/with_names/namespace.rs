//! A mount namespace in which our file is /etc/hosts. The machine's own file is never opened for writing.

use anyhow::{Context, Result};
use rustix::mount::{MountPropagationFlags, mount_bind, mount_change};
use rustix::process::{getegid, geteuid};
use rustix::thread::UnshareFlags;
use std::fs;
use std::path::Path;

pub const HOSTS: &str = "/etc/hosts";
/// glibc prefers this daemon to the file, and the daemon reads the machine's.
const NSCD_SOCKET: &str = "/var/run/nscd/socket";

#[allow(unsafe_code)]
fn unshare(namespaces: UnshareFlags) -> rustix::io::Result<()> {
    // SAFETY: Only unsharing the table of file descriptors is unsafe.
    unsafe { rustix::thread::unshare_unsafe(namespaces) }
}

/// The process keeps its user and group, and loses the namespace's capabilities at its next exec unless it is root.
fn enter_user_namespace() -> Result<()> {
    let user = geteuid().as_raw();
    let group = getegid().as_raw();
    unshare(UnshareFlags::NEWUSER | UnshareFlags::NEWNS)?;
    fs::write("/proc/self/setgroups", "deny")?;
    fs::write("/proc/self/uid_map", format!("{user} {user} 1"))?;
    Ok(fs::write("/proc/self/gid_map", format!("{group} {group} 1"))?)
}

/// Moves this process, which must have only one thread, into the namespace.
pub fn enter(hosts: &Path) -> Result<()> {
    // Root needs no user namespace, in which it couldn't change to other users.
    if unshare(UnshareFlags::NEWNS).is_err() {
        enter_user_namespace().context("failed to create a user namespace, which this machine may forbid")?;
    }
    // Otherwise the mounts below could propagate to the machine.
    mount_change("/", MountPropagationFlags::DOWNSTREAM | MountPropagationFlags::REC)
        .context("failed to separate the namespace's mounts from the machine's")?;
    mount_bind(hosts, HOSTS).with_context(|| format!("failed to mount a file over {HOSTS}"))?;
    if Path::new(NSCD_SOCKET).exists() {
        mount_bind("/dev/null", NSCD_SOCKET).context("failed to hide nscd")?;
    }
    Ok(())
}

/// Finds the other processes that have our file mounted, which include daemons that have left their parent.
pub struct Users {
    file_name: String,
    /// The last one that was found.
    pid: Option<u32>,
}

impl Users {
    /// The file's name must be unique on the machine.
    pub fn of(hosts: &Path) -> Users {
        Users { file_name: hosts.file_name().unwrap_or_default().to_string_lossy().into_owned(), pid: None }
    }

    fn is_user(&self, pid: u32) -> bool {
        let mounts = fs::read(format!("/proc/{pid}/mountinfo")).unwrap_or_default();
        pid != std::process::id() && String::from_utf8_lossy(&mounts).contains(&self.file_name)
    }

    fn scan(&self) -> Option<u32> {
        let pids = fs::read_dir("/proc").ok()?.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
        pids.collect::<Vec<u32>>().into_iter().rev().find(|pid| self.is_user(*pid))
    }

    pub fn exist(&mut self) -> bool {
        // One scan can miss a process that forks and exits meanwhile.
        self.pid = self.pid.filter(|pid| self.is_user(*pid)).or_else(|| self.scan()).or_else(|| self.scan());
        self.pid.is_some()
    }
}
