//! Where an association has run, and where it is due. The reconciler mirrors these records.

use super::record::{Version, count_by_status};
use super::settings::parse_schedule;
use crate::dispatch::{JobKind, Status};
use crate::nodes::Target;
use crate::prelude::*;
use std::collections::BTreeMap;

pub const PREFIX: &str = "ssm/association/";
/// The only target of a runbook that has no targets.
pub const NO_TARGET: &str = "";

/// With an empty id, it is the prefix of the account's states.
pub fn state_key(scope: &Scope, id: &str) -> Vec<u8> {
    format!("{PREFIX}{}/{id}", scope.account).into_bytes()
}

/// The part of the latest version that decides when and where the association runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trigger {
    pub kind: JobKind,
    pub targets: Vec<Target>,
    schedule: Option<String>,
    offset_days: Option<u8>,
    since_unix_s: i64,
    is_only_scheduled: bool,
}

impl Trigger {
    pub fn new(kind: JobKind, version: &Version) -> Trigger {
        Trigger {
            kind,
            targets: version.settings.targets.clone(),
            schedule: version.settings.schedule_expression.clone(),
            offset_days: version.settings.schedule_offset,
            since_unix_s: version.created_unix_ms / 1_000,
            is_only_scheduled: version.settings.apply_only_at_cron_interval,
        }
    }

    fn next_after(&self, unix_s: i64) -> Option<i64> {
        let schedule = parse_schedule(self.schedule.as_deref()?, self.offset_days).ok()?;
        // As at AWS, an offset doesn't bring back a day that had passed when the schedule was set.
        let earliest = self.since_unix_s + i64::from(self.offset_days.unwrap_or(0)) * 86_400;
        schedule.counting_from(self.since_unix_s).next_after(unix_s.max(earliest))
    }
}

/// The latest run on one target.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TargetState {
    /// It runs again as soon as the node is online.
    pub is_due: bool,
    pub status: Status,
    pub details: String,
    pub ended_unix_ms: Option<i64>,
    pub version: u32,
    pub document_version: String,
}

impl TargetState {
    pub fn current_status(&self) -> Status {
        if self.is_due { Status::Pending } else { self.status }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct State {
    pub scope: Scope,
    pub id: String,
    pub trigger: Trigger,
    /// A run on all targets has been requested.
    pub is_requested: bool,
    pub next_unix_s: Option<i64>,
    /// The id of the execution that hasn't ended.
    pub running: Option<String>,
    /// The association is gone, but its compliance items aren't yet.
    pub is_deleted: bool,
    pub targets: BTreeMap<String, TargetState>,
    pub last_run_unix_ms: Option<i64>,
    pub last_success_unix_ms: Option<i64>,
}

impl State {
    pub fn new(scope: &Scope, id: &str, trigger: Trigger) -> State {
        State {
            scope: scope.clone(),
            id: id.to_owned(),
            is_requested: !trigger.is_only_scheduled,
            next_unix_s: trigger.next_after(trigger.since_unix_s),
            trigger,
            running: None,
            is_deleted: false,
            targets: BTreeMap::new(),
            last_run_unix_ms: None,
            last_success_unix_ms: None,
        }
    }

    /// Switches to a new version. A run that was due for the previous one is dropped.
    pub fn update(&mut self, trigger: Trigger) {
        let State { trigger, is_requested, next_unix_s, .. } = State::new(&self.scope, &self.id, trigger);
        (self.trigger, self.is_requested, self.next_unix_s) = (trigger, is_requested, next_unix_s);
        for target in self.targets.values_mut() {
            target.is_due = false;
        }
    }

    /// Follows the sorted ids that match now, and marks those that are due. Returns whether all are, because of a request
    /// or the schedule. Several missed occurrences make one run.
    pub fn plan(&mut self, matching: &[String], now_unix_s: i64) -> bool {
        let is_scheduled = self.next_unix_s.is_some_and(|next| next <= now_unix_s);
        if is_scheduled {
            self.next_unix_s = self.trigger.next_after(now_unix_s);
        }
        let is_due_everywhere = std::mem::take(&mut self.is_requested) || is_scheduled;
        self.targets.retain(|id, _| matching.binary_search(id).is_ok());
        for id in matching {
            let target = self.targets.entry(id.clone()).or_insert_with(|| TargetState {
                is_due: !self.trigger.is_only_scheduled,
                status: Status::Pending,
                details: String::new(),
                ended_unix_ms: None,
                version: 0,
                document_version: String::new(),
            });
            target.is_due |= is_due_everywhere;
        }
        is_due_everywhere
    }

    pub fn status(&self) -> &'static str {
        let statuses = self.targets.values().map(TargetState::current_status);
        let has_failed = statuses.clone().any(|status| status.has_ended() && status != Status::Success);
        match Status::of_all(statuses) {
            _ if self.is_requested || self.running.is_some() || self.last_run_unix_ms.is_none() => "Pending",
            _ if has_failed => "Failed",
            Some(_) => "Success",
            None => "Pending",
        }
    }

    pub fn overview(&self) -> Value {
        let counts = count_by_status(self.targets.values().map(TargetState::current_status));
        json!({"Status": self.status(), "DetailedStatus": self.status(), "AssociationStatusAggregatedCount": counts})
    }
}
