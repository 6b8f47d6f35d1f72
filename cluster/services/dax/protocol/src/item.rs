//! Items without their keys: the id of a list of names, then the values in its order.

use std::collections::BTreeSet;

use breakwater_items::KeySchema;
use serde_json::{Map, Value};

use crate::cbor::{Budget, Malformed, Reader, Writer};
use crate::failure::Failure;
use crate::key;
use crate::lookups::{EMPTY_LIST, Lookups};
use crate::reply::ReplyError;
use crate::value;

/// The id with which an item begins.
pub(crate) fn list_of(body: &[u8]) -> Result<u64, Malformed> {
    let budget = Budget::default();
    let id = Reader::new(body, &budget).integer()?;
    u64::try_from(id).map_err(|_| Malformed("attribute list id out of range"))
}

/// An item in DynamoDB's JSON, from its packed key and its other attributes.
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

/// Ids of lists for the items of one reply. Lists without an id are gathered, and the reply is given up in the end.
pub(crate) struct Lists<'l> {
    lookups: &'l dyn Lookups,
    /// Items of one page mostly have the same attributes.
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

    /// A byte string with an item's attributes but for its key.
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

    /// A byte string with the attributes that an update changed: a map from their places in the list to their values.
    pub(crate) fn write_updated(&mut self, item: &Map<String, Value>, out: &mut Writer) -> Result<(), ReplyError> {
        let attributes = sorted(item, |_| true);
        out.nested(|out| {
            out.unsigned(self.id(&names(&attributes)));
            out.map(attributes.len());
            for (place, (_, value)) in attributes.iter().enumerate() {
                out.unsigned(place as u64);
                value::write(value, out)?;
            }
            Ok(())
        })
    }
}

/// One set of names is one list.
fn sorted(item: &Map<String, Value>, wanted: impl Fn(&str) -> bool) -> Vec<(&String, &Value)> {
    let mut attributes: Vec<_> = item.iter().filter(|(name, _)| wanted(name)).collect();
    attributes.sort_unstable_by_key(|(name, _)| *name);
    attributes
}

fn names<'i>(attributes: &[(&'i String, &Value)]) -> Vec<&'i str> {
    attributes.iter().map(|(name, _)| name.as_str()).collect()
}
