//! The steps of a cache's move. Members keep their numbers, and with those their endpoints.
//!
//! Only a replica changes its host, so a primary fails over first. A Redis without replicas gets a temporary one.

use super::Hosts;
use breakwater_cache_contract::servers::{CacheRecord, Engine, MEMBERS_MAX, Member};

/// Users' members get the lowest free number.
const TEMPORARY: u8 = MEMBERS_MAX as u8;

/// `synced` are the members that have the current data. Returns None if it has changed nothing.
pub fn advance(record: &mut CacheRecord, has_temporary: &mut bool, synced: &[u8], hosts: &mut Hosts) -> Option<()> {
    let primary = record.group.primary;
    let draining = record.members.iter().filter(|member| hosts.is_draining(&member.host));
    let leaving = draining.min_by_key(|member| member.n == primary).cloned();
    let number = leaving.as_ref().map(|member| member.n).or(has_temporary.then_some(TEMPORARY))?;
    if record.engine == Engine::Redis {
        let is_busy = record.group.is_promoting || record.requested_primary.is_some() || record.desired_slots.is_some();
        // One member moves at a time.
        let is_ready = |member: &Member| synced.contains(&member.n) || (member.n == number && number != primary);
        if is_busy || !record.members.iter().all(is_ready) {
            return None;
        }
        if number == primary && record.members.len() > 1 {
            record.requested_primary = Some(record.group.standby?);
            return Some(());
        }
    }
    match leaving {
        Some(member) if record.engine == Engine::Redis && number == primary => {
            // If the only member has the temporary number, it is the one that goes.
            let n = if number == TEMPORARY { 1 } else { TEMPORARY };
            record.members.push(Member { n, host: hosts.take_successor(&member.host, &[])?, restarts: 0 });
            *has_temporary = true;
        }
        Some(member) => {
            record.members.iter_mut().find(|it| it.n == number)?.host = hosts.take_successor(&member.host, &[])?
        }
        None => {
            record.members.retain(|member| member.n != TEMPORARY || member.n == primary);
            *has_temporary = false;
        }
    }
    record.group.standby.take_if(|standby| *standby == number);
    record.version += 1;
    Some(())
}
