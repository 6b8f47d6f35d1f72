//! Load balancers, target groups, listeners and rules.

mod attributes;
mod certificates;
mod classic;
mod items;

use crate::records::TargetType;
use crate::{health_checks, protocols};
use attributes::{OF_BALANCER, OF_GROUP, OF_LISTENER, group_of, read_attributes};
use breakwater_aws::AwsError;
use breakwater_descriptions::json::{items, keep_if, pluck};
use breakwater_descriptions::stack::{
    Calls, Drift, Existing, Id, Naming, Observed, Properties, Reaction, Read, Rules, StackType, Step, Update,
    effect_of_groups, list, modify, only, renamed, text, without_empty,
};
use breakwater_descriptions::{ArnForm, Find, Listing, NameInArn, ResourceType, ServiceDescription, Tagging, query};
use serde_json::{Value, json};

pub static DESCRIPTION: ServiceDescription = ServiceDescription {
    types: &[
        &BALANCER,
        &TARGET_GROUP,
        &LISTENER,
        &RULE,
        &certificates::LISTENER_CERTIFICATE,
        &classic::CLASSIC_BALANCER,
    ],
    schemas: &[include_str!("../schemas.json")],
    ..ServiceDescription::new("elasticloadbalancing", "Elastic Load Balancing")
};

const BASE: ResourceType = ResourceType::of_service("elasticloadbalancing", "elbv2");
const BALANCER_ARN: &str = "LoadBalancerArn";
const GROUP_ARN: &str = "TargetGroupArn";
const PRIVATE_LINK: &str = "EnforceSecurityGroupInboundRulesOnPrivateLinkTraffic";

const HEALTH_CHECK: [&str; 9] = [
    "HealthCheckEnabled",
    "HealthCheckIntervalSeconds",
    "HealthCheckPath",
    "HealthCheckPort",
    "HealthCheckProtocol",
    "HealthCheckTimeoutSeconds",
    "HealthyThresholdCount",
    "Matcher",
    "UnhealthyThresholdCount",
];

const NAMING: Option<Naming> = Some(Naming { property: "Name", chars_max: 32, is_lowercase: false });

const TAGGING: Tagging = Tagging::with("AddTags", "RemoveTags", |id, _| json!({"ResourceArns": [id]}))
    .read_by("DescribeTags", "/TagDescriptions/0/Tags/*");

fn on_error(_: &str, e: &AwsError) -> Reaction {
    if e.code == "ResourceInUse" { Reaction::WaitUntilUnused } else { Reaction::Fail }
}

/// Describes a resource by its ARN, or by its name before it is created. A creation with the name and settings of an
/// existing resource would return that one.
fn by_arn_or_name(id: &str, arns_member: &str) -> Value {
    json!({if id.starts_with("arn:") { arns_member } else { "Names" }: [id]})
}

/// The part of an ARN after the account.
fn resource_of(arn: &str) -> &str {
    arn.rsplit(':').next().unwrap_or_default()
}

fn set_security_groups(arn: &str, properties: &Properties) -> Option<Step> {
    let members = only(&without_empty(properties), &["SecurityGroups", PRIVATE_LINK]);
    modify("SetSecurityGroups", members, json!({BALANCER_ARN: arn}))
}

fn update_balancer(update: &Update<'_>) -> Vec<Step> {
    let (new, target) = (without_empty(&update.new.effective), json!({BALANCER_ARN: update.id}));
    let subnets = ["SubnetMappings", "Subnets"];
    let subnets =
        if subnets.iter().any(|name| update.differs(name)) { only(&new, &subnets) } else { Properties::new() };
    let steps = [
        modify("SetSubnets", subnets, target.clone()),
        set_security_groups(update.id, &new)
            .filter(|_| update.differs("SecurityGroups") || update.differs(PRIVATE_LINK)),
        modify("SetIpAddressType", update.changes(&["IpAddressType"]), target),
        OF_BALANCER.at_update(update),
    ];
    steps.into_iter().flatten().collect()
}

const BALANCER: ResourceType = ResourceType {
    name: "AWS::ElasticLoadBalancingV2::LoadBalancer",
    arn: Some(ArnForm { name: NameInArn::Arn, ..ArnForm::new("loadbalancer") }),
    find: Some(Find {
        // A load balancer that has lost a zone is `active_impaired`.
        is_ready: |balancer| balancer["State"]["Code"].as_str().is_some_and(|code| code.starts_with("active")),
        is_failed: |balancer| balancer["State"]["Code"] == "failed",
        failure_pointer: Some("/State/Reason"),
        ..Find::new("DescribeLoadBalancers", "/LoadBalancers/0", |id| by_arn_or_name(id, "LoadBalancerArns"))
    }),
    listing: Some(Listing {
        id: "/LoadBalancerArn",
        name: "/LoadBalancerName",
        arn: "/LoadBalancerArn",
        created: "/CreatedTime",
        columns: &[
            ("State", "/State/Code"),
            ("Scheme", "/Scheme"),
            ("DNS name", "/DNSName"),
            ("Zones", "/AvailabilityZones/*/ZoneName"),
        ],
        ..Listing::new("Load balancers", query("elasticloadbalancing", "DescribeLoadBalancers", "/LoadBalancers/*"))
    }),
    tagging: Some(TAGGING),
    stack: Some(&BALANCER_STACK),
    config: Some(&items::BALANCER_ITEM),
    ..BASE
};

const BALANCER_STACK: StackType = StackType {
    naming: NAMING,
    id: Id::Described("/LoadBalancerArn"),
    identifiers: &["LoadBalancerArn"],
    calls: Calls {
        create: |properties| Some(("CreateLoadBalancer", without_empty(properties).into())),
        complete: |id, properties| {
            let groups = set_security_groups(id, properties).filter(|_| properties.contains_key(PRIVATE_LINK));
            OF_BALANCER.at_creation(id, properties).into_iter().chain(groups).collect()
        },
        update: update_balancer,
        delete_described: Some(|balancer| vec![("DeleteLoadBalancer", json!({BALANCER_ARN: balancer[BALANCER_ARN]}))]),
        on_error,
        ..Calls::NONE
    },
    attributes: |id, balancer| {
        json!({"CanonicalHostedZoneID": balancer["CanonicalHostedZoneId"], "DNSName": balancer["DNSName"],
            BALANCER_ARN: id, "LoadBalancerFullName": resource_of(id).trim_start_matches("loadbalancer/"),
            "LoadBalancerName": balancer["LoadBalancerName"], "SecurityGroups": Vec::from_iter(items(&balancer["SecurityGroups"]))})
    },
    rules: Rules {
        defaults: |_| {
            json!({"EnablePrefixForIpv6SourceNat": "off", "IpAddressType": "ipv4", "Scheme": "internet-facing",
                "Type": "application"})
        },
        refused: &["EnablePrefixForIpv6SourceNat", "Ipv4IpamPoolId"],
        ignored: &["EnableCapacityReservationProvisionStabilize", "MinimumLoadBalancerCapacity"],
        effect: |name, _, new| (name == "SecurityGroups").then(|| effect_of_groups(name, new)),
        ..Rules::NONE
    },
    drift: Drift {
        converted: |target| json!({"Subnets": pluck(&target.description["AvailabilityZones"], "SubnetId")}),
        reads: &[Read::new(
            &["LoadBalancerAttributes"],
            |target| ("DescribeLoadBalancerAttributes", json!({"LoadBalancerArn": target.id})),
            |target, response| read_attributes("LoadBalancerAttributes", target, response),
        )],
        is_skipped: is_empty,
        ..Drift::DEFAULT
    },
    ..StackType::DEFAULT
};

fn targets(operation: &'static str, arn: &str, targets: Vec<&Value>) -> Option<Step> {
    (!targets.is_empty()).then(|| (operation, json!({GROUP_ARN: arn, "Targets": targets})))
}

fn update_target_group(update: &Update<'_>) -> Vec<Step> {
    let steps = [
        modify("ModifyTargetGroup", update.changes(&HEALTH_CHECK), json!({GROUP_ARN: update.id})),
        OF_GROUP.at_update(update),
        targets("DeregisterTargets", update.id, update.removed("Targets")),
        targets("RegisterTargets", update.id, update.added("Targets")),
    ];
    steps.into_iter().flatten().collect()
}

fn target_group_defaults(properties: &Properties) -> Value {
    let (target_type, protocol) = group_of(properties);
    let named = properties.get("HealthCheckProtocol").and_then(Value::as_str).and_then(protocols::parse);
    let check_protocol = named.unwrap_or(health_checks::default_protocol(protocol));
    let check = health_checks::defaults(target_type, protocol, check_protocol);
    let mut defaults = json!({"HealthCheckEnabled": target_type != TargetType::Lambda,
        "HealthCheckIntervalSeconds": check.interval_s, "HealthCheckTimeoutSeconds": check.timeout_s,
        "HealthyThresholdCount": check.healthy_threshold, "IpAddressType": "ipv4", "QuicCidEncryptionEnabled": false,
        "UnhealthyThresholdCount": check.unhealthy_threshold});
    if check_protocol.is_http() {
        defaults["HealthCheckPath"] = json!(check.path);
        defaults["Matcher"] = json!({"HttpCode": health_checks::describe_statuses(&check)});
    }
    if target_type != TargetType::Lambda {
        defaults["HealthCheckPort"] = json!(health_checks::describe_port(&check));
        defaults["HealthCheckProtocol"] = json!(protocols::name(health_checks::default_protocol(protocol)));
        defaults["TargetType"] = json!("instance");
        if protocol.is_http() {
            defaults["ProtocolVersion"] = json!("HTTP1");
        }
    }
    defaults
}

const TARGET_GROUP: ResourceType = ResourceType {
    name: "AWS::ElasticLoadBalancingV2::TargetGroup",
    arn: Some(ArnForm { name: NameInArn::Arn, ..ArnForm::new("targetgroup") }),
    find: Some(Find::new("DescribeTargetGroups", "/TargetGroups/0", |id| by_arn_or_name(id, "TargetGroupArns"))),
    listing: Some(Listing {
        id: "/TargetGroupArn",
        name: "/TargetGroupName",
        arn: "/TargetGroupArn",
        columns: &[("Protocol", "/Protocol"), ("Port", "/Port"), ("Target type", "/TargetType"), ("VPC", "/VpcId")],
        ..Listing::new("Target groups", query("elasticloadbalancing", "DescribeTargetGroups", "/TargetGroups/*"))
    }),
    tagging: Some(TAGGING),
    stack: Some(&TARGET_GROUP_STACK),
    config: Some(&items::TARGET_GROUP_ITEM),
    ..BASE
};

const TARGET_GROUP_STACK: StackType = StackType {
    naming: NAMING,
    id: Id::Described("/TargetGroupArn"),
    identifiers: &["TargetGroupArn"],
    calls: Calls {
        create: |properties| Some(("CreateTargetGroup", without_empty(properties).into())),
        complete: |id, properties| {
            let registration = targets("RegisterTargets", id, list(properties, "Targets").iter().collect());
            OF_GROUP.at_creation(id, properties).into_iter().chain(registration).collect()
        },
        update: update_target_group,
        delete_described: Some(|group| vec![("DeleteTargetGroup", json!({GROUP_ARN: group[GROUP_ARN]}))]),
        on_error,
        ..Calls::NONE
    },
    attributes: |id, group| {
        json!({"LoadBalancerArns": Vec::from_iter(items(&group["LoadBalancerArns"])), GROUP_ARN: id,
            "TargetGroupFullName": resource_of(id), "TargetGroupName": group["TargetGroupName"]})
    },
    rules: Rules {
        defaults: target_group_defaults,
        refused: &["QuicCidEncryption", "QuicCidEncryptionEnabled", "TargetControlPort"],
        ..Rules::NONE
    },
    drift: Drift {
        reads: &[Read::new(
            &["TargetGroupAttributes"],
            |target| ("DescribeTargetGroupAttributes", json!({"TargetGroupArn": target.id})),
            |target, response| read_attributes("TargetGroupAttributes", target, response),
        )],
        ..Drift::DEFAULT
    },
    ..StackType::DEFAULT
};

fn update_listener(update: &Update<'_>) -> Vec<Step> {
    // The protocol, the certificates and the policy are valid only together.
    let names = ["AlpnPolicy", "Certificates", "DefaultActions", "Port", "Protocol", "SslPolicy"];
    let definition =
        renamed(&only(&without_empty(&update.new.effective), &names), &[], json!({"ListenerArn": update.id}));
    let modification = names.iter().any(|name| update.differs(name)).then_some(("ModifyListener", definition));
    modification.into_iter().chain(OF_LISTENER.at_update(update)).collect()
}

const LISTENER: ResourceType = ResourceType {
    name: "AWS::ElasticLoadBalancingV2::Listener",
    arn: Some(ArnForm { name: NameInArn::Arn, ..ArnForm::new("listener") }),
    find: Some(Find::new("DescribeListeners", "/Listeners/0", |id| json!({"ListenerArns": [id]}))),
    listing: Some(Listing {
        parent: Some(&BALANCER),
        id: "/ListenerArn",
        arn: "/ListenerArn",
        columns: &[("Protocol", "/Protocol"), ("Port", "/Port"), ("Default action", "/DefaultActions/*/Type")],
        ..Listing::new(
            "Listeners",
            query("elasticloadbalancing", "DescribeListeners", "/Listeners/*")
                .with(|balancer| json!({BALANCER_ARN: balancer.id})),
        )
    }),
    tagging: Some(TAGGING),
    stack: Some(&LISTENER_STACK),
    config: Some(&items::LISTENER_ITEM),
    ..BASE
};

const LISTENER_STACK: StackType = StackType {
    id: Id::Created("/Listeners/0/ListenerArn"),
    identifiers: &["ListenerArn"],
    calls: Calls {
        existing: Some(Existing::new(
            |listener| vec![("DescribeListeners", json!({BALANCER_ARN: listener.get(BALANCER_ARN)}))],
            |listener, response| {
                items(&response["Listeners"]).any(|other| text(&other["Port"]) == text(&listener["Port"]))
            },
        )),
        create: |properties| Some(("CreateListener", without_empty(properties).into())),
        complete: |id, properties| OF_LISTENER.at_creation(id, properties),
        update: update_listener,
        delete: |id, _, _| vec![("DeleteListener", json!({"ListenerArn": id}))],
        on_error,
        ..Calls::NONE
    },
    attributes: |id, _| json!({"ListenerArn": id}),
    rules: Rules {
        defaults: |_| json!({"MutualAuthentication": {}, "MutualAuthentication/Mode": "off"}),
        refused: &[
            "DefaultActions/AuthenticateCognitoConfig",
            "DefaultActions/AuthenticateOidcConfig",
            "DefaultActions/JwtValidationConfig",
            "MutualAuthentication",
        ],
        ..Rules::NONE
    },
    ..StackType::DEFAULT
};

fn update_rule(update: &Update<'_>) -> Vec<Step> {
    let priority = update.change("Priority").map(|priority| json!([{"RuleArn": update.id, "Priority": priority}]));
    let priority = priority.map(|priorities| ("SetRulePriorities", json!({"RulePriorities": priorities})));
    let modification = modify("ModifyRule", update.changes(&["Actions", "Conditions"]), json!({"RuleArn": update.id}));
    priority.into_iter().chain(modification).collect()
}

const RULE: ResourceType = ResourceType {
    name: "AWS::ElasticLoadBalancingV2::ListenerRule",
    arn: Some(ArnForm { name: NameInArn::Arn, ..ArnForm::new("listener-rule") }),
    find: Some(Find::new("DescribeRules", "/Rules/0", |id| json!({"RuleArns": [id]}))),
    listing: Some(Listing {
        parent: Some(&LISTENER),
        id: "/RuleArn",
        arn: "/RuleArn",
        columns: &[("Priority", "/Priority"), ("Conditions", "/Conditions/*/Field"), ("Actions", "/Actions/*/Type")],
        ..Listing::new(
            "Listener rules",
            query("elasticloadbalancing", "DescribeRules", "/Rules/*")
                .with(|listener| json!({"ListenerArn": listener.id}))
                .map(|rule| keep_if(rule["IsDefault"] != true, rule)),
        )
    }),
    tagging: Some(TAGGING),
    stack: Some(&RULE_STACK),
    ..BASE
};

const RULE_STACK: StackType = StackType {
    id: Id::Created("/Rules/0/RuleArn"),
    identifiers: &["RuleArn"],
    calls: Calls {
        create: |properties| Some(("CreateRule", without_empty(properties).into())),
        update: update_rule,
        delete: |id, _, _| vec![("DeleteRule", json!({"RuleArn": id}))],
        on_error,
        ..Calls::NONE
    },
    attributes: |id, rule| json!({"IsDefault": rule["IsDefault"] == true, "RuleArn": id}),
    rules: Rules {
        refused: &[
            "Actions/AuthenticateCognitoConfig",
            "Actions/AuthenticateOidcConfig",
            "Actions/JwtValidationConfig",
            "Conditions/SourceIpConfig/IpAddressType",
            "Transforms",
        ],
        ..Rules::NONE
    },
    ..StackType::DEFAULT
};

/// An empty list stands for the service's choice.
fn is_empty(target: &Observed<'_>, name: &str) -> bool {
    target.properties[name] == json!([])
}
