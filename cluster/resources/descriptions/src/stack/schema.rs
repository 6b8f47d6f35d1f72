//! AWS's resource schemas, as `scripts/schemas` writes them.

use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;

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
