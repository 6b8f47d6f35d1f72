//! Computes a write's effects on consumers: the global index entries that it changes, its stream record, and its item's
//! expiry time.
//!
//! Capacity follows the same rules as for local indexes ([`super::index_entries`]).

use super::current::{self, Current};
use super::feed::{Config, Expiry, FeedContext, FeedEffects, IndexConfig, Move, Put, StreamEffects};
use crate::rpc::IndexWrite;
use breakwater_items::key::{self, PrimaryKey};
use breakwater_items::number::NumberText;
use breakwater_items::schema::{IndexProjection, KeySchema};
use breakwater_items::{AttributeValue, Item, capacity, size};
use bytes::Bytes;

/// An item before and after a write.
pub struct ItemChange<'a> {
    pub primary: &'a PrimaryKey,
    /// Item key.
    pub key: &'a [u8],
    pub old: Option<&'a Current>,
    /// The old item in its stored encoding.
    pub stored: Option<&'a Bytes>,
    pub new: Option<&'a Item>,
    /// Version and hybrid time.
    pub stamp: (u64, u64),
    /// Whether the write is a TTL deletion.
    pub by_service: bool,
}

/// The attributes of an item that are projected into an index.
struct Projected<'a> {
    index: &'a IndexConfig,
    table: &'a KeySchema,
    item: &'a Item,
}

impl<'a> Projected<'a> {
    fn attributes(&self) -> impl Iterator<Item = (&'a String, &'a AttributeValue)> {
        let (index, table) = (self.index, self.table);
        self.item.iter().filter(move |(name, _)| index.definition.holds(table, name))
    }

    fn bytes(&self) -> u32 {
        self.attributes().map(|(name, value)| name.len() + size::value_size(value)).sum::<usize>() as u32
    }

    /// Returns the encoded entry, or `None` if it is the complete item.
    fn value(&self, (version, hlc): (u64, u64)) -> Option<Bytes> {
        let projects_all = self.index.definition.projection == IndexProjection::All;
        let projected = || self.attributes().map(|(name, value)| (name.clone(), value.clone())).collect();
        (!projects_all).then(|| current::encode(version, hlc, &projected()))
    }
}

fn units(bytes: u32) -> u32 {
    capacity::write_units(u64::from(bytes)) as u32
}

/// Returns the write's effects on consumers, if there are any, and its cost in each index.
pub fn of_write(
    feeding: &FeedContext,
    table: &KeySchema,
    written: &ItemChange<'_>,
) -> (Option<FeedEffects>, Vec<IndexWrite>) {
    let (mut fed, mut writes) = (FeedEffects::default(), Vec::new());
    for index in &feeding.config.indexes {
        let entry = |item| key::global_key(&index.salt, &index.definition, written.primary, item).map(Bytes::from);
        // An item that hasn't been backfilled yet has no entry in the index.
        let old = written.old.filter(|old| feeding.has_item(index.number, written.key, old.hlc)).map(|old| &old.item);
        let projected = |item| Projected { index, table, item };
        let before = old.and_then(|item| Some((entry(item)?, projected(item))));
        let after = written.new.and_then(|item| Some((entry(item)?, projected(item))));
        let put = |key: Bytes, projected: &Projected<'_>, replaces: Option<u32>| Put {
            key,
            value: projected.value(written.stamp),
            bytes: projected.bytes(),
            replaces,
        };
        let (change, cost) = match (before, after) {
            (None, None) => continue,
            (Some((key, old)), Some((same, new))) if key == same => {
                if old.attributes().eq(new.attributes()) {
                    continue;
                }
                let put = put(key, &new, Some(old.bytes()));
                let cost = units(put.bytes.max(put.replaces.unwrap_or(0)));
                (Move { index: index.number, remove: None, put: Some(put) }, cost)
            }
            (before, after) => {
                let remove = before.map(|(key, old)| (key, old.bytes()));
                let put = after.map(|(key, new)| put(key, &new, None));
                let cost = remove.as_ref().map_or(0, |(_, bytes)| units(*bytes))
                    + put.as_ref().map_or(0, |put| units(put.bytes));
                (Move { index: index.number, remove, put }, cost)
            }
        };
        fed.moves.push(change);
        writes.push(IndexWrite { index: index.slot, units: cost });
    }
    let old = written.old.map(|old| &old.item);
    fed.stream = feeding.config.stream.filter(|_| old != written.new).map(|stream| StreamEffects {
        view: stream.view,
        old: written.stored.filter(|_| stream.view.shows_old()).cloned(),
        by_service: written.by_service,
    });
    if let Some(expiry) = &feeding.config.expiry {
        let listed = written.old.filter(|old| feeding.has_item(expiry.number, written.key, old.hlc));
        let before = listed.and_then(|old| expiry_second(&old.item, &expiry.attribute));
        let now = written.new.and_then(|item| expiry_second(item, &expiry.attribute));
        fed.expiry = (before != now).then_some(Expiry { consumer: expiry.number, before, now });
    }
    ((!fed.is_empty()).then_some(fed), writes)
}

/// Returns the item's expiry time, rounded up to a second since 1970. Only a positive number is a valid TTL.
pub fn expiry_second(item: &Item, attribute: &str) -> Option<u64> {
    let AttributeValue::N(number) = item.get(attribute)? else { return None };
    let seconds: f64 = number.write_text(&mut NumberText::new()).parse().ok()?;
    (1.0..1e15).contains(&seconds).then_some(seconds.ceil() as u64)
}

/// Returns the effects of backfilling an existing item to a new consumer, or `None` if the item doesn't concern it.
pub fn of_backfill(
    config: &Config,
    consumer: u32,
    table: &KeySchema,
    primary: &PrimaryKey,
    old: &Current,
) -> Option<FeedEffects> {
    if let Some(expiry) = config.expiry.as_ref().filter(|expiry| expiry.number == consumer) {
        let now = Some(expiry_second(&old.item, &expiry.attribute)?);
        return Some(FeedEffects { expiry: Some(Expiry { consumer, before: None, now }), ..FeedEffects::default() });
    }
    let index = config.indexes.iter().find(|index| index.number == consumer)?;
    let key = key::global_key(&index.salt, &index.definition, primary, &old.item)?;
    let projected = Projected { index, table, item: &old.item };
    let value = projected.value((old.version, old.hlc));
    let put = Put { key: Bytes::from(key), value, bytes: projected.bytes(), replaces: None };
    Some(FeedEffects {
        moves: vec![Move { index: index.number, remove: None, put: Some(put) }],
        ..FeedEffects::default()
    })
}
