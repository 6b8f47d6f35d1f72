//! Encodes the non-key attributes of an item: the id of a list of names, followed by the values in that order.

use std::collections::BTreeSet;

use breakwater_items::KeySchema;
use serde_json::{Map, Value};

use crate::cbor::{Budget, Malformed, Reader, Writer};
use crate::failure::Failure;
use crate::key;
use crate::lookups::{EMPTY_LIST, Lookups};
use crate::reply::ReplyError;
use crate::value;

/// Returns the attribute list id at the start of an item.
pub(crate) fn list_of(body: &[u8]) -> Result<u64, Malformed> {
    let budget = Budget::default();
    let id = Reader::new(body, &budget).integer()?;
    u64::try_from(id).map_err(|_| Malformed("attribute list id out of range"))
}

/// Decodes an item to DynamoDB's JSON from its packed key and its other attributes.
pub(crate) fn read(
    lookups: &dyn Lookups,
    schema: &KeySchema,
    key: &[u8],
    body: &[u8],
    budget: &Budget,
) -> Result<Map<String, Value>, Failure> {
    let mut item = key::read(schema, key)?;
    let mut reader = Reader::new(body, budget);
    reader.skip()?;
    let names = match list_of(body)? {
        EMPTY_LIST => Vec::new().into(),
        list => lookups.attribute_names(list).ok_or_else(|| Failure::invalid("Unknown attribute list id"))?,
    };
    for name in &*names {
        let value = value::read(&mut reader)?;
        if item.insert(name.clone(), value).is_some() {
            return Err(Failure::invalid("An item has the same attribute twice"));
        }
    }
    reader.finish()?;
    Ok(item)
}

/// Resolves attribute list ids for one reply. Lists without an id are collected, and make [`Lists::finish`] fail.
pub(crate) struct Lists<'l> {
    lookups: &'l dyn Lookups,
    /// The last list is cached, because the items of a page usually have the same attributes.
    last: (Vec<String>, u64),
    unknown: BTreeSet<Vec<String>>,
}

impl<'l> Lists<'l> {
    pub(crate) fn new(lookups: &'l dyn Lookups) -> Self {
        Lists { lookups, last: (Vec::new(), EMPTY_LIST), unknown: BTreeSet::new() }
    }

    fn id(&mut self, names: &[&str]) -> u64 {
        if names.is_empty() {
            return EMPTY_LIST;
        }
        if !names.iter().eq(&self.last.0) {
            let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
            let id = self.lookups.attribute_list(&names).unwrap_or_else(|| {
                self.unknown.insert(names.clone());
                0
            });
            self.last = (names, id);
        }
        self.last.1
    }

    pub(crate) fn finish(self) -> Result<(), ReplyError> {
        match self.unknown.is_empty() {
            true => Ok(()),
            false => Err(ReplyError::UnknownLists(self.unknown.into_iter().collect())),
        }
    }

    /// Writes a byte string with an item's non-key attributes.
    pub(crate) fn write_item(
        &mut self,
        schema: &KeySchema,
        item: &Map<String, Value>,
        out: &mut Writer,
    ) -> Result<(), ReplyError> {
        let attributes = sorted(item, |name| !schema.contains(name));
        out.nested(|out| {
            out.unsigned(self.id(&names(&attributes)));
            attributes.iter().try_for_each(|(_, value)| value::write(value, out))
        })
    }

    /// Writes a byte string with the attributes that an update changed, as a map from list indexes to values.
    pub(crate) fn write_updated(&mut self, item: &Map<String, Value>, out: &mut Writer) -> Result<(), ReplyError> {
        let attributes = sorted(item, |_| true);
        out.nested(|out| {
            out.unsigned(self.id(&names(&attributes)));
            out.map(attributes.len());
            for (position, (_, value)) in attributes.iter().enumerate() {
                out.unsigned(position as u64);
                value::write(value, out)?;
            }
            Ok(())
        })
    }
}

/// Sorts the attributes, so that the same set of names always gives the same list.
fn sorted(item: &Map<String, Value>, include: impl Fn(&str) -> bool) -> Vec<(&String, &Value)> {
    let mut attributes: Vec<_> = item.iter().filter(|(name, _)| include(name)).collect();
    attributes.sort_unstable_by_key(|(name, _)| *name);
    attributes
}

fn names<'i>(attributes: &[(&'i String, &Value)]) -> Vec<&'i str> {
    attributes.iter().map(|(name, _)| name.as_str()).collect()
}
