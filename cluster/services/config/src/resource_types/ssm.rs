//! The documents of Systems Manager, and the inventory and compliance of its managed nodes.

use super::instances::INSTANCE;
use super::sources::{Query, joined, keep_if, link, only, query};
use super::{DEFAULT, ResourceType, Source, Target};
use crate::discovery::json::select;
use serde_json::{Map, Value, json};

pub const INVENTORY: &str = "AWS::SSM::ManagedInstanceInventory";
const ASSOCIATION_COMPLIANCE: &str = "AWS::SSM::AssociationCompliance";
const PATCH_COMPLIANCE: &str = "AWS::SSM::PatchCompliance";

const ENTITIES: Query = query("ssm", "GetInventory", "/Entities/*");
const APPLICATIONS: Query = ENTITIES
    .with(|_| json!({"ResultAttributes": [{"TypeName": "AWS:Application"}]}))
    .map(|entity| inventory(&entity, "AWS:Application", "Name", |one| only(one, &["Name", "Version", "Architecture"])));

const SUMMARIES: Query = query("ssm", "ListResourceComplianceSummaries", "/ResourceComplianceSummaryItems/*");
const ASSOCIATIONS: Query = SUMMARIES.map(|summary| compliance(&summary, "Association"));
const PATCHES: Query = SUMMARIES.map(|summary| compliance(&summary, "Patch"));

/// Returns the entries of one inventory type by their `key`, without the time of their capture.
fn inventory(entity: &Value, type_name: &str, key: &str, convert: fn(&Value) -> Value) -> Value {
    let data = &entity["Data"][type_name];
    let entries = select(data, "/Content/*").into_iter();
    let content: Map<_, _> = entries.filter_map(|one| Some((one[key].as_str()?.to_owned(), convert(one)))).collect();
    let entry = json!({"SchemaVersion": data["SchemaVersion"], "Content": content});
    keep_if(!data.is_null(), json!({"InstanceId": entity["Id"], type_name: entry}))
}

/// Returns a summary if it is of this type, without the time of the last execution.
fn compliance(summary: &Value, compliance_type: &str) -> Value {
    let Some(node) = summary["ResourceId"].as_str().filter(|_| summary["ComplianceType"] == compliance_type) else {
        return Value::Null;
    };
    let mut kept =
        only(summary, &["ComplianceType", "Status", "OverallSeverity", "CompliantSummary", "NonCompliantSummary"]);
    (kept["Id"], kept["InstanceId"]) = (json!(format!("{INVENTORY}/{node}")), json!(node));
    kept
}

const fn of_node(list: Query) -> Source {
    Source::Join(list, "/InstanceId", "/InstanceId")
}

const COMPLIANCE: ResourceType = ResourceType {
    affected_by: &["ec2"],
    id: "/Id",
    arn: "",
    created: "",
    keeps_spelling: true,
    links: &[link("Is associated with ManagedInstanceInventory", INVENTORY, "/InstanceId")],
    ..DEFAULT
};

pub static TYPES: &[ResourceType] = &[
    ResourceType {
        name: "AWS::SSM::Document",
        list: Some(
            query("ssm", "ListDocuments", "/DocumentIdentifiers/*")
                .with(|_| json!({"Filters": [{"Key": "Owner", "Values": ["Self"]}]})),
        ),
        id: "/Name",
        arn: "",
        arn_prefix: "document/",
        created: "/CreatedDate",
        keeps_spelling: true,
        extras: &[(
            Target::Entry("AccountIds"),
            Source::Call(
                query("ssm", "DescribeDocumentPermission", "/AccountIds/*")
                    .with(|document| json!({"Name": document.id, "PermissionType": "Share"})),
            ),
        )],
        ..DEFAULT
    },
    ResourceType {
        name: INVENTORY,
        list: Some(ENTITIES.map(|entity| inventory(&entity, "AWS:InstanceInformation", "InstanceId", Value::clone))),
        affected_by: &["ec2"],
        id: "/InstanceId",
        arn: "",
        arn_prefix: "managed-instance-inventory/",
        created: "",
        keeps_spelling: true,
        extras: &[(Target::Merged, of_node(APPLICATIONS))],
        links: &[
            link("Is associated with Instance", INSTANCE, "/InstanceId"),
            joined("Is associated with AssociationCompliance", ASSOCIATION_COMPLIANCE, of_node(ASSOCIATIONS), "/Id"),
            joined("Is associated with PatchCompliance", PATCH_COMPLIANCE, of_node(PATCHES), "/Id"),
        ],
        ..DEFAULT
    },
    ResourceType {
        name: ASSOCIATION_COMPLIANCE,
        list: Some(ASSOCIATIONS),
        arn_prefix: "association-compliance/",
        ..COMPLIANCE
    },
    ResourceType { name: PATCH_COMPLIANCE, list: Some(PATCHES), arn_prefix: "patch-compliance/", ..COMPLIANCE },
];
