//! A block is a compressed batch of events, sent and stored as a unit. Only lookups decompress it: the header is
//! enough to index and number the events.
//!
//! `7 | header length (4, little-endian) | header | LZ4-compressed events`. Each event is `length (4, little-endian) |
//! record`.

use crate::Category;
use breakwater_aws::Event;
use breakwater_meta::records::{from_stored, to_stored};
use breakwater_types::AccountId;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The first byte of a block. No other message or record of the audit group starts with it.
pub(crate) const FORMAT: u8 = 7;
/// The maximum time between a block's first and last event. It bounds the blocks that a lookup must open.
pub(crate) const SPAN_MS_MAX: i64 = 10_000;
/// The maximum decompressed size: the limit of one message plus the largest event.
const DECOMPRESSED_BYTES_MAX: usize = 4 << 20;
const LENGTH_BYTES: usize = 4;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Head {
    /// The id of the sending spool, whose sequence numbers only increase.
    pub(crate) source: [u8; 16],
    /// The sequence numbers of the first and last event in that spool.
    pub(crate) first: u64,
    pub(crate) last: u64,
    pub(crate) category: Category,
    /// The accounts that have events in the block.
    pub(crate) accounts: Vec<Part>,
}

/// The time range of one account's events in a block.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Part {
    pub(crate) account: AccountId,
    pub(crate) from_ms: i64,
    pub(crate) to_ms: i64,
}

impl Head {
    pub(crate) fn events(&self) -> u64 {
        self.last - self.first + 1
    }

    pub(crate) fn times_ms(&self) -> (i64, i64) {
        let from = self.accounts.iter().map(|part| part.from_ms).min();
        let to = self.accounts.iter().map(|part| part.to_ms).max();
        (from.unwrap_or_default(), to.unwrap_or_default())
    }

    /// Adds an event to the header. Returns false if the block would then span more than [`SPAN_MS_MAX`].
    pub(crate) fn add(&mut self, account: &AccountId, unix_ms: i64) -> bool {
        let unix_ms = unix_ms.max(0);
        let (from_ms, to_ms) = self.times_ms();
        if !self.accounts.is_empty() && to_ms.max(unix_ms) - from_ms.min(unix_ms) > SPAN_MS_MAX {
            return false;
        }
        match self.accounts.iter_mut().find(|part| part.account == *account) {
            Some(part) => (part.from_ms, part.to_ms) = (part.from_ms.min(unix_ms), part.to_ms.max(unix_ms)),
            None => self.accounts.push(Part { account: account.clone(), from_ms: unix_ms, to_ms: unix_ms }),
        }
        true
    }

    fn is_valid(&self) -> bool {
        let (from_ms, to_ms) = self.times_ms();
        let in_order = self.accounts.iter().all(|part| 0 <= part.from_ms && part.from_ms <= part.to_ms);
        let counts = self.first <= self.last && self.last < u64::MAX && !self.accounts.is_empty();
        counts && in_order && to_ms - from_ms <= SPAN_MS_MAX
    }
}

/// Builds a block from encoded events, which must be in sequence order.
pub(crate) fn pack<'a>(head: &Head, events: impl Iterator<Item = &'a Bytes>) -> Result<Bytes, String> {
    let mut plain = Vec::new();
    for event in events {
        plain.extend_from_slice(&(event.len() as u32).to_le_bytes());
        plain.extend_from_slice(event);
    }
    let head = to_stored(head)?;
    let packed = lz4_flex::compress_prepend_size(&plain);
    let mut block = Vec::with_capacity(1 + LENGTH_BYTES + head.len() + packed.len());
    block.push(FORMAT);
    block.extend_from_slice(&(head.len() as u32).to_le_bytes());
    block.extend_from_slice(&head);
    block.extend_from_slice(&packed);
    Ok(block.into())
}

pub(crate) fn is_block(bytes: &[u8]) -> bool {
    bytes.first() == Some(&FORMAT)
}

/// Splits a length-prefixed field from the bytes that follow it.
fn split_field(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = bytes.split_first_chunk::<LENGTH_BYTES>()?;
    rest.split_at_checked(usize::try_from(u32::from_le_bytes(*length)).ok()?)
}

fn parts(block: &[u8]) -> Result<(Head, &[u8]), String> {
    let rest = block.strip_prefix(&[FORMAT]).ok_or("not a block")?;
    let (head, packed) = split_field(rest).ok_or("block header is truncated")?;
    let head: Head = from_stored(head)?;
    if !head.is_valid() {
        return Err("block header is inconsistent".to_owned());
    }
    Ok((head, packed))
}

pub(crate) fn head(block: &[u8]) -> Result<Head, String> {
    Ok(parts(block)?.0)
}

/// Decompresses the events, in sequence order.
pub(crate) fn open(block: &[u8]) -> Result<Vec<Event>, String> {
    let (head, packed) = parts(block)?;
    let (size, packed) = lz4_flex::block::uncompressed_size(packed).map_err(|e| e.to_string())?;
    if size > DECOMPRESSED_BYTES_MAX {
        return Err(format!("block is too large: {size} bytes"));
    }
    let plain = lz4_flex::decompress(packed, size).map_err(|e| e.to_string())?;
    let mut rest = plain.as_slice();
    let mut events = Vec::new();
    while !rest.is_empty() {
        let (event, after) = split_field(rest).ok_or("block contains a truncated event")?;
        events.push(from_stored(event)?);
        rest = after;
    }
    match events.len() as u64 == head.events() {
        true => Ok(events),
        false => Err("block's event count does not match its header".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(account: &AccountId, unix_ms: i64) -> Event {
        Event {
            account: account.clone(),
            unix_ms,
            id: unix_ms as u128,
            done: true,
            access_key_id: "AKIAONE".to_owned(),
            user_name: "ann".to_owned(),
            resources: vec!["arn:aws:kms:us-east-1:111122223333:key/k".to_owned()],
            record: format!("{{\"eventName\":\"Encrypt\",\"eventTime\":{unix_ms}}}"),
        }
    }

    fn empty(first: u64, last: u64) -> Head {
        Head { source: [7; 16], first, last, category: Category::Management, accounts: vec![] }
    }

    #[test]
    fn packing_round_trips_and_damage_is_an_error() {
        let accounts = ["111122223333", "444455556666"].map(|id| AccountId::new(id).unwrap());
        let events: Vec<Event> = (0..50).map(|n| event(&accounts[n % 2], 1_000 + n as i64)).collect();
        let mut of = empty(5, 54);
        assert!(events.iter().all(|event| of.add(&event.account, event.unix_ms)));
        let stored: Vec<Bytes> = events.iter().map(|event| to_stored(event).unwrap().into()).collect();
        let block = pack(&of, stored.iter()).unwrap();
        assert!(is_block(&block) && block.len() * 3 < stored.iter().map(Bytes::len).sum());
        assert_eq!((head(&block).unwrap(), open(&block).unwrap()), (of.clone(), events));
        assert_eq!((of.times_ms(), of.events()), ((1_000, 1_049), 50));
        for end in 0..block.len() {
            assert!(open(&block[..end]).is_err(), "{end}");
        }
        assert!(open(&pack(&empty(5, 55), stored.iter()).unwrap()).is_err());
        assert!(head(&pack(&empty(5, 4), [].iter()).unwrap()).is_err());
    }

    #[test]
    fn a_block_spans_a_bounded_time() {
        let account = AccountId::new("111122223333").unwrap();
        let mut head = empty(1, 1);
        assert!(head.add(&account, 50_000) && head.add(&account, 50_000 + SPAN_MS_MAX));
        assert!(!head.add(&account, 49_999) && !head.add(&account, 50_001 + SPAN_MS_MAX));
        assert_eq!(head.times_ms(), (50_000, 50_000 + SPAN_MS_MAX));
    }
}
