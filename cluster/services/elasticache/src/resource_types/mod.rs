//! ElastiCache's types of resource.

mod clusters;
mod groups;
mod proposals;
mod users;

use breakwater_descriptions::{ResourceType, ServiceDescription, Tagging};
use serde_json::json;

pub static DESCRIPTION: ServiceDescription = ServiceDescription {
    types: &[
        &clusters::REPLICATION_GROUP,
        &clusters::CLUSTER,
        &clusters::SNAPSHOT,
        &groups::SUBNET_GROUP,
        &groups::PARAMETER_GROUP,
        &users::USER,
        &users::GROUP,
    ],
    schemas: &[include_str!("../../schemas.json")],
    ..ServiceDescription::new("elasticache", "Amazon ElastiCache")
};

const BASE: ResourceType = ResourceType::of_service("elasticache", "elasticache");
const PARAMETERS: &str = "CacheParameterGroupName";

const TAGGING: Tagging = Tagging::of_resource(|_, description| json!({"ResourceName": description["ARN"]}))
    .read_by("ListTagsForResource", "/TagList/*");
