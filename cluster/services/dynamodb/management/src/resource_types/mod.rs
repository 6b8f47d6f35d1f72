//! DynamoDB's types of resource.

mod global_table;
mod proposal;
mod table;

use breakwater_descriptions::{ResourceType, ServiceDescription};

pub static DESCRIPTION: ServiceDescription = ServiceDescription {
    types: &[&global_table::GLOBAL_TABLE, &table::TABLE],
    schemas: &[include_str!("../../schemas.json")],
    undescribed: &[
        ("backup", "Its ARN continues that of its table, which has the tags."),
        ("export", "Its ARN continues that of its table, which has the tags."),
        ("import", "Its ARN continues that of its table, which has the tags."),
        ("index", "Its ARN continues that of its table, which has the tags."),
        ("stream", "Its ARN continues that of its table, which has the tags."),
    ],
    ..ServiceDescription::new("dynamodb", "Amazon DynamoDB")
};

const BASE: ResourceType = ResourceType::of_service("dynamodb", "dynamodb");
