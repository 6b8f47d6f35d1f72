//! The timeline's events of scenarios and other impairments.

use crate::rehearsal::account_resource;
use crate::timeline::{Event, EventKind};
use breakwater_faults_contract::impairments::{ImpairmentRecord, PREFIX};
use breakwater_rehearsal::Rehearsals;

pub(crate) fn active(rehearsals: &Rehearsals, now_unix_ms: i64) -> Vec<ImpairmentRecord> {
    let mut records: Vec<ImpairmentRecord> = rehearsals.records(PREFIX);
    records.retain(|record| record.is_active(now_unix_ms));
    records
}

/// An impairment has one subject, with the states `active` and `ended`.
pub(crate) fn events(before: &[ImpairmentRecord], after: &[ImpairmentRecord], now_unix_ms: i64) -> Vec<Event> {
    let subject = |record: &ImpairmentRecord| format!("impairment/{}/{}", record.id, record.started_unix_ms);
    let is_in = |list: &[ImpairmentRecord], record: &ImpairmentRecord| {
        list.iter().any(|other| other.id == record.id && other.started_unix_ms == record.started_unix_ms)
    };
    let event = |record: &ImpairmentRecord, at_unix_ms, kind, state: &str, text| Event {
        state: state.to_owned(),
        resource: record.account.as_ref().map(account_resource).unwrap_or_default(),
        zone: record.impairment.zone().unwrap_or_default().to_owned(),
        ..Event::new(at_unix_ms, kind, subject(record), text)
    };
    let started = after.iter().filter(|record| !is_in(before, record)).map(|record| Event {
        source: record.source.clone(),
        ..event(record, record.started_unix_ms, EventKind::Fault, "active", record.to_string())
    });
    let ended = before.iter().filter(|record| !is_in(after, record)).map(|record| {
        let at_unix_ms = record.ends_unix_ms.map_or(now_unix_ms, |end| end.min(now_unix_ms));
        event(record, at_unix_ms, EventKind::Undo, "ended", format!("end of {record}"))
    });
    started.chain(ended).collect()
}
