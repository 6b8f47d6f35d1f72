//! The spool lane used before format 7. It is stored in the node's encrypted store under the reserved group number 0:
//! `0 (8) | "audit/spool/" | number (8)`, or `audit/data-spool/` for data events. It takes new events until all nodes
//! support blocks, and then only drains.

use super::{GATHERING, PAUSE_MAX, PAUSE_MIN, Room, stopped, units};
use crate::courier::Courier;
use crate::{Category, some_of};
use breakwater_aws::{AwsError, Event};
use breakwater_meta::records::{from_stored, to_stored};
use breakwater_storage::{Batch, Direction, Engine, KeyRange, StorageError};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use tokio::sync::{Notify, mpsc, oneshot};

const PREFIX: &[u8] = b"\0\0\0\0\0\0\0\0audit/spool/";
const DATA_PREFIX: &[u8] = b"\0\0\0\0\0\0\0\0audit/data-spool/";
const QUEUED_MAX: usize = 1_024;
const DATA_QUEUED_MAX: usize = 16_384;
/// The maximum number of calls whose events share one sync.
const CALLS_PER_SYNC_MAX: usize = 256;

struct WriteRequest {
    events: Vec<Event>,
    /// None for data events, whose callers do not wait.
    reply: Option<oneshot::Sender<Result<(), String>>>,
}

struct Spooled {
    number: u64,
    event: Event,
}

struct Shared {
    category: Category,
    store: Arc<dyn Engine>,
    room: Room,
    queue: Mutex<VecDeque<Spooled>>,
    more: Notify,
}

pub(super) struct Lane {
    shared: Arc<Shared>,
    queue: mpsc::Sender<WriteRequest>,
}

fn prefix(category: Category) -> &'static [u8] {
    match category {
        Category::Management => PREFIX,
        Category::Data => DATA_PREFIX,
    }
}

fn key(category: Category, number: u64) -> Vec<u8> {
    [prefix(category), &number.to_be_bytes()].concat()
}

fn corrupt(what: &str) -> StorageError {
    StorageError::Corrupt { place: "audit spool".to_owned(), what: what.to_owned() }
}

/// Loads the events that were undelivered when the node stopped.
fn load(store: &dyn Engine, category: Category) -> Result<VecDeque<Spooled>, StorageError> {
    let mut all = VecDeque::new();
    let prefix = prefix(category);
    for found in store.scan(KeyRange::prefix(prefix), Direction::Forward)? {
        let (stored, value) = found?;
        let number = <[u8; 8]>::try_from(&stored[prefix.len()..]).map_err(|_| corrupt("invalid key"))?;
        let event = from_stored(&value).map_err(|e| corrupt(&e))?;
        all.push_back(Spooled { number: u64::from_be_bytes(number), event });
    }
    Ok(all)
}

impl Lane {
    pub(super) fn start(category: Category, store: Arc<dyn Engine>, courier: Courier) -> Result<Lane, StorageError> {
        let queue = load(&*store, category)?;
        let next = queue.back().map_or(0, |last| last.number + 1);
        let room = Room::new();
        room.free.forget_permits(queue.iter().map(|spooled| units(&spooled.event) as usize).sum());
        let shared = Arc::new(Shared { category, store, room, queue: Mutex::new(queue), more: Notify::new() });
        let queued_max = if category == Category::Management { QUEUED_MAX } else { DATA_QUEUED_MAX };
        let (sender, receiver) = mpsc::channel(queued_max);
        tokio::spawn(write(shared.clone(), receiver, next));
        tokio::spawn(send(shared.clone(), courier));
        Ok(Lane { shared, queue: sender })
    }

    pub(super) fn events(&self) -> usize {
        self.shared.queue.lock().len()
    }

    pub(super) async fn keep(&self, events: Vec<Event>) -> Result<(), AwsError> {
        let permits = self.shared.room.take(events.iter().map(units).sum()).await?;
        let place = self.queue.reserve().await.map_err(|_| stopped())?;
        let (reply, outcome) = oneshot::channel();
        // The capacity stays reserved until the audit group has the events. The writer releases it on failure.
        permits.forget();
        place.send(WriteRequest { events, reply: Some(reply) });
        outcome.await.map_err(|_| stopped())?.map_err(AwsError::internal)
    }

    /// Queues the events without waiting. Returns false if the lane is full.
    pub(super) fn offer(&self, events: Vec<Event>) -> bool {
        let needed = events.iter().map(units).sum();
        let Ok(permits) = self.shared.room.free.try_acquire_many(needed) else { return false };
        let Ok(place) = self.queue.try_reserve() else { return false };
        permits.forget();
        place.send(WriteRequest { events, reply: None });
        true
    }
}

/// Writes all queued events with one sync. Data events are not synced, so a power loss may lose them.
async fn write(shared: Arc<Shared>, mut waiting: mpsc::Receiver<WriteRequest>, mut next: u64) {
    let mut requests = Vec::new();
    while waiting.recv_many(&mut requests, CALLS_PER_SYNC_MAX).await > 0 {
        let mut batch = Batch::new();
        let mut spooled = Vec::new();
        let mut replies = Vec::new();
        let mut unreadable = None;
        for WriteRequest { events, reply } in requests.drain(..) {
            replies.extend(reply);
            for event in events {
                match to_stored(&event) {
                    Ok(value) => batch.put(key(shared.category, next), value),
                    Err(e) => unreadable = Some(e),
                }
                spooled.push(Spooled { number: next, event });
                next += 1;
            }
        }
        let (store, synced) = (shared.store.clone(), shared.category == Category::Management);
        let written = tokio::task::spawn_blocking(move || {
            store.write(&batch)?;
            if synced { store.sync() } else { Ok(()) }
        });
        let written = match (written.await, unreadable) {
            (Ok(Ok(())), None) => Ok(()),
            (Ok(Ok(())), Some(e)) => Err(e),
            (Ok(Err(e)), _) => Err(e.to_string()),
            (Err(e), _) => Err(e.to_string()),
        };
        match &written {
            Ok(()) => {
                shared.queue.lock().extend(spooled);
                shared.more.notify_one();
            }
            Err(e) => {
                tracing::error!(error = e, "failed to write audit events to the local spool");
                shared.room.free.add_permits(spooled.iter().map(|s| units(&s.event) as usize).sum());
            }
        }
        for outcome in replies {
            // The caller may have stopped waiting.
            let _ = outcome.send(written.clone());
        }
    }
}

/// Sends spooled events to the audit group, oldest first.
async fn send(shared: Arc<Shared>, mut courier: Courier) {
    let mut retry_delay = PAUSE_MIN;
    loop {
        let events = some_of(shared.queue.lock().iter().map(|spooled| &spooled.event));
        if events.is_empty() {
            shared.more.notified().await;
            tokio::time::sleep(GATHERING).await;
            continue;
        }
        if let Err(error) = courier.bring(&events).await {
            tracing::debug!(error, "failed to send audit events, will retry");
            tokio::time::sleep(retry_delay).await;
            retry_delay = (retry_delay * 2).min(PAUSE_MAX);
            continue;
        }
        retry_delay = PAUSE_MIN;
        let mut batch = Batch::new();
        let has_more = {
            let mut queue = shared.queue.lock();
            for spooled in queue.drain(..events.len()) {
                shared.room.free.add_permits(units(&spooled.event) as usize);
                batch.delete(key(shared.category, spooled.number));
            }
            queue.len() >= events.len()
        };
        // If this fails, the events are sent again after a restart and the group deduplicates them.
        if let Err(e) = shared.store.write(&batch) {
            tracing::warn!(error = %e, "failed to delete delivered audit events, will resend after a restart");
        }
        if !has_more {
            tokio::time::sleep(GATHERING).await;
        }
    }
}
