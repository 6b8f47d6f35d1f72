//! BatchWriteItem.

use serde_json::{Map, Value};

use super::{ItemRef, object, schema};
use crate::capacity;
use crate::cbor::{Budget, Malformed, Reader};
use crate::failure::Failure;
use crate::lookups::Lookups;
use crate::parameters::Parameters;
use crate::reply::{Reply, ReplyError};
use crate::value::typed;
use crate::{item, key};

#[derive(Clone, Debug, PartialEq)]
pub(super) struct BatchWrite {
    tables: Vec<(String, Vec<Write>)>,
    parameters: Parameters,
}

#[derive(Clone, Debug, PartialEq)]
struct Write {
    key: Vec<u8>,
    /// The item to put, or `None` for a delete.
    body: Option<Vec<u8>>,
}

impl BatchWrite {
    /// Keys and bodies alternate in one array.
    pub(super) fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let (mut left, mut tables) = (reader.map()?, Vec::new());
        while reader.more(&mut left)? {
            reader.budget.take()?;
            let table = reader.text()?.to_owned();
            let (mut parts, mut writes) = (reader.array()?, Vec::new());
            while reader.more(&mut parts)? {
                reader.budget.take()?;
                let key = reader.bytes()?.to_vec();
                reader.expect(&mut parts)?;
                writes.push(Write { key, body: reader.optional(|reader| reader.bytes().map(<[u8]>::to_vec))? });
            }
            tables.push((table, writes));
        }
        Ok(BatchWrite { tables, parameters: Parameters::read(reader)? })
    }

    fn writes(&self) -> impl Iterator<Item = (&str, &Write)> {
        self.tables.iter().flat_map(|(table, writes)| writes.iter().map(|write| (table.as_str(), write)))
    }

    pub(super) fn items(&self) -> Vec<ItemRef<'_>> {
        self.writes().map(|(table, write)| (table, write.key.as_slice())).collect()
    }

    pub(super) fn bodies(&self) -> Vec<&[u8]> {
        self.writes().filter_map(|(_, write)| write.body.as_deref()).collect()
    }

    pub(super) fn request(&self, lookups: &dyn Lookups) -> Result<Map<String, Value>, Failure> {
        let budget = Budget::default();
        let mut tables = Map::new();
        for (table, writes) in &self.tables {
            let write = |write: &Write| {
                let schema = schema(lookups, table)?;
                Ok(match &write.body {
                    Some(body) => {
                        let item = item::read(lookups, &schema, &write.key, body, &budget)?;
                        typed("PutRequest", typed("Item", item))
                    }
                    None => typed("DeleteRequest", typed("Key", key::read(&schema, &write.key)?)),
                })
            };
            let writes = writes.iter().map(write).collect::<Result<Vec<_>, Failure>>()?;
            tables.insert(table.clone(), writes.into());
        }
        let mut request = Map::from_iter([("RequestItems".to_owned(), tables.into())]);
        self.parameters.add_common(&mut request)?;
        Ok(request)
    }

    pub(super) fn has_unprocessed_puts(response: &Value) -> bool {
        let tables = object(response, "UnprocessedItems").into_iter().flat_map(Map::values);
        tables.filter_map(Value::as_array).flatten().any(|write| write.get("PutRequest").is_some())
    }

    /// Writes three values without an enclosing array. Only deletes can be reported as unprocessed.
    pub(super) fn reply(&self, response: &Value, reply: &mut Reply<'_>) -> Result<(), ReplyError> {
        const NO_DELETE: ReplyError = ReplyError::InvalidResponse("an unprocessed item is malformed");
        let empty = Map::new();
        let unprocessed = object(response, "UnprocessedItems").unwrap_or(&empty);
        reply.out.map(unprocessed.len());
        for (table, writes) in unprocessed {
            let schema = reply.schema(table)?;
            let writes = writes.as_array().ok_or(NO_DELETE)?;
            reply.out.text(table);
            reply.out.array(2 * writes.len());
            for write in writes {
                let key = write.get("DeleteRequest").and_then(|delete| object(delete, "Key")).ok_or(NO_DELETE)?;
                reply.out.nested(|out| key::write(&schema, key, out))?;
                reply.out.null();
            }
        }
        capacity::write_all(response, self.parameters.wants_capacity(), capacity::write_packed, &mut reply.out)?;
        capacity::write_all_metrics(response, self.parameters.wants_metrics(), &mut reply.out)
    }
}
