//! Cache keys for items and pages. Equal requests have equal keys, however a client encoded their numbers.

use breakwater_items::KeySchema;
use serde_json::{Map, Value};
use sha2::{Digest, Sha256};

use crate::cbor::Budget;
use crate::failure::Failure;
use crate::key;
use crate::operation::Request;

/// Returns the cache key of an item or of a request's `Key`, given in DynamoDB's JSON. Returns `None` if a key
/// attribute is missing.
///
/// A response contains the complete item only if its request has no ProjectionExpression. A complete item can serve
/// requests with and without one, because [`Operation::reply`](crate::Operation::reply) applies the projection.
pub fn item_key(table: &str, schema: &KeySchema, attributes: &Map<String, Value>) -> Option<Vec<u8>> {
    let content = |attribute| key::content(attribute, attributes).ok();
    let range = schema.range.as_ref().map(|range| content(range).ok_or(())).transpose().ok()?;
    let mut key = Vec::new();
    join(table, schema, content(&schema.hash)?, range, &mut key);
    Some(key)
}

/// Like [`item_key`], for a packed key from a request.
pub(crate) fn packed_item_key(table: &str, schema: &KeySchema, packed: &[u8]) -> Result<Vec<u8>, Failure> {
    let mut key = Vec::new();
    write_packed_item_key(table, schema, packed, &mut key)?;
    Ok(key)
}

/// Appends the cache key to `out`.
pub(crate) fn write_packed_item_key(
    table: &str,
    schema: &KeySchema,
    packed: &[u8],
    out: &mut Vec<u8>,
) -> Result<(), Failure> {
    let budget = Budget::default();
    let (hash, range) = key::contents(schema, packed, &budget)?;
    join(table, schema, &hash, range.as_deref(), out);
    Ok(())
}

fn join(table: &str, schema: &KeySchema, hash: &str, range: Option<&str>, out: &mut Vec<u8>) {
    // There are five length-prefixed strings, and each type name has one letter.
    out.reserve(table.len() + hash.len() + range.map_or(0, str::len) + 5 * 8 + 2);
    put_text(table, out);
    for (attribute, content) in [(&schema.hash, hash)].into_iter().chain(schema.range.as_ref().zip(range)) {
        // A table that is deleted and created again can have a different key type.
        put_text(attribute.key_type.name(), out);
        put_text(content, out);
    }
}

fn put_text(text: &str, out: &mut Vec<u8>) {
    out.extend((text.len() as u64).to_be_bytes());
    out.extend(text.as_bytes());
}

/// Whether an [`item_key`] belongs to this table.
pub fn is_of_table(item_key: &[u8], table: &str) -> bool {
    let mut begin = Vec::new();
    put_text(table, &mut begin);
    item_key.starts_with(&begin)
}

impl Request {
    /// Returns the cache key of a Query's or Scan's page, or `None` for other requests and for consistent reads. The
    /// key doesn't depend on ReturnConsumedCapacity, so cached responses must not contain ConsumedCapacity.
    pub fn page_key(&self) -> Option<[u8; 32]> {
        if !matches!(self.operation, "Query" | "Scan") || self.body.get("ConsistentRead").is_some() {
            return None;
        }
        let mut body = self.body.clone();
        body.as_object_mut()?.remove("ReturnConsumedCapacity");
        // Clients may write the members of a map in any order.
        body.sort_all_objects();
        let body = serde_json::to_vec(&body).ok()?;
        Some(Sha256::new().chain_update(self.operation).chain_update(body).finalize().into())
    }
}
