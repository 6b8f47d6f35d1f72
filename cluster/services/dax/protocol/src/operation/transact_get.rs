//! TransactGetItems.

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
use crate::value::typed;

#[derive(Clone, Debug, PartialEq)]
pub(super) struct TransactGet {
    gets: Vec<Get>,
    parameters: Parameters,
}

#[derive(Clone, Debug, PartialEq)]
struct Get {
    table: String,
    key: Vec<u8>,
    projection: Option<Vec<u8>>,
}

impl Get {
    fn projection(&self) -> Result<Option<Projection>, Failure> {
        self.projection.as_deref().map(Projection::read).transpose()
    }
}

impl TransactGet {
    /// The message has one array for each field of the gets.
    pub(super) fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let tables = reader.list(|reader| reader.text().map(str::to_owned))?;
        let keys = reader.list(|reader| reader.bytes().map(<[u8]>::to_vec))?;
        let projections = super::optional_list(reader, tables.len())?;
        if keys.len() != tables.len() {
            return Err(Malformed("arrays of a transaction differ in length"));
        }
        let parts = tables.into_iter().zip(keys).zip(projections);
        let gets = parts.map(|((table, key), projection)| Get { table, key, projection }).collect();
        Ok(TransactGet { gets, parameters: Parameters::read(reader)? })
    }

    pub(super) fn items(&self) -> Vec<ItemRef<'_>> {
        self.gets.iter().map(|get| (get.table.as_str(), get.key.as_slice())).collect()
    }

    pub(super) fn request(&self, lookups: &dyn Lookups) -> Result<Map<String, Value>, Failure> {
        let get = |get: &Get| {
            let schema = schema(lookups, &get.table)?;
            let mut request = Map::from_iter([("TableName".to_owned(), get.table.as_str().into())]);
            add(&mut request, "Key", Some(key::read(&schema, &get.key)?));
            let mut placeholders = Placeholders::default();
            let projection = get.projection()?.map(|projection| projection.text(&mut placeholders));
            add(&mut request, "ProjectionExpression", projection);
            placeholders.finish(&mut request);
            Ok(typed("Get", request))
        };
        let gets = self.gets.iter().map(get).collect::<Result<Vec<_>, Failure>>()?;
        let mut request = Map::from_iter([("TransactItems".to_owned(), gets.into())]);
        self.parameters.add_common(&mut request)?;
        Ok(request)
    }

    pub(super) fn reply(&self, response: &Value, reply: &mut Reply<'_>) -> Result<(), ReplyError> {
        let found = response.get("Responses").and_then(Value::as_array).filter(|found| found.len() == self.gets.len());
        let found = found.ok_or(ReplyError::InvalidResponse("responses of a transaction are missing"))?;
        reply.out.array(2);
        reply.out.array(found.len());
        for (get, entry) in self.gets.iter().zip(found) {
            let schema = reply.schema(&get.table)?;
            let projection = get.projection().map_err(|_| ReplyError::InvalidResponse("the request is invalid"))?;
            let Reply { lists, out, .. } = &mut *reply;
            match (object(entry, "Item"), projection) {
                (None, _) => out.null(),
                (Some(item), Some(projection)) => projection.write(item, out)?,
                (Some(item), None) => lists.write_item(&schema, item, out)?,
            }
        }
        capacity::write_all(response, self.parameters.wants_capacity(), capacity::write_map, &mut reply.out)
    }
}
