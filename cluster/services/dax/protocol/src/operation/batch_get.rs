//! BatchGetItem.

use serde_json::{Map, Value};

use super::{ItemRef, object, schema};
use crate::capacity;
use crate::cbor::{Malformed, Reader};
use crate::expression::{Placeholders, Projection};
use crate::failure::Failure;
use crate::key;
use crate::lookups::Lookups;
use crate::parameters::{Parameters, add};
use crate::reply::{Reply, ReplyError};

#[derive(Clone, Debug, PartialEq)]
pub(super) struct BatchGet {
    tables: Vec<TableKeys>,
    parameters: Parameters,
}

#[derive(Clone, Debug, PartialEq)]
struct TableKeys {
    table: String,
    consistent: bool,
    projection: Option<Vec<u8>>,
    keys: Vec<Vec<u8>>,
}

impl TableKeys {
    fn projection(&self) -> Result<Option<Projection>, Failure> {
        self.projection.as_deref().map(Projection::read).transpose()
    }
}

impl BatchGet {
    pub(super) fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let (mut left, mut tables) = (reader.map()?, Vec::new());
        while reader.more(&mut left)? {
            reader.budget.take()?;
            let table = reader.text()?.to_owned();
            let mut parts = reader.array()?;
            reader.expect(&mut parts)?;
            let consistent = reader.flag()?;
            reader.expect(&mut parts)?;
            let projection = reader.optional(|reader| reader.bytes().map(<[u8]>::to_vec))?;
            reader.expect(&mut parts)?;
            let keys = reader.list(|reader| reader.bytes().map(<[u8]>::to_vec))?;
            reader.end(parts)?;
            tables.push(TableKeys { table, consistent, projection, keys });
        }
        Ok(BatchGet { tables, parameters: Parameters::read(reader)? })
    }

    pub(super) fn items(&self) -> Vec<ItemRef<'_>> {
        let mut items = Vec::new();
        for TableKeys { table, keys, .. } in &self.tables {
            items.extend(keys.iter().map(|key| (table.as_str(), key.as_slice())));
        }
        items
    }

    pub(super) fn request(&self, lookups: &dyn Lookups) -> Result<Map<String, Value>, Failure> {
        let mut tables = Map::new();
        for wanted in &self.tables {
            let key = |key: &Vec<u8>| Ok(Value::Object(key::read(&*schema(lookups, &wanted.table)?, key)?));
            let keys = wanted.keys.iter().map(key).collect::<Result<Vec<_>, Failure>>()?;
            let mut request = Map::from_iter([("Keys".to_owned(), keys.into())]);
            let mut placeholders = Placeholders::default();
            let projection = wanted.projection()?.map(|projection| projection.text(&mut placeholders));
            add(&mut request, "ProjectionExpression", projection);
            add(&mut request, "ConsistentRead", wanted.consistent.then_some(true));
            placeholders.finish(&mut request);
            tables.insert(wanted.table.clone(), request.into());
        }
        let mut request = Map::from_iter([("RequestItems".to_owned(), tables.into())]);
        self.parameters.add_common(&mut request)?;
        Ok(request)
    }

    /// An array whose head says two, and three values: all clients read it like this.
    pub(super) fn reply(&self, answer: &Value, reply: &mut Reply<'_>) -> Result<(), ReplyError> {
        reply.out.array(2);
        let empty = Map::new();
        let found = object(answer, "Responses").unwrap_or(&empty);
        reply.out.map(found.len());
        for (table, items) in found {
            let schema = reply.schema(table)?;
            let Reply { lists, out, .. } = &mut *reply;
            let wanted = self.tables.iter().find(|wanted| wanted.table == *table);
            let wanted = wanted.ok_or(ReplyError::Answer("a table was not asked for"))?;
            let projection = wanted.projection().map_err(|_| ReplyError::Answer("the request is invalid"))?;
            let items = items.as_array().ok_or(ReplyError::Answer("items are no list"))?;
            out.text(table);
            out.array(if projection.is_some() { items.len() } else { 2 * items.len() });
            for item in items {
                let item = item.as_object().ok_or(ReplyError::Answer("an item is no object"))?;
                match &projection {
                    Some(projection) => projection.write(item, out)?,
                    None => {
                        out.nested(|out| key::write(&schema, item, out))?;
                        lists.write_item(&schema, item, out)?;
                    }
                }
            }
        }
        let unprocessed = object(answer, "UnprocessedKeys").unwrap_or(&empty);
        reply.out.map(unprocessed.len());
        for (table, request) in unprocessed {
            let schema = reply.schema(table)?;
            let keys = request.get("Keys").and_then(Value::as_array).ok_or(ReplyError::Answer("keys are no list"))?;
            reply.out.text(table);
            reply.out.array(keys.len());
            for key in keys {
                let key = key.as_object().ok_or(ReplyError::Answer("a key is no object"))?;
                reply.out.nested(|out| key::write(&schema, key, out))?;
            }
        }
        capacity::write_all(answer, self.parameters.wants_capacity(), capacity::write_packed, &mut reply.out)
    }
}
