//! Elastic addresses.

use super::items::{ADDRESS_ASSOCIATION_ITEM, ADDRESS_ITEM, ADDRESSES, association};
use super::{BASE, filtered, on_error, tagged, tagging};
use breakwater_descriptions::json::items;
use breakwater_descriptions::stack::{
    Calls, Deletion, Drift, Effect, Existing, Id, Properties, Reaction, Rules, StackType, Step, has, renamed, string,
};
use breakwater_descriptions::{ArnForm, Find, Listing, ResourceType};
use serde_json::{Value, json};

fn associate(address: &str, properties: &Properties) -> Vec<Step> {
    let request = json!({"PublicIp": address, "InstanceId": string(properties, "InstanceId")});
    Vec::from_iter(has(properties, "InstanceId").then_some(("AssociateAddress", request)))
}

fn disassociate(address: &Value) -> Option<Step> {
    Some(("DisassociateAddress", json!({"AssociationId": address["AssociationId"].as_str()?})))
}

pub const ADDRESS: ResourceType = ResourceType {
    name: "AWS::EC2::EIP",
    arn: Some(ArnForm { has_id: false, ..ArnForm::new("elastic-ip") }),
    find: Some(Find::new("DescribeAddresses", "/Addresses/0", |id| json!({"PublicIps": [id]}))),
    listing: Some(Listing {
        id: "/PublicIp",
        name: "/PublicIp",
        arn_id: "/AllocationId",
        columns: &[
            ("Allocation", "/AllocationId"),
            ("Instance", "/InstanceId"),
            ("Private address", "/PrivateIpAddress"),
        ],
        ..Listing::new("Elastic addresses", ADDRESSES)
    }),
    tagging: tagging(|_, address| json!({"Resources": [address["AllocationId"]]})),
    stack: Some(&ADDRESS_STACK),
    config: Some(&ADDRESS_ITEM),
    ..BASE
};

const ADDRESS_STACK: StackType = StackType {
    id: Id::Created("/PublicIp"),
    calls: Calls {
        create: |properties| Some(("AllocateAddress", tagged(properties, &["elastic-ip"]))),
        complete: associate,
        update: |update| match update.is_removed("InstanceId") {
            true => Vec::from_iter(disassociate(&update.description)),
            false => associate(update.id, &update.changes(&["InstanceId"])),
        },
        delete_described: Some(|address| {
            let release = ("ReleaseAddress", json!({"AllocationId": address["AllocationId"]}));
            disassociate(address).into_iter().chain([release]).collect()
        }),
        on_error: |operation, e| match &*e.code {
            // The address belongs to a NAT gateway.
            "AuthFailure" => Reaction::WaitUntilUnused,
            _ => on_error(operation, e),
        },
        ..Calls::NONE
    },
    attributes: |id, address| json!({"PublicIp": id, "AllocationId": address["AllocationId"]}),
    rules: Rules {
        defaults: |_| json!({"Domain": "vpc", "PublicIpv4Pool": "amazon"}),
        refused: &["Address", "IpamPoolId", "TransferAddress"],
        fixed: &["PublicIpv4Pool"],
        // Every address is in the domain `vpc`.
        effect: |name, _, _| (name == "Domain").then_some(Effect::Ignored),
        ..Rules::NONE
    },
    drift: Drift { optional: &["InstanceId"], ..Drift::DEFAULT },
    ..StackType::DEFAULT
};

pub const ADDRESS_ASSOCIATION: ResourceType = ResourceType {
    name: "AWS::EC2::EIPAssociation",
    find: Some(Find::new("DescribeAddresses", "/Addresses/0", |id| filtered(&[("association-id", id)]))),
    listing: Some(Listing {
        id: "/Id",
        ..Listing::new(
            "",
            ADDRESSES.map(|address| {
                let members = ["NetworkInterfaceId", "AllocationId", "InstanceId", "PrivateIpAddress"];
                association(&address, "AssociationId", &members)
            }),
        )
    }),
    stack: Some(&ADDRESS_ASSOCIATION_STACK),
    config: Some(&ADDRESS_ASSOCIATION_ITEM),
    ..BASE
};

/// Whether the address is associated with the same instance or interface already.
fn has_association(properties: &Value, response: &Value) -> bool {
    items(&response["Addresses"]).any(|address| {
        let is_same =
            |property: &str, member: &str| address[member].is_string() && address[member] == properties[property];
        (is_same("AllocationId", "AllocationId") || is_same("EIP", "PublicIp"))
            && (is_same("InstanceId", "InstanceId") || is_same("NetworkInterfaceId", "NetworkInterfaceId"))
    })
}

const ADDRESS_ASSOCIATION_STACK: StackType = StackType {
    id: Id::Created("/AssociationId"),
    calls: Calls {
        existing: Some(Existing::new(|_| vec![("DescribeAddresses", json!({}))], has_association)),
        create: |properties| {
            // EC2 takes only one of the two.
            let address = properties.get("EIP").filter(|_| !has(properties, "AllocationId"));
            Some(("AssociateAddress", renamed(properties, &[], json!({"PublicIp": address}))))
        },
        delete: |id, _, _| vec![("DisassociateAddress", json!({"AssociationId": id}))],
        on_error,
        ..Calls::NONE
    },
    attributes: |id, _| json!({"Id": id}),
    deletion: Deletion { is_before_replacement: true, ..Deletion::DEFAULT },
    ..StackType::DEFAULT
};
