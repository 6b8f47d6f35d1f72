//! The rules of security groups, which requests and templates spell in several ways.

use super::resource::{Resource, elements, number, set_member, text};
use crate::prelude::*;
use ipnet::IpNet;

/// The protocols that have a name, and ports or types.
const PROTOCOLS: [(&str, u8); 4] = [("icmp", 1), ("tcp", 6), ("udp", 17), ("icmpv6", 58)];

#[derive(Clone, Debug, PartialEq, Eq)]
enum Peer {
    Block(IpNet),
    Group(String),
}

/// One rule in the canonical form that EC2 stores.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupRule {
    pub is_egress: bool,
    protocol: String,
    ports: Option<(i64, i64)>,
    peer: Peer,
    description: Value,
}

impl GroupRule {
    pub fn allows_same_traffic(&self, other: &GroupRule) -> bool {
        (self.is_egress, &self.protocol, self.ports, &self.peer)
            == (other.is_egress, &other.protocol, other.ports, &other.peer)
    }
}

fn protocol_name(given: &str) -> String {
    let (lower, number) = (given.to_ascii_lowercase(), given.parse::<u8>().ok());
    match (PROTOCOLS.iter().find(|(_, known)| Some(*known) == number), number) {
        (Some((name, _)), _) => (*name).to_owned(),
        (None, Some(number)) => number.to_string(),
        (None, None) if lower == "all" => "-1".to_owned(),
        (None, None) => lower,
    }
}

/// Returns the peers that an object names by its own members. EC2 clears the host bits of a block.
fn peers(source: &Value) -> Vec<Peer> {
    let blocks = ["CidrIp", "CidrIpv4", "CidrIpv6"].iter().filter_map(|name| text(&source[name])?.parse().ok());
    #[rustfmt::skip]
    let groups = [
        "/ReferencedGroupId", "/ReferencedGroupInfo/GroupId", "/SourceSecurityGroupId", "/SourceSecurityGroupName",
        "/DestinationSecurityGroupId",
    ];
    let groups = groups.iter().filter_map(|pointer| text(source.pointer(pointer)?));
    let blocks = blocks.map(|block: IpNet| Peer::Block(block.trunc()));
    blocks.chain(groups.map(|id| Peer::Group(id.to_owned()))).collect()
}

/// Reads an `IpPermission`, or an object with the members of a single rule.
pub fn rules_in(permission: &Value, is_egress: bool) -> Vec<GroupRule> {
    let protocol = protocol_name(&breakwater_templates::text(&permission["IpProtocol"]).unwrap_or("-1".to_owned()));
    let port = |name: &str| number(&permission[name]).unwrap_or(-1);
    let ports = PROTOCOLS.iter().any(|(name, _)| *name == protocol).then(|| (port("FromPort"), port("ToPort")));
    let rule = |peer, source: &Value| {
        let (protocol, description) = (protocol.clone(), source["Description"].clone());
        GroupRule { is_egress, protocol, ports, peer, description }
    };
    let mut rules = Vec::new();
    for source in
        elements(&permission["IpRanges"]).iter().chain(elements(&permission["Ipv6Ranges"])).chain([permission])
    {
        rules.extend(peers(source).into_iter().map(|peer| rule(peer, source)));
    }
    for pair in elements(&permission["UserIdGroupPairs"]) {
        let group = text(&pair["GroupId"]).or(text(&pair["GroupName"]));
        rules.extend(group.map(|group| rule(Peer::Group(group.to_owned()), pair)));
    }
    rules
}

/// Replaces a group's `IpPermissions` and `IpPermissionsEgress`.
pub fn set_rules(group: &mut Resource, rules: &[GroupRule]) {
    for (member, is_egress) in [("IpPermissions", false), ("IpPermissionsEgress", true)] {
        let mut permissions = BTreeMap::new();
        for rule in rules.iter().filter(|rule| rule.is_egress == is_egress) {
            let permission = permissions.entry((&rule.protocol, rule.ports)).or_insert_with(|| {
                let mut permission = json!({"IpProtocol": rule.protocol, "IpRanges": [], "Ipv6Ranges": [],
                    "PrefixListIds": [], "UserIdGroupPairs": []});
                if let Some((from, to)) = rule.ports {
                    (permission["FromPort"], permission["ToPort"]) = (from.into(), to.into());
                }
                permission
            });
            let (list, mut peer) = match &rule.peer {
                Peer::Block(IpNet::V4(block)) => ("IpRanges", json!({"CidrIp": block.to_string()})),
                Peer::Block(IpNet::V6(block)) => ("Ipv6Ranges", json!({"CidrIpv6": block.to_string()})),
                Peer::Group(id) => ("UserIdGroupPairs", json!({"GroupId": id})),
            };
            set_member(&mut peer, "Description", &rule.description);
            if let Value::Array(peers) = &mut permission[list] {
                peers.push(peer);
            }
        }
        group.set(member, &permissions.into_values().collect());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_spelling_of_a_rule_is_read_alike() {
        let expected =
            rules_in(&json!({"IpProtocol": "tcp", "FromPort": 22, "ToPort": 22, "CidrIp": "0.0.0.0/0"}), false);
        assert_eq!(expected.len(), 1);
        for spelling in [
            json!({"IpProtocol": "TCP", "FromPort": "22", "ToPort": "22", "CidrIpv4": "10.1.2.3/0"}),
            json!({"IpProtocol": 6, "FromPort": 22, "ToPort": 22, "IpRanges": [{"CidrIp": "0.0.0.0/0"}]}),
        ] {
            assert_eq!(rules_in(&spelling, false), expected, "{spelling}");
        }
        let all = rules_in(&json!({"IpProtocol": "All", "FromPort": 80, "ToPort": 80, "CidrIpv6": "1::/0"}), false);
        assert_eq!(
            (&*all[0].protocol, all[0].ports, &all[0].peer),
            ("-1", None, &Peer::Block("::/0".parse().unwrap()))
        );
    }
}
