//! Elastic Load Balancing.

use super::*;

const BALANCER_ARN: &str = "LoadBalancerArn";
const GROUP_ARN: &str = "TargetGroupArn";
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

const BALANCING: Kind = Kind {
    service: "elasticloadbalancing",
    model: "elbv2",
    tagging: Some(Tagging::with("AddTags", "RemoveTags", |id, _| json!({"ResourceArns": [id]}))),
    on_error: |_, e| if e.code == "ResourceInUse" { Reaction::WaitUntilUnused } else { Reaction::Fail },
    ..DEFAULT
};

/// A property with a list of `Key` and `Value`, which an operation of its own sets.
struct Attributes {
    property: &'static str,
    operation: &'static str,
    arn_member: &'static str,
}

const OF_BALANCER: Attributes = Attributes {
    property: "LoadBalancerAttributes",
    operation: "ModifyLoadBalancerAttributes",
    arn_member: BALANCER_ARN,
};
const OF_LISTENER: Attributes =
    Attributes { property: "ListenerAttributes", operation: "ModifyListenerAttributes", arn_member: "ListenerArn" };
const OF_GROUP: Attributes =
    Attributes { property: "TargetGroupAttributes", operation: "ModifyTargetGroupAttributes", arn_member: GROUP_ARN };

/// The value that an attribute returns to when a template drops it.
fn default_attribute(key: &str) -> &'static str {
    match key {
        "client_keep_alive.seconds" => "3600",
        "deregistration_delay.timeout_seconds" => "300",
        "idle_timeout.timeout_seconds" => "60",
        "load_balancing.algorithm.anomaly_mitigation" => "off",
        "load_balancing.algorithm.type" => "round_robin",
        "load_balancing.cross_zone.enabled" | "routing.http.response.server.enabled" | "routing.http2.enabled" => {
            "true"
        }
        "routing.http.desync_mitigation_mode" => "defensive",
        "routing.http.xff_header_processing.mode" => "append",
        "slow_start.duration_seconds" => "0",
        "stickiness.app_cookie.duration_seconds" | "stickiness.lb_cookie.duration_seconds" => "86400",
        "stickiness.type" => "lb_cookie",
        _ if key.ends_with("minimum_healthy_targets.count") => "1",
        _ if key.ends_with("minimum_healthy_targets.percentage") => "off",
        _ if key.ends_with(".enabled") || key == "ipv6.deny_all_igw_traffic" => "false",
        _ => "",
    }
}

impl Attributes {
    /// Sets the attributes that differ.
    fn change(&self, arn: &str, old: &Properties, new: &Properties) -> Option<Step> {
        let [old, new] =
            [old, new].map(|properties| properties.get(self.property).map(tags::read_tags).unwrap_or_default());
        let tags::TagChange { mut added, removed } = tags::TagChange::between(&old, &new);
        for key in removed {
            let default = match key.as_str() {
                "load_balancing.cross_zone.enabled" if self.arn_member == GROUP_ARN => {
                    "use_load_balancer_configuration"
                }
                key => default_attribute(key),
            };
            added.insert(key, default.to_owned());
        }
        (!added.is_empty()).then(|| (self.operation, json!({self.arn_member: arn, "Attributes": tag_list(&added)})))
    }

    fn at_creation(&self, arn: &str, properties: &Properties) -> Vec<Step> {
        Vec::from_iter(self.change(arn, &Properties::new(), properties))
    }

    fn at_update(&self, update: &Update<'_>) -> Option<Step> {
        self.change(update.id, &update.old.effective, &update.new.effective)
    }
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

fn update_balancer(update: &Update<'_>) -> Vec<Step> {
    let (new, target) = (without_empty(&update.new.effective), json!({BALANCER_ARN: update.id}));
    let subnets = ["SubnetMappings", "Subnets"];
    let subnets =
        if subnets.iter().any(|name| update.differs(name)) { only(&new, &subnets) } else { Properties::new() };
    let steps = [
        modify("SetSubnets", subnets, target.clone()),
        modify("SetSecurityGroups", update.changes(&["SecurityGroups"]), target.clone()),
        modify("SetIpAddressType", update.changes(&["IpAddressType"]), target),
        OF_BALANCER.at_update(update),
    ];
    steps.into_iter().flatten().collect()
}

pub const BALANCER: Kind = Kind {
    name: "AWS::ElasticLoadBalancingV2::LoadBalancer",
    naming: NAMING,
    create: |properties| Some(("CreateLoadBalancer", without_empty(properties).into())),
    id: Id::Described("/LoadBalancerArn"),
    complete: |id, properties| OF_BALANCER.at_creation(id, properties),
    find: |id| Some(("DescribeLoadBalancers", by_arn_or_name(id, "LoadBalancerArns"))),
    description_pointer: "/LoadBalancers/0",
    // A load balancer that has lost a zone is `active_impaired`.
    is_ready: |balancer| balancer["State"]["Code"].as_str().is_some_and(|code| code.starts_with("active")),
    is_failed: |balancer| balancer["State"]["Code"] == "failed",
    failure_pointer: Some("/State/Reason"),
    attributes: |id, balancer| {
        json!({"CanonicalHostedZoneID": balancer["CanonicalHostedZoneId"], "DNSName": balancer["DNSName"],
            BALANCER_ARN: id, "LoadBalancerFullName": resource_of(id).trim_start_matches("loadbalancer/"),
            "LoadBalancerName": balancer["LoadBalancerName"], "SecurityGroups": balancer["SecurityGroups"]})
    },
    defaults: |_| json!({"EnablePrefixForIpv6SourceNat": "off", "IpAddressType": "ipv4", "Scheme": "internet-facing", "Type": "application"}),
    refused: &[
        "EnablePrefixForIpv6SourceNat",
        "EnforceSecurityGroupInboundRulesOnPrivateLinkTraffic",
        "Ipv4IpamPoolId",
    ],
    ignored: &["EnableCapacityReservationProvisionStabilize", "MinimumLoadBalancerCapacity"],
    effect: |name, _, new| (name == "SecurityGroups").then(|| effect_of_groups(name, new)),
    update: update_balancer,
    delete_described: Some(|balancer| vec![("DeleteLoadBalancer", json!({BALANCER_ARN: balancer[BALANCER_ARN]}))]),
    ..BALANCING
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

pub const TARGET_GROUP: Kind = Kind {
    name: "AWS::ElasticLoadBalancingV2::TargetGroup",
    naming: NAMING,
    create: |properties| Some(("CreateTargetGroup", without_empty(properties).into())),
    id: Id::Described("/TargetGroupArn"),
    complete: |id, properties| {
        let registration = targets("RegisterTargets", id, list(properties, "Targets").iter().collect());
        OF_GROUP.at_creation(id, properties).into_iter().chain(registration).collect()
    },
    find: |id| Some(("DescribeTargetGroups", by_arn_or_name(id, "TargetGroupArns"))),
    description_pointer: "/TargetGroups/0",
    attributes: |id, group| {
        json!({"LoadBalancerArns": Vec::from_iter(items(&group["LoadBalancerArns"])), GROUP_ARN: id,
            "TargetGroupFullName": resource_of(id), "TargetGroupName": group["TargetGroupName"]})
    },
    defaults: |_| {
        json!({"HealthCheckEnabled": true, "HealthCheckIntervalSeconds": 30, "HealthCheckPath": "/",
            "HealthCheckPort": "traffic-port", "HealthCheckProtocol": "HTTP", "HealthCheckTimeoutSeconds": 5,
            "HealthyThresholdCount": 5, "IpAddressType": "ipv4", "Matcher": {"HttpCode": "200"},
            "ProtocolVersion": "HTTP1", "QuicCidEncryptionEnabled": false, "TargetType": "instance",
            "UnhealthyThresholdCount": 2})
    },
    refused: &["QuicCidEncryption", "QuicCidEncryptionEnabled", "TargetControlPort"],
    update: update_target_group,
    delete_described: Some(|group| vec![("DeleteTargetGroup", json!({GROUP_ARN: group[GROUP_ARN]}))]),
    ..BALANCING
};

fn update_listener(update: &Update<'_>) -> Vec<Step> {
    // The protocol, the certificates and the policy are valid only together.
    let names = ["AlpnPolicy", "Certificates", "DefaultActions", "Port", "Protocol", "SslPolicy"];
    let definition =
        renamed(&only(&without_empty(&update.new.effective), &names), &[], json!({"ListenerArn": update.id}));
    let modification = names.iter().any(|name| update.differs(name)).then_some(("ModifyListener", definition));
    modification.into_iter().chain(OF_LISTENER.at_update(update)).collect()
}

pub const LISTENER: Kind = Kind {
    name: "AWS::ElasticLoadBalancingV2::Listener",
    create: |properties| Some(("CreateListener", without_empty(properties).into())),
    id: Id::Created("/Listeners/0/ListenerArn"),
    complete: |id, properties| OF_LISTENER.at_creation(id, properties),
    find: |id| Some(("DescribeListeners", json!({"ListenerArns": [id]}))),
    description_pointer: "/Listeners/0",
    attributes: |id, _| json!({"ListenerArn": id}),
    defaults: |_| json!({"MutualAuthentication": {}, "MutualAuthentication/Mode": "off"}),
    refused: &[
        "DefaultActions/AuthenticateCognitoConfig",
        "DefaultActions/AuthenticateOidcConfig",
        "DefaultActions/JwtValidationConfig",
        "MutualAuthentication",
    ],
    update: update_listener,
    delete: |id, _, _| vec![("DeleteListener", json!({"ListenerArn": id}))],
    ..BALANCING
};

fn update_rule(update: &Update<'_>) -> Vec<Step> {
    let priority = update.change("Priority").map(|priority| json!([{"RuleArn": update.id, "Priority": priority}]));
    let priority = priority.map(|priorities| ("SetRulePriorities", json!({"RulePriorities": priorities})));
    let modification = modify("ModifyRule", update.changes(&["Actions", "Conditions"]), json!({"RuleArn": update.id}));
    priority.into_iter().chain(modification).collect()
}

pub const RULE: Kind = Kind {
    name: "AWS::ElasticLoadBalancingV2::ListenerRule",
    create: |properties| Some(("CreateRule", without_empty(properties).into())),
    id: Id::Created("/Rules/0/RuleArn"),
    find: |id| Some(("DescribeRules", json!({"RuleArns": [id]}))),
    description_pointer: "/Rules/0",
    attributes: |id, rule| json!({"IsDefault": rule["IsDefault"] == true, "RuleArn": id}),
    refused: &[
        "Actions/AuthenticateCognitoConfig",
        "Actions/AuthenticateOidcConfig",
        "Actions/JwtValidationConfig",
        "Conditions/SourceIpConfig/IpAddressType",
        "Transforms",
    ],
    update: update_rule,
    delete: |id, _, _| vec![("DeleteRule", json!({"RuleArn": id}))],
    ..BALANCING
};
