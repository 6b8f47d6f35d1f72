//! Network interfaces.

use super::*;

const MODIFY: &str = "ModifyNetworkInterfaceAttribute";

/// The groups that an update sets; `None` if they are unchanged.
fn changed_groups<'u>(update: &'u Update<'_>) -> Option<Vec<&'u str>> {
    let groups = list(&update.new.effective, "GroupSet").iter().filter_map(Value::as_str);
    update.differs("GroupSet").then(|| groups.collect())
}

pub const INTERFACE: Kind = Kind {
    name: "AWS::EC2::NetworkInterface",
    create: |properties| {
        let mut request = tagged(properties, &["network-interface"]);
        request["Groups"] = request["GroupSet"].take();
        Some(("CreateNetworkInterface", request))
    },
    id: Id::Created("/NetworkInterface/NetworkInterfaceId"),
    complete: |id, properties| {
        set_attributes(MODIFY, ("NetworkInterfaceId", id), only(properties, &["SourceDestCheck"]))
    },
    find: |id| Some(("DescribeNetworkInterfaces", json!({"NetworkInterfaceIds": [id]}))),
    description_pointer: "/NetworkInterfaces/0",
    attributes: |id, interface| {
        json!({"Id": id, "VpcId": interface["VpcId"], "PrimaryPrivateIpAddress": interface["PrivateIpAddress"],
            "SecondaryPrivateIpAddresses": []})
    },
    defaults: |_| {
        json!({"Description": "", "EnablePrimaryIpv6": false, "InterfaceType": "interface", "Ipv4PrefixCount": 0,
            "Ipv6AddressCount": 0, "Ipv6PrefixCount": 0, "SecondaryPrivateIpAddressCount": 0, "SourceDestCheck": true})
    },
    refused: &[
        "ConnectionTrackingSpecification",
        "EnablePrimaryIpv6",
        "Ipv4PrefixCount",
        "Ipv4Prefixes",
        "Ipv6AddressCount",
        "Ipv6Addresses",
        "Ipv6PrefixCount",
        "Ipv6Prefixes",
        "SecondaryPrivateIpAddressCount",
    ],
    ignored: &["PublicIpDnsHostnameTypeSpecification"],
    // An interface has only its primary address.
    effect: |name, _, _| (name == "PrivateIpAddresses").then_some(Effect::Replacement),
    tagging: TAGGED_BY_ID,
    lookup: |update| groups::describe_all(&changed_groups(update)?, &update.description),
    update: |update| {
        let target = ("NetworkInterfaceId", update.id);
        let mut steps = set_attributes(MODIFY, target, update.changes(&["Description", "SourceDestCheck"]));
        let ids = changed_groups(update).map(|groups| groups::resolved_ids(&groups, &update.response));
        steps.extend(ids.map(|ids| (MODIFY, json!({"NetworkInterfaceId": update.id, "Groups": ids}))));
        steps
    },
    delete: |id, _, _| vec![("DeleteNetworkInterface", json!({"NetworkInterfaceId": id}))],
    ..EC2
};
