//! Data operations: converts a client's message to a DynamoDB request, and the response to a reply.

mod batch_get;
mod batch_write;
mod table;
mod transact_get;
mod transact_write;

use std::collections::BTreeSet;

use breakwater_items::KeySchema;
use serde_json::{Map, Value};

use crate::cache;
use crate::cbor::{Malformed, Reader};
use crate::failure::Failure;
use crate::item;
use crate::lookups::{EMPTY_LIST, Lookups};
use crate::method::Method;
use crate::reply::{Reply, ReplyError};

use batch_get::BatchGet;
use batch_write::BatchWrite;
use table::TableCall;
use transact_get::TransactGet;
use transact_write::TransactWrite;

/// A request in DynamoDB's own API.
#[derive(Clone, Debug, PartialEq)]
pub struct Request {
    /// DynamoDB's name for the operation, such as `GetItem`.
    pub operation: &'static str,
    /// The JSON body.
    pub body: Value,
}

/// A client's request for data.
#[derive(Clone, Debug, PartialEq)]
pub struct Operation(Call);

#[derive(Clone, Debug, PartialEq)]
enum Call {
    Table(TableCall),
    BatchGet(BatchGet),
    BatchWrite(BatchWrite),
    TransactGet(TransactGet),
    TransactWrite(TransactWrite),
}

/// A table and a packed key.
type ItemRef<'o> = (&'o str, &'o [u8]);

impl Operation {
    pub(crate) fn read(method: Method, reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(Operation(match method {
            Method::BatchGetItem => Call::BatchGet(BatchGet::read(reader)?),
            Method::BatchWriteItem => Call::BatchWrite(BatchWrite::read(reader)?),
            Method::TransactGetItems => Call::TransactGet(TransactGet::read(reader)?),
            Method::TransactWriteItems => Call::TransactWrite(TransactWrite::read(reader)?),
            method => Call::Table(TableCall::read(method, reader)?),
        }))
    }

    /// Returns DynamoDB's name for the operation, such as `GetItem`.
    pub fn name(&self) -> &'static str {
        match &self.0 {
            Call::Table(call) => call.name(),
            Call::BatchGet(_) => "BatchGetItem",
            Call::BatchWrite(_) => "BatchWriteItem",
            Call::TransactGet(_) => "TransactGetItems",
            Call::TransactWrite(_) => "TransactWriteItems",
        }
    }

    /// The tables whose key schemas [`Operation::request`] needs, each once.
    pub fn tables(&self) -> BTreeSet<&str> {
        match &self.0 {
            Call::Table(call) => BTreeSet::from([call.table()]),
            Call::BatchGet(_) | Call::BatchWrite(_) | Call::TransactGet(_) | Call::TransactWrite(_) => {
                self.items().into_iter().map(|(table, _)| table).collect()
            }
        }
    }

    /// The ids of the attribute lists whose names [`Operation::request`] needs, each once.
    pub fn attribute_lists(&self) -> BTreeSet<u64> {
        let bodies = match &self.0 {
            Call::Table(call) => call.bodies(),
            Call::BatchWrite(call) => call.bodies(),
            Call::TransactWrite(call) => call.bodies(),
            Call::BatchGet(_) | Call::TransactGet(_) => Vec::new(),
        };
        // A malformed item is reported later, by `request`.
        bodies.into_iter().filter_map(|body| item::list_of(body).ok()).filter(|list| *list != EMPTY_LIST).collect()
    }

    /// The items that the request names by their keys.
    fn items(&self) -> Vec<ItemRef<'_>> {
        match &self.0 {
            Call::Table(call) => call.item().into_iter().collect(),
            Call::BatchGet(call) => call.items(),
            Call::BatchWrite(call) => call.items(),
            Call::TransactGet(call) => call.items(),
            Call::TransactWrite(call) => call.items(),
        }
    }

    /// Returns the [`item_key`] of each item that the request reads or writes, in request order. The list is empty for
    /// Query and Scan.
    ///
    /// [`item_key`]: crate::item_key
    pub fn item_keys(&self, lookups: &dyn Lookups) -> Result<Vec<Vec<u8>>, Failure> {
        let key = |(table, key): ItemRef<'_>| cache::packed_item_key(table, &*schema(lookups, table)?, key);
        self.items().into_iter().map(key).collect()
    }

    /// Builds the request for DynamoDB. `lookups` must already hold [`Operation::tables`] and
    /// [`Operation::attribute_lists`]: whatever it lacks is treated as nonexistent.
    pub fn request(&self, lookups: &dyn Lookups) -> Result<Request, Failure> {
        let body = match &self.0 {
            Call::Table(call) => call.request(lookups),
            Call::BatchGet(call) => call.request(lookups),
            Call::BatchWrite(call) => call.request(lookups),
            Call::TransactGet(call) => call.request(lookups),
            Call::TransactWrite(call) => call.request(lookups),
        };
        Ok(Request { operation: self.name(), body: body?.into() })
    }

    /// Encodes DynamoDB's response, or an error, as the reply to the client.
    ///
    /// Clients can't retry the unprocessed puts of a BatchWriteItem, because they lose the keys. The caller should
    /// retry them first. If any remain, the whole request fails with a throttling error.
    pub fn reply(&self, outcome: Result<&Value, &Failure>, lookups: &dyn Lookups) -> Result<Vec<u8>, ReplyError> {
        let response = match outcome {
            Ok(response) => response,
            Err(failure) => return self.failure(failure, lookups),
        };
        let mut reply = Reply::success(lookups);
        match &self.0 {
            Call::Table(call) => call.reply(response, &mut reply)?,
            Call::BatchGet(call) => call.reply(response, &mut reply)?,
            Call::BatchWrite(_) if BatchWrite::has_unprocessed_puts(response) => {
                return Ok(Failure::throttled("Some items could not be written, please retry the request").reply());
            }
            Call::BatchWrite(call) => call.reply(response, &mut reply)?,
            Call::TransactGet(call) => call.reply(response, &mut reply)?,
            Call::TransactWrite(call) => call.reply(response, &mut reply)?,
        }
        reply.finish()
    }

    fn failure(&self, failure: &Failure, lookups: &dyn Lookups) -> Result<Vec<u8>, ReplyError> {
        let mut reply = Reply::new(lookups);
        let items = self.items();
        let Reply { lists, out, .. } = &mut reply;
        failure.write(out, |position, item, out| {
            let (table, _) = items.get(position).ok_or(ReplyError::InvalidResponse("too many cancellation reasons"))?;
            let schema = lookups.key_schema(table).ok_or(ReplyError::InvalidResponse("a table is unknown"))?;
            lists.write_item(&schema, item, out)
        })?;
        reply.finish()
    }
}

fn schema(lookups: &dyn Lookups, table: &str) -> Result<std::sync::Arc<KeySchema>, Failure> {
    lookups.key_schema(table).ok_or_else(Failure::unknown_table)
}

/// Returns a member of the response if it is an object.
fn object<'a>(response: &'a Value, name: &str) -> Option<&'a Map<String, Value>> {
    response.get(name)?.as_object()
}

/// Reads an array of `count` byte strings or nulls. A single null stands for an array of nulls.
fn optional_list(reader: &mut Reader<'_>, count: usize) -> Result<Vec<Option<Vec<u8>>>, Malformed> {
    let bytes = |reader: &mut Reader<'_>| reader.bytes().map(<[u8]>::to_vec);
    let list = reader.optional(|reader| reader.list(|reader| reader.optional(bytes)))?;
    match list {
        None => Ok(vec![None; count]),
        Some(list) if list.len() == count => Ok(list),
        Some(_) => Err(Malformed("arrays of a transaction differ in length")),
    }
}
