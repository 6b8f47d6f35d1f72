//! Subnet groups and parameter groups.

use super::{BASE, PARAMETERS, TAGGING};
use breakwater_descriptions::stack::{
    Calls, Drift, Effect, Naming, Properties, Read, Rules, StackType, Step, entries, parameter_values, renamed,
    subnet_ids,
};
use breakwater_descriptions::{ArnForm, Find, Listing, ResourceType, query};
use serde_json::{Value, json};

pub const SUBNET_GROUP: ResourceType = ResourceType {
    name: "AWS::ElastiCache::SubnetGroup",
    arn: Some(ArnForm::new("subnetgroup")),
    find: Some(Find::new(
        "DescribeCacheSubnetGroups",
        "/CacheSubnetGroups/0",
        |id| json!({"CacheSubnetGroupName": id}),
    )),
    listing: Some(Listing {
        id: "/CacheSubnetGroupName",
        arn: "/ARN",
        columns: &[("VPC", "/VpcId"), ("Subnets", "/Subnets/*/SubnetIdentifier")],
        ..Listing::new("Subnet groups", query("elasticache", "DescribeCacheSubnetGroups", "/CacheSubnetGroups/*"))
    }),
    tagging: Some(TAGGING),
    stack: Some(&SUBNET_GROUP_STACK),
    ..BASE
};

const SUBNET_GROUP_STACK: StackType = StackType {
    naming: Some(Naming { property: "CacheSubnetGroupName", chars_max: 255, is_lowercase: true }),
    calls: Calls {
        create: |properties| {
            Some((
                "CreateCacheSubnetGroup",
                renamed(properties, &[("Description", "CacheSubnetGroupDescription")], json!({})),
            ))
        },
        update: |update| {
            let names = [("Description", "CacheSubnetGroupDescription")];
            vec![(
                "ModifyCacheSubnetGroup",
                renamed(
                    &update.changes(&["Description", "SubnetIds"]),
                    &names,
                    json!({"CacheSubnetGroupName": update.id}),
                ),
            )]
        },
        delete: |id, _, _| vec![("DeleteCacheSubnetGroup", json!({"CacheSubnetGroupName": id}))],
        ..Calls::NONE
    },
    drift: Drift {
        converted: |target| {
            let mut properties = subnet_ids(target);
            properties["Description"] = target.description["CacheSubnetGroupDescription"].clone();
            properties
        },
        ..Drift::DEFAULT
    },
    ..StackType::DEFAULT
};

/// Sets or resets parameters. Those that are reset have the value null.
fn settings(operation: &'static str, id: &str, parameters: Properties) -> Vec<Step> {
    let all: Vec<Value> =
        parameters.into_iter().map(|(name, value)| json!({"ParameterName": name, "ParameterValue": value})).collect();
    // The limit of one request.
    all.chunks(20).map(|some| (operation, json!({PARAMETERS: id, "ParameterNameValues": some}))).collect()
}

pub const PARAMETER_GROUP: ResourceType = ResourceType {
    name: "AWS::ElastiCache::ParameterGroup",
    arn: Some(ArnForm::new("parametergroup")),
    find: Some(Find::new(
        "DescribeCacheParameterGroups",
        "/CacheParameterGroups/0",
        |id| json!({"CacheParameterGroupName": id}),
    )),
    listing: Some(Listing {
        id: "/CacheParameterGroupName",
        arn: "/ARN",
        columns: &[("Family", "/CacheParameterGroupFamily"), ("Description", "/Description")],
        ..Listing::new(
            "Parameter groups",
            query("elasticache", "DescribeCacheParameterGroups", "/CacheParameterGroups/*"),
        )
    }),
    tagging: Some(TAGGING),
    stack: Some(&PARAMETER_GROUP_STACK),
    ..BASE
};

const PARAMETER_GROUP_STACK: StackType = StackType {
    naming: Some(Naming { property: "CacheParameterGroupName", chars_max: 255, is_lowercase: true }),
    calls: Calls {
        create: |properties| Some(("CreateCacheParameterGroup", properties.clone().into())),
        complete: |id, properties| settings("ModifyCacheParameterGroup", id, entries(properties, "Properties")),
        update: |update| {
            let (changed, removed) = update.entries("Properties");
            let mut steps = settings("ModifyCacheParameterGroup", update.id, changed);
            steps.extend(settings(
                "ResetCacheParameterGroup",
                update.id,
                removed.into_iter().map(|name| (name, Value::Null)).collect(),
            ));
            steps
        },
        delete: |id, _, _| vec![("DeleteCacheParameterGroup", json!({"CacheParameterGroupName": id}))],
        ..Calls::NONE
    },
    derived_attributes: |id, _| json!({PARAMETERS: id}),
    rules: Rules {
        effect: |name, _, _| match name {
            // At AWS the name is always generated.
            PARAMETERS => Some(Effect::Replacement),
            // No operation changes it.
            "Description" => Some(Effect::Ignored),
            _ => None,
        },
        ..Rules::NONE
    },
    drift: Drift {
        reads: &[Read::new(
            &["Properties"],
            |target| ("DescribeCacheParameters", json!({"CacheParameterGroupName": target.id})),
            |target, response| parameter_values(target, "Properties", response),
        )],
        // No operation changes it, so an update of the stack leaves the old one.
        is_skipped: |_, name| name == "Description",
        ..Drift::DEFAULT
    },
    ..StackType::DEFAULT
};
