//! The machine's user and group ids that instances run as.

use super::find_program;
use anyhow::{Context, Result, ensure};
use rustix::process::{getegid, geteuid};
use std::fs;
use std::process::Command;

/// The number of ids in an instance.
pub const COUNT: u32 = 65_536;
/// A range that neither `useradd` nor systemd's containers use.
pub const FIRST_FOR_ROOT: u32 = 29_000 * COUNT;

/// Maps the caller to root in a process's new user namespace, and the ids of instances to 1 and up.
pub fn map_sandbox(pid: u32) -> Result<()> {
    let user = geteuid().as_raw();
    for (map, own, ranges, program) in
        [("uid_map", user, "/etc/subuid", "newuidmap"), ("gid_map", getegid().as_raw(), "/etc/subgid", "newgidmap")]
    {
        if user == 0 {
            let written = fs::write(format!("/proc/{pid}/{map}"), format!("0 {own} 1\n1 {FIRST_FOR_ROOT} {COUNT}\n"));
            written.context("root may not assign user ids to a namespace")?;
            continue;
        }
        let first = first_subordinate(&fs::read_to_string(ranges).unwrap_or_default(), user, user_name().as_deref());
        let first = first.with_context(|| {
            format!("{ranges} has no range of {COUNT} ids for this user: add one with usermod --add-subuids and --add-subgids")
        })?;
        let numbers = [pid, 0, own, 1, 1, first, COUNT].map(|number| number.to_string());
        let output = Command::new(find_program(program, "uidmap")?).args(numbers).output()?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim());
    }
    Ok(())
}

fn user_name() -> Option<String> {
    let output = Command::new("id").arg("-un").output().ok()?;
    Some(String::from_utf8(output.stdout).ok()?.trim().to_owned())
}

/// Each line is `USER:FIRST:COUNT`, with the user's name or number.
fn first_subordinate(ranges: &str, user: u32, name: Option<&str>) -> Option<u32> {
    ranges.lines().find_map(|line| {
        let [owner, first, count] = line.trim().split(':').collect::<Vec<_>>()[..] else { return None };
        let is_own = Some(owner) == name || owner.parse() == Ok(user);
        (is_own && count.parse::<u32>().ok()? >= COUNT).then(|| first.parse().ok())?
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_range_of_the_user_that_is_large_enough_is_chosen() {
        let ranges = "other:100000:65536\nuser:200000:1000\n# comment\n1000:300000:65536\r\nuser:400000:70000\n";
        assert_eq!(first_subordinate(ranges, 1_000, Some("user")), Some(300_000));
        assert_eq!(first_subordinate(ranges, 1_001, Some("user")), Some(400_000));
        assert_eq!(first_subordinate(ranges, 1_001, None), None);
    }
}
