//! GetItem, PutItem, UpdateItem, DeleteItem, Query and Scan, which share one format for parameters and replies.

use serde_json::{Map, Value};

use super::{ItemRef, object, schema};
use crate::capacity;
use crate::cbor::{Budget, Malformed, Reader, Writer};
use crate::expression::{self, Placeholders};
use crate::failure::Failure;
use crate::lookups::Lookups;
use crate::method::Method;
use crate::parameters::{Parameters, add};
use crate::reply::{Reply, ReplyError};
use crate::{item, key};

#[derive(Clone, Debug, PartialEq)]
pub(super) struct TableCall {
    name: &'static str,
    table: String,
    subject: Subject,
    parameters: Parameters,
}

/// Which items the request is about.
#[derive(Clone, Debug, PartialEq)]
enum Subject {
    Key(Vec<u8>),
    Item { key: Vec<u8>, body: Vec<u8> },
    Query { condition: Option<Vec<u8>> },
    Scan,
}

impl TableCall {
    pub(super) fn read(method: Method, reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let table = reader.text()?.to_owned();
        let bytes = |reader: &mut Reader<'_>| reader.bytes().map(<[u8]>::to_vec);
        let (name, subject) = match method {
            Method::GetItem => ("GetItem", Subject::Key(bytes(reader)?)),
            Method::UpdateItem => ("UpdateItem", Subject::Key(bytes(reader)?)),
            Method::DeleteItem => ("DeleteItem", Subject::Key(bytes(reader)?)),
            Method::PutItem => ("PutItem", Subject::Item { key: bytes(reader)?, body: bytes(reader)? }),
            Method::Query => ("Query", Subject::Query { condition: reader.optional(bytes)? }),
            Method::Scan => ("Scan", Subject::Scan),
            _ => return Err(Malformed("not a request to one table")),
        };
        Ok(TableCall { name, table, subject, parameters: Parameters::read(reader)? })
    }

    pub(super) fn name(&self) -> &'static str {
        self.name
    }

    pub(super) fn table(&self) -> &str {
        &self.table
    }

    pub(super) fn bodies(&self) -> Vec<&[u8]> {
        match &self.subject {
            Subject::Item { body, .. } => vec![body],
            Subject::Key(_) | Subject::Query { .. } | Subject::Scan => Vec::new(),
        }
    }

    pub(super) fn item(&self) -> Option<ItemRef<'_>> {
        match &self.subject {
            Subject::Key(key) | Subject::Item { key, .. } => Some((&self.table, key)),
            Subject::Query { .. } | Subject::Scan => None,
        }
    }

    pub(super) fn request(&self, lookups: &dyn Lookups) -> Result<Map<String, Value>, Failure> {
        let schema = schema(lookups, &self.table)?;
        let (budget, mut placeholders) = (Budget::default(), Placeholders::default());
        let mut request = Map::from_iter([("TableName".to_owned(), self.table.as_str().into())]);
        match &self.subject {
            Subject::Key(key) => add(&mut request, "Key", Some(key::read(&schema, key)?)),
            Subject::Item { key, body } => {
                add(&mut request, "Item", Some(item::read(lookups, &schema, key, body, &budget)?));
            }
            Subject::Query { condition: Some(condition) } => {
                let text = expression::condition(condition, &budget, &mut placeholders)?;
                add(&mut request, "KeyConditionExpression", Some(text));
            }
            Subject::Query { condition: None } | Subject::Scan => {}
        }
        self.parameters.add(&mut request, &schema, &budget, &mut placeholders)?;
        placeholders.finish(&mut request);
        Ok(request)
    }

    /// Writes a map with numeric keys. Members without a value are omitted, because null crashes the Go client.
    pub(super) fn reply(&self, response: &Value, reply: &mut Reply<'_>) -> Result<(), ReplyError> {
        let schema = reply.schema(&self.table)?;
        let parameters = &self.parameters;
        let projection = parameters.projection().map_err(|_| ReplyError::InvalidResponse("the request is invalid"))?;
        let Reply { lists, out, .. } = reply;
        let mut members = Members::default();

        if let Some(item) = object(response, "Item") {
            let out = members.add(0);
            match &projection {
                Some(projection) => projection.write(item, out)?,
                None => lists.write_item(&schema, item, out)?,
            }
        }
        if let Some(attributes) = object(response, "Attributes").filter(|attributes| !attributes.is_empty()) {
            let out = members.add(2);
            match parameters.wants_updated() {
                true => lists.write_updated(attributes, out)?,
                false => lists.write_item(&schema, attributes, out)?,
            }
        }
        if let Some(items) = response.get("Items").and_then(Value::as_array).filter(|_| parameters.wants_items()) {
            let out = members.add(7);
            out.array(items.len());
            for item in items {
                let item = item.as_object().ok_or(ReplyError::InvalidResponse("an item is not an object"))?;
                match &projection {
                    Some(projection) => projection.write(item, out)?,
                    None => {
                        out.array(2);
                        out.nested(|out| key::write(&schema, item, out))?;
                        lists.write_item(&schema, item, out)?;
                    }
                }
            }
        }
        for (name, number) in [("Count", 8), ("ScannedCount", 10)] {
            if let Some(count) = response.get(name).and_then(Value::as_u64) {
                members.add(number).unsigned(count);
            }
        }
        if let Some(last) = object(response, "LastEvaluatedKey") {
            members.add(9).nested(|out| match parameters.index {
                Some(_) => key::write_compound(last, out),
                None => key::write(&schema, last, out),
            })?;
        }
        if let Some(metrics) = response.get("ItemCollectionMetrics").filter(|_| parameters.wants_metrics()) {
            capacity::write_metrics(metrics, members.add(3))?;
        }
        if let Some(consumed) = response.get("ConsumedCapacity").filter(|_| parameters.wants_capacity()) {
            capacity::write_packed(consumed, members.add(1))?;
        }
        members.write(out);
        Ok(())
    }
}

/// Buffers a map until its length is known.
#[derive(Default)]
struct Members {
    count: usize,
    out: Writer,
}

impl Members {
    /// Adds a key, and returns the writer for its value.
    fn add(&mut self, number: u64) -> &mut Writer {
        self.count += 1;
        self.out.unsigned(number);
        &mut self.out
    }

    fn write(self, out: &mut Writer) {
        out.map(self.count);
        out.out.extend(self.out.out);
    }
}
