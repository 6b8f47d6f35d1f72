//! Elastic addresses.

use super::*;

fn associate(address: &str, properties: &Properties) -> Vec<Step> {
    let request = json!({"PublicIp": address, "InstanceId": string(properties, "InstanceId")});
    Vec::from_iter(has(properties, "InstanceId").then_some(("AssociateAddress", request)))
}

fn disassociate(address: &Value) -> Option<Step> {
    Some(("DisassociateAddress", json!({"AssociationId": address["AssociationId"].as_str()?})))
}

pub const ADDRESS: Kind = Kind {
    name: "AWS::EC2::EIP",
    create: |properties| Some(("AllocateAddress", tagged(properties, &["elastic-ip"]))),
    id: Id::Created("/PublicIp"),
    complete: associate,
    find: |id| Some(("DescribeAddresses", json!({"PublicIps": [id]}))),
    description_pointer: "/Addresses/0",
    attributes: |id, address| json!({"PublicIp": id, "AllocationId": address["AllocationId"]}),
    defaults: |_| json!({"Domain": "vpc", "PublicIpv4Pool": "amazon"}),
    refused: &["Address", "IpamPoolId", "TransferAddress"],
    fixed: &["PublicIpv4Pool"],
    // Every address is in the domain `vpc`.
    effect: |name, _, _| (name == "Domain").then_some(Effect::Ignored),
    tagging: tagging(|_, address| json!({"Resources": [address["AllocationId"]]})),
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
        _ => (EC2.on_error)(operation, e),
    },
    ..EC2
};

pub const ASSOCIATION: Kind = Kind {
    name: "AWS::EC2::EIPAssociation",
    create: |properties| {
        // EC2 takes only one of the two.
        let address = properties.get("EIP").filter(|_| !has(properties, "AllocationId"));
        Some(("AssociateAddress", renamed(properties, &[], json!({"PublicIp": address}))))
    },
    id: Id::Created("/AssociationId"),
    find: |id| Some(("DescribeAddresses", filtered(&[("association-id", id)]))),
    description_pointer: "/Addresses/0",
    attributes: |id, _| json!({"Id": id}),
    delete: |id, _, _| vec![("DisassociateAddress", json!({"AssociationId": id}))],
    is_deleted_before_replacement: true,
    ..EC2
};
