//! Checks that every replica of the region has recovered, according to `scripts/status`.

use anyhow::{Result, bail};
use breakwater_launcher::{Region, Status};
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The time that the region has to recover by itself after all hosts are restarted.
const HEALTHY_AFTER_MAX: Duration = Duration::from_secs(30);

/// Describes an unhealthy host, a group without a leader, or a member that has stopped, lags or isn't a voter.
fn fault(status: &Status) -> Option<String> {
    if let Some(host) = status.hosts.iter().find(|host| !host.is_well()) {
        return Some(format!("{}: {}", host.name, host.reason.as_deref().unwrap_or("not well")));
    }
    let mut leaders: BTreeMap<u64, Option<(u64, &Value)>> = BTreeMap::new();
    for host in &status.hosts {
        for group in &host.groups {
            let what = group["what"].as_str().unwrap_or_default();
            if let Some(reason) = group["stopped"].as_str() {
                return Some(format!("{what} on {}: {reason}", host.name));
            }
            let leader = leaders.entry(group["group"].as_u64()?).or_default();
            let term = group["term"].as_u64().unwrap_or(0);
            if group["leader"] == *host.name && leader.is_none_or(|(known, _)| known < term) {
                *leader = Some((term, group));
            }
        }
    }
    leaders.into_iter().find_map(|(id, leader)| {
        let Some((_, group)) = leader else { return Some(format!("group {id} has no leader")) };
        let members = group["members"].as_array().map(Vec::as_slice).unwrap_or_default();
        // An idle group doesn't probe its members. All of them were in sync when it became idle.
        let is_well = |member: &&Value| member["voter"] == true && member["healthy"] != false;
        let ill = members.iter().find(|member| !is_well(member))?;
        Some(format!("{} on {}", group["what"].as_str().unwrap_or_default(), ill["node"]))
    })
}

/// Returns the Raft ids of the hosts that have a store. An id changes only when the store is lost, which reveals a
/// rebuild that would otherwise hide a store that failed to open after a crash.
pub fn members(region: &Region) -> BTreeMap<String, u64> {
    let hosts = Status::gather(region).hosts;
    hosts.into_iter().filter_map(|host| Some((host.name, host.raft_id?))).collect()
}

/// Waits for the region to be healthy. After the timeout, the error names what is not.
pub fn await_healthy(region: &Region) -> Result<Duration> {
    let began = Instant::now();
    while let Some(fault) = fault(&Status::gather(region)) {
        if began.elapsed() > HEALTHY_AFTER_MAX {
            bail!("not healthy after {} s: {fault}", HEALTHY_AFTER_MAX.as_secs());
        }
        std::thread::sleep(Duration::from_millis(100));
    }
    Ok(began.elapsed())
}
