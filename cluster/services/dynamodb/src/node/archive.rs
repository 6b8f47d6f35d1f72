//! Reads what backups and point-in-time recovery store: a partition's items, and its changes.

use super::replica::{Replica, blocking, read_error};
use crate::partition::command::Command;
use crate::partition::journal::hlc_ms;
use crate::partition::locks::HeldLock;
use crate::partition::storage_error;
use crate::rpc::{ArchivePage, ArchivedChange, DumpPage, PartitionError};
use bytes::Bytes;
use std::sync::Arc;

/// The approximate limit on the changes and bytes in one page.
const PAGE_MAX: (usize, usize) = (10_000, 1 << 20);

impl Replica {
    pub(super) async fn dump(self: &Arc<Self>, start: Bytes) -> Result<DumpPage, PartitionError> {
        self.group.lead().await.map_err(read_error)?;
        let this = self.clone();
        self.unless_closed(blocking(move || this.partition.dump(|| this.group.prefix(), &start)).await)
    }

    /// A transaction may be acknowledged while it still holds locks, and its changes have the time of its Prepare.
    fn oldest_prepared_unix_ms(&self) -> Option<i64> {
        let oldest = |held: &HeldLock| match Command::decode(&held.lock.command) {
            Ok(command) => command.effects.iter().map(|effects| hlc_ms(effects.hlc) as i64).min(),
            Err(_) => Some(0),
        };
        self.partition.machine().locks_for(0).iter().filter_map(oldest).min()
    }

    pub(super) async fn read_archive(
        self: &Arc<Self>,
        number: u32,
        after: Option<u64>,
    ) -> Result<ArchivePage, PartitionError> {
        let now_unix_ms = self.clock.unix_ms();
        self.group.lead().await.map_err(read_error)?;
        let complete_unix_ms = self.oldest_prepared_unix_ms().map_or(now_unix_ms, |oldest| oldest.min(now_unix_ms));
        // A lock is released just before its changes appear in the feed. This waits until they have.
        self.group.lead().await.map_err(read_error)?;
        // The order matters: the feed of a partition that is seen as closed has its final end.
        let children = self.children().map(|children| children.map(|child| child.group));
        let machine = self.partition.machine();
        let end = *machine.fed().borrow();
        let consumer = machine.consumer(number).filter(|_| machine.feeding().config.archive == Some(number));
        let retained = consumer.ok_or(PartitionError::Trimmed)?.position;
        let after = after.unwrap_or(retained);
        if !(retained..=end).contains(&after) {
            return Err(PartitionError::Trimmed);
        }
        {
            let mut archived = self.feeds.archived.lock();
            *archived = (*archived).max((number, after));
        }
        let (this, prefix) = (self.clone(), self.group.prefix());
        let read = move || this.partition.machine().changes_after(&prefix, after, PAGE_MAX).map_err(storage_error);
        let slice = blocking(read).await?;
        let has_gap = after < end && slice.changes.first().is_none_or(|(position, _)| *position != after + 1);
        if has_gap || prefix != self.group.prefix() {
            return Err(PartitionError::NotApplied("the feed was trimmed while it was read".to_owned()));
        }
        // Changes without a kind only backfill an index.
        let changes = slice.changes.into_iter().map(|(_, change)| change).filter(|change| change.kind.is_some());
        Ok(ArchivePage {
            after,
            upto: slice.upto,
            changes: changes.map(|c| ArchivedChange { hlc: c.hlc, key: c.key, item: c.new }).collect(),
            end,
            complete_unix_ms,
            children: children.filter(|_| slice.upto >= end),
        })
    }
}
