//! The key schemas and attribute lists that the codec needs.

use std::sync::Arc;

use breakwater_items::KeySchema;
use sha2::{Digest, Sha256};

use crate::cbor::Writer;

/// The id of the empty list. It is fixed, and clients never request it.
pub const EMPTY_LIST: u64 = 1;

/// Lookups are served from memory, so the caller fetches what they need in advance: [`Operation::tables`] and
/// [`Operation::attribute_lists`] for a request, and [`ReplyError::UnknownLists`] for a reply.
///
/// [`Operation::tables`]: crate::Operation::tables
/// [`Operation::attribute_lists`]: crate::Operation::attribute_lists
/// [`ReplyError::UnknownLists`]: crate::ReplyError::UnknownLists
pub trait Lookups {
    /// Returns a table's key schema, or `None` if the table doesn't exist.
    fn key_schema(&self, table: &str) -> Option<Arc<KeySchema>>;

    /// Returns the names of a list in the order of their definition. It is never called for [`EMPTY_LIST`].
    fn attribute_names(&self, list: u64) -> Option<Arc<[String]>>;

    /// Returns the id of a list that is stored durably. It is never called for the empty list.
    fn attribute_list(&self, names: &[String]) -> Option<u64>;
}

/// Returns the id under which to store a list of names. Ids range from 2 to 2^52 + 1, because clients treat 0 as
/// missing and JavaScript has no larger integers. The id is 52 bits of SHA-256, so nodes that define a list
/// concurrently agree on it.
///
/// `attempt` starts at 0. On a collision, which a client can cause on purpose, increment it until the id is free or
/// holds these names. Ids are deleted only with their cluster, because clients cache them for as long as they run.
pub fn attribute_list_id(names: &[String], attempt: u32) -> u64 {
    let mut list = Writer::default();
    list.array(names.len());
    names.iter().for_each(|name| list.text(name));
    let digest = Sha256::new().chain_update(attempt.to_be_bytes()).chain_update(&list.out).finalize();
    let first = digest.iter().take(8).fold(0, |all: u64, byte| all << 8 | u64::from(*byte));
    (first >> 12) + 2
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(names: &[&str], attempt: u32) -> u64 {
        attribute_list_id(&names.iter().map(|name| name.to_string()).collect::<Vec<_>>(), attempt)
    }

    #[test]
    fn ids_depend_on_order_and_borders_of_names() {
        let ids = [id(&["a", "b"], 0), id(&["b", "a"], 0), id(&["ab"], 0), id(&["a", "b"], 1), id(&["a", "b", ""], 0)];
        for (position, id) in ids.iter().enumerate() {
            assert!((2..1 << 53).contains(id));
            assert!(!ids[..position].contains(id));
        }
    }

    /// Ids are stored, so the function must not change.
    #[test]
    fn ids_never_change() {
        assert_eq!(id(&["Hits", "Plays", "Year"], 0), 1_087_250_242_373_265);
    }
}
