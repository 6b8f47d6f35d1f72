//! The stored records. Existing stacks are under `cloudformation/stack/`, so that one mirror has those of all accounts;
//! the other records are under the prefix of their account.

use crate::resource_types::Rollout;
use crate::signals::{CreationPolicy, Wait};
use crate::update_policy::UpdatePolicy;
use breakwater_resources::StoredCaller;
use breakwater_types::Scope;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};

/// The prefix of existing stacks.
pub const PREFIX: &[u8] = b"cloudformation/stack/";
/// The prefix of the notifications of all accounts.
pub const NOTIFICATIONS: &[u8] = b"cloudformation/notification/";
/// The prefix of deleted stacks, below the account's.
pub const DELETED: &str = "cloudformation/deleted/";

/// The input of a creation or update.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// The unmodified text, or the result of its transforms.
    pub template: String,
    /// Without the defaults of this template.
    pub parameters: BTreeMap<String, String>,
    pub tags: BTreeMap<String, String>,
    pub capabilities: Vec<String>,
}

/// The settings of a creation or update that [`Plan`] lacks. Neither type can get more fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Options {
    pub notification_arns: Vec<String>,
    /// JSON, or empty.
    pub rollback_configuration: String,
    /// The text of a template before its transforms, if it has any.
    pub original_template: Option<String>,
    /// The values that SSM had for parameters when the operation or the change set was requested.
    pub resolved_parameters: BTreeMap<String, String>,
}

impl Options {
    pub fn rollback_configuration(&self) -> Map<String, Value> {
        serde_json::from_str(&self.rollback_configuration).unwrap_or_default()
    }
}

/// A resource of a stack.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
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
    pub is_obsolete: bool,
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

/// Fields may be added at the end only.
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
    pub previous_plan: Option<Plan>,
    pub description: Option<String>,
    /// `ROLLBACK`, `DO_NOTHING` or `DELETE`.
    pub on_failure: String,
    pub is_protected: bool,
    /// The client request token of the current operation.
    pub token: Option<String>,
    pub caller: StoredCaller,
    pub created_unix_ms: i64,
    /// When the current operation was requested.
    pub started_unix_ms: i64,
    /// 0 if the stack was never updated.
    pub updated_unix_ms: i64,
    /// When a deletion, or the rollback of the creation, last began or ended. 0 if there was none.
    pub deleted_unix_ms: i64,
    /// In the order of their creation.
    pub resources: Vec<StackResource>,
    pub outputs: Vec<Output>,
    /// `RetainResources` of the deletion.
    pub retained: Vec<String>,
    /// The last change set that was executed.
    pub change_set: Option<String>,
    /// Whether `Fn::GetAZs` returns `us-east-1a` instead of `az-a`. It is decided when the stack is created: other
    /// names would change or replace the resources that were derived from them. This field and the following ones need
    /// format 8.
    pub has_aws_zone_names: bool,
    pub options: Options,
    /// The options that belong to `previous_plan`.
    pub previous_options: Options,
    /// The time limit of the creation.
    pub timeout_minutes: Option<u32>,
    /// `RetainExceptOnCreate` of the current operation.
    pub retains_except_on_create: bool,
    pub deletion_mode: Option<String>,
    /// By the suffix of each resource.
    pub details: BTreeMap<String, ResourceDetails>,
    /// The role whose permissions the stack has, instead of those of `caller`.
    pub role_arn: Option<String>,
    pub nesting: Option<Nesting>,
    /// The stack policy, and the one that replaces it for the current update.
    pub policy: Option<String>,
    pub policy_during_update: Option<String>,
    pub update: UpdateState,
    /// What the current import brings into the stack.
    pub imports: Vec<ResourceImport>,
}

/// An existing resource that becomes part of a stack.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResourceImport {
    pub logical: String,
    pub kind: String,
    pub physical: String,
}

/// The place of a nested stack.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Nesting {
    /// ARNs.
    pub parent: String,
    pub root: String,
    pub depth: u32,
}

/// The requests that steer the current update and its rollback.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateState {
    /// The parent stack began the update, and has yet to decide between cleanup and rollback.
    pub is_part_of_parents: bool,
    pub is_cancelled: bool,
    /// How often the rollback was continued after a failure.
    pub continuations: u32,
    /// `ResourcesToSkip` of the last continuation.
    pub skipped: Vec<String>,
    /// The stack's tags in the update that is being rolled back, if that has reached a resource.
    pub failed_tags: Option<BTreeMap<String, String>>,
}

/// An event that waits to be published with its stack's permissions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notification {
    pub scope: Scope,
    pub stack_arn: String,
    pub caller: StoredCaller,
    pub role_arn: Option<String>,
    pub topics: Vec<String>,
    pub text: String,
}

/// What is stored about a resource from format 8 on. [`StackResource`] can't get more fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResourceDetails {
    /// The logical ids of the resources that it needs.
    pub dependencies: BTreeSet<String>,
    /// The `started_unix_ms` of the last operation that began to tag it. A rollback clears it.
    pub tagged_by: Option<i64>,
    /// JSON with functions resolved, or empty. None if it hasn't been evaluated.
    pub metadata: Option<String>,
    pub creation_policy: Option<CreationPolicy>,
    pub wait: Wait,
    /// The values of its attributes that must be masked.
    pub secrets: Vec<String>,
    pub update_policy: UpdatePolicy,
    pub rollout: Rollout,
    /// The attributes before the last update, if a rollback returns to them. JSON, or empty.
    pub previous_attributes: String,
    /// The [`Stack::phase`] in which a nested stack was last created, updated or rolled back.
    pub completed_in: Option<(i64, bool)>,
}

/// Fields may be added at the end only.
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

/// Fields may be added at the end only.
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
    /// This field and the following ones need format 8.
    pub options: Options,
    /// The client token of the creation.
    pub token: Option<String>,
    pub includes_nested_stacks: bool,
    pub role_arn: Option<String>,
    /// Empty unless its type is `IMPORT`.
    pub imports: Vec<ResourceImport>,
}

pub const STACK_TYPE: &str = "AWS::CloudFormation::Stack";

impl Stack {
    pub fn arn(&self) -> String {
        self.scope.arn("cloudformation", &format!("stack/{}/{}", self.name, self.id))
    }

    pub fn key(&self) -> Vec<u8> {
        stack_key(&self.scope, &self.name)
    }

    /// Whether an operation is in progress.
    pub fn is_in_progress(&self) -> bool {
        self.status.ends_with("_IN_PROGRESS") && self.status != "REVIEW_IN_PROGRESS"
    }

    /// Whether an operation is in progress, and isn't waiting for the parent stack.
    pub fn has_work(&self) -> bool {
        self.is_in_progress() && !(self.update.is_part_of_parents && self.status.ends_with("_CLEANUP_IN_PROGRESS"))
    }

    /// Whether an update is being rolled back.
    pub fn is_rollback(&self) -> bool {
        self.status == "UPDATE_ROLLBACK_IN_PROGRESS"
    }

    /// Identifies an operation, and distinguishes an update from its rollback.
    pub fn phase(&self) -> (i64, bool) {
        (self.started_unix_ms, self.is_rollback())
    }

    /// Whether the creation has taken longer than its `TimeoutInMinutes`.
    pub fn is_timed_out(&self, now_unix_ms: i64) -> bool {
        let has_passed = |minutes: u32| now_unix_ms - self.started_unix_ms > i64::from(minutes) * 60_000;
        self.status == "CREATE_IN_PROGRESS" && self.timeout_minutes.is_some_and(has_passed)
    }

    /// The current resource with this logical id.
    pub fn resource(&self, logical: &str) -> Option<&StackResource> {
        self.resources.iter().find(|deployed| deployed.logical == logical && !deployed.is_obsolete)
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

/// The responses of calls that must not be repeated.
pub fn receipts_prefix(scope: &Scope, stack_id: &str) -> Vec<u8> {
    format!("{}/cloudformation/receipt/{stack_id}/", scope.key_prefix()).into_bytes()
}
