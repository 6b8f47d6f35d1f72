//! EC2 Auto Scaling.

mod capacity;
mod groups;
mod rolling_update;

pub use groups::GROUP;
pub use rolling_update::Rollout;

use super::*;
use crate::calls::status_reason;

const GROUP_NAME: &str = "AutoScalingGroupName";

const AUTO_SCALING: Kind = Kind { service: "autoscaling", model: "autoscaling", on_error, ..DEFAULT };

/// The service has no error code for a resource that doesn't exist.
fn on_error(operation: &str, e: &AwsError) -> Reaction {
    let message = e.message.to_lowercase();
    let is_missing = e.code == "ValidationError"
        && (message.contains("not found") || message.starts_with("no lifecycle hook found"));
    match &*e.code {
        "ResourceInUse" | "ScalingActivityInProgress" => Reaction::WaitUntilUnused,
        // A new instance profile takes a moment to reach the service.
        _ if operation.starts_with("Create") && message.replace(' ', "").contains("instanceprofile") => Reaction::Retry,
        _ => ignore_if(is_missing && ["Delete", "Describe"].iter().any(|verb| operation.starts_with(verb))),
    }
}

fn failed(e: AwsError) -> Stop {
    Stop::Failed(status_reason(&AUTO_SCALING, &e))
}

pub const CONFIGURATION: Kind = Kind {
    name: "AWS::AutoScaling::LaunchConfiguration",
    naming: Some(Naming { property: "LaunchConfigurationName", chars_max: 255, is_lowercase: false }),
    create: |properties| {
        let monitoring = properties.get("InstanceMonitoring").map(|is_enabled| json!({"Enabled": is_enabled}));
        let request = renamed(
            &without_empty(properties),
            &[("RamDiskId", "RamdiskId")],
            json!({"InstanceMonitoring": monitoring}),
        );
        Some(("CreateLaunchConfiguration", request))
    },
    find: |id| Some(("DescribeLaunchConfigurations", json!({"LaunchConfigurationNames": [id]}))),
    description_pointer: "/LaunchConfigurations/0",
    defaults: |_| json!({"EbsOptimized": false, "InstanceMonitoring": true}),
    refused: &["ClassicLinkVPCId", "ClassicLinkVPCSecurityGroups", "InstanceId", "KernelId", "RamDiskId", "SpotPrice"],
    delete: |id, _, _| vec![("DeleteLaunchConfiguration", json!({"LaunchConfigurationName": id}))],
    ..AUTO_SCALING
};

/// The group's name and the policy's name in a policy's ARN.
fn policy_names(arn: &str) -> (&str, &str) {
    let names = arn.split_once(":autoScalingGroupName/").and_then(|(_, rest)| rest.split_once(":policyName/"));
    names.unwrap_or((arn, arn))
}

pub const POLICY: Kind = Kind {
    name: "AWS::AutoScaling::ScalingPolicy",
    naming: Some(Naming { property: "PolicyName", chars_max: 255, is_lowercase: false }),
    create: |properties| Some(("PutScalingPolicy", without_empty(properties).into())),
    id: Id::Created("/PolicyARN"),
    find: |id| {
        let (group, policy) = policy_names(id);
        Some(("DescribePolicies", json!({GROUP_NAME: group, "PolicyNames": [policy]})))
    },
    description_pointer: "/ScalingPolicies/0",
    attributes: |id, _| json!({"Arn": id, "PolicyName": policy_names(id).1}),
    defaults: |_| json!({"PolicyType": "SimpleScaling", "TargetTrackingConfiguration/DisableScaleIn": false}),
    refused: &["PredictiveScalingConfiguration"],
    effect: |name, _, _| (name == "PolicyName").then_some(Effect::Replacement),
    update: |update| {
        let name = json!({"PolicyName": policy_names(update.id).1});
        vec![("PutScalingPolicy", renamed(&without_empty(&update.new.effective), &[], name))]
    },
    delete: |id, _, _| {
        let (group, policy) = policy_names(id);
        vec![("DeletePolicy", json!({GROUP_NAME: group, "PolicyName": policy}))]
    },
    ..AUTO_SCALING
};

fn put_action(properties: &Properties) -> Step {
    ("PutScheduledUpdateGroupAction", with_times(without_empty(properties)).into())
}

pub const SCHEDULED_ACTION: Kind = Kind {
    name: "AWS::AutoScaling::ScheduledAction",
    naming: Some(Naming { property: "ScheduledActionName", chars_max: 255, is_lowercase: false }),
    create: |properties| Some(put_action(properties)),
    attributes: |id, _| json!({"ScheduledActionName": id}),
    effect: |name, _, _| (name == "ScheduledActionName").then_some(Effect::Replacement),
    update: |update| vec![put_action(&full_definition(update, "ScheduledActionName"))],
    delete: |_, properties, _| vec![("DeleteScheduledAction", properties.clone().into())],
    ..AUTO_SCALING
};

/// PutLifecycleHook keeps what a request omits, so these members are sent with their defaults.
fn put_hook(hook: &Properties) -> Step {
    let defaults = json!({"DefaultResult": "ABANDON", "HeartbeatTimeout": 3_600, "NotificationTargetARN": ""});
    ("PutLifecycleHook", renamed(defaults.as_object().unwrap_or(hook), &[], without_empty(hook).into()))
}

pub const HOOK: Kind = Kind {
    name: "AWS::AutoScaling::LifecycleHook",
    naming: Some(Naming { property: "LifecycleHookName", chars_max: 255, is_lowercase: false }),
    create: |properties| Some(("PutLifecycleHook", without_empty(properties).into())),
    defaults: |_| json!({"DefaultResult": "ABANDON", "HeartbeatTimeout": 3_600}),
    update: |update| vec![put_hook(&full_definition(update, "LifecycleHookName"))],
    delete: |_, properties, _| vec![("DeleteLifecycleHook", properties.clone().into())],
    ..AUTO_SCALING
};
