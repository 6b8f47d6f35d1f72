//! The inventory types: their schemas, and their entries for one node.

use super::store::{CUSTOM_ITEMS, CUSTOM_SCHEMAS};
use crate::prelude::*;
use breakwater_commands_contract::inventory::{self, Inventory, Package};
use breakwater_commands_contract::nodes::ManagedNode;
use breakwater_types::rfc3339;
use std::collections::{BTreeMap, BTreeSet};

pub const APPLICATION: &str = "AWS:Application";
pub const INSTANCE_INFORMATION: &str = "AWS:InstanceInformation";
pub const CUSTOM_PREFIX: &str = "Custom:";

const APPLICATION_ATTRIBUTES: [&str; 7] =
    ["Name", "ApplicationType", "Publisher", "Version", "Architecture", "Summary", "PackageId"];
const INSTANCE_ATTRIBUTES: [&str; 10] = [
    "AgentType",
    "AgentVersion",
    "ComputerName",
    "InstanceId",
    "InstanceStatus",
    "IpAddress",
    "PlatformName",
    "PlatformType",
    "PlatformVersion",
    "ResourceType",
];

pub type Entry = BTreeMap<String, String>;

/// The entries of one type. Those of custom types are stored in this form.
#[derive(Serialize, Deserialize)]
pub struct Item {
    pub schema_version: String,
    pub capture_time: String,
    pub content_hash: Option<String>,
    pub entries: Vec<Entry>,
}

#[derive(Serialize, Deserialize)]
pub struct Schema {
    pub type_name: String,
    pub version: String,
    pub attributes: BTreeSet<String>,
}

pub fn built_in_schemas() -> [Schema; 2] {
    let schema = |type_name: &str, version: &str, attributes: &[&str]| Schema {
        type_name: type_name.to_owned(),
        version: version.to_owned(),
        attributes: attributes.iter().map(|&name| name.to_owned()).collect(),
    };
    [schema(APPLICATION, "1.1", &APPLICATION_ATTRIBUTES), schema(INSTANCE_INFORMATION, "1.0", &INSTANCE_ATTRIBUTES)]
}

/// A custom type has the attributes that any node has for it.
pub async fn custom_schemas(ctx: &Context, call: &Call) -> Result<BTreeMap<String, Schema>, AwsError> {
    let mut merged = BTreeMap::<String, Schema>::new();
    for mut schema in ctx.store().all::<Schema>(call, &CUSTOM_SCHEMAS.prefix(&call.scope.account)).await? {
        schema.attributes.extend(merged.remove(&schema.type_name).into_iter().flat_map(|other| other.attributes));
        merged.insert(schema.type_name.clone(), schema);
    }
    Ok(merged)
}

pub fn is_known(type_name: &str) -> bool {
    matches!(type_name, APPLICATION | INSTANCE_INFORMATION) || type_name.starts_with(CUSTOM_PREFIX)
}

/// Any attribute may occur in a custom type.
pub fn has_attribute(type_name: &str, attribute: &str) -> bool {
    match type_name {
        APPLICATION => APPLICATION_ATTRIBUTES.contains(&attribute),
        INSTANCE_INFORMATION => INSTANCE_ATTRIBUTES.contains(&attribute),
        _ => type_name.starts_with(CUSTOM_PREFIX),
    }
}

pub async fn load(ctx: &Context, call: &Call, node: &ManagedNode, type_name: &str) -> Result<Option<Item>, AwsError> {
    let item = |version: &str, unix_ms: i64, entries| Item {
        schema_version: version.to_owned(),
        capture_time: rfc3339(unix_ms / 1_000),
        content_hash: None,
        entries,
    };
    Ok(match type_name {
        INSTANCE_INFORMATION => Some(item("1.0", node.registered_unix_ms, vec![instance_entry(node)])),
        APPLICATION => {
            let key = inventory::key(inventory::PREFIX, &node.account, &node.id);
            let stored = ctx.store().find::<Inventory>(call, key).await?.map(|stored| stored.record);
            stored.map(|stored| item("1.1", stored.captured_unix_ms, stored.packages.iter().map(application).collect()))
        }
        _ => {
            ctx.store().find(call, CUSTOM_ITEMS.key(&node.account, &node.id, type_name)).await?.map(|item| item.record)
        }
    })
}

fn entry<const COUNT: usize>(names: [&str; COUNT], values: [&str; COUNT]) -> Entry {
    names.into_iter().zip(values).map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

fn application(package: &Package) -> Entry {
    let Package { name, version, architecture, section, maintainer, summary, .. } = package;
    let package_id = format!("{name}_{version}_{architecture}.deb");
    // AWS's agent reports the kernel's name for this architecture.
    let architecture = if architecture == "amd64" { "x86_64" } else { architecture };
    entry(APPLICATION_ATTRIBUTES, [name, section, maintainer, version, architecture, summary, &package_id])
}

fn instance_entry(ManagedNode { id, host, facts, .. }: &ManagedNode) -> Entry {
    let values = [
        "amazon-ssm-agent",
        &facts.agent_version,
        &facts.computer_name,
        id,
        "Active",
        &facts.address,
        &facts.os_name,
        "Linux",
        &facts.os_version,
        if host.is_some() { "ManagedInstance" } else { "EC2Instance" },
    ];
    entry(INSTANCE_ATTRIBUTES, values)
}
