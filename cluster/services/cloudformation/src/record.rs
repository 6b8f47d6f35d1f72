//! The stored records. Existing stacks are under `cloudformation/stack/`, so that one mirror has those of all accounts; the other
//! records are under the prefix of their account.

use crate::caller::Caller;
use breakwater_types::Scope;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::collections::BTreeMap;

/// The prefix of existing stacks.
pub const PREFIX: &[u8] = b"cloudformation/stack/";
/// The prefix of deleted stacks, below the account's.
pub const DELETED: &str = "cloudformation/deleted/";

/// The input of a creation or update.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// The unmodified text.
    pub template: String,
    /// Without the defaults of this template.
    pub parameters: BTreeMap<String, String>,
    pub tags: BTreeMap<String, String>,
    pub capabilities: Vec<String>,
}

/// A resource of a stack.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StackResource {
    pub logical: String,
    /// `AWS::SNS::Topic`.
    pub kind: String,
    /// The physical id; empty until it is known.
    pub physical: String,
    pub status: String,
    pub reason: String,
    pub changed_unix_ms: i64,
    /// JSON, with functions resolved.
    pub properties: String,
    /// JSON, for `Fn::GetAtt`.
    pub attributes: String,
    /// `DeletionPolicy`, or empty.
    pub deletion_policy: String,
    /// `UpdateReplacePolicy`, or empty.
    pub replace_policy: String,
    /// It was replaced or removed, and is deleted during the cleanup.
    pub is_former: bool,
    /// The suffix of a generated name.
    pub suffix: String,
    /// Whether it may exist without a recorded id: the creation was started, and no response was recorded.
    pub may_exist: bool,
}

impl StackResource {
    pub fn properties(&self) -> Map<String, Value> {
        serde_json::from_str(&self.properties).unwrap_or_default()
    }

    pub fn attribute(&self, name: &str) -> Option<Value> {
        serde_json::from_str::<Map<String, Value>>(&self.attributes).ok()?.remove(name)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Output {
    pub name: String,
    pub value: String,
    pub description: Option<String>,
    pub export: Option<String>,
}

/// It may get fields at its end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stack {
    pub scope: Scope,
    pub name: String,
    /// The last part of its ARN.
    pub id: String,
    pub status: String,
    pub reason: String,
    pub plan: Plan,
    /// The previous input, for the rollback of an update.
    pub former: Option<Plan>,
    pub description: Option<String>,
    /// `ROLLBACK`, `DO_NOTHING` or `DELETE`.
    pub on_failure: String,
    pub is_protected: bool,
    /// The client request token of the current operation.
    pub token: Option<String>,
    pub caller: Caller,
    pub created_unix_ms: i64,
    /// When the current operation was requested.
    pub begun_unix_ms: i64,
    /// 0: never.
    pub updated_unix_ms: i64,
    pub deleted_unix_ms: i64,
    /// In the order of their creation.
    pub resources: Vec<StackResource>,
    pub outputs: Vec<Output>,
    /// `RetainResources` of the deletion.
    pub retained: Vec<String>,
    /// The last change set that was executed.
    pub change_set: Option<String>,
}

/// It may get fields at its end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    pub id: String,
    pub at_unix_ms: i64,
    pub logical: String,
    pub physical: String,
    pub kind: String,
    pub status: String,
    pub reason: String,
    pub properties: String,
    pub token: Option<String>,
}

/// It may get fields at its end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeSet {
    pub name: String,
    pub id: String,
    pub plan: Plan,
    pub description: Option<String>,
    pub created_unix_ms: i64,
    pub status: String,
    pub reason: String,
    pub execution: String,
    /// JSON, as DescribeChangeSet returns it.
    pub changes: String,
    pub on_failure: String,
}

pub const STACK: &str = "AWS::CloudFormation::Stack";

impl Stack {
    pub fn arn(&self) -> String {
        self.scope.arn("cloudformation", &format!("stack/{}/{}", self.name, self.id))
    }

    pub fn key(&self) -> Vec<u8> {
        stack_key(&self.scope, &self.name)
    }

    /// Whether an operation is in progress.
    pub fn is_under_way(&self) -> bool {
        self.status.ends_with("_IN_PROGRESS") && self.status != "REVIEW_IN_PROGRESS"
    }

    /// The current resource with this logical id.
    pub fn made(&self, logical: &str) -> Option<&StackResource> {
        self.resources.iter().find(|made| made.logical == logical && !made.is_former)
    }
}

pub fn stacks_prefix(scope: &Scope) -> Vec<u8> {
    format!("cloudformation/stack/{}/", scope.key_prefix()).into_bytes()
}

pub fn stack_key(scope: &Scope, name: &str) -> Vec<u8> {
    [&stacks_prefix(scope)[..], name.as_bytes()].concat()
}

/// Deleted stacks are found by id only.
pub fn deleted_prefix(scope: &Scope) -> Vec<u8> {
    format!("{}/{DELETED}", scope.key_prefix()).into_bytes()
}

pub fn deleted_key(scope: &Scope, id: &str) -> Vec<u8> {
    [&deleted_prefix(scope)[..], id.as_bytes()].concat()
}

pub fn events_prefix(scope: &Scope, stack_id: &str) -> Vec<u8> {
    format!("{}/cloudformation/event/{stack_id}/", scope.key_prefix()).into_bytes()
}

pub fn change_sets_prefix(scope: &Scope, stack_id: &str) -> Vec<u8> {
    format!("{}/cloudformation/change-set/{stack_id}/", scope.key_prefix()).into_bytes()
}
