//! The entry point for fuzzers and property tests.

use std::sync::Arc;

use breakwater_items::{KeyAttribute, KeySchema, KeyType};
use serde_json::Value;

use crate::{Lookups, Message, MessageReader, Request};

/// Resolves any table, with key types derived from the length of its name, and any list, with up to three names.
struct SyntheticLookups;

impl Lookups for SyntheticLookups {
    fn key_schema(&self, table: &str) -> Option<Arc<KeySchema>> {
        let types = [KeyType::S, KeyType::N, KeyType::B];
        let attribute = |name: &str, kind: usize| KeyAttribute { name: name.to_owned(), key_type: types[kind % 3] };
        let range = (table.len() / 3 % 4).checked_sub(1).map(|kind| attribute("sk", kind));
        Some(Arc::new(KeySchema { hash: attribute("pk", table.len()), range }))
    }

    fn attribute_names(&self, list: u64) -> Option<Arc<[String]>> {
        Some((0..list % 4).map(|name| name.to_string()).collect())
    }

    fn attribute_list(&self, names: &[String]) -> Option<u64> {
        Some(crate::attribute_list_id(names, 0))
    }
}

/// Parses `bytes` as the messages after a client's preamble, converts them to requests, and encodes replies from the
/// remaining bytes. Panics if the codec is inconsistent.
pub fn run(bytes: &[u8]) {
    let (mut whole, mut pieces) = (MessageReader::after_preamble(), MessageReader::after_preamble());
    let mut rest = bytes;
    while let Ok(Some((message, length))) = whole.next(rest) {
        assert!(length > 0);
        for cut in [length / 2, length - 1] {
            assert_eq!(pieces.next(&rest[..cut]), Ok(None), "an incomplete message was parsed as complete");
        }
        assert_eq!(pieces.next(rest), Ok(Some((message.clone(), length))));
        let plain = pieces.plain_get(rest);
        rest = &rest[length..];
        if let Message::Operation(operation) = message {
            let (keys, request) = (operation.item_keys(&SyntheticLookups), operation.request(&SyntheticLookups));
            if let Some((get, schema)) = plain.and_then(|get| Some((get, SyntheticLookups.key_schema(get.table)?))) {
                assert_eq!((get.length, operation.name()), (length, "GetItem"));
                let mut key = Vec::new();
                assert_eq!(keys.ok(), get.write_item_key(&schema, &mut key).then(|| vec![key]));
                let members = |request: &Request| request.body.as_object().map(|body| body.len());
                assert!(request.as_ref().is_ok_and(|request| members(request) == Some(2)) || request.is_err());
            }
            let response: Value = serde_json::from_slice(rest).unwrap_or_default();
            let _ = operation.reply(request.as_ref().map(|_| &response), &SyntheticLookups);
        }
    }
}
