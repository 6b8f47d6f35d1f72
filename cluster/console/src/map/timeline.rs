//! Turns the region's events into the rows of the timeline, and into the periods that charts mark.

use breakwater_topology::View;
use breakwater_topology::model::Host;
use breakwater_topology::timeline::{Event, EventKind};
use serde_json::{Value, json};
use std::collections::{BTreeSet, HashMap, HashSet};
use std::ops::RangeInclusive;
use std::ptr;
use std::sync::Arc;

const ROWS_MAX: usize = 100;
const DETAILS_MAX: usize = 30;
const NAMES_MAX: usize = 3;
const PERIODS_MAX: usize = 200;
/// Similar events share a row while they follow each other this closely.
const GROUP_GAP_MS: i64 = 4_000;
const ELECTIONS_KEY: (&str, &str) = ("elections", "");

/// Events with the same key may share a row.
fn group_key(event: &Event) -> Option<(&'static str, &str)> {
    match event.kind {
        EventKind::HostDown | EventKind::HostUp => Some(("hosts", &event.zone)),
        EventKind::Election => Some(ELECTIONS_KEY),
        EventKind::Split => Some(("splits", &event.resource)),
        _ => None,
    }
}

fn group<'a>(events: impl Iterator<Item = &'a Event>) -> Vec<Vec<&'a Event>> {
    let (mut rows, mut open) = (Vec::<Vec<&Event>>::new(), HashMap::new());
    for event in events {
        let continues = |last: &&Event| last.kind == event.kind && event.at_unix_ms - last.at_unix_ms <= GROUP_GAP_MS;
        let position: Option<usize> = group_key(event).and_then(|key| open.get(&key).copied());
        match position.filter(|position| rows[*position].last().is_some_and(continues)) {
            Some(position) => rows[position].push(event),
            None => {
                // A row has the time of its first event, and an election must not appear before its cause.
                if matches!(event.kind, EventKind::Fault | EventKind::HostDown) {
                    open.remove(&ELECTIONS_KEY);
                }
                open.extend(group_key(event).map(|key| (key, rows.len())));
                rows.push(vec![event]);
            }
        }
    }
    rows
}

fn summary(row: &[&Event], hosts: &[Host]) -> String {
    let (Event { kind, zone, name, text, .. }, count) = (row[0], row.len());
    let is_whole_zone = hosts.iter().filter(|host| host.zone == *zone).count() == count;
    match kind {
        _ if count == 1 => text.clone(),
        EventKind::HostDown if is_whole_zone => format!("Zone {zone} stopped responding"),
        EventKind::HostUp if is_whole_zone => format!("Zone {zone} responds again"),
        EventKind::HostDown => format!("{count} hosts in {zone} stopped responding"),
        EventKind::HostUp => format!("{count} hosts in {zone} respond again"),
        EventKind::Split => format!("{count} partitions of {name} split"),
        _ => {
            let names: BTreeSet<&str> = row.iter().map(|event| event.name.as_str()).collect();
            let names = match names.len() {
                ..=NAMES_MAX => Vec::from_iter(names).join(", "),
                tables => format!("{tables} tables"),
            };
            format!("{count} partitions of {names} elected leaders")
        }
    }
}

/// The newest rows come first.
pub fn rows(events: &[Arc<Event>], hosts: &[Host]) -> Value {
    let periods = periods(events);
    let stalls: HashSet<*const Event> =
        periods.iter().flat_map(|period| &period.stalls).map(|it| ptr::from_ref(*it)).collect();
    let rows = group(events.iter().map(|event| &**event));
    let describe = |row: &Vec<&Event>| {
        let details = row.iter().filter(|_| row.len() > 1).take(DETAILS_MAX).map(|event| event.text.as_str());
        let Event { at_unix_ms, kind, source, .. } = row[0];
        json!({"at": at_unix_ms, "kind": kind, "text": summary(row, hosts), "source": source, "count": row.len(),
               "details": details.collect::<Vec<_>>(), "is_stall": stalls.contains(&ptr::from_ref(row[0]))})
    };
    rows.iter().rev().take(ROWS_MAX).map(describe).collect()
}

struct Period<'a> {
    first: &'a Event,
    label: String,
    /// The hosts that haven't recovered.
    hosts: BTreeSet<&'a str>,
    end_unix_ms: Option<i64>,
    /// The events of the hosts that stopped responding without an injected fault.
    stalls: Vec<&'a Event>,
}

/// A period lasts from a fault, or from a host's failure without one, until all its hosts have recovered.
fn periods(events: &[Arc<Event>]) -> Vec<Period<'_>> {
    let (mut closed, mut open) = (Vec::new(), Vec::<Period<'_>>::new());
    for event in events {
        let hosts: BTreeSet<&str> = event.hosts.iter().map(String::as_str).collect();
        match event.kind {
            EventKind::Fault => open.push(Period {
                first: event,
                label: event.text.clone(),
                hosts,
                end_unix_ms: None,
                stalls: Vec::new(),
            }),
            EventKind::HostDown if open.iter().all(|period| period.hosts.is_disjoint(&hosts)) => {
                let is_same_outage =
                    |first: &Event| first.zone == event.zone && event.at_unix_ms - first.at_unix_ms <= GROUP_GAP_MS;
                match open.iter_mut().find(|period| is_same_outage(period.first)) {
                    Some(period) => {
                        period.hosts.extend(hosts);
                        period.stalls.push(event);
                        period.label = format!("{} hosts in {} are down", period.hosts.len(), event.zone);
                    }
                    None => {
                        let label = format!("{} is down", event.hosts.join(", "));
                        open.push(Period { first: event, label, hosts, end_unix_ms: None, stalls: vec![event] });
                    }
                }
            }
            EventKind::Undo | EventKind::HostUp => {
                let has_ended = |period: &mut Period<'_>| {
                    period.hosts.retain(|host| !hosts.contains(host));
                    // Faults of the API, of tables and of instances have no hosts.
                    match period.first.hosts.is_empty() {
                        true => target(event) == target(period.first),
                        false => period.hosts.is_empty(),
                    }
                };
                let ended = open.extract_if(.., has_ended);
                closed.extend(ended.map(|period| Period { end_unix_ms: Some(event.at_unix_ms), ..period }));
            }
            _ => {}
        }
    }
    closed.extend(open);
    closed.sort_by_key(|period| period.first.at_unix_ms);
    closed
}

/// The last word of a fault's text, as in `throttle orders`. A fault of the API is identified by its subject instead.
fn target(event: &Event) -> &str {
    if event.state.is_empty() { event.text.rsplit(' ').next().unwrap_or_default() } else { &event.subject }
}

pub fn faults(events: &[Arc<Event>], view: &View, range: RangeInclusive<i64>) -> Value {
    let is_faulty = |name: &&str| {
        let mut reported = view.faults.iter().flat_map(|report| &report.hosts);
        view.hosts.iter().any(|host| host.name.as_str() == *name && !host.is_reachable)
            || reported.any(|host| host.name == *name && !host.faults.is_empty())
    };
    let periods = periods(events).into_iter().rev().filter_map(|period| {
        let start = period.first.at_unix_ms;
        // Some faults, such as killing a node that its agent restarts at once, have no event for their end.
        let lasts = period.first.state == "active" || period.hosts.iter().any(is_faulty);
        let end = period.end_unix_ms.or((!lasts).then_some(start));
        let is_stall = period.first.kind == EventKind::HostDown;
        let seconds = |unix_ms: i64| unix_ms as f64 / 1e3;
        (start <= *range.end() && end.is_none_or(|end| end >= *range.start())).then(
            || json!({"start": seconds(start), "end": end.map(seconds), "label": period.label, "is_stall": is_stall}),
        )
    });
    periods.take(PERIODS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(at_unix_ms: i64, kind: EventKind, names: &[&str]) -> Arc<Event> {
        let event = Event::new(at_unix_ms, kind, at_unix_ms.to_string(), format!("{kind:?} {}", names.join(",")));
        let (zone, hosts) = ("az-b".to_owned(), names.iter().map(|name| (*name).to_owned()).collect());
        Arc::new(match kind {
            EventKind::Fault | EventKind::Undo => Event { hosts, ..event },
            EventKind::HostDown | EventKind::HostUp => Event { zone, hosts, ..event },
            _ => Event { name: names.concat(), resource: names.concat(), ..event },
        })
    }

    #[test]
    fn similar_events_share_a_row() {
        let mut events = vec![event(0, EventKind::HostDown, &["x"]), event(1, EventKind::Election, &["t0"])];
        events.push(event(2, EventKind::HostDown, &["y"]));
        events.extend((1..300).map(|n| event(2 + n, EventKind::Election, &[&format!("t{n}")])));
        events.extend([event(400, EventKind::HostUp, &["x"]), event(500, EventKind::HostDown, &["x"])]);
        let texts = |rows: Value| rows.as_array().unwrap().iter().map(|row| row["text"].clone()).collect::<Vec<_>>();
        let all = [
            "HostDown x",
            "HostUp x",
            "300 partitions of 300 tables elected leaders",
            "2 hosts in az-b stopped responding",
        ];
        assert_eq!(texts(rows(&events, &[])), all);
    }

    #[test]
    fn an_election_does_not_join_a_row_from_before_its_cause() {
        for cause in [EventKind::Fault, EventKind::HostDown] {
            let election = |at_unix_ms| event(at_unix_ms, EventKind::Election, &["t"]);
            let events = [election(0), event(700, cause, &["x"]), election(1_400), election(1_500)];
            let rows = group(events.iter().map(|event| &**event));
            let rows: Vec<_> = rows.iter().map(|row| (row[0].at_unix_ms, row.len())).collect();
            assert_eq!(rows, [(0, 1), (700, 1), (1_400, 2)]);
        }
    }

    #[test]
    fn a_fault_covers_the_failures_that_it_causes() {
        let events = [
            event(1_000, EventKind::Fault, &["x", "y"]),
            event(1_100, EventKind::HostDown, &["x"]),
            event(3_000, EventKind::Undo, &["x", "y"]),
            event(4_000, EventKind::HostUp, &["x"]),
            event(9_000, EventKind::HostDown, &["x"]),
            event(9_100, EventKind::HostDown, &["y"]),
            event(10_000, EventKind::HostUp, &["y"]),
            event(11_000, EventKind::HostUp, &["x"]),
        ];
        let expected = json!([
            {"start": 9.0, "end": 11.0, "label": "2 hosts in az-b are down", "is_stall": true},
            {"start": 1.0, "end": 3.0, "label": "Fault x,y", "is_stall": false},
        ]);
        assert_eq!(faults(&events, &View::default(), 0..=20_000), expected);
        let rows = rows(&events, &[]);
        let stalls = rows.as_array().unwrap().iter().filter(|row| row["is_stall"] == true);
        assert_eq!(Vec::from_iter(stalls.map(|row| &row["at"])), [9_000]);
        assert_eq!(faults(&events, &View::default(), 5_000..=8_000), json!([]));
    }
}
