//! Launch templates, Auto Scaling, load balancers and Elastic Beanstalk.

use super::*;

/// Describes a resource of a group by its name.
fn of_group(operation: &'static str, names_member: &str, target: &Target<'_>) -> Step {
    (operation, json!({"AutoScalingGroupName": target.properties["AutoScalingGroupName"], names_member: [target.id]}))
}

/// The attributes that the template sets. The response also has all others, with their defaults.
fn attributes(property: &str, target: &Target<'_>, response: &Value) -> Value {
    let is_set = |actual: &&Value| elements(&target.properties[property]).any(|one| one["Key"] == actual["Key"]);
    json!({property: Vec::from_iter(elements(&response["Attributes"]).filter(is_set))})
}

/// An empty list stands for the service's choice.
fn is_empty(target: &Target<'_>, name: &str) -> bool {
    target.properties[name] == json!([])
}

pub const READERS: &[Reader] = &[
    Reader {
        kinds: &["AWS::EC2::LaunchTemplate"],
        reads: &[Read::new(
            &["LaunchTemplateData"],
            |target| {
                ("DescribeLaunchTemplateVersions", json!({"LaunchTemplateId": target.id, "Versions": ["$Latest"]}))
            },
            |_, response| json!({"LaunchTemplateData": response["LaunchTemplateVersions"][0]["LaunchTemplateData"]}),
        )],
        ..DEFAULT
    },
    Reader {
        kinds: &["AWS::AutoScaling::AutoScalingGroup"],
        optional: &["LaunchConfigurationName", "LaunchTemplate", "TargetGroupARNs"],
        converted: |Target { description: group, .. }| {
            let subnets = group["VPCZoneIdentifier"].as_str().unwrap_or_default().split_terminator(',');
            json!({"Cooldown": group["DefaultCooldown"], "VPCZoneIdentifier": Vec::from_iter(subnets)})
        },
        // One element may name several subnets.
        is_skipped: |target, name| {
            is_empty(target, name)
                || (name == "VPCZoneIdentifier"
                    && elements(&target.properties[name])
                        .any(|one| one.as_str().is_some_and(|subnet| subnet.contains(','))))
        },
        ..DEFAULT
    },
    // A launch configuration can't be changed.
    Reader {
        kinds: &["AWS::AutoScaling::LaunchConfiguration"],
        is_skipped: |_, name| name != "LaunchConfigurationName",
        ..DEFAULT
    },
    Reader {
        kinds: &["AWS::AutoScaling::LifecycleHook"],
        find: Some((|target| of_group("DescribeLifecycleHooks", "LifecycleHookNames", target), "/LifecycleHooks/0")),
        optional: &["NotificationMetadata", "NotificationTargetARN"],
        ..DEFAULT
    },
    Reader {
        kinds: &["AWS::AutoScaling::ScheduledAction"],
        find: Some((
            |target| of_group("DescribeScheduledActions", "ScheduledActionNames", target),
            "/ScheduledUpdateGroupActions/0",
        )),
        optional: &["DesiredCapacity", "MaxSize", "MinSize", "Recurrence"],
        // The start time of a recurring action advances.
        is_skipped: |_, name| name.ends_with("Time"),
        ..DEFAULT
    },
    Reader {
        kinds: &["AWS::ElasticLoadBalancingV2::LoadBalancer"],
        converted: |target| json!({"Subnets": pluck(&target.description["AvailabilityZones"], "SubnetId")}),
        reads: &[Read::new(
            &["LoadBalancerAttributes"],
            |target| ("DescribeLoadBalancerAttributes", json!({"LoadBalancerArn": target.id})),
            |target, response| attributes("LoadBalancerAttributes", target, response),
        )],
        is_skipped: is_empty,
        ..DEFAULT
    },
    Reader {
        kinds: &["AWS::ElasticLoadBalancingV2::TargetGroup"],
        reads: &[Read::new(
            &["TargetGroupAttributes"],
            |target| ("DescribeTargetGroupAttributes", json!({"TargetGroupArn": target.id})),
            |target, response| attributes("TargetGroupAttributes", target, response),
        )],
        ..DEFAULT
    },
    Reader {
        kinds: &[
            "AWS::ElasticBeanstalk::Application",
            "AWS::ElasticBeanstalk::ApplicationVersion",
            "AWS::ElasticBeanstalk::Environment",
        ],
        optional: &["Description"],
        // The service returns the current name of the platform, and a version of the tier.
        is_skipped: |_, name| ["PlatformArn", "SolutionStackName", "TemplateName", "Tier"].contains(&name),
        ..DEFAULT
    },
];
