//! AWS's resource schemas, as `scripts/schemas` writes them.

use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::LazyLock;

static SCHEMAS: LazyLock<BTreeMap<String, Schema>> = LazyLock::new(|| {
    let parse =
        |text: &str| serde_json::from_str::<BTreeMap<String, Schema>>(text).expect("the schemas are checked by a test");
    // AWS has no schemas for the CDK's custom resources, so that file is written by hand.
    [include_str!("../schemas/resources.json"), include_str!("../schemas/cdk.json")]
        .into_iter()
        .flat_map(parse)
        .collect()
});

pub type Shapes = BTreeMap<String, Shape>;

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Schema {
    pub properties: Shapes,
    /// Properties whose update replaces the resource.
    pub create_only: Vec<String>,
    /// Properties whose update sometimes replaces the resource. The schema doesn't say when.
    pub conditional_create_only: Vec<String>,
    pub read_only: Vec<String>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Shape {
    #[serde(rename = "type")]
    pub kind: Type,
    pub default: Option<Value>,
    /// The members of an object.
    #[serde(default)]
    pub properties: Shapes,
    /// The elements of an array.
    pub items: Option<Box<Shape>>,
    #[serde(default)]
    pub unordered: bool,
    #[serde(default)]
    pub ignores_case: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Type {
    String,
    Integer,
    Number,
    Boolean,
    Array,
    Object,
    /// Any JSON, also as a string.
    Document,
}

/// The schema of one of the types in [`crate::kinds`].
pub fn of(kind: &str) -> &'static Schema {
    &SCHEMAS[kind]
}
