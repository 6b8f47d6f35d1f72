//! The records under `autoscaling/`. New fields go at the end of a record.

use crate::context::API;
use crate::prelude::*;
use breakwater_resources::{ResourceKind, Tagged, Tags};
use breakwater_types::Scope;

pub const TARGET: ResourceKind = ResourceKind {
    key_prefix: |_, scope| key_prefix("target", scope),
    canonical_name: str::to_owned,
    not_found: |arn| AwsError::client("ResourceNotFoundException", format!("The resource {arn} doesn't exist.")),
    ..ResourceKind::tagged::<Target>(&API, "scalable-target")
};
pub const POLICY: ResourceKind = part_of_target("policy");
pub const SCHEDULED_ACTION: ResourceKind = part_of_target("scheduled");
pub const ACTIVITY: ResourceKind = part_of_target("activity");

const fn part_of_target(word: &'static str) -> ResourceKind {
    ResourceKind {
        key_prefix: |kind, scope| key_prefix(kind.word, scope),
        canonical_name: str::to_owned,
        ..ResourceKind::untagged(&API, word)
    }
}

fn key_prefix(word: &str, scope: &Scope) -> Vec<u8> {
    format!("autoscaling/{word}/{}/", scope.key_prefix()).into_bytes()
}

/// Identifies what is scaled, as `dynamodb`, `table/orders` and `dynamodb:table:ReadCapacityUnits`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ScalableResource {
    pub service_namespace: String,
    pub resource_id: String,
    pub scalable_dimension: String,
}

impl ScalableResource {
    /// Joins the three parts for keys and messages. The separator isn't `/`, because resource ids contain that.
    pub fn name(&self) -> String {
        format!("{}|{}|{}", self.service_namespace, self.resource_id, self.scalable_dimension)
    }

    /// The name under which one of its records is stored. The target's own `name` is empty.
    pub fn record_name(&self, name: &str) -> String {
        format!("{}|{name}", self.name())
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Suspended {
    pub dynamic_scaling_in_suspended: bool,
    pub dynamic_scaling_out_suspended: bool,
    pub scheduled_scaling_suspended: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Target {
    pub scope: Scope,
    pub resource: ScalableResource,
    /// The last part of its ARN.
    pub id: String,
    pub min: i64,
    pub max: i64,
    pub suspended: Suspended,
    pub tags: Tags,
    pub created_unix_ms: i64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Policy {
    pub scope: Scope,
    pub resource: ScalableResource,
    pub name: String,
    pub id: String,
    /// `TargetTrackingScalingPolicyConfiguration`, as JSON.
    pub configuration: String,
    pub alarms: Vec<String>,
    pub created_unix_ms: i64,
    /// The capacity that the alarms' thresholds were computed for.
    pub capacity: i64,
    pub scaled_out_unix_ms: i64,
    pub scaled_in_unix_ms: i64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ScheduledAction {
    pub scope: Scope,
    pub resource: ScalableResource,
    pub name: String,
    pub id: String,
    pub schedule: String,
    pub start_unix_s: Option<i64>,
    pub end_unix_s: Option<i64>,
    pub min: Option<i64>,
    pub max: Option<i64>,
    pub created_unix_ms: i64,
    /// The last minute, since 1970, for which the schedule has been checked.
    pub checked_minute: i64,
    /// An IANA time zone. None is UTC.
    pub timezone: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Activity {
    pub resource: ScalableResource,
    pub id: String,
    pub description: String,
    pub cause: String,
    pub unix_ms: i64,
    /// The error, if the activity failed.
    pub error: Option<String>,
}

impl Record for Target {
    const KIND: ResourceKind = TARGET;

    fn name(&self) -> &str {
        &self.id
    }
}

impl Record for Policy {
    const KIND: ResourceKind = POLICY;

    fn name(&self) -> &str {
        &self.name
    }
}

impl Record for ScheduledAction {
    const KIND: ResourceKind = SCHEDULED_ACTION;

    fn name(&self) -> &str {
        &self.name
    }
}

impl Tagged for Target {
    fn tags(&mut self) -> &mut Tags {
        &mut self.tags
    }
}

impl Target {
    pub fn key(&self) -> Vec<u8> {
        TARGET.key(&self.scope, &self.resource.record_name(""))
    }

    pub fn arn(&self) -> String {
        self.scope.arn("application-autoscaling", &format!("scalable-target/{}", self.id))
    }
}

impl Policy {
    pub fn arn(&self) -> String {
        let ScalableResource { service_namespace, resource_id, .. } = &self.resource;
        self.scope.arn(
            "autoscaling",
            &format!("scalingPolicy:{}:resource/{service_namespace}/{resource_id}:policyName/{}", self.id, self.name),
        )
    }
}
