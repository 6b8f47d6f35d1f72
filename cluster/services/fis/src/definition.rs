//! What a template defines. Each experiment has a copy.

use crate::prelude::*;

pub const ALARM_SOURCE: &str = "aws:cloudwatch:alarm";

#[derive(Clone, Serialize, Deserialize)]
pub struct Definition {
    pub role_arn: String,
    pub targets: BTreeMap<String, Target>,
    pub actions: BTreeMap<String, Action>,
    /// The ARN of an alarm, or None for the source `none`.
    pub stop_conditions: Vec<Option<String>>,
    pub skips_empty_targets: bool,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Target {
    pub resource_type: String,
    pub arns: Vec<String>,
    pub tags: Tags,
    /// Paths, each with the values of which one must match.
    pub filters: Vec<(String, Vec<String>)>,
    pub selection_mode: String,
    pub parameters: BTreeMap<String, String>,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Action {
    pub action_id: String,
    pub description: Option<String>,
    pub parameters: BTreeMap<String, String>,
    /// The name of a target, by the action's key for it. There is at most one.
    pub targets: BTreeMap<String, String>,
    pub start_after: Vec<String>,
}

impl Action {
    pub fn target_name(&self) -> Option<&String> {
        self.targets.values().next()
    }

    fn describe(&self) -> Value {
        json!({
            "actionId": self.action_id,
            "description": self.description,
            "parameters": self.parameters,
            "targets": self.targets,
            "startAfter": (!self.start_after.is_empty()).then_some(&self.start_after),
        })
    }
}

impl Target {
    pub fn selects_nothing(&self) -> bool {
        self.arns.is_empty() && self.tags.is_empty() && self.filters.is_empty() && self.parameters.is_empty()
    }

    fn describe(&self) -> Value {
        let filters = self.filters.iter().map(|(path, values)| json!({"path": path, "values": values}));
        json!({
            "resourceType": self.resource_type,
            "resourceArns": (!self.arns.is_empty()).then_some(&self.arns),
            "resourceTags": (!self.tags.is_empty()).then_some(&self.tags),
            "filters": (!self.filters.is_empty()).then(|| filters.collect::<Value>()),
            "selectionMode": self.selection_mode,
            "parameters": (!self.parameters.is_empty()).then_some(&self.parameters),
        })
    }
}

impl Definition {
    /// Returns the members that templates and experiments have in common.
    pub fn describe(&self) -> Value {
        let condition =
            |alarm: &Option<String>| json!({"source": alarm.as_ref().map_or("none", |_| ALARM_SOURCE), "value": alarm});
        json!({
            "roleArn": self.role_arn,
            "targets": self.targets.iter().map(|(name, target)| (name, target.describe())).collect::<Value>(),
            "actions": self.actions.iter().map(|(name, action)| (name, action.describe())).collect::<Value>(),
            "stopConditions": self.stop_conditions.iter().map(condition).collect::<Value>(),
            "experimentOptions": {
                "accountTargeting": "single-account",
                "emptyTargetResolutionMode": if self.skips_empty_targets { "skip" } else { "fail" },
            },
            "targetAccountConfigurationsCount": 0,
        })
    }
}

/// Adds the members of one JSON object to those of another.
pub fn merge(mut object: Value, more: Value) -> Value {
    if let (Some(object), Value::Object(more)) = (object.as_object_mut(), more) {
        object.extend(more);
    }
    object
}
