//! Network ACLs.

use super::*;

/// Describes the default ACL of a resource's VPC.
pub fn describe_default(resource: &Value) -> Step {
    ("DescribeNetworkAcls", filtered(&[("vpc-id", vpc_id(resource)), ("default", "true")]))
}

pub fn describe_associated(subnet_id: &str) -> Step {
    ("DescribeNetworkAcls", filtered(&[("association.subnet-id", subnet_id)]))
}

/// A subnet's association in the response to [`describe_associated`].
pub fn association_id<'r>(response: &'r Value, subnet_id: &str) -> Option<&'r Value> {
    let association = items(&response["NetworkAcls"][0]["Associations"]).find(|one| one["SubnetId"] == subnet_id)?;
    Some(&association["NetworkAclAssociationId"])
}

pub const ACL: Kind = Kind {
    name: "AWS::EC2::NetworkAcl",
    create: |properties| Some(("CreateNetworkAcl", tagged(properties, &["network-acl"]))),
    id: Id::Created("/NetworkAcl/NetworkAclId"),
    find: |id| Some(("DescribeNetworkAcls", json!({"NetworkAclIds": [id]}))),
    description_pointer: "/NetworkAcls/0",
    attributes: |id, _| json!({"Id": id}),
    tagging: TAGGED_BY_ID,
    delete: |id, _, _| vec![("DeleteNetworkAcl", json!({"NetworkAclId": id}))],
    ..EC2
};

fn entry_request(properties: &Properties) -> Value {
    renamed(
        properties,
        &[("Icmp", "IcmpTypeCode")],
        json!({"Egress": properties.get("Egress").unwrap_or(&json!(false))}),
    )
}

pub const ENTRY: Kind = Kind {
    name: "AWS::EC2::NetworkAclEntry",
    create: |properties| Some(("CreateNetworkAclEntry", entry_request(properties))),
    id: Id::Given(|properties| {
        let request = entry_request(properties);
        let part = |name| breakwater_templates::text(&request[name]).unwrap_or_default();
        ["NetworkAclId", "RuleNumber", "Egress"].map(part).join(&SEPARATOR.to_string())
    }),
    find: |id| Some(("DescribeNetworkAcls", json!({"NetworkAclIds": [id_part(id, 0)]}))),
    description_pointer: "/NetworkAcls/0",
    select: |id, acl| {
        let (number, is_egress) = (id_part(id, 1).parse::<i64>().ok()?, id_part(id, 2) == "true");
        items(&acl["Entries"]).find(|entry| entry["RuleNumber"] == number && entry["Egress"] == is_egress).cloned()
    },
    attributes: |id, _| json!({"Id": id}),
    defaults: |_| json!({"Egress": false}),
    update: |update| vec![("ReplaceNetworkAclEntry", entry_request(&update.new.effective))],
    delete: |_, properties, _| vec![("DeleteNetworkAclEntry", entry_request(properties))],
    ..EC2
};

/// A subnet always has an ACL, so both the creation and the deletion replace its association.
pub const ASSOCIATION: Kind = Kind {
    name: "AWS::EC2::SubnetNetworkAclAssociation",
    prepare: |properties| Some(describe_associated(string(properties, "SubnetId"))),
    check_prepared: |properties, response| {
        association_id(response, string(properties, "SubnetId")).map(drop).ok_or("The subnet does not exist.")
    },
    add_prepared: |properties, response| {
        let current = json!(association_id(response, string(properties, "SubnetId")));
        properties.insert("AssociationId".to_owned(), current);
    },
    create: |properties| Some(("ReplaceNetworkAclAssociation", properties.clone().into())),
    id: Id::Created("/NewAssociationId"),
    find: |id| Some(("DescribeNetworkAcls", filtered(&[("association.association-id", id)]))),
    description_pointer: "/NetworkAcls/0",
    select: |id, acl| {
        let association = items(&acl["Associations"]).find(|one| one["NetworkAclAssociationId"] == id)?;
        Some(renamed(association.as_object()?, &[], json!({"VpcId": acl["VpcId"]})))
    },
    related: |association| vec![describe_default(association)],
    attributes: |id, _| json!({"AssociationId": id}),
    delete_described: Some(|association| {
        let request = json!({"AssociationId": association["NetworkAclAssociationId"],
            "NetworkAclId": association["NetworkAcls"][0]["NetworkAclId"]});
        vec![("ReplaceNetworkAclAssociation", request)]
    }),
    is_deleted_before_replacement: true,
    ..EC2
};
