//! Reads a range of the control store.

use crate::errors::from_store;
use crate::prelude::*;
use breakwater_meta::records::from_stored;
use breakwater_meta::{Entry, RangeRequest, prefix_end};
use serde::de::DeserializeOwned;
use std::collections::VecDeque;

const PAGE_MAX: usize = 500;

/// Reads the records under a prefix in order, a page at a time.
pub struct Cursor<'a> {
    ctx: &'a Context,
    call: &'a Call,
    prefix: Vec<u8>,
    range: RangeRequest,
    read: VecDeque<Entry>,
    more: bool,
}

impl<'a> Cursor<'a> {
    /// `start` is a complete key in the control store.
    pub fn new(ctx: &'a Context, call: &'a Call, prefix: Vec<u8>, start: Vec<u8>) -> Self {
        let end = prefix_end(&prefix);
        let range = RangeRequest { start: start.max(prefix.clone()), end, limit: PAGE_MAX };
        Cursor { ctx, call, prefix, range, read: VecDeque::new(), more: true }
    }

    async fn fill(&mut self) -> Result<(), AwsError> {
        while self.read.is_empty() && self.more && self.range.start < self.range.end {
            let page = self.ctx.meta.range(self.range.clone(), self.call.deadline).await.map_err(|e| from_store(&e))?;
            self.more = page.more;
            if let Some(last) = page.entries.last() {
                self.range.start = [&last.key[..], &[0]].concat();
            }
            self.read = page.entries.into();
        }
        Ok(())
    }

    /// Returns the next record, with the part of its key after the prefix.
    pub async fn next<T: DeserializeOwned>(&mut self) -> Result<Option<(String, T)>, AwsError> {
        self.fill().await?;
        let Some(entry) = self.read.pop_front() else { return Ok(None) };
        let name = String::from_utf8_lossy(&entry.key[self.prefix.len()..]).into_owned();
        Ok(Some((name, from_stored(&entry.value).map_err(AwsError::internal)?)))
    }

    /// Skips all records before `start`.
    pub fn skip_to(&mut self, start: Vec<u8>) {
        while self.read.front().is_some_and(|entry| entry.key[..] < start[..]) {
            self.read.pop_front();
        }
        if self.read.is_empty() {
            self.range.start = std::mem::take(&mut self.range.start).max(start);
        }
    }

    /// Returns the next record if its key continues with `key_start`.
    pub async fn next_with(&mut self, key_start: &str) -> Result<Option<Object>, AwsError> {
        self.fill().await?;
        let fits = |entry: &Entry| entry.key[self.prefix.len()..].starts_with(key_start.as_bytes());
        match self.read.front().is_some_and(fits) {
            true => Ok(self.next::<Object>().await?.map(|(_, object)| object)),
            false => Ok(None),
        }
    }
}
