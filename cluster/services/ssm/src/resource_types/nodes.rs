//! Managed nodes, their inventory and compliance, and what runs on them.

use super::BASE;
use breakwater_descriptions::config::{ConfigType, Source, Target, joined, link};
use breakwater_descriptions::json::{keep_if, pick, select};
use breakwater_descriptions::{
    ArnForm, Facet, Find, Listing, NOT_AT_AWS, NameInArn, Query, ResourceType, Tagging, query,
};
use serde_json::{Map, Value, json};

const INVENTORY_TYPE: &str = "AWS::SSM::ManagedInstanceInventory";
const ASSOCIATION_COMPLIANCE_TYPE: &str = "AWS::SSM::AssociationCompliance";
const PATCH_COMPLIANCE_TYPE: &str = "AWS::SSM::PatchCompliance";
const ENTITIES: Query = query("ssm", "GetInventory", "/Entities/*");

const APPLICATIONS: Query = ENTITIES
    .with(|_| json!({"ResultAttributes": [{"TypeName": "AWS:Application"}]}))
    .map(|entity| inventory(&entity, "AWS:Application", "Name", |one| pick(one, &["Name", "Version", "Architecture"])));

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
    let mut picked =
        pick(summary, &["ComplianceType", "Status", "OverallSeverity", "CompliantSummary", "NonCompliantSummary"]);
    (picked["Id"], picked["InstanceId"]) = (json!(format!("{INVENTORY_TYPE}/{node}")), json!(node));
    picked
}

const fn of_node(list: Query) -> Source {
    Source::Join(list, "/InstanceId", "/InstanceId")
}

pub const INVENTORY: ResourceType = ResourceType {
    name: "AWS::SSM::ManagedInstanceInventory",
    listing: Some(Listing {
        id: "/InstanceId",
        ..Listing::new(
            "",
            ENTITIES.map(|entity| inventory(&entity, "AWS:InstanceInformation", "InstanceId", Value::clone)),
        )
    }),
    config: Some(&INVENTORY_ITEM),
    lacks: &[(Facet::Stack, NOT_AT_AWS)],
    ..BASE
};

const INVENTORY_ITEM: ConfigType = ConfigType {
    arn_prefix: Some("managed-instance-inventory/"),
    affected_by: &["ec2"],
    keeps_spelling: true,
    extras: &[(Target::Merged, of_node(APPLICATIONS))],
    links: &[
        link("Is associated with Instance", "AWS::EC2::Instance", "/InstanceId"),
        joined("Is associated with AssociationCompliance", ASSOCIATION_COMPLIANCE_TYPE, of_node(ASSOCIATIONS), "/Id"),
        joined("Is associated with PatchCompliance", PATCH_COMPLIANCE_TYPE, of_node(PATCHES), "/Id"),
    ],
    ..ConfigType::DEFAULT
};

pub const ASSOCIATION_COMPLIANCE: ResourceType = ResourceType {
    name: "AWS::SSM::AssociationCompliance",
    listing: Some(Listing { id: "/Id", ..Listing::new("", ASSOCIATIONS) }),
    config: Some(&ASSOCIATION_COMPLIANCE_ITEM),
    lacks: &[(Facet::Stack, NOT_AT_AWS)],
    ..BASE
};

const ASSOCIATION_COMPLIANCE_ITEM: ConfigType = ConfigType {
    arn_prefix: Some("association-compliance/"),
    affected_by: &["ec2"],
    keeps_spelling: true,
    links: &[link("Is associated with ManagedInstanceInventory", INVENTORY_TYPE, "/InstanceId")],
    ..ConfigType::DEFAULT
};

pub const PATCH_COMPLIANCE: ResourceType = ResourceType {
    name: "AWS::SSM::PatchCompliance",
    listing: Some(Listing { id: "/Id", ..Listing::new("", PATCHES) }),
    config: Some(&PATCH_COMPLIANCE_ITEM),
    lacks: &[(Facet::Stack, NOT_AT_AWS)],
    ..BASE
};

const PATCH_COMPLIANCE_ITEM: ConfigType = ConfigType {
    arn_prefix: Some("patch-compliance/"),
    affected_by: &["ec2"],
    keeps_spelling: true,
    links: &[link("Is associated with ManagedInstanceInventory", INVENTORY_TYPE, "/InstanceId")],
    ..ConfigType::DEFAULT
};

pub const EXECUTION: ResourceType = ResourceType {
    name: "AWS::SSM::AutomationExecution",
    arn: Some(ArnForm { name: NameInArn::Rest, ..ArnForm::new("automation-execution") }),
    find: Some(Find::new("GetAutomationExecution", "/AutomationExecution", |id| json!({"AutomationExecutionId": id}))),
    listing: Some(Listing {
        id: "/AutomationExecutionId",
        created: "/ExecutionStartTime",
        columns: &[("Runbook", "/DocumentName"), ("Status", "/AutomationExecutionStatus")],
        ..Listing::new(
            "Automation executions",
            query("ssm", "DescribeAutomationExecutions", "/AutomationExecutionMetadataList/*"),
        )
    }),
    tagging: Some(
        Tagging::of_resource(|id, _| json!({"ResourceType": "Automation", "ResourceId": id}))
            .read_by("ListTagsForResource", "/TagList/*"),
    ),
    lacks: &[(Facet::Stack, NOT_AT_AWS)],
    ..BASE
};

pub const SESSION: ResourceType = ResourceType {
    name: "AWS::SSM::Session",
    arn: Some(ArnForm { name: NameInArn::Rest, ..ArnForm::new("session") }),
    listing: Some(Listing {
        more: &[query("ssm", "DescribeSessions", "/Sessions/*").with(|_| json!({"State": "History"}))],
        id: "/SessionId",
        created: "/StartDate",
        columns: &[("Target", "/Target"), ("Status", "/Status"), ("Owner", "/Owner")],
        ..Listing::new("Sessions", query("ssm", "DescribeSessions", "/Sessions/*").with(|_| json!({"State": "Active"})))
    }),
    lacks: &[(Facet::Stack, NOT_AT_AWS), (Facet::Tags, "Only AWS itself tags sessions.")],
    ..BASE
};

pub const NODE: ResourceType = ResourceType {
    name: "AWS::SSM::ManagedInstance",
    arn: Some(ArnForm { name: NameInArn::Rest, ..ArnForm::new("managed-instance") }),
    listing: Some(Listing {
        id: "/InstanceId",
        columns: &[("Status", "/PingStatus"), ("Platform", "/PlatformName"), ("Agent", "/AgentVersion")],
        ..Listing::new("Managed nodes", query("ssm", "DescribeInstanceInformation", "/InstanceInformationList/*"))
    }),
    lacks: &[
        (Facet::Stack, NOT_AT_AWS),
        (Facet::Tags, "A node has the tags of its instance. There are no activations for other machines."),
    ],
    ..BASE
};
