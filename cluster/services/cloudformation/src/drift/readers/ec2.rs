//! EC2.

use super::*;

/// One rule for each source of each permission. `peer` is `Source` or `Destination`.
fn rules(permissions: &Value, peer: &str) -> Value {
    let sources = [
        ("IpRanges", "CidrIp", "CidrIp".to_owned()),
        ("Ipv6Ranges", "CidrIpv6", "CidrIpv6".to_owned()),
        ("PrefixListIds", "PrefixListId", format!("{peer}PrefixListId")),
        ("UserIdGroupPairs", "GroupId", format!("{peer}SecurityGroupId")),
    ];
    let mut rules = Vec::new();
    for permission in elements(permissions) {
        for (list, member, property) in &sources {
            for source in elements(&permission[*list]) {
                let mut rule = json!({"IpProtocol": permission["IpProtocol"], "Description": source["Description"]});
                for (_, _, other) in &sources {
                    rule[other] = if other == property { source[*member].clone() } else { Value::Null };
                }
                // A rule for all protocols has no ports, whatever the template says.
                for port in ["FromPort", "ToPort"].into_iter().filter(|port| permission.get(port).is_some()) {
                    rule[port] = permission[port].clone();
                }
                rules.push(rule);
            }
        }
    }
    rules.into()
}

/// Templates may name a group where EC2 returns its id.
fn is_name(group: &Value) -> bool {
    group.as_str().is_some_and(|group| !group.starts_with("sg-"))
}

/// An empty list stands for the default group.
fn are_group_ids(groups: &Value) -> bool {
    groups.get(0).is_some() && !elements(groups).any(is_name)
}

fn attribute(operation: &'static str, id: &str, name: &str, target: &Target<'_>) -> Step {
    (operation, json!({id: target.id, "Attribute": name}))
}

pub const READERS: &[Reader] = &[
    Reader {
        kinds: &["AWS::EC2::VPC"],
        reads: &[
            Read::new(
                &["EnableDnsSupport"],
                |target| attribute("DescribeVpcAttribute", "VpcId", "enableDnsSupport", target),
                |_, response| json!({"EnableDnsSupport": response["EnableDnsSupport"]["Value"] == true}),
            ),
            Read::new(
                &["EnableDnsHostnames"],
                |target| attribute("DescribeVpcAttribute", "VpcId", "enableDnsHostnames", target),
                |_, response| json!({"EnableDnsHostnames": response["EnableDnsHostnames"]["Value"] == true}),
            ),
        ],
        ..DEFAULT
    },
    Reader {
        kinds: &["AWS::EC2::SecurityGroup"],
        converted: |Target { description: group, .. }| {
            json!({"GroupDescription": group["Description"], "SecurityGroupIngress": rules(&group["IpPermissions"], "Source"),
                "SecurityGroupEgress": rules(&group["IpPermissionsEgress"], "Destination")})
        },
        // A group whose template has no outbound rule keeps the default one.
        is_skipped: |target, name| {
            let rules = &target.properties[name];
            let has_name =
                |rule: &Value| is_name(&rule["SourceSecurityGroupId"]) || is_name(&rule["DestinationSecurityGroupId"]);
            elements(rules).any(has_name) || (name == "SecurityGroupEgress" && elements(rules).next().is_none())
        },
        ..DEFAULT
    },
    Reader {
        kinds: &["AWS::EC2::Instance"],
        converted: |Target { description: instance, .. }| {
            json!({"IamInstanceProfile": instance["IamInstanceProfile"]["Arn"],
                "SecurityGroupIds": pluck(&instance["SecurityGroups"], "GroupId")})
        },
        reads: &[Read::new(
            &["DisableApiTermination"],
            |target| attribute("DescribeInstanceAttribute", "InstanceId", "disableApiTermination", target),
            |_, response| json!({"DisableApiTermination": response["DisableApiTermination"]["Value"] == true}),
        )],
        is_skipped: |Target { properties, .. }, name| match name {
            // The description includes what the image and other resources add.
            "BlockDeviceMappings" => true,
            "SecurityGroupIds" => !are_group_ids(&properties[name]) || properties.get("SecurityGroups").is_some(),
            _ => false,
        },
        ..DEFAULT
    },
    Reader {
        kinds: &["AWS::EC2::NetworkInterface"],
        converted: |target| json!({"GroupSet": pluck(&target.description["Groups"], "GroupId")}),
        is_skipped: |target, name| {
            name == "PrivateIpAddresses" || (name == "GroupSet" && !are_group_ids(&target.properties[name]))
        },
        ..DEFAULT
    },
    Reader { kinds: &["AWS::EC2::Route"], optional: &["GatewayId", "NatGatewayId"], ..DEFAULT },
    Reader { kinds: &["AWS::EC2::EIP"], optional: &["InstanceId"], ..DEFAULT },
    Reader {
        kinds: &["AWS::EC2::SecurityGroupEgress", "AWS::EC2::SecurityGroupIngress"],
        optional: &["Description"],
        ..DEFAULT
    },
];
