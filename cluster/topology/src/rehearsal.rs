//! The timeline's events of rehearsal mode: its switches, and the delays that it draws.

use crate::timeline::{Event, EventKind};
use breakwater_meta::Mirror;
use breakwater_meta::records::from_stored;
use breakwater_rehearsal::{Behaviours, DrawnDelay, Rehearsal};
use breakwater_types::AccountId;

/// What is older when this node first reads it was recorded by another, and may have left the timeline since.
const AGE_MS_MAX: i64 = 600_000;
const ACCOUNT_PREFIX: &str = "account/";

/// The `resource` of an event that belongs to an account, and to no resource on the map.
#[must_use]
pub fn account_resource(account: &AccountId) -> String {
    format!("{ACCOUNT_PREFIX}{account}")
}

/// Whether an account sees an event that belongs to no resource on the map. The region's switch concerns them all.
#[must_use]
pub fn concerns(event: &Event, account: &AccountId) -> bool {
    event.resource.strip_prefix(ACCOUNT_PREFIX) == Some(account.as_str())
        || (event.kind == EventKind::Rehearsal && event.resource.is_empty())
}

fn of_switch(switch: &Rehearsal, at_unix_ms: i64) -> Event {
    let resource = switch.account.as_ref().map(account_resource).unwrap_or_default();
    let subject = format!("rehearsal/{resource}");
    Event { resource, ..Event::new(at_unix_ms, EventKind::Rehearsal, subject, switch.to_string()) }
}

pub(crate) fn of_switches(before: &[Rehearsal], after: &[Rehearsal], now_unix_ms: i64) -> Vec<Event> {
    let is_new = |switch: &&Rehearsal| !before.contains(switch) && now_unix_ms - switch.changed_unix_ms < AGE_MS_MAX;
    let changed = after.iter().filter(is_new).map(|switch| Event {
        state: switch.changed_unix_ms.to_string(),
        source: switch.source.clone(),
        ..of_switch(switch, switch.changed_unix_ms)
    });
    let removed = before.iter().filter(|switch| after.iter().all(|other| other.account != switch.account));
    let removed = removed.map(|switch| {
        let off = Rehearsal { behaviours: Behaviours::default(), ..switch.clone() };
        let mut event = Event { state: "off".to_owned(), ..of_switch(&off, now_unix_ms.max(switch.changed_unix_ms)) };
        if let Some(account) = switch.account.as_ref().filter(|_| after.iter().any(|other| other.account.is_none())) {
            event.text = format!("account {account} follows the rehearsal mode of the region");
        }
        event
    });
    changed.chain(removed).collect()
}

/// The delays that were stored after `revision`, which it advances.
pub(crate) fn of_delays(mirror: &Mirror, revision: &mut u64, now_unix_ms: i64) -> Vec<Event> {
    let mut entries = mirror.scan_prefix(breakwater_rehearsal::delays::PREFIX.as_bytes());
    entries.retain(|entry| entry.mod_revision > *revision);
    *revision = entries.iter().map(|entry| entry.mod_revision).fold(*revision, u64::max);
    let delays = entries.iter().filter_map(|entry| from_stored::<DrawnDelay>(&entry.value).ok());
    let describe = |delay: DrawnDelay| {
        let DrawnDelay { account, behaviour, resource, rehearsal_unix_ms, counter, .. } = &delay;
        let subject = format!("delay/{account}/{behaviour}/{resource}/{rehearsal_unix_ms}/{counter}");
        Event {
            resource: account_resource(account),
            name: resource.clone(),
            ..Event::new(delay.started_unix_ms.min(now_unix_ms), EventKind::Delay, subject, delay.to_string())
        }
    };
    delays.filter(|delay| now_unix_ms - delay.started_unix_ms < AGE_MS_MAX).map(describe).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_account_sees_its_own_switch_and_that_of_the_region() {
        let own: AccountId = "111122223333".parse().unwrap();
        let other: AccountId = "444455556666".parse().unwrap();
        let switch = |account| Rehearsal {
            account,
            behaviours: Behaviours::DEFAULT,
            scale: 1.0,
            seed: 7,
            started_unix_ms: 5,
            changed_unix_ms: 5,
            source: "chaos".to_owned(),
        };
        let switches = [switch(None), switch(Some(own.clone()))];
        let events = [of_switches(&[], &switches, 6), of_switches(&switches, &[], 7)].concat();
        let visible_to = |account| Vec::from_iter(events.iter().filter(|it| concerns(it, account)).map(|it| &it.text));
        assert_eq!(visible_to(&own).len(), 4);
        assert_eq!(
            visible_to(&other),
            ["rehearsal mode is on in the region: default, scale 1, seed 7", "rehearsal mode is off in the region"]
        );
        assert_eq!(of_switches(&switches, &switches, 8), []);
    }
}
