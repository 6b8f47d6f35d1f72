//! How AWS Config records and relates groups, their parts and launch configurations. An item's id is its ARN.

use super::GROUP_NAME;
use breakwater_descriptions::config::{ConfigType, Draft, Link, Relationship, Source, Target, joined, link};
use breakwater_descriptions::json::text_at;
use breakwater_descriptions::{Query, query};
use serde_json::json;

pub const GROUPS: Query = query("autoscaling", "DescribeAutoScalingGroups", "/AutoScalingGroups/*");
pub const CONFIGURATIONS: Query = query("autoscaling", "DescribeLaunchConfigurations", "/LaunchConfigurations/*");

const HOOKS: Query = query("autoscaling", "DescribeLifecycleHooks", "/LifecycleHooks/*")
    .with(|group| json!({GROUP_NAME: group.description[GROUP_NAME]}));

const OF_GROUP: Link = joined(
    "Is associated with AutoScalingGroup",
    "AWS::AutoScaling::AutoScalingGroup",
    Source::Join(GROUPS, "/AutoScalingGroupName", "/AutoScalingGroupName"),
    "/AutoScalingGroupARN",
)
.named("/AutoScalingGroupName");

/// A group's subnets are one string with commas.
fn link_subnets(draft: &mut Draft) {
    let subnets = text_at(&draft.configuration, "/VPCZoneIdentifier").unwrap_or_default();
    draft.relationships.extend(subnets.split(',').filter(|id| !id.is_empty()).map(|id| Relationship {
        name: "Is associated with Subnet".to_owned(),
        kind: "AWS::EC2::Subnet".to_owned(),
        resource_id: id.to_owned(),
        resource_name: String::new(),
    }));
}

pub const GROUP_ITEM: ConfigType = ConfigType {
    id: Some("/AutoScalingGroupARN"),
    // A policy, a schedule or a health check changes a group without a call to this service. The group then launches
    // or terminates an instance.
    affected_by: &["ec2"],
    extras: &[(Target::Entry("LifeCycleHooks"), Source::Call(HOOKS))],
    links: &[
        link("Contains Instance", "AWS::EC2::Instance", "/Instances/*/InstanceId"),
        joined(
            "Is associated with LaunchConfiguration",
            "AWS::AutoScaling::LaunchConfiguration",
            Source::Join(CONFIGURATIONS, "/LaunchConfigurationName", "/LaunchConfigurationName"),
            "/LaunchConfigurationARN",
        )
        .named("/LaunchConfigurationName"),
    ],
    adjust: link_subnets,
    synonyms: &[("vPCZoneIdentifier", "vpczoneIdentifier")],
    ..ConfigType::NEW
};

pub const CONFIGURATION_ITEM: ConfigType = ConfigType {
    id: Some("/LaunchConfigurationARN"),
    // It may have passwords, and an item has more readers than its resource.
    volatile: &["UserData"],
    links: &[link("Is associated with SecurityGroup", "AWS::EC2::SecurityGroup", "/SecurityGroups/*")],
    ..ConfigType::NEW
};

pub const POLICY_ITEM: ConfigType = ConfigType {
    links: &[OF_GROUP, link("Is associated with Alarm", "AWS::CloudWatch::Alarm", "/Alarms/*/AlarmName")],
    ..ConfigType::NEW
};

pub const SCHEDULED_ACTION_ITEM: ConfigType = ConfigType {
    id: Some("/ScheduledActionARN"),
    // Both are the time of the next run.
    volatile: &["StartTime", "Time"],
    links: &[OF_GROUP],
    ..ConfigType::NEW
};
