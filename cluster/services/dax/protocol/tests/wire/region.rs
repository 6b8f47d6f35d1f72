//! The tables and attribute lists behind the captured messages.

use std::collections::HashMap;
use std::sync::Arc;

use breakwater_dax_protocol::{Lookups, Message, MessageReader, Operation, fuzz};
use breakwater_items::{KeyAttribute, KeySchema, KeyType};
use serde_json::Value;

#[derive(Default)]
pub struct Region {
    tables: HashMap<String, Arc<KeySchema>>,
    lists: HashMap<u64, Arc<[String]>>,
}

impl Region {
    pub fn captured() -> Self {
        let mut region = Region::default();
        region.add_table("Music", &[("Artist", KeyType::S), ("SongTitle", KeyType::S)]);
        region.add_table("Ranks", &[("game", KeyType::S), ("score", KeyType::N)]);
        region.add_table("Blobs", &[("k", KeyType::B), ("s", KeyType::B)]);
        region.add_table("Users", &[("id", KeyType::S)]);
        region.add_table("Nums", &[("n", KeyType::N)]);
        region.add_table("Unproc", &[("id", KeyType::S)]);
        for (id, names) in [
            (2, "AlbumTitle Big Bin Bs L M Neg Nil Nums Ok Price Tags Year"),
            (3, "Year"),
            (4, "Hits Plays Year"),
            (5, "Hits Plays T Year"),
            (6, "i"),
            (7, "v"),
            (8, "age"),
        ] {
            region.add_list(id, &names.split(' ').map(str::to_owned).collect::<Vec<_>>());
        }
        region
    }

    pub fn add_table(&mut self, name: &str, key: &[(&str, KeyType)]) {
        let mut key = key.iter().map(|(name, key_type)| KeyAttribute { name: (*name).to_owned(), key_type: *key_type });
        let schema = KeySchema { hash: key.next().unwrap(), range: key.next() };
        self.tables.insert(name.to_owned(), Arc::new(schema));
    }

    pub fn add_list(&mut self, id: u64, names: &[String]) {
        self.lists.insert(id, names.into());
    }
}

impl Lookups for Region {
    fn key_schema(&self, table: &str) -> Option<Arc<KeySchema>> {
        self.tables.get(table).cloned()
    }

    fn attribute_names(&self, list: u64) -> Option<Arc<[String]>> {
        self.lists.get(&list).cloned()
    }

    fn attribute_list(&self, names: &[String]) -> Option<u64> {
        self.lists.iter().find(|(_, stored)| ***stored == *names).map(|(id, _)| *id)
    }
}

pub const PREAMBLE: &str = "674a37796e65354700506b3c1bcd438ff259b61f15666a9edae6a169557365724167656e7475446178507974686f6e436c69656e742d322e312e3000";

/// Returns a reader that has read the preamble.
pub fn reader() -> MessageReader {
    let mut reader = MessageReader::default();
    let preamble = hex::decode(PREAMBLE).unwrap();
    assert!(matches!(reader.next(&preamble), Ok(Some((Message::Preamble { .. }, length))) if length == preamble.len()));
    reader
}

/// Parses a captured message. It also checks that no prefix parses as a message, and that corrupted copies cause no
/// panic.
pub fn message(sent: &str) -> Message {
    let bytes = hex::decode(sent).unwrap();
    let mut pieces = reader();
    for cut in 0..bytes.len() {
        assert_eq!(pieces.next(&bytes[..cut]), Ok(None), "{cut} bytes were parsed as a complete message");
        for change in [0x01, 0x20, 0x80, 0xff] {
            let mut changed = bytes.clone();
            changed[cut] ^= change;
            fuzz::run(&changed);
        }
    }
    let (message, length) = pieces.next(&bytes).unwrap().unwrap();
    assert_eq!(length, bytes.len());
    message
}

pub fn operation(sent: &str) -> Operation {
    match message(sent) {
        Message::Operation(operation) => *operation,
        other => panic!("not an operation: {other:?}"),
    }
}

/// Checks that the client's message becomes this request, and that DynamoDB's response becomes this reply.
#[track_caller]
pub fn exchange(sent: &str, name: &str, body: Value, response: Value, reply: &str) {
    let (region, operation) = (Region::captured(), operation(sent));
    let request = operation.request(&region).unwrap();
    assert_eq!((request.operation, &request.body), (name, &body));
    assert_eq!(hex::encode(operation.reply(Ok(&response), &region).unwrap()), reply);
}
