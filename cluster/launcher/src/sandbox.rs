//! The sandbox of a compute-node, as the machine sees it. Its instances, mounts and networks last as long as one process,
//! the holder, which outlives the node and its agent.

use crate::pid_file::running;
use anyhow::{Context, Result, bail};
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Component, Path};
use std::process::Command;
use std::time::{Duration, Instant};

const HOLDER_PID: &str = "sandbox.pid";
/// Lists the cgroups that the node has created, one path in each line.
const CGROUPS: &str = "cgroups";
const CGROUP_ROOT: &str = "/sys/fs/cgroup";
/// A cgroup stays busy for a moment after its last process has exited.
const CGROUP_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_millis(10);

pub fn holder(run_dir: &Path) -> Option<u32> {
    running(&run_dir.join(HOLDER_PID))
}

/// Removes the cgroups of a sandbox whose holder is gone. They are all that the kernel doesn't remove by itself.
pub fn remove_cgroups(run_dir: &Path) -> Result<()> {
    let file = run_dir.join(CGROUPS);
    let Ok(listed) = fs::read_to_string(&file) else { return Ok(()) };
    let deadline = Instant::now() + CGROUP_TIMEOUT;
    for cgroup in listed.lines().map(Path::new).filter(|path| is_cgroup(path)) {
        while let Err(e) = remove_folders(cgroup) {
            if e.kind() != ErrorKind::ResourceBusy || Instant::now() > deadline {
                return Err(e).with_context(|| format!("failed to remove the cgroup {}", cgroup.display()));
            }
            std::thread::sleep(RETRY_DELAY);
        }
    }
    fs::remove_file(&file).or_else(ignore_missing).with_context(|| file.display().to_string())
}

fn is_cgroup(path: &Path) -> bool {
    path.strip_prefix(CGROUP_ROOT).is_ok_and(|rest| {
        rest.components().next().is_some() && rest.components().all(|part| matches!(part, Component::Normal(_)))
    })
}

fn ignore_missing(error: io::Error) -> io::Result<()> {
    if error.kind() == ErrorKind::NotFound { Ok(()) } else { Err(error) }
}

/// Removes a cgroup and its children. Their files can't be removed, and vanish with their folder.
fn remove_folders(folder: &Path) -> io::Result<()> {
    let is_folder = |entry: &fs::DirEntry| entry.file_type().is_ok_and(|kind| kind.is_dir());
    let remove = || {
        fs::read_dir(folder)?.flatten().filter(is_folder).try_for_each(|child| remove_folders(&child.path()))?;
        fs::remove_dir(folder)
    };
    match remove() {
        Err(e) if e.kind() == ErrorKind::PermissionDenied => {
            as_owner_of_instances(&["find"], folder, &["-depth", "-type", "d", "-delete"]).map_err(|_| e)
        }
        removed => removed.or_else(ignore_missing),
    }
}

/// Removes a folder that may hold files of instances, if it exists.
pub fn remove_all(folder: &Path) -> Result<()> {
    let removed = match fs::remove_dir_all(folder) {
        Err(e) if e.kind() == ErrorKind::PermissionDenied => {
            as_owner_of_instances(&["rm", "-rf", "--one-file-system", "--"], folder, &[]).map_err(|_| e)
        }
        removed => removed.or_else(ignore_missing),
    };
    removed.with_context(|| format!("removing {}", folder.display()))
}

/// What an ordinary user's instances have created belongs to the user's subordinate ids. The user may remove it only
/// from a user namespace that maps those ids.
fn as_owner_of_instances(program: &[&str], path: &Path, options: &[&str]) -> Result<()> {
    let mut command = Command::new("unshare");
    let output = command.args(["--map-auto", "--map-root-user"]).args(program).arg(path).args(options).output()?;
    if !output.status.success() {
        bail!("{}", String::from_utf8_lossy(&output.stderr).trim());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_paths_below_the_cgroup_file_system_are_removed() {
        assert!(is_cgroup(Path::new("/sys/fs/cgroup/memory/breakwater-a1")));
        for other in ["", "/", "/sys/fs/cgroup", "/sys/fs/cgroup/", "/sys/fs/cgroup/../x", "/sys/fs/cgroups/x", "x"] {
            assert!(!is_cgroup(Path::new(other)), "{other}");
        }
        let run_dir = std::env::temp_dir().join(format!("breakwater-cgroups-{}", std::process::id()));
        let empty = run_dir.join("empty");
        fs::create_dir_all(&empty).unwrap();
        fs::write(run_dir.join(CGROUPS), format!("{}\n", empty.display())).unwrap();
        remove_cgroups(&run_dir).unwrap();
        assert!(empty.exists() && !run_dir.join(CGROUPS).exists());
        remove_all(&run_dir).unwrap();
        remove_all(&run_dir).unwrap();
    }
}
