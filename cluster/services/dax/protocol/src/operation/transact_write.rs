//! TransactWriteItems.

use serde_json::{Map, Value};

use super::{ItemRef, optional_list, schema};
use crate::capacity;
use crate::cbor::{Budget, Malformed, Reader};
use crate::expression::{self, Placeholders};
use crate::failure::Failure;
use crate::lookups::Lookups;
use crate::parameters::{Parameters, add};
use crate::reply::{Reply, ReplyError};
use crate::value::typed;
use crate::{item, key};

#[derive(Clone, Debug, PartialEq)]
pub(super) struct TransactWrite {
    writes: Vec<Write>,
    parameters: Parameters,
}

#[derive(Clone, Debug, PartialEq)]
struct Write {
    kind: Kind,
    table: String,
    key: Vec<u8>,
    /// Only a put has a body.
    body: Option<Vec<u8>>,
    /// Whether the cancellation reason for a failed condition includes the item.
    returns_item: bool,
    condition: Option<Vec<u8>>,
    /// Only an update has this expression.
    update: Option<Vec<u8>>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    Put,
    Delete,
    Update,
    ConditionCheck,
}

impl Kind {
    fn of(number: i64) -> Result<Kind, Malformed> {
        match number {
            2 => Ok(Kind::Put),
            7 => Ok(Kind::Delete),
            9 => Ok(Kind::Update),
            12 => Ok(Kind::ConditionCheck),
            _ => Err(Malformed("unknown operation of a transaction")),
        }
    }
}

impl TransactWrite {
    /// The message has one array for each field of the writes.
    pub(super) fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let kinds = reader.list(|reader| Kind::of(reader.integer()?))?;
        let tables = reader.list(|reader| reader.text().map(str::to_owned))?;
        let keys = reader.list(|reader| reader.bytes().map(<[u8]>::to_vec))?;
        let bodies = optional_list(reader, kinds.len())?;
        // This skips the return values, which transactions don't support.
        reader.skip()?;
        let returns = reader.optional(|reader| reader.list(|reader| reader.optional(Reader::integer)))?;
        let returns = returns.unwrap_or_else(|| vec![None; kinds.len()]);
        let conditions = optional_list(reader, kinds.len())?;
        let updates = optional_list(reader, kinds.len())?;
        if [tables.len(), keys.len(), returns.len()] != [kinds.len(); 3] {
            return Err(Malformed("arrays of a transaction differ in length"));
        }
        let mut writes = Vec::with_capacity(kinds.len());
        let parts = kinds.into_iter().zip(tables).zip(keys).zip(bodies).zip(returns).zip(conditions).zip(updates);
        for ((((((kind, table), key), body), returns), condition), update) in parts {
            writes.push(Write { kind, table, key, body, returns_item: returns == Some(2), condition, update });
        }
        Ok(TransactWrite { writes, parameters: Parameters::read(reader)? })
    }

    pub(super) fn items(&self) -> Vec<ItemRef<'_>> {
        self.writes.iter().map(|write| (write.table.as_str(), write.key.as_slice())).collect()
    }

    pub(super) fn bodies(&self) -> Vec<&[u8]> {
        self.writes.iter().filter_map(|write| write.body.as_deref()).collect()
    }

    pub(super) fn request(&self, lookups: &dyn Lookups) -> Result<Map<String, Value>, Failure> {
        let budget = Budget::default();
        let writes = self.writes.iter().map(|write| write.request(lookups, &budget));
        let writes = writes.collect::<Result<Vec<_>, Failure>>()?;
        let mut request = Map::from_iter([("TransactItems".to_owned(), writes.into())]);
        self.parameters.add_common(&mut request)?;
        Ok(request)
    }

    /// The first of the three values must be an empty array, because the Go client reads only its head.
    pub(super) fn reply(&self, response: &Value, reply: &mut Reply<'_>) -> Result<(), ReplyError> {
        let (out, parameters) = (&mut reply.out, &self.parameters);
        out.array(3);
        out.array(0);
        capacity::write_all(response, parameters.wants_capacity(), capacity::write_map, out)?;
        capacity::write_all_metrics(response, parameters.wants_metrics(), out)
    }
}

impl Write {
    fn request(&self, lookups: &dyn Lookups, budget: &Budget) -> Result<Value, Failure> {
        let schema = schema(lookups, &self.table)?;
        let mut placeholders = Placeholders::default();
        let mut request = Map::from_iter([("TableName".to_owned(), self.table.as_str().into())]);
        let name = match (self.kind, &self.body) {
            (Kind::Put, Some(body)) => {
                add(&mut request, "Item", Some(item::read(lookups, &schema, &self.key, body, budget)?));
                "Put"
            }
            (Kind::Put, None) => return Err(Failure::invalid("A put of a transaction has no item")),
            (Kind::Delete, _) => "Delete",
            (Kind::Update, _) => "Update",
            (Kind::ConditionCheck, _) => "ConditionCheck",
        };
        if self.kind != Kind::Put {
            add(&mut request, "Key", Some(key::read(&schema, &self.key)?));
        }
        if let Some(condition) = &self.condition {
            let text = expression::condition(condition, budget, &mut placeholders)?;
            add(&mut request, "ConditionExpression", Some(text));
        }
        if let Some(update) = &self.update {
            let text = expression::update(update, budget, &mut placeholders)?;
            add(&mut request, "UpdateExpression", Some(text));
        }
        add(&mut request, "ReturnValuesOnConditionCheckFailure", self.returns_item.then_some("ALL_OLD"));
        placeholders.finish(&mut request);
        Ok(typed(name, request))
    }
}
