//! The machine's user and group ids that instances run as.

use super::{check_program, find_program};
use anyhow::{Context, Result, bail};
use rustix::process::{getegid, geteuid};
use std::fs;
use std::process::Command;

/// The number of ids in an instance.
pub const COUNT: u32 = 65_536;
/// A range that neither `useradd` nor systemd's containers use.
pub const FIRST_FOR_ROOT: u32 = 29_000 * COUNT;

/// Where `useradd` begins to assign subordinate ids.
const FIRST_SUBORDINATE: u32 = 100_000;
/// For users and for groups: the file in `/proc`, the list of subordinate ids, and the program that may assign them.
const MAPS: [(&str, &str, &str); 2] =
    [("uid_map", "/etc/subuid", "newuidmap"), ("gid_map", "/etc/subgid", "newgidmap")];

/// Returns a result for each thing that [`map_sandbox`] needs for an ordinary user.
pub fn check() -> Vec<Result<()>> {
    let check = |(_, ranges, program)| [own_range(ranges).map(drop), check_program(program, &[], "uidmap").map(drop)];
    MAPS.into_iter().flat_map(check).collect()
}

/// Maps the caller to root in a process's new user namespace, and the ids of instances to 1 and up.
pub fn map_sandbox(pid: u32) -> Result<()> {
    let user = geteuid().as_raw();
    for ((map, ranges, program), own) in MAPS.into_iter().zip([user, getegid().as_raw()]) {
        if user == 0 {
            let written = fs::write(format!("/proc/{pid}/{map}"), format!("0 {own} 1\n1 {FIRST_FOR_ROOT} {COUNT}\n"));
            written.context("root may not assign user ids to a namespace")?;
            continue;
        }
        let numbers = [pid, 0, own, 1, 1, own_range(ranges)?, COUNT].map(|number| number.to_string());
        let output = Command::new(find_program(program, "uidmap")?).args(numbers).output();
        if !output.as_ref().is_ok_and(|output| output.status.success()) {
            check_program(program, &[], "uidmap")?;
            bail!("{program} failed: {}", String::from_utf8_lossy(&output?.stderr).trim());
        }
    }
    Ok(())
}

/// Returns the first of this user's subordinate ids in the file `ranges`.
fn own_range(ranges: &str) -> Result<u32> {
    let listed = fs::read_to_string(ranges).unwrap_or_default();
    let name = user_name();
    first_subordinate(&listed, geteuid().as_raw(), name.as_deref()).with_context(|| {
        let first = first_unassigned(&MAPS.map(|(_, file, _)| fs::read_to_string(file).unwrap_or_default()).join("\n"));
        let range = format!("{first}-{}", first.saturating_add(COUNT - 1));
        format!(
            "{ranges} has no range of {COUNT} ids for this user: `sudo usermod --add-subuids {range} --add-subgids {range} {}` \
             adds one",
            name.as_deref().unwrap_or("USER")
        )
    })
}

/// Returns the id after all listed ranges.
fn first_unassigned(ranges: &str) -> u32 {
    let end = |line: &str| {
        let [_, first, count] = line.trim().split(':').collect::<Vec<_>>()[..] else { return None };
        first.parse::<u32>().ok()?.checked_add(count.parse().ok()?)
    };
    ranges.lines().filter_map(end).fold(FIRST_SUBORDINATE, u32::max)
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
        assert_eq!([ranges, ""].map(first_unassigned), [470_000, FIRST_SUBORDINATE]);
    }
}
