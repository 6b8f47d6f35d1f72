//! Derives the timeline's events from two states of the region. It does no I/O.
//!
//! Every control node derives the same subjects, so an event is recorded once, whichever nodes survive.

use crate::model::{Category, Host, Resource, Role};
use crate::timeline::{Event, EventKind};
use breakwater_faults_contract::api::{ApiFault, Effect};
use breakwater_faults_contract::hosts::FaultEvent;
use breakwater_types::NodeName;
use std::collections::HashMap;

pub(crate) const FIRING: &str = "ALARM";

pub(crate) fn of_host(host: &Host, at_unix_ms: i64) -> Event {
    let (kind, state, words) = match host.is_reachable {
        true => (EventKind::HostUp, "up", "responds again"),
        false => (EventKind::HostDown, "down", "stopped responding"),
    };
    Event {
        state: state.to_owned(),
        zone: host.zone.clone(),
        hosts: vec![host.name.to_string()],
        ..Event::new(at_unix_ms, kind, host_subject(&host.name), format!("{} {words}", host.name))
    }
}

pub(crate) fn host_subject(host: &NodeName) -> String {
    format!("host/{host}")
}

pub(crate) fn of_fault(fault: &FaultEvent) -> Event {
    let FaultEvent { at_unix_ms, action, target, .. } = fault;
    let kind = if fault.is_undo { EventKind::Undo } else { EventKind::Fault };
    let subject = format!("fault/{at_unix_ms}/{action}/{target}");
    Event {
        hosts: fault.hosts.clone(),
        source: fault.source.clone(),
        ..Event::new(*at_unix_ms, kind, subject, format!("{action} {target}"))
    }
}

/// A fault of the API has one subject, with the states `active` and `ended`.
pub(crate) fn of_api_faults(before: &[ApiFault], after: &[ApiFault], now_unix_ms: i64) -> Vec<Event> {
    let subject = |fault: &ApiFault| format!("api/{}/{}", fault.id, fault.started_unix_ms);
    let is_in = |list: &[ApiFault], fault: &ApiFault| list.iter().any(|other| subject(other) == subject(fault));
    let started = after.iter().filter(|fault| !is_in(before, fault)).map(|fault| Event {
        state: "active".to_owned(),
        resource: resource_of(fault),
        source: fault.source.clone(),
        ..Event::new(fault.started_unix_ms, EventKind::Fault, subject(fault), fault.to_string())
    });
    let ended = before.iter().filter(|fault| !is_in(after, fault)).map(|fault| {
        let at_unix_ms = fault.ends_unix_ms.map_or(now_unix_ms, |end| end.min(now_unix_ms));
        let event = Event::new(at_unix_ms, EventKind::Undo, subject(fault), format!("end of {fault}"));
        Event { state: "ended".to_owned(), resource: resource_of(fault), ..event }
    });
    started.chain(ended).collect()
}

/// An account sees its scenarios on its timeline.
fn resource_of(fault: &ApiFault) -> String {
    let account = fault.account.as_ref().filter(|_| matches!(fault.effect, Effect::Outage { .. }));
    account.map(crate::rehearsal::account_resource).unwrap_or_default()
}

pub(crate) fn of_resources(before: &[Resource], after: &[Resource], hosts: &[Host], now_unix_ms: i64) -> Vec<Event> {
    let before: HashMap<&str, &Resource> = before.iter().map(|resource| (resource.id.as_str(), resource)).collect();
    let mut events = Vec::new();
    for resource in after {
        let previous = before.get(resource.id.as_str()).copied();
        let mut changes = Changes { resource, hosts, now_unix_ms, events: &mut events };
        match previous {
            Some(previous) if previous == resource => {}
            _ if resource.category == Category::Alarm => changes.alarm(previous),
            Some(previous) => {
                changes.elections(previous);
                changes.splits(previous);
                changes.failover(previous);
                changes.standby(previous);
            }
            None => {}
        }
    }
    events
}

/// The texts name zones and no hosts, because the resource's owner may see them.
struct Changes<'a> {
    resource: &'a Resource,
    hosts: &'a [Host],
    now_unix_ms: i64,
    events: &'a mut Vec<Event>,
}

impl<'a> Changes<'a> {
    fn zone(&self, name: &NodeName) -> &'a str {
        self.hosts.iter().find(|host| host.name == *name).map_or("an unknown zone", |host| &host.zone)
    }

    fn add(&mut self, kind: EventKind, subject: String, host: Option<&NodeName>, text: String) -> &mut Event {
        let event = Event {
            resource: self.resource.id.clone(),
            name: self.resource.name.clone(),
            zone: host.map(|host| self.zone(host).to_owned()).unwrap_or_default(),
            hosts: host.iter().map(ToString::to_string).collect(),
            ..Event::new(self.now_unix_ms, kind, subject, text)
        };
        let position = self.events.len();
        self.events.push(event);
        &mut self.events[position]
    }

    fn elections(&mut self, previous: &Resource) {
        let Resource { name, category, partitions, .. } = self.resource;
        let terms = previous.partitions.iter().filter_map(|known| Some((known.group, known.leader.as_ref()?.1)));
        let terms: HashMap<_, _> = terms.collect();
        for (ordinal, partition) in partitions.iter().enumerate() {
            let Some((leader, term)) = &partition.leader else { continue };
            if terms.get(&partition.group).is_some_and(|known| known < term) {
                let zone = self.zone(leader);
                let (kind, text) = match category {
                    Category::Control => (EventKind::ControlElection, format!("{name} elected a leader in {zone}")),
                    _ => (EventKind::Election, format!("Partition {ordinal} of {name} elected a leader in {zone}")),
                };
                self.add(kind, format!("election/{}/{term}", partition.group), Some(leader), text);
            }
        }
    }

    /// Only a split removes a partition from a table.
    fn splits(&mut self, previous: &Resource) {
        let Resource { name, partitions, category, .. } = self.resource;
        for (ordinal, parent) in previous.partitions.iter().enumerate() {
            if *category == Category::Table && partitions.iter().all(|partition| partition.group != parent.group) {
                let text = format!("Partition {ordinal} of {name} split in two");
                self.add(EventKind::Split, format!("split/{}", parent.group), None, text);
            }
        }
    }

    fn failover(&mut self, previous: &Resource) {
        let Resource { id, name, generation, .. } = self.resource;
        let (Some(old), Some(new)) = (previous.primary(), self.resource.primary()) else { return };
        let (is_new_generation, zone) = (*generation > previous.generation, self.zone(&new.host));
        if is_new_generation && old.host != new.host {
            let text = format!("{name} is failing over from {} to {zone}", self.zone(&old.host));
            self.add(EventKind::FailoverStarted, format!("failover/{id}/{generation}"), Some(&new.host), text);
        }
        // The promotion may have begun and finished between the two states.
        if *generation > 1 && new.role == Role::Primary && (is_new_generation || old.role == Role::Promoting) {
            let text = format!("{name} has a new primary in {zone}");
            self.add(EventKind::FailoverFinished, format!("primary/{id}/{generation}"), Some(&new.host), text);
        }
    }

    fn standby(&mut self, previous: &Resource) {
        let Resource { id, name, generation, .. } = self.resource;
        let (kind, host, state) = match (previous.member_with(Role::Standby), self.resource.member_with(Role::Standby))
        {
            (None, Some(standby)) => (EventKind::StandbyInSync, &standby.host, "has a standby"),
            (Some(standby), None) if *generation == previous.generation => {
                (EventKind::StandbyLost, &standby.host, "lost its standby")
            }
            _ => return,
        };
        let text = format!("{name} {state} in {}", self.zone(host));
        self.add(kind, format!("standby/{id}/{generation}"), Some(host), text).state = state.to_owned();
    }

    fn alarm(&mut self, previous: Option<&Resource>) {
        let Resource { id, name, generation, state, .. } = self.resource;
        let (kind, text) = match (previous.and_then(|previous| previous.state) == Some(FIRING), *state) {
            (false, Some(FIRING)) => (EventKind::AlarmFiring, format!("Alarm {name} is firing")),
            (true, Some(state)) if state != FIRING => {
                (EventKind::AlarmCleared, format!("Alarm {name} changed to {state}"))
            }
            _ => return,
        };
        self.add(kind, format!("alarm/{id}/{generation}"), None, text).at_unix_ms = *generation as i64;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{Member, Partition};
    use breakwater_types::{GroupId, NodeKind};

    fn name(zone: char) -> NodeName {
        format!("node-{zone}").parse().unwrap()
    }

    fn texts(before: &Resource, after: &Resource) -> Vec<String> {
        let host =
            |zone| Host { name: name(zone), kind: NodeKind::Sql, zone: format!("az-{zone}"), is_reachable: true };
        let (before, after) = (std::slice::from_ref(before), std::slice::from_ref(after));
        of_resources(before, after, &['a', 'b'].map(host), 7).into_iter().map(|event| event.text).collect()
    }

    fn database(generation: u64, members: &[(char, Role)]) -> Resource {
        let members = members.iter().map(|(zone, role)| Member { host: name(*zone), role: *role, number: 0 }).collect();
        Resource { generation, members, ..Resource::new("db".to_owned(), Category::Database, "shop".to_owned(), None) }
    }

    fn table(partitions: &[(u64, Option<(char, u64)>)]) -> Resource {
        let partitions = partitions.iter().map(|(group, leader)| Partition {
            group: GroupId(*group),
            hosts: vec![name('a'), name('b')],
            leader: leader.map(|(zone, term)| (name(zone), term)),
            is_splitting: false,
        });
        Resource::new("t".to_owned(), Category::Table, "orders".to_owned(), None).with_partitions(partitions.collect())
    }

    #[test]
    fn a_failover_has_both_steps_even_if_the_state_between_them_was_missed() {
        let healthy = database(1, &[('a', Role::Primary), ('b', Role::Standby)]);
        let promoting = database(2, &[('b', Role::Promoting), ('a', Role::Syncing)]);
        let promoted = database(2, &[('b', Role::Primary), ('a', Role::Syncing)]);
        let steps = ["shop is failing over from az-a to az-b", "shop has a new primary in az-b"];
        assert_eq!([texts(&healthy, &promoting), texts(&promoting, &promoted)].concat(), steps);
        assert_eq!(texts(&healthy, &promoted), steps);
        let alone = database(1, &[('a', Role::Primary), ('b', Role::Syncing)]);
        assert_eq!(texts(&healthy, &alone), ["shop lost its standby in az-b"]);
        assert_eq!(texts(&database(1, &[('a', Role::Promoting)]), &alone), [""; 0]);
    }

    #[test]
    fn the_first_leader_of_a_partition_is_no_election() {
        let (new, led) = (table(&[(1, None)]), table(&[(1, Some(('a', 1)))]));
        assert_eq!(texts(&new, &led), [""; 0]);
        assert_eq!(texts(&led, &table(&[(1, Some(('b', 2)))])), ["Partition 0 of orders elected a leader in az-b"]);
        let split = table(&[(2, Some(('b', 1))), (3, Some(('a', 1)))]);
        assert_eq!(texts(&led, &split), ["Partition 0 of orders split in two"]);
    }
}
