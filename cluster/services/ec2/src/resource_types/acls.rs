//! Network ACLs.

use super::items::{ACL_ASSOCIATION_ITEM, ACL_ITEM, ACLS, association};
use super::{BASE, SEPARATOR, TAGGED_BY_ID, filtered, id_part, on_error, tagged, vpc_id};
use breakwater_descriptions::json::items;
use breakwater_descriptions::stack::{
    Calls, Deletion, DynWork, Id, Lifecycle, Pending, Properties, Rules, StackType, Step, Stop, renamed, string, text,
};
use breakwater_descriptions::{ArnForm, Find, Listing, ResourceType, query};
use serde_json::{Value, json};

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

pub const ACL: ResourceType = ResourceType {
    name: "AWS::EC2::NetworkAcl",
    arn: Some(ArnForm::new("network-acl")),
    find: Some(Find::new("DescribeNetworkAcls", "/NetworkAcls/0", |id| json!({"NetworkAclIds": [id]}))),
    listing: Some(Listing {
        id: "/NetworkAclId",
        columns: &[("VPC", "/VpcId"), ("Default", "/IsDefault"), ("Subnets", "/Associations/*/SubnetId")],
        ..Listing::new("Network ACLs", ACLS)
    }),
    tagging: TAGGED_BY_ID,
    stack: Some(&ACL_STACK),
    config: Some(&ACL_ITEM),
    ..BASE
};

const ACL_STACK: StackType = StackType {
    id: Id::Created("/NetworkAcl/NetworkAclId"),
    identifiers: &["Id"],
    calls: Calls {
        create: |properties| Some(("CreateNetworkAcl", tagged(properties, &["network-acl"]))),
        delete: |id, _, _| vec![("DeleteNetworkAcl", json!({"NetworkAclId": id}))],
        on_error,
        ..Calls::NONE
    },
    attributes: |id, _| json!({"Id": id}),
    ..StackType::DEFAULT
};

fn entry_request(properties: &Properties) -> Value {
    renamed(
        properties,
        &[("Icmp", "IcmpTypeCode")],
        json!({"Egress": properties.get("Egress").unwrap_or(&json!(false))}),
    )
}

pub const ENTRY: ResourceType = ResourceType {
    name: "AWS::EC2::NetworkAclEntry",
    find: Some(Find {
        select: |id, acl| {
            let (number, is_egress) = (id_part(id, 1).parse::<i64>().ok()?, id_part(id, 2) == "true");
            items(&acl["Entries"]).find(|entry| entry["RuleNumber"] == number && entry["Egress"] == is_egress).cloned()
        },
        ..Find::new("DescribeNetworkAcls", "/NetworkAcls/0", |id| json!({"NetworkAclIds": [id_part(id, 0)]}))
    }),
    stack: Some(&ENTRY_STACK),
    ..BASE
};

const ENTRY_STACK: StackType = StackType {
    id: Id::Given(|properties| {
        let request = entry_request(properties);
        let part = |name| text(&request[name]).unwrap_or_default();
        ["NetworkAclId", "RuleNumber", "Egress"].map(part).join(&SEPARATOR.to_string())
    }),
    calls: Calls {
        create: |properties| Some(("CreateNetworkAclEntry", entry_request(properties))),
        update: |update| vec![("ReplaceNetworkAclEntry", entry_request(&update.new.effective))],
        delete: |_, properties, _| vec![("DeleteNetworkAclEntry", entry_request(properties))],
        on_error,
        ..Calls::NONE
    },
    attributes: |id, _| json!({"Id": id}),
    rules: Rules { defaults: |_| json!({"Egress": false}), ..Rules::NONE },
    ..StackType::DEFAULT
};

/// A subnet always has an ACL, so both the creation and the deletion replace its association.
pub const ACL_ASSOCIATION: ResourceType = ResourceType {
    name: "AWS::EC2::SubnetNetworkAclAssociation",
    find: Some(Find {
        select: |id, acl| {
            let association = items(&acl["Associations"]).find(|one| one["NetworkAclAssociationId"] == id)?;
            Some(renamed(association.as_object()?, &[], json!({"VpcId": acl["VpcId"]})))
        },
        related: |association| vec![describe_default(association)],
        ..Find::new("DescribeNetworkAcls", "/NetworkAcls/0", |id| filtered(&[("association.association-id", id)]))
    }),
    listing: Some(Listing {
        id: "/Id",
        ..Listing::new(
            "",
            query("ec2", "DescribeNetworkAcls", "/NetworkAcls/*/Associations/*")
                .map(|one| association(&one, "NetworkAclAssociationId", &["SubnetId", "NetworkAclId"])),
        )
    }),
    stack: Some(&ACL_ASSOCIATION_STACK),
    config: Some(&ACL_ASSOCIATION_ITEM),
    ..BASE
};

const ACL_ASSOCIATION_STACK: StackType = StackType {
    id: Id::Created("/NewAssociationId"),
    calls: Calls {
        create: |properties| Some(("ReplaceNetworkAclAssociation", properties.clone().into())),
        delete_described: Some(|association| {
            let request = json!({"AssociationId": association["NetworkAclAssociationId"],
                "NetworkAclId": association["NetworkAcls"][0]["NetworkAclId"]});
            vec![("ReplaceNetworkAclAssociation", request)]
        }),
        on_error,
        ..Calls::NONE
    },
    lifecycle: &Association,
    attributes: |id, _| json!({"AssociationId": id}),
    deletion: Deletion { is_before_replacement: true, ..Deletion::DEFAULT },
    ..StackType::DEFAULT
};

/// Finds the association that the creation replaces.
struct Association;

impl Lifecycle for Association {
    fn create<'w>(
        &self,
        work: &'w mut DynWork,
        kind: &'static ResourceType,
        mut properties: Properties,
    ) -> Pending<'w, Value> {
        Box::pin(async move {
            if work.progress().id.is_empty() {
                let subnet = string(&properties, "SubnetId");
                let response = work.request(kind, describe_associated(subnet)).await?;
                let current = association_id(&response, subnet).cloned();
                let current = current.ok_or_else(|| Stop::Failed("The subnet does not exist.".to_owned()))?;
                properties.insert("AssociationId".to_owned(), current);
            }
            work.create_plain(kind, properties).await
        })
    }
}
