//! Reading a model, in the format of botocore's `service-2.json`.

use super::shape::{ErrorFacts, WireNames};
use super::{
    Kind, Location, Member, Metadata, Model, OperationModel, Shape, ShapeId, Structure, TimestampFormat, XmlNamespace,
};
use crate::pattern::Pattern;
use serde::Deserialize;
use serde::de::{Deserializer, MapAccess, Visitor};
use serde_json::Number;
use std::collections::HashMap;
use std::fmt;
use std::marker::PhantomData;

#[derive(Debug, thiserror::Error)]
pub enum ModelError {
    #[error("the model is not JSON in botocore's format: {0}")]
    Format(#[from] serde_json::Error),
    #[error("{of} refers to {name}, which the model lacks")]
    Unresolved { of: String, name: String },
    #[error("{of} is an incomplete {kind}")]
    Incomplete { of: String, kind: String },
    #[error("{operation} has no valid method or status")]
    Http { operation: String },
}

/// A JSON object's members in their order.
struct Entries<'a, T>(Vec<(&'a str, T)>);

impl<T> Default for Entries<'_, T> {
    fn default() -> Self {
        Entries(Vec::new())
    }
}

impl<'de: 'a, 'a, T: Deserialize<'de>> Deserialize<'de> for Entries<'a, T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Reader<T>(PhantomData<T>);
        impl<'de, T: Deserialize<'de>> Visitor<'de> for Reader<T> {
            type Value = Vec<(&'de str, T)>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an object")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
                let mut entries = Vec::new();
                while let Some(entry) = map.next_entry()? {
                    entries.push(entry);
                }
                Ok(entries)
            }
        }
        deserializer.deserialize_map(Reader(PhantomData)).map(Entries)
    }
}

impl<'de> Deserialize<'de> for XmlNamespace {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        #[serde(untagged)]
        enum Written {
            Uri(Box<str>),
            Whole { prefix: Option<Box<str>>, uri: Box<str> },
        }
        Ok(match Written::deserialize(deserializer)? {
            Written::Uri(uri) => XmlNamespace { prefix: None, uri },
            Written::Whole { prefix, uri } => XmlNamespace { prefix, uri },
        })
    }
}

#[derive(Deserialize)]
struct File<'a> {
    metadata: Metadata,
    #[serde(borrow)]
    operations: Entries<'a, OperationEntry<'a>>,
    #[serde(borrow)]
    shapes: Entries<'a, ShapeEntry<'a>>,
}

#[derive(Deserialize)]
struct OperationEntry<'a> {
    #[serde(borrow)]
    http: Http<'a>,
    #[serde(borrow)]
    input: Option<Reference<'a>>,
    #[serde(borrow)]
    output: Option<Reference<'a>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Http<'a> {
    method: &'a str,
    request_uri: Box<str>,
    response_code: Option<u16>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Reference<'a> {
    shape: &'a str,
    location_name: Option<Box<str>>,
    query_name: Option<Box<str>>,
    location: Option<Location>,
    xml_namespace: Option<XmlNamespace>,
    timestamp_format: Option<TimestampFormat>,
    flattened: Option<bool>,
    #[serde(default)]
    xml_attribute: bool,
    #[serde(default)]
    idempotency_token: bool,
    result_wrapper: Option<Box<str>>,
    #[serde(default)]
    xml_unwrapped: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ShapeEntry<'a> {
    #[serde(rename = "type")]
    kind: &'a str,
    #[serde(borrow, default)]
    required: Vec<&'a str>,
    #[serde(borrow, default)]
    members: Entries<'a, Reference<'a>>,
    #[serde(borrow)]
    member: Option<Reference<'a>>,
    #[serde(borrow)]
    key: Option<Reference<'a>>,
    #[serde(borrow)]
    value: Option<Reference<'a>>,
    min: Option<Number>,
    max: Option<Number>,
    pattern: Option<Box<str>>,
    #[serde(default, rename = "enum")]
    values: Box<[Box<str>]>,
    #[serde(default)]
    sensitive: bool,
    #[serde(default)]
    document: bool,
    #[serde(default)]
    union: bool,
    payload: Option<&'a str>,
    #[serde(default)]
    exception: bool,
    #[serde(default)]
    fault: bool,
    error: Option<ErrorEntry>,
    // Defaults for references to this shape, which a reference may override.
    location_name: Option<Box<str>>,
    xml_namespace: Option<XmlNamespace>,
    timestamp_format: Option<TimestampFormat>,
    #[serde(default)]
    flattened: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ErrorEntry {
    code: Option<Box<str>>,
    http_status_code: Option<u16>,
}

/// The traits that a reference inherits from its shape unless it overrides them.
struct Traits {
    id: ShapeId,
    sensitive: bool,
    flattened: bool,
    timestamp_format: Option<TimestampFormat>,
    location_name: Option<Box<str>>,
    xml_namespace: Option<XmlNamespace>,
}

struct Resolver<'a> {
    shapes: HashMap<&'a str, Traits>,
    /// Pairs of shape name and member name.
    secrets: Vec<(&'a str, &'a str)>,
}

impl Resolver<'_> {
    fn member(&self, of: &str, name: &str, required: bool, reference: Reference<'_>) -> Result<Member, ModelError> {
        let unresolved = || ModelError::Unresolved { of: of.to_owned(), name: reference.shape.to_owned() };
        let shape = self.shapes.get(reference.shape).ok_or_else(unresolved)?;
        let names = WireNames {
            location_name: reference.location_name.or_else(|| shape.location_name.clone()),
            query_name: reference.query_name,
            location: reference.location,
            xml_namespace: reference.xml_namespace.or_else(|| shape.xml_namespace.clone()),
        };
        Ok(Member {
            name: name.into(),
            shape: shape.id,
            required,
            idempotency_token: reference.idempotency_token,
            secret: shape.sensitive || self.secrets.contains(&(of, name)),
            flattened: reference.flattened.unwrap_or(shape.flattened),
            xml_attribute: reference.xml_attribute,
            timestamp_format: reference.timestamp_format.or(shape.timestamp_format),
            wire: (names != WireNames::default()).then(|| Box::new(names)),
        })
    }

    fn structure(&self, name: &str, entry: &mut ShapeEntry<'_>) -> Result<Structure, ModelError> {
        let required = &entry.required;
        let members = std::mem::take(&mut entry.members).0.into_iter();
        let members =
            members.map(|(member, reference)| self.member(name, member, required.contains(&member), reference));
        let members: Box<[Member]> = members.collect::<Result<_, _>>()?;
        let count = u16::try_from(members.len()).unwrap_or(u16::MAX);
        let sorted = |by: fn(&Member) -> &str| {
            let mut order: Box<[u16]> = (0..count).collect();
            order.sort_unstable_by_key(|at| by(&members[usize::from(*at)]));
            order
        };
        let renamed = members.iter().any(|member| member.given_location_name().is_some());
        let by_location = if renamed { sorted(Member::location_name) } else { Box::default() };
        let by_name = sorted(|member| &member.name);
        let payload =
            entry.payload.and_then(|payload| (0..count).find(|at| *members[usize::from(*at)].name == *payload));
        Ok(Structure { members, is_union: entry.union, by_name, by_location, payload })
    }

    fn shape(&self, name: &str, mut entry: ShapeEntry<'_>) -> Result<Shape, ModelError> {
        let kind = entry.kind;
        let incomplete = || ModelError::Incomplete { of: name.to_owned(), kind: kind.to_owned() };
        let inner = |of: &str, reference: Option<Reference<'_>>| {
            self.member(name, of, false, reference.ok_or_else(incomplete)?).map(Box::new)
        };
        let kind = match kind {
            "structure" if entry.document => Kind::Document,
            "structure" => Kind::Structure(self.structure(name, &mut entry)?),
            "list" => Kind::List(inner("member", entry.member)?),
            "map" => Kind::Map { key: inner("key", entry.key)?, value: inner("value", entry.value)? },
            "string" | "character" => Kind::String,
            "boolean" => Kind::Boolean,
            "integer" => Kind::Integer,
            "long" => Kind::Long,
            "float" => Kind::Float,
            "double" => Kind::Double,
            "blob" => Kind::Blob,
            "timestamp" => Kind::Timestamp,
            _ => return Err(incomplete()),
        };
        let is_map = matches!(kind, Kind::Map { .. });
        let secret_keys = self.secrets.iter().filter(|(of, _)| is_map && *of == name).map(|(_, key)| (*key).into());
        let (code, status) = entry.error.map_or((None, None), |error| (error.code, error.http_status_code));
        let is_error = entry.exception || entry.fault || code.is_some();
        let error = ErrorFacts { code, status: status.unwrap_or(if entry.fault { 500 } else { 400 }) };
        Ok(Shape {
            name: name.into(),
            kind,
            min: entry.min,
            max: entry.max,
            pattern: entry.pattern.map(Pattern::new),
            values: entry.values,
            error: is_error.then_some(error),
            secret_keys: secret_keys.collect(),
        })
    }

    fn operation(&self, name: &str, entry: OperationEntry<'_>) -> Result<OperationModel, ModelError> {
        let http = || ModelError::Http { operation: name.to_owned() };
        let result_wrapper = entry.output.as_ref().and_then(|output| output.result_wrapper.clone());
        let xml_unwrapped = entry.output.as_ref().is_some_and(|output| output.xml_unwrapped);
        let side = |side: &str, reference: Option<Reference<'_>>| {
            reference.map(|reference| self.member(name, side, false, reference)).transpose()
        };
        Ok(OperationModel {
            name: name.into(),
            method: entry.http.method.parse().map_err(|_| http())?,
            uri: entry.http.request_uri,
            status: http::StatusCode::from_u16(entry.http.response_code.unwrap_or(200)).map_err(|_| http())?,
            input: side("input", entry.input)?,
            output: side("output", entry.output)?,
            result_wrapper,
            xml_unwrapped,
        })
    }
}

impl Model {
    /// Parses a model in botocore's format, complete or as shortened by `scripts/models`.
    pub fn parse(text: &str) -> Result<Model, ModelError> {
        Model::with_secrets(text, &[])
    }

    /// `secrets` lists further sensitive members as `Shape.Member`, or `Shape.Key` for a map.
    pub fn with_secrets(text: &str, secrets: &[&str]) -> Result<Model, ModelError> {
        let mut file: File<'_> = serde_json::from_str(text)?;
        if file.metadata.protocols.is_empty() {
            file.metadata.protocols.extend(file.metadata.protocol.take());
        }
        file.shapes.0.sort_unstable_by_key(|(name, _)| *name);
        file.operations.0.sort_unstable_by_key(|(name, _)| *name);
        let mut resolver = Resolver {
            shapes: HashMap::with_capacity(file.shapes.0.len()),
            secrets: secrets.iter().filter_map(|secret| secret.split_once('.')).collect(),
        };
        for (id, (name, shape)) in (0..).zip(&mut file.shapes.0) {
            let traits = Traits {
                id: ShapeId(id),
                sensitive: shape.sensitive,
                flattened: shape.flattened,
                timestamp_format: shape.timestamp_format,
                location_name: shape.location_name.take(),
                xml_namespace: shape.xml_namespace.take(),
            };
            resolver.shapes.insert(*name, traits);
        }
        let shapes = file.shapes.0.into_iter().map(|(name, entry)| resolver.shape(name, entry));
        let shapes = shapes.collect::<Result<_, _>>()?;
        let operations = file.operations.0.into_iter().map(|(name, entry)| resolver.operation(name, entry));
        Ok(Model { metadata: file.metadata, operations: operations.collect::<Result<_, _>>()?, shapes })
    }
}
