//! The optional parameters of data operations: a map with numbers as keys.

use breakwater_items::KeySchema;
use serde_json::{Map, Value};

use crate::cbor::{Budget, Head, Malformed, Reader};
use crate::expression::{self, Placeholders, Projection};
use crate::failure::Failure;
use crate::key;

/// Expressions and keys stay encoded, because decoding them needs the table's schema.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Parameters {
    pub projection: Option<Vec<u8>>,
    pub condition: Option<Vec<u8>>,
    pub update: Option<Vec<u8>>,
    pub filter: Option<Vec<u8>>,
    pub start_key: Option<Vec<u8>>,
    pub index: Option<String>,
    pub client_request_token: Option<String>,
    pub consistent: bool,
    pub backward: bool,
    pub limit: Option<i64>,
    pub segment: Option<i64>,
    pub total_segments: Option<i64>,
    /// These are enum values by number, where 0 means not specified.
    pub capacity: i64,
    pub metrics: i64,
    pub return_values: i64,
    pub select: i64,
}

/// DynamoDB's enum values, indexed by their numbers in DAX.
const CAPACITY: [&str; 3] = ["NONE", "TOTAL", "INDEXES"];
const METRICS: [&str; 2] = ["NONE", "SIZE"];
const RETURN_VALUES: [&str; 6] = ["NONE", "NONE", "ALL_OLD", "UPDATED_OLD", "ALL_NEW", "UPDATED_NEW"];
/// Go's client sends 1 for requests that don't have the parameter, so it can't mean ALL_ATTRIBUTES.
const SELECT: [&str; 5] = ["", "", "ALL_PROJECTED_ATTRIBUTES", "COUNT", "SPECIFIC_ATTRIBUTES"];
const COUNT: i64 = 3;

impl Parameters {
    /// If a parameter occurs twice, the last one wins. The Python client sends a condition first as text and then
    /// encoded.
    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let mut all = Parameters::default();
        if reader.peek()? == Head::Null {
            reader.head()?;
            return Ok(all);
        }
        let mut left = reader.map()?;
        while reader.more(&mut left)? {
            let key = reader.integer()?;
            if reader.peek()? == Head::Null {
                reader.head()?;
                continue;
            }
            let bytes = |reader: &mut Reader<'_>| reader.bytes().map(|bytes| Some(bytes.to_vec()));
            let text = |reader: &mut Reader<'_>| reader.text().map(|text| Some(text.to_owned()));
            match key {
                0 => all.projection = bytes(reader)?,
                2 => all.consistent = reader.flag()?,
                3 => all.capacity = reader.integer()?,
                4 => all.condition = bytes(reader)?,
                6 => all.metrics = reader.integer()?,
                7 => all.return_values = reader.integer()?,
                8 => all.update = bytes(reader)?,
                9 => all.start_key = bytes(reader)?,
                10 => all.filter = bytes(reader)?,
                11 => all.index = text(reader)?,
                13 => all.limit = Some(reader.integer()?),
                14 => all.backward = !reader.flag()?,
                15 => all.select = reader.integer()?,
                16 => all.segment = Some(reader.integer()?),
                17 => all.total_segments = Some(reader.integer()?),
                19 => all.client_request_token = text(reader)?,
                // This includes 1 and 5, the Python client's placeholders, which it has already substituted.
                _ => reader.skip()?,
            }
        }
        Ok(all)
    }

    /// Whether the reply includes the consumed capacity.
    pub(crate) fn wants_capacity(&self) -> bool {
        self.capacity != 0
    }

    pub(crate) fn wants_metrics(&self) -> bool {
        self.metrics != 0
    }

    pub(crate) fn wants_items(&self) -> bool {
        self.select != COUNT
    }

    /// Whether the reply has only the attributes that an update changed.
    pub(crate) fn wants_updated(&self) -> bool {
        matches!(self.return_values, 3 | 5)
    }

    pub(crate) fn projection(&self) -> Result<Option<Projection>, Failure> {
        self.projection.as_deref().map(Projection::read).transpose()
    }

    /// Adds the parameters that any request can have.
    pub(crate) fn add_common(&self, request: &mut Map<String, Value>) -> Result<(), Failure> {
        add_enum(request, "ReturnConsumedCapacity", self.capacity, &CAPACITY)?;
        add_enum(request, "ReturnItemCollectionMetrics", self.metrics, &METRICS)?;
        add(request, "ClientRequestToken", self.client_request_token.as_deref());
        Ok(())
    }

    /// Adds all parameters of a single-table request.
    pub(crate) fn add(
        &self,
        request: &mut Map<String, Value>,
        schema: &KeySchema,
        budget: &Budget,
        placeholders: &mut Placeholders,
    ) -> Result<(), Failure> {
        self.add_common(request)?;
        for (name, encoded) in [("ConditionExpression", &self.condition), ("FilterExpression", &self.filter)] {
            if let Some(encoded) = encoded {
                let text = expression::condition(encoded, budget, placeholders)?;
                request.insert(name.to_owned(), text.into());
            }
        }
        if let Some(encoded) = &self.update {
            let text = expression::update(encoded, budget, placeholders)?;
            request.insert("UpdateExpression".to_owned(), text.into());
        }
        add(request, "ProjectionExpression", self.projection()?.map(|projection| projection.text(placeholders)));
        if let Some(bytes) = &self.start_key {
            let start = match self.index {
                Some(_) => key::read_compound(bytes, budget)?,
                None => key::read(schema, bytes)?,
            };
            request.insert("ExclusiveStartKey".to_owned(), start.into());
        }
        add(request, "IndexName", self.index.as_deref());
        add(request, "ConsistentRead", self.consistent.then_some(true));
        add(request, "ScanIndexForward", self.backward.then_some(false));
        add(request, "Limit", self.limit);
        add(request, "Segment", self.segment);
        add(request, "TotalSegments", self.total_segments);
        add_enum(request, "ReturnValues", self.return_values, &RETURN_VALUES)?;
        add_enum(request, "Select", self.select, &SELECT)
    }
}

pub(crate) fn add(request: &mut Map<String, Value>, name: &str, value: Option<impl Into<Value>>) {
    if let Some(value) = value {
        request.insert(name.to_owned(), value.into());
    }
}

/// Adds an enum value, unless it is the default.
fn add_enum(request: &mut Map<String, Value>, name: &str, number: i64, variants: &[&str]) -> Result<(), Failure> {
    let variant = usize::try_from(number).ok().and_then(|number| variants.get(number));
    match variant {
        None => Err(Failure::invalid(format!("Unknown value of {name}: {number}"))),
        Some(&("" | "NONE")) => Ok(()),
        Some(variant) => {
            request.insert(name.to_owned(), (*variant).into());
            Ok(())
        }
    }
}
