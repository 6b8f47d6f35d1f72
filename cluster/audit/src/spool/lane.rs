//! A spool lane in the node's log. Each event is one entry and shares syncs with the node's other appends.
//!
//! An event's sequence number is its entry's index, which the audit group uses to deduplicate. An emptied log may reuse
//! indexes, so a spool that starts empty takes a new source id.

use super::{GATHERING, PAUSE_MAX, PAUSE_MIN, Room, stopped, units};
use crate::block::{self, Head};
use crate::courier::Courier;
use crate::{BYTES_MAX, Category, EVENTS_MAX};
use breakwater_aws::{AwsError, Event};
use breakwater_meta::records::{from_stored, to_stored};
use breakwater_storage::{Done, LogEntry, LogStore, StorageError};
use breakwater_types::{AccountId, GroupId};
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use tokio::sync::{Notify, oneshot};

/// The key of the log metadata record that holds the source id.
const SOURCE: u8 = 0;

struct Spooled {
    number: u64,
    account: AccountId,
    unix_ms: i64,
    units: u32,
    /// The encoded event, as stored and sent.
    record: Bytes,
}

impl Spooled {
    fn new(number: u64, event: &Event, record: Bytes) -> Self {
        let (account, unix_ms, units) = (event.account.clone(), event.unix_ms, units(event));
        Spooled { number, account, unix_ms, units, record }
    }

    /// Encodes new events. Sequence numbers are assigned when they are appended.
    fn all(events: Vec<Event>) -> Result<Vec<Self>, String> {
        let events = events.into_iter().map(Event::bounded);
        events.map(|event| Ok(Spooled::new(0, &event, to_stored(&event)?.into()))).collect()
    }
}

struct Shared {
    category: Category,
    log: Arc<LogStore>,
    group: GroupId,
    source: [u8; 16],
    room: Room,
    /// The next sequence number. The lock is held during an append, because the log requires entries in order.
    next: Mutex<u64>,
    /// Events that are on disk but not yet delivered to the audit group.
    queue: Mutex<VecDeque<Spooled>>,
    more: Notify,
}

pub(super) struct Lane(Arc<Shared>);

fn corrupt(what: String) -> StorageError {
    StorageError::Corrupt { place: "audit spool".to_owned(), what }
}

impl Lane {
    pub(super) fn start(category: Category, log: Arc<LogStore>, courier: Courier) -> Result<Lane, StorageError> {
        let shared = Arc::new(Shared::open(category, log)?);
        tokio::spawn(send(shared.clone(), courier));
        Ok(Lane(shared))
    }

    pub(super) fn events(&self) -> usize {
        self.0.queue.lock().len()
    }

    /// Returns when the events are durable.
    pub(super) async fn keep(&self, events: Vec<Event>) -> Result<(), AwsError> {
        let events = Spooled::all(events).map_err(AwsError::internal)?;
        let permits = self.0.room.take(events.iter().map(|spooled| spooled.units).sum()).await?;
        let (reply, outcome) = oneshot::channel();
        // The capacity stays reserved until the audit group has the events or the append fails.
        permits.forget();
        self.0.append(events, true, |written| {
            // The caller may have stopped waiting.
            let _ = reply.send(written);
        });
        outcome.await.map_err(|_| stopped())?.map_err(AwsError::internal)
    }

    /// Appends the events without a sync, so a machine failure may lose them. Returns false if the lane is full.
    pub(super) fn offer(&self, events: Vec<Event>) -> bool {
        let events = match Spooled::all(events) {
            Ok(events) => events,
            Err(e) => {
                tracing::error!(error = e, "failed to encode data event, dropping it");
                return false;
            }
        };
        let needed = events.iter().map(|spooled| spooled.units).sum();
        let Ok(permits) = self.0.room.free.try_acquire_many(needed) else { return false };
        permits.forget();
        self.0.append(events, false, |_| {});
        true
    }
}

impl Shared {
    /// Opens the lane and loads the events that were undelivered when the node stopped.
    fn open(category: Category, log: Arc<LogStore>) -> Result<Self, StorageError> {
        let group = match category {
            Category::Management => GroupId::SPOOL,
            Category::Data => GroupId::DATA_SPOOL,
        };
        let bounds = log.bounds(group);
        let mut queue = VecDeque::new();
        if let (Some(first), Some(last)) = (bounds.first, bounds.last) {
            for entry in log.read(group, first..last + 1, usize::MAX)? {
                let event = from_stored(&entry.payload).map_err(corrupt)?;
                queue.push_back(Spooled::new(entry.index, &event, entry.payload));
            }
        }
        let stored = log.meta(group, SOURCE).and_then(|source| source[..].try_into().ok());
        let source = match stored.filter(|_| !queue.is_empty()) {
            Some(source) => source,
            None => {
                let source: [u8; 16] = rand::random();
                // The log writes this record before any event that is appended later.
                log.save_meta(group, SOURCE, Bytes::copy_from_slice(&source), Box::new(|_| {}), false);
                source
            }
        };
        let room = Room::new();
        room.free.forget_permits(queue.iter().map(|spooled| spooled.units as usize).sum());
        let next = Mutex::new(bounds.last.unwrap_or(bounds.purged) + 1);
        Ok(Shared { category, log, group, source, room, next, queue: Mutex::new(queue), more: Notify::new() })
    }

    /// Calls `done` once the events are written, and synced if `sync` is set. Callbacks run in sequence order.
    fn append(
        self: &Arc<Self>,
        mut events: Vec<Spooled>,
        sync: bool,
        done: impl FnOnce(Result<(), String>) + Send + 'static,
    ) {
        let mut next = self.next.lock();
        for (spooled, number) in events.iter_mut().zip(*next..) {
            spooled.number = number;
        }
        *next += events.len() as u64;
        let entry = |spooled: &Spooled| LogEntry { index: spooled.number, term: 0, payload: spooled.record.clone() };
        let entries = events.iter().map(entry).collect();
        let shared = self.clone();
        let written: Done = Box::new(move |written| done(shared.written(events, written)));
        match sync {
            true => self.log.append(self.group, entries, written),
            false => self.log.append_unsynced(self.group, entries, written),
        }
    }

    fn written(&self, events: Vec<Spooled>, written: Result<(), StorageError>) -> Result<(), String> {
        let written = written.map_err(|e| e.to_string());
        match &written {
            Ok(()) => {
                self.queue.lock().extend(events);
                self.more.notify_one();
            }
            Err(e) => {
                tracing::error!(error = e, "failed to write audit events to the local spool");
                self.room.free.add_permits(events.iter().map(|spooled| spooled.units as usize).sum());
            }
        }
        written
    }

    /// Packs the oldest events into one block. Returns their count and the block.
    fn oldest(&self) -> Result<Option<(usize, Bytes)>, String> {
        let (mut head, records) = {
            let queue = self.queue.lock();
            let Some(first) = queue.front() else { return Ok(None) };
            let (source, category) = (self.source, self.category);
            let mut head = Head { source, first: first.number, last: first.number, category, accounts: Vec::new() };
            let (mut bytes, mut records) = (0, Vec::new());
            for spooled in queue.iter().take(EVENTS_MAX) {
                bytes += spooled.record.len();
                if !records.is_empty() && bytes > BYTES_MAX || !head.add(&spooled.account, spooled.unix_ms) {
                    break;
                }
                records.push(spooled.record.clone());
            }
            (head, records)
        };
        head.last = head.first + records.len() as u64 - 1;
        Ok(Some((records.len(), block::pack(&head, records.iter())?)))
    }

    /// Removes the delivered events up to this sequence number. Returns how many remain.
    fn purge(&self, up_to: u64) -> usize {
        let mut queue = self.queue.lock();
        let count = queue.partition_point(|spooled| spooled.number <= up_to);
        self.room.free.add_permits(queue.drain(..count).map(|spooled| spooled.units as usize).sum());
        // If a crash undoes the purge, the events are sent again and the group deduplicates them.
        self.log.purge_to(self.group, up_to, Box::new(|_| {}));
        queue.len()
    }
}

/// Sends spooled events to the audit group, oldest first.
async fn send(shared: Arc<Shared>, mut courier: Courier) {
    let mut retry_delay = PAUSE_MIN;
    loop {
        let sent = match shared.oldest() {
            Ok(None) => {
                shared.more.notified().await;
                tokio::time::sleep(GATHERING).await;
                continue;
            }
            Ok(Some((count, block))) => courier.bring_block(block).await.map(|up_to| (count, up_to)),
            Err(e) => Err(e),
        };
        match sent {
            Ok((count, up_to)) => {
                retry_delay = PAUSE_MIN;
                if shared.purge(up_to) < count {
                    tokio::time::sleep(GATHERING).await;
                }
            }
            Err(error) => {
                tracing::debug!(error, "failed to send audit events, will retry");
                tokio::time::sleep(retry_delay).await;
                retry_delay = (retry_delay * 2).min(PAUSE_MAX);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::tests::event;
    use breakwater_storage::{DevKeyFile, LogOptions};

    #[test]
    fn undelivered_events_keep_their_numbers_after_a_restart() {
        let dir = std::env::temp_dir().join(format!("breakwater-spool-{}", std::process::id()));
        std::fs::create_dir_all(&dir).unwrap();
        let keys = Arc::new(DevKeyFile::open_or_create(dir.join("key")).unwrap());
        let open = || {
            let log = LogStore::open(&dir.join("log"), LogOptions::new(keys.clone())).unwrap();
            Arc::new(Shared::open(Category::Management, log).unwrap())
        };
        let keep = |shared: &Arc<Shared>, ids: std::ops::Range<u128>| {
            let (reply, outcome) = oneshot::channel();
            let events = Spooled::all(ids.map(|id| event(5, id, true)).collect()).unwrap();
            shared.append(events, true, |written| reply.send(written).unwrap());
            outcome.blocking_recv().unwrap().unwrap();
            // The log's thread drops its reference after the callback.
            while Arc::strong_count(shared) > 1 {
                std::thread::yield_now();
            }
        };
        let oldest = |shared: &Arc<Shared>| {
            let (_, block) = shared.oldest().unwrap()?;
            let head = block::head(&block).unwrap();
            let ids: Vec<u128> = block::open(&block).unwrap().iter().map(|event| event.id).collect();
            Some((head.source, head.first, ids))
        };
        let shared = open();
        keep(&shared, 0..3);
        keep(&shared, 3..5);
        let source = shared.source;
        assert_eq!(oldest(&shared), Some((source, 1, vec![0, 1, 2, 3, 4])));
        assert_eq!(shared.purge(2), 3);
        drop(shared);
        let shared = open();
        assert_eq!(oldest(&shared), Some((source, 3, vec![2, 3, 4])));
        keep(&shared, 5..6);
        assert_eq!(oldest(&shared), Some((source, 3, vec![2, 3, 4, 5])));
        assert_eq!((shared.purge(6), oldest(&shared)), (0, None));
        drop(shared);
        // An empty spool has no record of its last sequence number, so it takes a new source id.
        let shared = open();
        assert!(shared.source != source && oldest(&shared).is_none());
        drop(shared);
        std::fs::remove_dir_all(&dir).unwrap();
    }
}
