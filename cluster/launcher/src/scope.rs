//! Puts a host into the scope or service of the region's other hosts under cgroup v2, whichever shell starts it.
//!
//! Otherwise a host that returns would outlive that scope, and in an SSH session it would have no cgroup for instances.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

const ROOT: &str = "/sys/fs/cgroup";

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

/// Moves a process into the cgroup of another one, if the machine allows that.
pub fn join(pid: u32, other: u32) {
    let Some(cgroup) = cgroup_of(other).filter(|cgroup| cgroup_of(pid).as_ref() != Some(cgroup)) else { return };
    if fs::write(Path::new(ROOT).join(&cgroup).join("cgroup.procs"), pid.to_string()).is_ok() {
        return;
    }
    // An ordinary user can leave a login session only through systemd.
    let Some((unit, below)) = user_unit(&cgroup) else { return };
    let mut command = Command::new("busctl");
    command.args(["--user", "--timeout=10", "call", "org.freedesktop.systemd1", "/org/freedesktop/systemd1"]);
    command.args([
        "org.freedesktop.systemd1.Manager",
        "AttachProcessesToUnit",
        "ssau",
        unit,
        &below,
        "1",
        &pid.to_string(),
    ]);
    // The host then runs where it is, and reports what it lacks there.
    let _ = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).status();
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
