//! What the codec must know about tables and about lists of attribute names.

use std::sync::Arc;

use breakwater_items::KeySchema;
use sha2::{Digest, Sha256};

use crate::cbor::Writer;

/// The id of the list without names. It is fixed, and clients never ask for it.
pub const EMPTY_LIST: u64 = 1;

/// Answers from memory. What has to be fetched first is known before: [`Operation::tables`] and
/// [`Operation::attribute_lists`] name it for a request, [`ReplyError::UnknownLists`] for a reply.
///
/// [`Operation::tables`]: crate::Operation::tables
/// [`Operation::attribute_lists`]: crate::Operation::attribute_lists
/// [`ReplyError::UnknownLists`]: crate::ReplyError::UnknownLists
pub trait Lookups {
    /// The key of a table; `None` where there is no such table.
    fn key_schema(&self, table: &str) -> Option<Arc<KeySchema>>;

    /// The names of a list, in the order in which they were defined. Never asked for [`EMPTY_LIST`].
    fn attribute_names(&self, list: u64) -> Option<Arc<[String]>>;

    /// The id of a list that is stored durably. Never asked for the empty list.
    fn attribute_list(&self, names: &[String]) -> Option<u64>;
}

/// The id under which to store a list of names: from 2 to 2^52 + 1, since clients take 0 for no answer and JavaScript
/// has no larger integers. It is 52 bits of SHA-256, so nodes that define a list at the same time agree.
///
/// `attempt` is 0. Where another list has that id already, which somebody can bring about on purpose, it is 1, then 2,
/// up to one that is free or has these names. Ids are removed only with their cluster: clients keep them as long as they run.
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
        for (place, id) in ids.iter().enumerate() {
            assert!((2..1 << 53).contains(id));
            assert!(!ids[..place].contains(id));
        }
    }

    /// Stored ids must stay what they are.
    #[test]
    fn ids_never_change() {
        assert_eq!(id(&["Hits", "Plays", "Year"], 0), 1_087_250_242_373_265);
    }
}
