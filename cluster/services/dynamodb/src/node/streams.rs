//! Reads a table's stream from the feed of one partition.

use super::replica::{Replica, blocking, read_error};
use crate::partition::command::ChangeKind;
use crate::partition::feed::{self, FeedChange};
use crate::partition::journal::hlc_ms;
use crate::partition::storage_error;
use crate::rpc::{PartitionError, StreamRead, StreamRecord, StreamRecords, StreamSpan};
use breakwater_items::{key, stored};
use bytes::Bytes;
use std::sync::Arc;

const BYTES_MAX: usize = 1 << 20;

fn record(position: u64, change: FeedChange) -> Result<Option<StreamRecord>, PartitionError> {
    let unreadable = |e: &dyn std::fmt::Display| PartitionError::Stopped(format!("a feed record can't be read: {e}"));
    let (Some(effects), Some(kind)) = (change.fed.stream, change.kind) else { return Ok(None) };
    let item = |value: Bytes| stored::decode(&value).map(|stored| stored.item).map_err(|e| unreadable(&e));
    let (_, primary) = key::decode_item_key(&change.key).ok_or_else(|| unreadable(&"its key"))?;
    Ok(Some(StreamRecord {
        position,
        kind,
        unix_ms: hlc_ms(change.hlc),
        key: primary,
        new: change.new.filter(|_| effects.view.shows_new()).map(item).transpose()?,
        old: effects.old.map(item).transpose()?,
        by_service: effects.by_service,
    }))
}

impl Replica {
    /// Returns the stream's span. Only a confirmed leader does, so that it includes every acknowledged write, and is
    /// closed if any replica has ended the shard.
    pub(super) async fn stream(&self, number: u32) -> Result<StreamSpan, PartitionError> {
        self.must_lead()?;
        self.group.lead().await.map_err(read_error)?;
        let machine = self.partition.machine();
        let end = *machine.fed().borrow();
        let (span, dropped) = machine.span(number).ok_or(PartitionError::Trimmed)?;
        Ok(StreamSpan { after: span.after, end: span.upto.unwrap_or(end), is_closed: span.upto.is_some(), dropped })
    }

    /// Reads records on any replica. A lagging replica returns fewer records, but never out of order.
    pub(super) async fn records(self: &Arc<Self>, read: &StreamRead) -> Result<StreamRecords, PartitionError> {
        let StreamRead { stream, after, limit } = *read;
        let machine = self.partition.machine();
        if machine.span(stream).is_none() {
            // A follower or a new leader may not have applied the stream's configuration yet.
            self.must_lead()?;
            self.group.lead().await.map_err(read_error)?;
        }
        let applied = *machine.fed().borrow();
        let Some((span, dropped)) = machine.span(stream) else {
            // The stream never had a record here, its records have expired, or the partition hasn't activated it yet.
            return Ok(StreamRecords { records: Vec::new(), upto: after, is_over: true });
        };
        // A reader at the start of a trimmed stream continues at the oldest record. A reader whose later position was
        // trimmed gets an error.
        if after > span.after && after < dropped {
            return Err(PartitionError::Trimmed);
        }
        let (after, end) = (after.max(span.after).max(dropped), span.upto.unwrap_or(applied).min(applied));
        let is_over = |upto: u64| span.upto.is_some_and(|last| upto >= last);
        if after >= end {
            return Ok(StreamRecords { records: Vec::new(), upto: after, is_over: is_over(after) });
        }
        let this = self.clone();
        let count = limit as usize;
        let slice = blocking(move || {
            let store = this.partition.machine().store().clone();
            feed::read_from(&*store, &this.group.prefix(), (after, end), (count, BYTES_MAX)).map_err(storage_error)
        });
        let slice = slice.await?;
        let (mut records, mut upto) = (Vec::new(), slice.upto);
        for (position, change) in slice.changes {
            if records.len() == count {
                upto = position - 1;
                break;
            }
            if !feed::is_lost(position) {
                records.extend(record(position, change)?);
            }
        }
        Ok(StreamRecords { records, upto, is_over: is_over(upto) })
    }
}

/// Returns AWS's event name for a kind of change.
pub fn event_name(kind: u8) -> &'static str {
    match ChangeKind::from_stored(kind) {
        Some(ChangeKind::Insert) => "INSERT",
        Some(ChangeKind::Remove) => "REMOVE",
        Some(ChangeKind::Modify) | None => "MODIFY",
    }
}
