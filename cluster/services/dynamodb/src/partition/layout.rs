//! Where a partition's data stands in the store: `consensus' prefix | kind (1) | key`.
//!
//! | kind | key | value |
//! | --- | --- | --- |
//! | item | item key | stored item |
//! | index entry | ordinal of the local index (1), index key | stored item: what the index projects |
//! | collection | collection key | format (1), bytes of the collection (8) |
//! | journal | first sequence number (8) | journal record |
//! | feed | position of the first change (8) | feed record ([`super::feed`]) |
//! | state | name | configuration, consumers, totals ([`super::feed`]) |
//! | cursor | source's group (8) | position (8) |
//! | expiry | consumer (4), second (8), item key | empty |
//! | lock | transaction (16) | [`super::locks::Lock`] |
//! | split log | attempt (8), sequence number (8) | item keys that a command wrote during a split ([`super::split`]) |
//!
//! A partition of a global index has items under index keys, states and cursors.
//!
//! Every value begins with a format version. A collection key is the part of an item key that all items with the
//! same partition key share.

use breakwater_consensus::KeyPrefix;
use breakwater_storage::KeyRange;

pub const ITEM: u8 = 1;
pub const INDEX: u8 = 2;
pub const COLLECTION: u8 = 3;
pub const JOURNAL: u8 = 4;
pub const FEED: u8 = 5;
pub const STATE: u8 = 6;
pub const CURSOR: u8 = 7;
pub const EXPIRY: u8 = 8;
pub const LOCK: u8 = 9;
pub const SPLIT_LOG: u8 = 10;

fn join(prefix: &KeyPrefix, parts: &[&[u8]]) -> Vec<u8> {
    let prefix = prefix.as_bytes();
    let mut key = Vec::with_capacity(prefix.len() + parts.iter().map(|part| part.len()).sum::<usize>());
    key.extend_from_slice(prefix);
    for part in parts {
        key.extend_from_slice(part);
    }
    key
}

pub fn item(prefix: &KeyPrefix, key: &[u8]) -> Vec<u8> {
    join(prefix, &[&[ITEM], key])
}

pub fn index(prefix: &KeyPrefix, ordinal: u8, key: &[u8]) -> Vec<u8> {
    join(prefix, &[&[INDEX, ordinal], key])
}

pub fn collection(prefix: &KeyPrefix, key: &[u8]) -> Vec<u8> {
    join(prefix, &[&[COLLECTION], key])
}

pub fn journal(prefix: &KeyPrefix, first_sequence: u64) -> Vec<u8> {
    join(prefix, &[&[JOURNAL], &first_sequence.to_be_bytes()])
}

pub fn journal_all(prefix: &KeyPrefix) -> KeyRange {
    KeyRange::prefix(&join(prefix, &[&[JOURNAL]]))
}

pub fn feed(prefix: &KeyPrefix, first_position: u64) -> Vec<u8> {
    join(prefix, &[&[FEED], &first_position.to_be_bytes()])
}

pub fn feed_all(prefix: &KeyPrefix) -> KeyRange {
    KeyRange::prefix(&join(prefix, &[&[FEED]]))
}

pub fn state(prefix: &KeyPrefix, name: &[u8]) -> Vec<u8> {
    join(prefix, &[&[STATE], name])
}

pub fn cursor(prefix: &KeyPrefix, source: u64) -> Vec<u8> {
    join(prefix, &[&[CURSOR], &source.to_be_bytes()])
}

pub fn cursors_all(prefix: &KeyPrefix) -> KeyRange {
    KeyRange::prefix(&join(prefix, &[&[CURSOR]]))
}

pub fn expiry(prefix: &KeyPrefix, consumer: u32, second: u64, item_key: &[u8]) -> Vec<u8> {
    join(prefix, &[&[EXPIRY], &consumer.to_be_bytes(), &second.to_be_bytes(), item_key])
}

pub fn lock(prefix: &KeyPrefix, transaction: u128) -> Vec<u8> {
    join(prefix, &[&[LOCK], &transaction.to_be_bytes()])
}

pub fn locks_all(prefix: &KeyPrefix) -> KeyRange {
    KeyRange::prefix(&join(prefix, &[&[LOCK]]))
}

pub fn split_log(prefix: &KeyPrefix, attempt: u64, sequence: u64) -> Vec<u8> {
    join(prefix, &[&[SPLIT_LOG], &attempt.to_be_bytes(), &sequence.to_be_bytes()])
}

pub fn all_of_kind(prefix: &KeyPrefix, kind: u8) -> KeyRange {
    KeyRange::prefix(&join(prefix, &[&[kind]]))
}

/// The bytes before the item key or index key.
pub fn head(prefix: &KeyPrefix, ordinal: Option<u8>) -> Vec<u8> {
    match ordinal {
        None => join(prefix, &[&[ITEM]]),
        Some(ordinal) => join(prefix, &[&[INDEX, ordinal]]),
    }
}
