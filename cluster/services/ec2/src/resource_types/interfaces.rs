//! Network interfaces.

use super::groups::are_group_ids;
use super::items::{INTERFACE_ITEM, INTERFACES};
use super::{BASE, TAGGED_BY_ID, groups, on_error, set_attributes, tagged};
use breakwater_descriptions::json::pluck;
use breakwater_descriptions::stack::{Calls, Drift, Effect, Id, Rules, StackType, Update, list, only};
use breakwater_descriptions::{ArnForm, Find, Listing, ResourceType};
use serde_json::{Value, json};

const MODIFY: &str = "ModifyNetworkInterfaceAttribute";

/// The groups that an update sets; `None` if they are unchanged.
fn changed_groups<'u>(update: &'u Update<'_>) -> Option<Vec<&'u str>> {
    let groups = list(&update.new.effective, "GroupSet").iter().filter_map(Value::as_str);
    update.differs("GroupSet").then(|| groups.collect())
}

pub const INTERFACE: ResourceType = ResourceType {
    name: "AWS::EC2::NetworkInterface",
    arn: Some(ArnForm::new("network-interface")),
    find: Some(Find::new(
        "DescribeNetworkInterfaces",
        "/NetworkInterfaces/0",
        |id| json!({"NetworkInterfaceIds": [id]}),
    )),
    listing: Some(Listing {
        id: "/NetworkInterfaceId",
        zone: "/AvailabilityZone",
        columns: &[
            ("Status", "/Status"),
            ("Subnet", "/SubnetId"),
            ("Private address", "/PrivateIpAddress"),
            ("Description", "/Description"),
        ],
        ..Listing::new("Network interfaces", INTERFACES)
    }),
    tagging: TAGGED_BY_ID,
    stack: Some(&INTERFACE_STACK),
    config: Some(&INTERFACE_ITEM),
    ..BASE
};

const INTERFACE_STACK: StackType = StackType {
    id: Id::Created("/NetworkInterface/NetworkInterfaceId"),
    identifiers: &["Id"],
    calls: Calls {
        create: |properties| {
            let mut request = tagged(properties, &["network-interface"]);
            request["Groups"] = request["GroupSet"].take();
            Some(("CreateNetworkInterface", request))
        },
        complete: |id, properties| {
            set_attributes(MODIFY, ("NetworkInterfaceId", id), only(properties, &["SourceDestCheck"]))
        },
        lookup: |update| groups::describe_all(&changed_groups(update)?, &update.description),
        update: |update| {
            let target = ("NetworkInterfaceId", update.id);
            let mut steps = set_attributes(MODIFY, target, update.changes(&["Description", "SourceDestCheck"]));
            let ids = changed_groups(update).map(|groups| groups::resolved_ids(&groups, &update.response));
            steps.extend(ids.map(|ids| (MODIFY, json!({"NetworkInterfaceId": update.id, "Groups": ids}))));
            steps
        },
        delete: |id, _, _| vec![("DeleteNetworkInterface", json!({"NetworkInterfaceId": id}))],
        on_error,
        ..Calls::NONE
    },
    attributes: |id, interface| {
        json!({"Id": id, "VpcId": interface["VpcId"], "PrimaryPrivateIpAddress": interface["PrivateIpAddress"],
            "SecondaryPrivateIpAddresses": []})
    },
    rules: Rules {
        defaults: |_| {
            json!({"Description": "", "EnablePrimaryIpv6": false, "InterfaceType": "interface", "Ipv4PrefixCount": 0,
                "Ipv6AddressCount": 0, "Ipv6PrefixCount": 0, "SecondaryPrivateIpAddressCount": 0,
                "SourceDestCheck": true})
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
        ..Rules::NONE
    },
    drift: Drift {
        converted: |target| json!({"GroupSet": pluck(&target.description["Groups"], "GroupId")}),
        is_skipped: |target, name| {
            name == "PrivateIpAddresses" || (name == "GroupSet" && !are_group_ids(&target.properties[name]))
        },
        ..Drift::DEFAULT
    },
    ..StackType::DEFAULT
};
