//! Chooses the cgroup in which a region's hosts start under cgroup v2.
//!
//! The first host stays in the caller's scope or service, unless that is a terminal's. Later ones join it, whichever shell
//! starts them: they would otherwise outlive that scope, and in an SSH session have no cgroup for instances.

use breakwater_supervisor::cgroups::{is_delegated, mark_delegated};
use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

const ROOT: &str = "/sys/fs/cgroup";
const MOVE_TIMEOUT: Duration = Duration::from_secs(10);

/// A process's cgroup below [`ROOT`], on a machine that has only version 2.
fn cgroup_of(pid: u32) -> Option<PathBuf> {
    Some(fs::read_to_string(format!("/proc/{pid}/cgroup")).ok()?.strip_prefix("0::/")?.trim_end().into())
}

/// Splits a cgroup of a user's own systemd into its unit and the path below that.
fn user_unit(cgroup: &Path) -> Option<(&str, String)> {
    let names: Vec<&str> = cgroup.to_str()?.split('/').collect();
    let below_manager = &names[names.iter().position(|name| name.starts_with("user@"))? + 1..];
    let (unit, rest) =
        below_manager[below_manager.iter().position(|name| !name.ends_with(".slice"))?..].split_first()?;
    Some((unit, format!("/{}", rest.join("/"))))
}

/// Calls a method of the user's or the machine's systemd, and returns whether that succeeded.
fn call_systemd(is_user: bool, method: &str, arguments: &[&str]) -> bool {
    let mut command = Command::new("busctl");
    command.args([if is_user { "--user" } else { "--system" }, "--timeout=10", "call", "org.freedesktop.systemd1"]);
    command.args(["/org/freedesktop/systemd1", "org.freedesktop.systemd1.Manager", method]).args(arguments);
    command
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .status()
        .is_ok_and(|status| status.success())
}

fn join(pid: u32, cgroup: &Path) {
    // An ordinary user can leave a login session only through systemd.
    if fs::write(Path::new(ROOT).join(cgroup).join("cgroup.procs"), pid.to_string()).is_err()
        && let Some((unit, below)) = user_unit(cgroup)
    {
        call_systemd(true, "AttachProcessesToUnit", &["ssau", unit, &below, "1", &pid.to_string()]);
    }
}

fn has_delegate_property(is_user: bool, unit: &OsStr) -> bool {
    let mut command = Command::new("systemctl");
    command.args([if is_user { "--user" } else { "--system" }, "show", "--property=Delegate", "--"]).arg(unit);
    command.stdin(Stdio::null()).output().is_ok_and(|output| output.stdout == b"Delegate=yes\n")
}

/// Moves a process into a new delegated scope, and returns that.
fn new_scope(is_user: bool, pid: u32) -> Option<PathBuf> {
    let (name, number) = (format!("breakwater-{:08x}.scope", rand::random::<u32>()), pid.to_string());
    let properties =
        ["3", "PIDs", "au", "1", &number, "Delegate", "b", "true", "CollectMode", "s", "inactive-or-failed"];
    let arguments = [&["ssa(sv)a(sa(sv))", &name, "fail"], &properties[..], &["0"]].concat();
    call_systemd(is_user, "StartTransientUnit", &arguments).then_some(())?;
    let deadline = Instant::now() + MOVE_TIMEOUT;
    while Instant::now() < deadline {
        if let Some(cgroup) = cgroup_of(pid).filter(|cgroup| cgroup.ends_with(&name)) {
            return Some(cgroup);
        }
        std::thread::sleep(Duration::from_millis(2));
    }
    None
}

/// Gives a process a scope of its own, if its current one isn't delegated. A user's login session isn't left, because the
/// user's systemd would stop the new scope at the logout.
fn delegate(pid: u32, current: &Path) -> Option<()> {
    let is_root = rustix::process::geteuid().is_root();
    let is_user = user_unit(current).is_some() && !is_root;
    if is_delegated(&Path::new(ROOT).join(current)) || !(is_user || is_root) {
        return None;
    }
    let delegated = match has_delegate_property(is_user, current.file_name()?) {
        true => current.to_owned(),
        false => (current.extension()? == "scope").then(|| new_scope(is_user, pid))??,
    };
    mark_delegated(&Path::new(ROOT).join(delegated)).ok()
}

/// Moves a process that has no children yet. `other` is one of the region's. If the machine doesn't allow the move, the
/// process stays where it is, and nodes report what they lack there.
pub fn place(pid: u32, other: Option<u32>) {
    let Some(current) = cgroup_of(pid) else { return };
    match other.and_then(cgroup_of) {
        Some(cgroup) if cgroup != current => join(pid, &cgroup),
        Some(_) => {}
        None => _ = delegate(pid, &current),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_units_of_a_users_systemd_are_joined_through_it() {
        let scope = Path::new("user.slice/user-1000.slice/user@1000.service/app.slice/run-1.scope/nodes");
        assert_eq!(user_unit(scope), Some(("run-1.scope", "/nodes".to_owned())));
        for other in ["user.slice/user-1000.slice/session-3.scope", "user.slice/user@1000.service", ""] {
            assert_eq!(user_unit(Path::new(other)), None);
        }
    }
}
