//! The undo log of an account's recent changes.

use breakwater_aws::{AwsError, Call};
use breakwater_build::boxed;
use breakwater_guard::Overlay;
use breakwater_guard::records::{self, InstanceProfile, Kind};
use breakwater_meta::{Entry, MetaClient, RangeRequest};
use breakwater_rehearsal::{Behaviour, Rehearsal, Rehearsals};
use breakwater_types::AccountId;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

const PAGE_SIZE: usize = 500;

/// It is below IAM's prefix, so a mirror receives a change and its undo records together.
pub fn prefix(account: &AccountId) -> Vec<u8> {
    format!("iam/propagation/{account}/").into_bytes()
}

/// One record that a change wrote. The revision at which this is stored is that of the change.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct UndoRecord {
    pub key: Vec<u8>,
    /// None if the change created the record.
    pub previous: Option<Entry>,
    /// Identifies the rehearsal in which the change was made.
    pub rehearsal_unix_ms: i64,
    pub started_unix_ms: i64,
    pub ends_unix_ms: i64,
}

/// The account's state before the oldest change that is still propagating.
#[derive(Debug)]
pub(crate) struct EarlierState {
    pub overlay: Overlay,
    /// The times of that change.
    pub started_unix_ms: i64,
    pub ends_unix_ms: i64,
}

/// None if all changes have propagated. An unreadable record delays nothing.
pub(crate) fn earlier_state<'e>(
    entries: impl Iterator<Item = &'e Entry>,
    rehearsal: &Rehearsal,
    now_unix_ms: i64,
) -> Option<EarlierState> {
    let mut log: Vec<(u64, UndoRecord)> =
        entries.filter_map(|entry| Some((entry.mod_revision, records::read(&entry.value).ok()?))).collect();
    log.retain(|(_, undo)| undo.rehearsal_unix_ms == rehearsal.started_unix_ms);
    log.sort_by_key(|(revision, _)| *revision);
    let first = log.iter().position(|(_, undo)| now_unix_ms < undo.ends_unix_ms)?;
    let UndoRecord { started_unix_ms, ends_unix_ms, .. } = log[first].1;
    let mut overlay = Overlay::new();
    for (_, undo) in log.drain(first..) {
        overlay.entry(undo.key).or_insert_with(|| undo.previous.map(Arc::new));
    }
    Some(EarlierState { overlay, started_unix_ms, ends_unix_ms })
}

/// Whether a client can't launch with an instance profile yet, because the profile or its role hasn't propagated.
#[boxed]
pub async fn is_profile_pending(
    meta: &MetaClient,
    rehearsals: &Rehearsals,
    call: &Call,
    name: &str,
) -> Result<bool, AwsError> {
    let account = &call.scope.account;
    let rehearsal = rehearsals.active(account, Behaviour::IamPropagation);
    let Some(rehearsal) = rehearsal.filter(|_| call.provenance.is_from_client) else { return Ok(false) };
    let mut range = RangeRequest::prefix(&prefix(account), PAGE_SIZE);
    let mut entries = Vec::new();
    loop {
        let page = meta.range(range.clone(), call.deadline).await.map_err(AwsError::unavailable)?;
        entries.extend(page.entries);
        let Some(last) = entries.last().filter(|_| page.more) else { break };
        range.start = [&last.key[..], &[0]].concat();
    }
    let Some(state) = earlier_state(entries.iter(), &rehearsal, call.received_unix_ms) else { return Ok(false) };
    let has_role =
        |entry: &Arc<Entry>| records::read::<InstanceProfile>(&entry.value).is_ok_and(|it| it.role.is_some());
    let earlier = state.overlay.get(&records::key(account, Kind::InstanceProfile, name));
    Ok(earlier.is_some_and(|entry| !entry.as_ref().is_some_and(has_role)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use breakwater_rehearsal::Behaviours;

    fn rehearsal(started_unix_ms: i64) -> Rehearsal {
        Rehearsal {
            account: None,
            behaviours: Behaviours::DEFAULT,
            scale: 1.0,
            seed: 7,
            started_unix_ms,
            changed_unix_ms: 0,
            source: String::new(),
        }
    }

    fn entry(revision: u64, value: Vec<u8>) -> Entry {
        let key = Vec::new().into();
        Entry { key, value: value.into(), create_revision: revision, mod_revision: revision, lease: None }
    }

    fn change(revision: u64, key: &str, previous_revision: Option<u64>, ends_unix_ms: i64) -> Entry {
        let previous = previous_revision.map(|revision| entry(revision, Vec::new()));
        let undo = UndoRecord { key: key.into(), previous, rehearsal_unix_ms: 1, started_unix_ms: 0, ends_unix_ms };
        entry(revision, records::write(&undo).unwrap())
    }

    /// The revision that the view has of each replaced record, or 0 if it lacks the record.
    fn view(log: &[Entry], now_unix_ms: i64) -> Vec<(String, u64)> {
        let overlay = earlier_state(log.iter(), &rehearsal(1), now_unix_ms).map(|state| state.overlay);
        let revision = |entry: Option<Arc<Entry>>| entry.map_or(0, |entry| entry.mod_revision);
        overlay.into_iter().flatten().map(|(key, entry)| (String::from_utf8(key).unwrap(), revision(entry))).collect()
    }

    /// A policy whose deletion overtook its detachment would deny everything to the role.
    #[test]
    fn a_change_never_overtakes_an_earlier_one() {
        let log = [
            change(12, "policy", Some(3), 7_000),
            change(10, "role", None, 6_000),
            change(11, "role", Some(10), 9_000),
        ];
        assert_eq!(view(&log, 5_999), [("policy".to_owned(), 3), ("role".to_owned(), 0)]);
        assert_eq!(view(&log, 8_000), [("policy".to_owned(), 3), ("role".to_owned(), 10)]);
        assert_eq!(view(&log, 9_000), []);
    }

    #[test]
    fn unreadable_records_and_those_of_an_earlier_rehearsal_delay_nothing() {
        let log = [change(10, "role", None, 6_000), entry(11, vec![0xff])];
        assert_eq!(view(&log, 0), [("role".to_owned(), 0)]);
        assert!(earlier_state(log.iter(), &rehearsal(2), 0).is_none());
    }
}
