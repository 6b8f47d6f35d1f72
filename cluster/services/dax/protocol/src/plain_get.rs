//! Parses a GetItem without parameters, the most frequent request, without allocations: for cache hits.

use breakwater_items::KeySchema;

use crate::cache;
use crate::cbor::Head;
use crate::method::{GET_ITEM, SERVICE};

/// This is more parameters than exist. An incomplete message is parsed again after every read, so the work has to be
/// bounded.
const PARAMETERS_MAX: usize = 8;

/// A GetItem that any cached response with the complete item can serve.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct PlainGet<'b> {
    pub table: &'b str,
    packed_key: &'b [u8],
    /// How many bytes the message took.
    pub length: usize,
}

/// The unread part of the message.
struct Rest<'b>(&'b [u8]);

impl<'b> Rest<'b> {
    fn head(&mut self) -> Option<Head> {
        let (head, length) = Head::parse(self.0).ok()??;
        self.0 = self.0.get(length..)?;
        Some(head)
    }

    fn bytes(&mut self, length: usize) -> Option<&'b [u8]> {
        let (bytes, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        Some(bytes)
    }

    /// Skips the parameters if they all have their default values.
    fn skip_defaults(&mut self) -> Option<()> {
        let mut left = match self.head()? {
            Head::Null => return Some(()),
            Head::Map(count) => count,
            _ => return None,
        };
        for _ in 0..PARAMETERS_MAX {
            left = match left {
                Some(0) => return Some(()),
                Some(count) => Some(count - 1),
                None => None,
            };
            // The parameters are ConsistentRead, and enums whose first value is NONE.
            match (self.head()?, left) {
                (Head::Break, None) => return Some(()),
                (Head::Unsigned(2), _)
                    if matches!(self.head()?, Head::Bool(false) | Head::Unsigned(0) | Head::Null) => {}
                (Head::Unsigned(3 | 6 | 7 | 15), _) if matches!(self.head()?, Head::Unsigned(0) | Head::Null) => {}
                _ => return None,
            }
        }
        None
    }
}

impl<'b> PlainGet<'b> {
    /// Parses the message at the start of `bytes`. Returns `None` if it is another message, malformed or incomplete.
    pub(crate) fn read(bytes: &'b [u8]) -> Option<Self> {
        let mut rest = Rest(bytes);
        for number in [SERVICE, GET_ITEM] {
            if rest.head()? != Head::Unsigned(number.unsigned_abs()) {
                return None;
            }
        }
        let (Head::Bytes(length) | Head::Text(length)) = rest.head()? else { return None };
        let table = rest.bytes(length)?;
        let Head::Bytes(length) = rest.head()? else { return None };
        let packed_key = rest.bytes(length)?;
        rest.skip_defaults()?;
        Some(PlainGet { table: str::from_utf8(table).ok()?, packed_key, length: bytes.len() - rest.0.len() })
    }

    /// Overwrites `key` with the item's [`item_key`](crate::item_key). Returns false if the key doesn't match the
    /// schema.
    pub fn write_item_key(&self, schema: &KeySchema, key: &mut Vec<u8>) -> bool {
        key.clear();
        cache::write_packed_item_key(self.table, schema, self.packed_key, key).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_get_without_parameters_is_plain() {
        let table = |parameters: &str| {
            let bytes = hex::decode(format!("011a0fb0cc6a4562656e63684161{parameters}00")).unwrap();
            PlainGet::read(&bytes).map(|get| (get.table.to_owned(), bytes.len() - get.length))
        };
        // The cases are no parameters, ReturnConsumedCapacity: NONE, and ConsistentRead: false.
        for plain in ["f6", "bf0300ff", "a102f4"] {
            assert_eq!(table(plain), Some(("bench".to_owned(), 1)));
        }
        // ProjectionExpression, ConsistentRead, ReturnConsumedCapacity: TOTAL, and a map that isn't complete.
        for other in ["a1004100", "a102f5", "a10301", "a303000700"] {
            assert_eq!(table(other), None);
        }
    }
}
