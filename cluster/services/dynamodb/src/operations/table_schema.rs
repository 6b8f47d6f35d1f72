//! Validates and compiles the keys, indexes and projections of CreateTable and UpdateTable requests.

use super::errors::invalid;
use super::throughput::{OnDemandThroughput, RequestedLimits, WarmThroughput};
use super::validate::Constraints;
use breakwater_aws::AwsError;
use breakwater_items::schema::{
    GlobalIndex, IndexProjection, KeyAttribute, KeySchema, KeyType, LocalIndex, TableSchema,
};
use serde::Deserialize;
use std::collections::BTreeSet;

#[derive(Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct AttributeDefinition {
    attribute_name: String,
    attribute_type: String,
}

#[derive(Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct KeyElement {
    attribute_name: String,
    key_type: String,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Throughput {
    pub read_capacity_units: i64,
    pub write_capacity_units: i64,
}

/// A local or a global index.
#[derive(Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Index {
    pub index_name: String,
    key_schema: Vec<KeyElement>,
    projection: Projection,
    pub provisioned_throughput: Option<Throughput>,
    on_demand_throughput: Option<OnDemandThroughput>,
    warm_throughput: Option<WarmThroughput>,
}

#[derive(Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Projection {
    projection_type: Option<String>,
    non_key_attributes: Option<Vec<String>>,
}

const LOCAL_INDEXES_MAX: usize = 5;
pub const GLOBAL_INDEXES_MAX: usize = 20;
/// The maximum number of attributes in a global index's partition key, and in its sort key.
const SIDE_MAX: usize = 4;
/// The maximum number of `NonKeyAttributes` in one index, and in all indexes of a table.
const INDEX_ATTRIBUTES_MAX: usize = 20;
const TABLE_ATTRIBUTES_MAX: usize = 100;
const INVALID: &str = "One or more parameter values were invalid: ";

/// Attribute definitions, and which of them are used by a key.
pub struct Definitions {
    pub attributes: Vec<KeyAttribute>,
    used: BTreeSet<String>,
}

impl Definitions {
    pub fn new(given: &[AttributeDefinition]) -> Result<Self, AwsError> {
        let mut attributes: Vec<KeyAttribute> = Vec::new();
        for definition in given {
            let key_type =
                KeyType::parse(&definition.attribute_type).ok_or_else(|| invalid("Invalid AttributeType"))?;
            if attributes.iter().any(|a| a.name == definition.attribute_name) {
                return Err(invalid(format!(
                    "Cannot have two attributes with the same name: {}",
                    definition.attribute_name
                )));
            }
            attributes.push(KeyAttribute { name: definition.attribute_name.clone(), key_type });
        }
        Ok(Definitions { attributes, used: BTreeSet::new() })
    }

    /// Adds the table's existing attributes. The type of an attribute can't change.
    pub fn with_existing(mut self, existing: &[KeyAttribute]) -> Result<Self, AwsError> {
        for attribute in existing {
            match self.attributes.iter().find(|given| given.name == attribute.name) {
                None => self.attributes.push(attribute.clone()),
                Some(given) if given.key_type == attribute.key_type => {}
                Some(_) => {
                    return Err(invalid(format!(
                        "{INVALID}Attribute {} has a different type in the table",
                        attribute.name
                    )));
                }
            }
        }
        Ok(self)
    }

    fn find(&mut self, name: &str, keys: &[&str]) -> Result<KeyAttribute, AwsError> {
        self.used.insert(name.to_owned());
        let names: Vec<&str> = self.attributes.iter().map(|a| a.name.as_str()).collect();
        self.attributes.iter().find(|a| a.name == name).cloned().ok_or_else(|| {
            invalid(format!(
                "{INVALID}Some index key attributes are not defined in AttributeDefinitions. Keys: [{}], AttributeDefinitions: [{}]",
                keys.join(", "),
                names.join(", ")
            ))
        })
    }
}

/// Returns the names of the hash and range attributes.
fn key_names(elements: &[KeyElement]) -> Result<(String, Option<String>), AwsError> {
    match elements {
        [hash] if hash.key_type == "HASH" => Ok((hash.attribute_name.clone(), None)),
        [hash, range] => {
            if hash.attribute_name == range.attribute_name {
                return Err(invalid("Both the Hash Key and the Range Key element in the KeySchema have the same name"));
            }
            if hash.key_type != "HASH" {
                return Err(invalid("Invalid KeySchema: The first KeySchemaElement is not a HASH key type"));
            }
            if range.key_type != "RANGE" {
                return Err(invalid("Invalid KeySchema: The second KeySchemaElement is not a RANGE key type"));
            }
            Ok((hash.attribute_name.clone(), Some(range.attribute_name.clone())))
        }
        _ => Err(invalid("Invalid KeySchema: The first KeySchemaElement is not a HASH key type")),
    }
}

/// A table's compiled keys and indexes.
pub struct Compiled {
    pub schema: TableSchema,
    pub attributes: Vec<KeyAttribute>,
    pub global: Vec<GlobalIndex>,
}

pub fn compile(
    definitions: &[AttributeDefinition],
    keys: &[KeyElement],
    local: &[Index],
    global: &[Index],
) -> Result<Compiled, AwsError> {
    let mut definitions = Definitions::new(definitions)?;
    if keys.len() > definitions.attributes.len() {
        return Err(invalid("Invalid KeySchema: Some index key attribute have no definition"));
    }
    let named: Vec<&str> = keys.iter().map(|e| e.attribute_name.as_str()).collect();
    for name in &named {
        definitions.find(name, &named)?;
    }
    let (hash, range) = key_names(keys)?;
    let names: Vec<&str> = std::iter::once(hash.as_str()).chain(range.as_deref()).collect();
    let key = KeySchema {
        hash: definitions.find(&hash, &names)?,
        range: range.as_deref().map(|r| definitions.find(r, &names)).transpose()?,
    };
    let mut local_indexes: Vec<LocalIndex> = Vec::new();
    for index in local {
        let compiled = index.compile_local(&key, &mut definitions)?;
        check_name(local_indexes.iter().map(|existing| &*existing.name), &compiled.name)?;
        local_indexes.push(compiled);
    }
    if local_indexes.len() > LOCAL_INDEXES_MAX {
        return Err(invalid(format!("{INVALID}Number of LocalSecondaryIndexes exceeds per-table limit of 5")));
    }
    let mut global_indexes: Vec<GlobalIndex> = Vec::new();
    for index in global {
        let compiled = index.compile_global(&mut definitions)?;
        let existing = local_indexes.iter().map(|existing| &*existing.name);
        check_name(existing.chain(global_indexes.iter().map(|existing| &*existing.name)), &compiled.name)?;
        global_indexes.push(compiled);
    }
    if global_indexes.len() > GLOBAL_INDEXES_MAX {
        return Err(invalid(format!(
            "{INVALID}GlobalSecondaryIndex count exceeds the per-table limit of {GLOBAL_INDEXES_MAX}"
        )));
    }
    let projections = local_indexes.iter().map(|index| &index.projection);
    check_projected(projections.chain(global_indexes.iter().map(|index| &index.projection)))?;
    let attributes = definitions.attributes;
    if definitions.used.len() != attributes.len() {
        return Err(invalid(match global.is_empty() {
            true => format!(
                "{INVALID}Number of attributes in KeySchema does not exactly match number of attributes defined in AttributeDefinitions"
            ),
            false => format!(
                "{INVALID}Some AttributeDefinitions are not used. AttributeDefinitions: [{}], keys used: [{}]",
                attributes.iter().map(|a| &*a.name).collect::<Vec<_>>().join(", "),
                definitions.used.iter().map(String::as_str).collect::<Vec<_>>().join(", ")
            ),
        }));
    }
    Ok(Compiled { schema: TableSchema { key, local_indexes }, attributes, global: global_indexes })
}

pub fn check_name<'k>(mut existing: impl Iterator<Item = &'k str>, name: &str) -> Result<(), AwsError> {
    match existing.any(|existing| existing == name) {
        true => Err(invalid(format!("{INVALID}Duplicate index name: {name}"))),
        false => Ok(()),
    }
}

/// Checks the limit on `NonKeyAttributes` across all indexes of a table.
pub fn check_projected<'p>(projections: impl Iterator<Item = &'p IndexProjection>) -> Result<(), AwsError> {
    let projected = projections.map(|projection| match projection {
        IndexProjection::Include(names) => names.len(),
        IndexProjection::All | IndexProjection::KeysOnly => 0,
    });
    match projected.sum::<usize>() > TABLE_ATTRIBUTES_MAX {
        true => Err(invalid(format!(
            "{INVALID}Number of NonKeyAttributes in all indexes exceeds the limit of {TABLE_ATTRIBUTES_MAX}"
        ))),
        false => Ok(()),
    }
}

impl Index {
    fn compile_local(&self, table: &KeySchema, definitions: &mut Definitions) -> Result<LocalIndex, AwsError> {
        let (hash, range) = key_names(&self.key_schema)?;
        if table.range.is_none() {
            return Err(invalid(format!(
                "{INVALID}Table KeySchema does not have a range key, which is required when specifying a LocalSecondaryIndex"
            )));
        }
        let name = &self.index_name;
        let Some(range) = range else {
            return Err(invalid(format!("{INVALID}Index KeySchema does not have a range key for index: {name}")));
        };
        if hash != table.hash.name {
            return Err(invalid(format!(
                "{INVALID}Index KeySchema does not have the same leading hash key as table KeySchema for index: {name}. index hash key: {hash}, table hash key: {}",
                table.hash.name
            )));
        }
        let range = definitions.find(&range, &[&hash, &range])?;
        Ok(LocalIndex { name: name.clone(), range, projection: self.projection.compile()? })
    }

    pub fn compile_global(&self, definitions: &mut Definitions) -> Result<GlobalIndex, AwsError> {
        let elements = &self.key_schema;
        let hashes = elements.iter().take_while(|element| element.key_type == "HASH").count();
        let (hash, range) = elements.split_at(hashes);
        if elements.len() <= 2 && hashes < 2 {
            key_names(elements)?;
        } else if hashes == 0 || range.iter().any(|element| element.key_type != "RANGE") {
            return Err(invalid("Invalid KeySchema: HASH key elements come first, then RANGE key elements"));
        }
        if hash.len() > SIDE_MAX || range.len() > SIDE_MAX {
            return Err(invalid(format!(
                "{INVALID}Index {} has more than {SIDE_MAX} attributes in one part of its key",
                self.index_name
            )));
        }
        let names: Vec<&str> = elements.iter().map(|element| &*element.attribute_name).collect();
        if names.iter().collect::<BTreeSet<_>>().len() < names.len() {
            return Err(invalid(format!(
                "{INVALID}An attribute appears twice in the key of index {}",
                self.index_name
            )));
        }
        let mut side = |elements: &[KeyElement]| -> Result<Vec<KeyAttribute>, AwsError> {
            elements.iter().map(|element| definitions.find(&element.attribute_name, &names)).collect()
        };
        let (hash, range) = (side(hash)?, side(range)?);
        Ok(GlobalIndex { name: self.index_name.clone(), hash, range, projection: self.projection.compile()? })
    }

    pub fn limits(&self) -> RequestedLimits {
        RequestedLimits { on_demand: self.on_demand_throughput, warm: self.warm_throughput }
    }

    /// `at` is the path of the list member, such as `localSecondaryIndexes.1.member`.
    pub fn constrain(&self, constraints: &mut Constraints, at: &str) {
        constraints.name(&self.index_name, &format!("{at}.indexName"));
        constrain_keys(constraints, &self.key_schema, &format!("{at}.keySchema"), 2 * SIDE_MAX);
        let projected = self.projection.non_key_attributes.as_deref().unwrap_or_default();
        let attributes = format!("{at}.projection.nonKeyAttributes");
        if projected.len() > INDEX_ATTRIBUTES_MAX {
            let most = format!("Member must have length less than or equal to {INDEX_ATTRIBUTES_MAX}");
            constraints.fail(&format!("[{}]", projected.join(", ")), &attributes, &most);
        }
        for (position, name) in projected.iter().enumerate() {
            constraints.attribute_name(name, &format!("{attributes}.{}.member", position + 1));
        }
        constrain_throughput(constraints, self.provisioned_throughput, &format!("{at}.provisionedThroughput"));
    }
}

pub fn constrain_throughput(constraints: &mut Constraints, given: Option<Throughput>, at: &str) {
    if let Some(throughput) = given {
        constraints.at_least(Some(throughput.read_capacity_units), &format!("{at}.readCapacityUnits"), 1);
        constraints.at_least(Some(throughput.write_capacity_units), &format!("{at}.writeCapacityUnits"), 1);
    }
}

pub fn constrain_keys(constraints: &mut Constraints, keys: &[KeyElement], path: &str, most: usize) {
    if keys.is_empty() {
        constraints.fail("[]", path, "Member must have length greater than or equal to 1");
    }
    if keys.len() > most {
        constraints.fail("[…]", path, &format!("Member must have length less than or equal to {most}"));
    }
    for (n, key) in keys.iter().enumerate() {
        let at = |field: &str| format!("{path}.{}.member.{field}", n + 1);
        constraints.attribute_name(&key.attribute_name, &at("attributeName"));
        constraints.one_of(Some(&key.key_type), &at("keyType"), &["HASH", "RANGE"]);
    }
}

pub fn constrain_definitions(constraints: &mut Constraints, definitions: &[AttributeDefinition]) {
    for (n, definition) in definitions.iter().enumerate() {
        let at = |field: &str| format!("attributeDefinitions.{}.member.{field}", n + 1);
        constraints.attribute_name(&definition.attribute_name, &at("attributeName"));
        constraints.one_of(Some(&definition.attribute_type), &at("attributeType"), &["B", "N", "S"]);
    }
}

impl Projection {
    fn compile(&self) -> Result<IndexProjection, AwsError> {
        match (self.projection_type.as_deref(), &self.non_key_attributes) {
            (None, _) => Err(invalid(format!("{INVALID}Unknown ProjectionType: null"))),
            (Some("ALL"), None) => Ok(IndexProjection::All),
            (Some("KEYS_ONLY"), None) => Ok(IndexProjection::KeysOnly),
            (Some(kind @ ("ALL" | "KEYS_ONLY")), Some(_)) => {
                Err(invalid(format!("{INVALID}ProjectionType is {kind}, but NonKeyAttributes is specified")))
            }
            (Some("INCLUDE"), Some(names)) if !names.is_empty() => {
                let mut seen = BTreeSet::new();
                if let Some(twice) = names.iter().find(|name| !seen.insert(*name)) {
                    return Err(invalid(format!("{INVALID}Duplicate attribute in NonKeyAttributes: {twice}")));
                }
                Ok(IndexProjection::Include(names.clone()))
            }
            (Some("INCLUDE"), _) => {
                Err(invalid(format!("{INVALID}ProjectionType is INCLUDE, but NonKeyAttributes is not specified")))
            }
            (Some(_), _) => Err(invalid(format!("{INVALID}Unknown ProjectionType"))),
        }
    }
}
