//! The rules about Auto Scaling groups, launch configurations and templates, and Elastic Beanstalk's environments.

use super::subject::{Subject, Test};
use super::{ManagedRule, number, rule, tagged, text};
use serde_json::Value;

const CONFIGURATION: &[&str] = &["AWS::AutoScaling::LaunchConfiguration"];
const ENVIRONMENT: &[&str] = &["AWS::ElasticBeanstalk::Environment"];
const GROUP: &[&str] = &["AWS::AutoScaling::AutoScalingGroup"];
const TEMPLATE: &[&str] = &["AWS::EC2::LaunchTemplate"];

const HAS_SEVERAL_TYPES: Test = Test::Has("/mixedInstancesPolicy/launchTemplate/overrides/1");
const VOLUMES: &str = "/LaunchTemplateData/BlockDeviceMappings/*/Ebs";

/// The names of the options that an item has are unique among their namespaces.
fn has_option(subject: &Subject<'_>, name: &str, value: &str) -> bool {
    let has_value = |option: &Value| option["value"].as_str().is_some_and(|own| own.eq_ignore_ascii_case(value));
    subject.values("OptionSettings/*").iter().any(|option| option["optionName"] == name && has_value(option))
}

/// Whether each of these options has the value of the parameter with its name, if the rule has that.
fn matches_options(subject: &Subject<'_>, names: &[&str]) -> bool {
    names.iter().all(|name| subject.parameter(name).is_none_or(|value| has_option(subject, name, &value)))
}

const fn of_environment(name: &'static str, test: Test, annotation: &'static str) -> ManagedRule {
    rule(name, ENVIRONMENT, test, annotation).needs(&["DescribeConfigurationSettings"])
}

const fn of_template(name: &'static str, test: Test, annotation: &'static str) -> ManagedRule {
    rule(name, TEMPLATE, test, annotation).needs(&["DescribeLaunchTemplateVersions"])
}

pub(super) static RULES: &[ManagedRule] = &[
    rule(
        "AUTOSCALING_CAPACITY_REBALANCING",
        GROUP,
        Test::Is("/capacityRebalance", "true"),
        "The group has several instance types, and doesn't rebalance its capacity.",
    )
    .when(HAS_SEVERAL_TYPES),
    rule(
        "AUTOSCALING_GROUP_ELB_HEALTHCHECK_REQUIRED",
        GROUP,
        Test::Any(&[
            Test::Is("/healthCheckType", "ELB"),
            Test::Not(&Test::Any(&[Test::Has("/targetGroupARNs"), Test::Has("/loadBalancerNames")])),
        ]),
        "The group has a load balancer, but doesn't use its health checks.",
    ),
    rule(
        "AUTOSCALING_LAUNCHCONFIG_REQUIRES_IMDSV2",
        CONFIGURATION,
        Test::Is("/metadataOptions/httpTokens", "required"),
        "The launch configuration doesn't require IMDSv2.",
    ),
    rule(
        "AUTOSCALING_LAUNCH_CONFIG_HOP_LIMIT",
        CONFIGURATION,
        Test::Function(|s| s.value("/metadataOptions/httpPutResponseHopLimit").as_u64().is_none_or(|hops| hops <= 1)),
        "The hop limit of metadata responses is greater than 1.",
    ),
    rule(
        "AUTOSCALING_LAUNCH_CONFIG_PUBLIC_IP_DISABLED",
        CONFIGURATION,
        Test::Not(&Test::Is("/associatePublicIpAddress", "true")),
        "The launch configuration assigns public IP addresses.",
    ),
    rule(
        "AUTOSCALING_LAUNCH_TEMPLATE",
        GROUP,
        Test::Any(&[Test::Has("/launchTemplate"), Test::Has("/mixedInstancesPolicy/launchTemplate")]),
        "The group has no launch template.",
    ),
    rule(
        "AUTOSCALING_MULTIPLE_AZ",
        GROUP,
        Test::Function(|s| s.has_enough_zones()),
        "The group is in too few Availability Zones.",
    )
    .takes(&[number("minAvailabilityZones")]),
    rule("AUTOSCALING_MULTIPLE_INSTANCE_TYPES", GROUP, HAS_SEVERAL_TYPES, "The group has only one instance type."),
    of_environment(
        "BEANSTALK_ENHANCED_HEALTH_REPORTING_ENABLED",
        Test::Function(|s| has_option(s, "SystemType", "enhanced")),
        "The environment has only basic health reporting.",
    ),
    of_template(
        "EC2_LAUNCH_TEMPLATES_EBS_VOLUME_ENCRYPTED",
        Test::Function(|s| s.values(VOLUMES).iter().all(|volume| volume["Encrypted"] == true)),
        "A volume of the default version isn't encrypted.",
    )
    .when(Test::Has(VOLUMES)),
    of_template(
        "EC2_LAUNCH_TEMPLATE_IMDSV2_CHECK",
        Test::Is("/LaunchTemplateData/MetadataOptions/HttpTokens", "required"),
        "The default version doesn't require IMDSv2.",
    ),
    of_template(
        "EC2_LAUNCH_TEMPLATE_PUBLIC_IP_DISABLED",
        Test::Any(&[
            Test::Not(&Test::Is("/LaunchTemplateData/NetworkInterfaces/*/AssociatePublicIpAddress", "true")),
            Test::Function(|s| s.list("exemptedLaunchTemplates").contains(&s.item.id)),
        ]),
        "The default version assigns public IP addresses.",
    )
    .takes(&[text("exemptedLaunchTemplates")]),
    tagged("EC2_LAUNCH_TEMPLATE_TAGGED", TEMPLATE),
    of_environment(
        "ELASTIC_BEANSTALK_LOGS_TO_CLOUDWATCH",
        Test::Function(|s| has_option(s, "StreamLogs", "true")),
        "The environment doesn't stream its logs to CloudWatch Logs.",
    )
    .and(
        Test::Function(|s| matches_options(s, &["RetentionInDays", "DeleteOnTerminate"])),
        "The environment's logs are retained differently.",
    )
    .takes(&[text("RetentionInDays"), text("DeleteOnTerminate")]),
    of_environment(
        "ELASTIC_BEANSTALK_MANAGED_UPDATES_ENABLED",
        Test::Function(|s| has_option(s, "ManagedActionsEnabled", "true")),
        "Managed platform updates are disabled.",
    )
    .and(Test::Function(|s| matches_options(s, &["UpdateLevel"])), "Managed platform updates have another level.")
    .takes(&[text("UpdateLevel")]),
];
