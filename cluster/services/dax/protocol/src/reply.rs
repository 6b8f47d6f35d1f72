//! The parts that all replies to data operations share.

use std::sync::Arc;

use breakwater_items::KeySchema;

use crate::cbor::Writer;
use crate::item::Lists;
use crate::lookups::Lookups;

/// The reason why a DynamoDB response can't be encoded as a reply.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReplyError {
    /// These lists of names have no id. Store each durably under its [`attribute_list_id`], then encode the reply
    /// again.
    ///
    /// [`attribute_list_id`]: crate::attribute_list_id
    #[error("the response has attribute lists without an id")]
    UnknownLists(Vec<Vec<String>>),
    /// The response is not valid for the request, which is an internal error.
    #[error("unexpected response from DynamoDB: {0}")]
    InvalidResponse(&'static str),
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
        self.lookups.key_schema(table).ok_or(ReplyError::InvalidResponse("a table is unknown"))
    }

    pub(crate) fn finish(self) -> Result<Vec<u8>, ReplyError> {
        self.lists.finish()?;
        Ok(self.out.out)
    }
}
