//! Launch configurations, and the policies, scheduled actions and hooks of groups.

mod groups;
mod items;

use breakwater_aws::AwsError;
use breakwater_descriptions::stack::{
    Calls, Drift, Effect, Existing, Id, Naming, Observed, Properties, Reaction, Rules, StackType, Step,
    full_definition, ignore_if, renamed, with_times, without_empty,
};
use breakwater_descriptions::{ArnForm, Facet, Find, Listing, NOT_AT_AWS, ResourceType, ServiceDescription, query};
use serde_json::json;

pub static DESCRIPTION: ServiceDescription = ServiceDescription {
    types: &[&CONFIGURATION, &POLICY, &SCHEDULED_ACTION, &HOOK, &groups::GROUP],
    schemas: &[include_str!("../../schemas.json")],
    ..ServiceDescription::new("autoscaling", "Amazon EC2 Auto Scaling")
};

const BASE: ResourceType = ResourceType::of_service("autoscaling", "autoscaling");
const GROUP_NAME: &str = "AutoScalingGroupName";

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

const CONFIGURATION: ResourceType = ResourceType {
    name: "AWS::AutoScaling::LaunchConfiguration",
    arn: Some(ArnForm::new("launchConfiguration")),
    find: Some(Find::new(
        "DescribeLaunchConfigurations",
        "/LaunchConfigurations/0",
        |id| json!({"LaunchConfigurationNames": [id]}),
    )),
    listing: Some(Listing {
        id: "/LaunchConfigurationName",
        name: "/LaunchConfigurationName",
        arn: "/LaunchConfigurationARN",
        created: "/CreatedTime",
        columns: &[("Image", "/ImageId"), ("Instance type", "/InstanceType")],
        ..Listing::new("Launch configurations", items::CONFIGURATIONS)
    }),
    stack: Some(&CONFIGURATION_STACK),
    config: Some(&items::CONFIGURATION_ITEM),
    lacks: &[(Facet::Tags, NOT_AT_AWS)],
    ..BASE
};

const CONFIGURATION_STACK: StackType = StackType {
    naming: Some(Naming { property: "LaunchConfigurationName", chars_max: 255, is_lowercase: false }),
    calls: Calls {
        create: |properties| {
            let monitoring = properties.get("InstanceMonitoring").map(|is_enabled| json!({"Enabled": is_enabled}));
            let request = renamed(
                &without_empty(properties),
                &[("RamDiskId", "RamdiskId")],
                json!({"InstanceMonitoring": monitoring}),
            );
            Some(("CreateLaunchConfiguration", request))
        },
        delete: |id, _, _| vec![("DeleteLaunchConfiguration", json!({"LaunchConfigurationName": id}))],
        on_error,
        ..Calls::NONE
    },
    rules: Rules {
        defaults: |_| json!({"EbsOptimized": false, "InstanceMonitoring": true}),
        refused: &[
            "ClassicLinkVPCId",
            "ClassicLinkVPCSecurityGroups",
            "InstanceId",
            "KernelId",
            "RamDiskId",
            "SpotPrice",
        ],
        ..Rules::NONE
    },
    // A launch configuration can't be changed.
    drift: Drift { is_skipped: |_, name| name != "LaunchConfigurationName", ..Drift::DEFAULT },
    ..StackType::DEFAULT
};

/// The group's name and the policy's name in a policy's ARN.
fn policy_names(arn: &str) -> (&str, &str) {
    let names = arn.split_once(":autoScalingGroupName/").and_then(|(_, rest)| rest.split_once(":policyName/"));
    names.unwrap_or((arn, arn))
}

const POLICY: ResourceType = ResourceType {
    name: "AWS::AutoScaling::ScalingPolicy",
    find: Some(Find::new("DescribePolicies", "/ScalingPolicies/0", |id| {
        let (group, policy) = policy_names(id);
        json!({GROUP_NAME: group, "PolicyNames": [policy]})
    })),
    listing: Some(Listing {
        id: "/PolicyARN",
        name: "/PolicyName",
        arn: "/PolicyARN",
        columns: &[("Group", "/AutoScalingGroupName"), ("Type", "/PolicyType")],
        ..Listing::new("Scaling policies", query("autoscaling", "DescribePolicies", "/ScalingPolicies/*"))
    }),
    stack: Some(&POLICY_STACK),
    config: Some(&items::POLICY_ITEM),
    ..BASE
};

const POLICY_STACK: StackType = StackType {
    naming: Some(Naming { property: "PolicyName", chars_max: 255, is_lowercase: false }),
    id: Id::Created("/PolicyARN"),
    calls: Calls {
        existing: Some(Existing::new(
            |policy| by_name("DescribePolicies", "PolicyName", policy),
            |_, response| response["ScalingPolicies"][0].is_object(),
        )),
        create: |properties| Some(("PutScalingPolicy", without_empty(properties).into())),
        update: |update| {
            let name = json!({"PolicyName": policy_names(update.id).1});
            vec![("PutScalingPolicy", renamed(&without_empty(&update.new.effective), &[], name))]
        },
        delete: |id, _, _| {
            let (group, policy) = policy_names(id);
            vec![("DeletePolicy", json!({GROUP_NAME: group, "PolicyName": policy}))]
        },
        on_error,
        ..Calls::NONE
    },
    attributes: |id, _| json!({"Arn": id, "PolicyName": policy_names(id).1}),
    rules: Rules {
        defaults: |_| json!({"PolicyType": "SimpleScaling", "TargetTrackingConfiguration/DisableScaleIn": false}),
        refused: &["PredictiveScalingConfiguration"],
        effect: |name, _, _| (name == "PolicyName").then_some(Effect::Replacement),
        ..Rules::NONE
    },
    ..StackType::DEFAULT
};

fn put_action(properties: &Properties) -> Step {
    ("PutScheduledUpdateGroupAction", with_times(without_empty(properties)).into())
}

const SCHEDULED_ACTION: ResourceType = ResourceType {
    name: "AWS::AutoScaling::ScheduledAction",
    listing: Some(Listing {
        id: "/ScheduledActionName",
        name: "/ScheduledActionName",
        arn: "/ScheduledActionARN",
        columns: &[("Group", "/AutoScalingGroupName"), ("Recurrence", "/Recurrence"), ("Desired", "/DesiredCapacity")],
        ..Listing::new(
            "Scheduled actions",
            query("autoscaling", "DescribeScheduledActions", "/ScheduledUpdateGroupActions/*"),
        )
    }),
    stack: Some(&SCHEDULED_ACTION_STACK),
    config: Some(&items::SCHEDULED_ACTION_ITEM),
    ..BASE
};

const SCHEDULED_ACTION_STACK: StackType = StackType {
    naming: Some(Naming { property: "ScheduledActionName", chars_max: 255, is_lowercase: false }),
    calls: Calls {
        existing: Some(Existing::new(
            |action| by_name("DescribeScheduledActions", "ScheduledActionName", action),
            |_, response| response["ScheduledUpdateGroupActions"][0].is_object(),
        )),
        create: |properties| Some(put_action(properties)),
        update: |update| vec![put_action(&full_definition(update, "ScheduledActionName"))],
        delete: |_, properties, _| vec![("DeleteScheduledAction", properties.clone().into())],
        on_error,
        ..Calls::NONE
    },
    attributes: |id, _| json!({"ScheduledActionName": id}),
    rules: Rules { effect: |name, _, _| (name == "ScheduledActionName").then_some(Effect::Replacement), ..Rules::NONE },
    drift: Drift {
        find: Some((
            |target| of_group("DescribeScheduledActions", "ScheduledActionNames", target),
            "/ScheduledUpdateGroupActions/0",
        )),
        optional: &["DesiredCapacity", "MaxSize", "MinSize", "Recurrence"],
        // The start time of a recurring action advances.
        is_skipped: |_, name| name.ends_with("Time"),
        ..Drift::DEFAULT
    },
    ..StackType::DEFAULT
};

/// PutLifecycleHook keeps what a request omits, so these members are sent with their defaults.
fn put_hook(hook: &Properties) -> Step {
    let defaults = json!({"DefaultResult": "ABANDON", "HeartbeatTimeout": 3_600, "NotificationTargetARN": ""});
    ("PutLifecycleHook", renamed(defaults.as_object().unwrap_or(hook), &[], without_empty(hook).into()))
}

const HOOK: ResourceType = ResourceType { name: "AWS::AutoScaling::LifecycleHook", stack: Some(&HOOK_STACK), ..BASE };

const HOOK_STACK: StackType = StackType {
    naming: Some(Naming { property: "LifecycleHookName", chars_max: 255, is_lowercase: false }),
    calls: Calls {
        existing: Some(Existing::new(
            |hook| by_name("DescribeLifecycleHooks", "LifecycleHookName", hook),
            |_, response| response["LifecycleHooks"][0].is_object(),
        )),
        create: |properties| Some(("PutLifecycleHook", without_empty(properties).into())),
        update: |update| vec![put_hook(&full_definition(update, "LifecycleHookName"))],
        delete: |_, properties, _| vec![("DeleteLifecycleHook", properties.clone().into())],
        on_error,
        ..Calls::NONE
    },
    rules: Rules { defaults: |_| json!({"DefaultResult": "ABANDON", "HeartbeatTimeout": 3_600}), ..Rules::NONE },
    drift: Drift {
        find: Some((|target| of_group("DescribeLifecycleHooks", "LifecycleHookNames", target), "/LifecycleHooks/0")),
        optional: &["NotificationMetadata", "NotificationTargetARN"],
        ..Drift::DEFAULT
    },
    ..StackType::DEFAULT
};

/// Describes the resource of a group that has the name in `property`. The request's member is that property's plural.
fn by_name(operation: &'static str, property: &str, properties: &Properties) -> Vec<Step> {
    let names_member = format!("{property}s");
    vec![(operation, json!({GROUP_NAME: properties.get(GROUP_NAME), names_member: [properties.get(property)]}))]
}

/// Describes a resource of a group by its name.
fn of_group(operation: &'static str, names_member: &str, target: &Observed<'_>) -> Step {
    (operation, json!({"AutoScalingGroupName": target.properties["AutoScalingGroupName"], names_member: [target.id]}))
}
