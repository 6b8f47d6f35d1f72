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
        for requested in &self.tables {
            let key = |key: &Vec<u8>| Ok(Value::Object(key::read(&*schema(lookups, &requested.table)?, key)?));
            let keys = requested.keys.iter().map(key).collect::<Result<Vec<_>, Failure>>()?;
            let mut request = Map::from_iter([("Keys".to_owned(), keys.into())]);
            let mut placeholders = Placeholders::default();
            let projection = requested.projection()?.map(|projection| projection.text(&mut placeholders));
            add(&mut request, "ProjectionExpression", projection);
            add(&mut request, "ConsistentRead", requested.consistent.then_some(true));
            placeholders.finish(&mut request);
            tables.insert(requested.table.clone(), request.into());
        }
        let mut request = Map::from_iter([("RequestItems".to_owned(), tables.into())]);
        self.parameters.add_common(&mut request)?;
        Ok(request)
    }

    /// Writes an array head of length two, followed by three values. All clients expect this.
    pub(super) fn reply(&self, response: &Value, reply: &mut Reply<'_>) -> Result<(), ReplyError> {
        reply.out.array(2);
        let empty = Map::new();
        let found = object(response, "Responses").unwrap_or(&empty);
        reply.out.map(found.len());
        for (table, items) in found {
            let schema = reply.schema(table)?;
            let Reply { lists, out, .. } = &mut *reply;
            let requested = self.tables.iter().find(|requested| requested.table == *table);
            let requested = requested.ok_or(ReplyError::InvalidResponse("a table was not requested"))?;
            let projection =
                requested.projection().map_err(|_| ReplyError::InvalidResponse("the request is invalid"))?;
            let items = items.as_array().ok_or(ReplyError::InvalidResponse("the items are not a list"))?;
            out.text(table);
            out.array(if projection.is_some() { items.len() } else { 2 * items.len() });
            for item in items {
                let item = item.as_object().ok_or(ReplyError::InvalidResponse("an item is not an object"))?;
                match &projection {
                    Some(projection) => projection.write(item, out)?,
                    None => {
                        out.nested(|out| key::write(&schema, item, out))?;
                        lists.write_item(&schema, item, out)?;
                    }
                }
            }
        }
        let unprocessed = object(response, "UnprocessedKeys").unwrap_or(&empty);
        reply.out.map(unprocessed.len());
        for (table, request) in unprocessed {
            let schema = reply.schema(table)?;
            let keys = request
                .get("Keys")
                .and_then(Value::as_array)
                .ok_or(ReplyError::InvalidResponse("the keys are not a list"))?;
            reply.out.text(table);
            reply.out.array(keys.len());
            for key in keys {
                let key = key.as_object().ok_or(ReplyError::InvalidResponse("a key is not an object"))?;
                reply.out.nested(|out| key::write(&schema, key, out))?;
            }
        }
        capacity::write_all(response, self.parameters.wants_capacity(), capacity::write_packed, &mut reply.out)
    }
}
