//! Images and their imports.

use super::{BASE, TAGGED_BY_ID};
use breakwater_descriptions::{ArnForm, Facet, Find, Listing, NOT_AT_AWS, ResourceType, query};
use serde_json::json;

pub const IMAGE: ResourceType = ResourceType {
    name: "AWS::EC2::Image",
    arn: Some(ArnForm { trail_name: Some("AWS::EC2::Ami"), has_account: false, ..ArnForm::new("image") }),
    find: Some(Find::new("DescribeImages", "/Images/0", |id| json!({"ImageIds": [id]}))),
    listing: Some(Listing {
        id: "/ImageId",
        name: "/Name",
        created: "/CreationDate",
        columns: &[("Id", "/ImageId"), ("State", "/State")],
        ..Listing::new("Images", query("ec2", "DescribeImages", "/Images/*").with(|_| json!({"Owners": ["self"]})))
    }),
    tagging: TAGGED_BY_ID,
    lacks: &[(Facet::Stack, NOT_AT_AWS)],
    ..BASE
};

pub const IMPORT: ResourceType = ResourceType {
    name: "AWS::EC2::ImportImageTask",
    arn: Some(ArnForm::new("import-image-task")),
    listing: Some(Listing {
        id: "/ImportTaskId",
        columns: &[("Status", "/Status"), ("Image", "/ImageId")],
        ..Listing::new("Image imports", query("ec2", "DescribeImportImageTasks", "/ImportImageTasks/*"))
    }),
    tagging: TAGGED_BY_ID,
    lacks: &[(Facet::Stack, NOT_AT_AWS)],
    ..BASE
};
