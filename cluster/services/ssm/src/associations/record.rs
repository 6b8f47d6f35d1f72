//! The stored records of associations, their versions and their executions.

use super::settings::Settings;
use crate::dispatch::history::newest_first;
use crate::dispatch::{Run, RunsAs, Status, key};
use crate::prelude::*;
use breakwater_meta::Op;
use breakwater_resources::{Record, Tagged, Tags};
use std::collections::BTreeMap;

pub const ASSOCIATION: ResourceKind = ResourceKind {
    format_arn: |_, scope, id| Arn::new(scope, "ssm", &format!("association/{id}")),
    not_found: |_| AwsError::client("AssociationDoesNotExist", "The specified association doesn't exist."),
    ..ResourceKind::tagged::<AssociationRecord>(&API, "association")
};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AssociationRecord {
    pub id: String,
    /// The node that was named instead of targets.
    pub instance_id: Option<String>,
    pub latest: Version,
    pub runs_as: RunsAs,
    pub created_unix_ms: i64,
    pub tags: Tags,
}

impl Record for AssociationRecord {
    const KIND: ResourceKind = ASSOCIATION;

    fn name(&self) -> &str {
        &self.id
    }
}

impl Tagged for AssociationRecord {
    fn tags(&mut self) -> &mut Tags {
        &mut self.tags
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Version {
    pub number: u32,
    pub created_unix_ms: i64,
    pub document_name: String,
    pub settings: Settings,
}

pub fn versions_prefix(scope: &Scope, id: &str) -> Vec<u8> {
    key(scope, format_args!("associationversion/{id}/"))
}

pub fn version_key(scope: &Scope, id: &str, number: u32) -> Vec<u8> {
    [versions_prefix(scope, id), format!("{number:010}").into_bytes()].concat()
}

pub fn status_name(status: Status) -> &'static str {
    match status {
        Status::Pending => "Pending",
        Status::InProgress | Status::Cancelling => "InProgress",
        Status::Success => "Success",
        Status::Failed | Status::TimedOut => "Failed",
        Status::Cancelled | Status::SkippedOverlapping => "Skipped",
    }
}

pub fn count_by_status(statuses: impl Iterator<Item = Status>) -> BTreeMap<String, usize> {
    let mut counts = BTreeMap::new();
    for status in statuses {
        *counts.entry(status_name(status).to_owned()).or_default() += 1;
    }
    counts
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExecutionRecord {
    pub association_id: String,
    pub id: String,
    pub version: u32,
    pub document_name: String,
    pub document_version: String,
    /// The runbook's parameter that takes the id of each target.
    pub target_parameter: Option<String>,
    /// None if the user reports compliance.
    pub compliance_severity: Option<String>,
    pub created_unix_ms: i64,
    pub run: Run,
}

/// An association's history lists these, newest first.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ExecutionSummary {
    pub id: String,
    pub version: u32,
    pub status: String,
    pub counts: BTreeMap<String, usize>,
    pub created_unix_ms: i64,
    pub last_ended_unix_ms: Option<i64>,
}

/// The execution's receipts begin with this key. With an empty id, it is the prefix of the association's executions.
pub fn execution_key(scope: &Scope, association_id: &str, id: &str) -> Vec<u8> {
    key(scope, format_args!("associationexecution/{association_id}/{id}"))
}

pub fn history_prefix(scope: &Scope, association_id: &str) -> Vec<u8> {
    key(scope, format_args!("associationhistory/{association_id}/"))
}

impl ExecutionRecord {
    pub fn key(&self) -> Vec<u8> {
        execution_key(&self.run.scope, &self.association_id, &self.id)
    }

    pub fn history_key(&self) -> Vec<u8> {
        let name = newest_first(self.created_unix_ms, &self.id);
        [history_prefix(&self.run.scope, &self.association_id), name.into_bytes()].concat()
    }

    /// Writes the record and its summary.
    pub fn put(&self) -> Result<Vec<Op>, AwsError> {
        let status = match self.run.outcome() {
            None => "Pending",
            Some(Status::Success) => "Success",
            Some(_) => "Failed",
        };
        let summary = ExecutionSummary {
            id: self.id.clone(),
            version: self.version,
            status: status.to_owned(),
            counts: count_by_status(self.run.invocations.iter().map(|invocation| invocation.status)),
            created_unix_ms: self.created_unix_ms,
            last_ended_unix_ms: self.run.invocations.iter().filter_map(|invocation| invocation.end_unix_ms).max(),
        };
        Ok(vec![put(self.key(), self)?, put(self.history_key(), &summary)?])
    }
}
