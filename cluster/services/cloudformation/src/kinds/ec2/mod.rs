//! EC2.

pub mod acls;
pub mod addresses;
pub mod groups;
pub mod instances;
pub mod interfaces;
pub mod key_pairs;
pub mod launch_templates;
pub mod routes;
pub mod volumes;
pub mod vpcs;

use super::*;
use crate::deletion_calls::IN_USE_TIMEOUT;

/// Separates the parts of a physical id.
const SEPARATOR: char = '|';

const EC2: Kind = Kind {
    service: "ec2",
    model: "ec2",
    on_error: |_, e| if is_in_use(e) { Reaction::WaitUntilUnused } else { Reaction::Fail },
    ..DEFAULT
};

fn is_in_use(e: &AwsError) -> bool {
    e.code == "DependencyViolation" || e.code.ends_with("InUse")
}

fn joined_id(properties: &Properties, names: [&str; 2]) -> String {
    format!("{}{SEPARATOR}{}", string(properties, names[0]), string(properties, names[1]))
}

fn id_part(id: &str, index: usize) -> &str {
    id.split(SEPARATOR).nth(index).unwrap_or_default()
}

/// The request of a Describe operation for the resources that match all filters.
fn filtered(filters: &[(&str, &str)]) -> Value {
    json!({"Filters": Vec::from_iter(filters.iter().map(|(name, value)| json!({"Name": name, "Values": [value]})))})
}

/// The `VpcId` of a description.
fn vpc_id(description: &Value) -> &str {
    description["VpcId"].as_str().unwrap_or_default()
}

/// The properties as a request that tags new resources of these types.
fn tagged(properties: &Properties, types: &[&str]) -> Value {
    let tags = list(properties, "Tags");
    let specifications = types.iter().map(|name| json!({"ResourceType": name, "Tags": tags}));
    let specifications = (!tags.is_empty()).then(|| Vec::from_iter(specifications));
    renamed(properties, &[], json!({"TagSpecifications": specifications}))
}

/// `resource` has the member `Resources`.
const fn tagging(resource: fn(&str, &Value) -> Value) -> Option<Tagging> {
    Some(Tagging { keys_member: None, ..Tagging::with("CreateTags", "DeleteTags", resource) })
}

const TAGGED_BY_ID: Option<Tagging> = tagging(|id, _| json!({"Resources": [id]}));

/// One call for each attribute, as EC2 requires. `target` is the member that names the resource, and its id.
fn set_attributes(operation: &'static str, (member, id): (&str, &str), attributes: Properties) -> Vec<Step> {
    attributes.into_iter().map(|(name, value)| (operation, json!({member: id, name: {"Value": value}}))).collect()
}
