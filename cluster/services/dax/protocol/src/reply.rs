//! What replies to data operations have in common.

use std::sync::Arc;

use breakwater_items::KeySchema;

use crate::cbor::Writer;
use crate::item::Lists;
use crate::lookups::Lookups;

/// Why an answer of DynamoDB is not a reply yet.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReplyError {
    /// Lists of names that have no id. Store them durably under one ([`attribute_list_id`]), then ask for the reply again.
    ///
    /// [`attribute_list_id`]: crate::attribute_list_id
    #[error("the answer has lists of attribute names without an id")]
    UnknownLists(Vec<Vec<String>>),
    /// DynamoDB doesn't answer this to the request: an internal error.
    #[error("unexpected answer of DynamoDB: {0}")]
    Answer(&'static str),
}

/// A reply that is being written. It begins with an empty array, which stands for success.
pub(crate) struct Reply<'l> {
    pub lookups: &'l dyn Lookups,
    pub lists: Lists<'l>,
    pub out: Writer,
}

impl<'l> Reply<'l> {
    pub(crate) fn success(lookups: &'l dyn Lookups) -> Self {
        let mut reply = Self::new(lookups);
        reply.out.array(0);
        reply
    }

    pub(crate) fn new(lookups: &'l dyn Lookups) -> Self {
        Reply { lookups, lists: Lists::new(lookups), out: Writer::default() }
    }

    pub(crate) fn schema(&self, table: &str) -> Result<Arc<KeySchema>, ReplyError> {
        self.lookups.key_schema(table).ok_or(ReplyError::Answer("a table is unknown"))
    }

    pub(crate) fn finish(self) -> Result<Vec<u8>, ReplyError> {
        self.lists.finish()?;
        Ok(self.out.out)
    }
}
