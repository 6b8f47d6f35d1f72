//! The state machine, and what a node reads from its own replica.

use crate::commands::{Counts, QueueRef};
use crate::internal::INTERNAL_ID_MIN;
use crate::keys::Writer;
use crate::state::State;
use breakwater_meta::records::from_stored;
use breakwater_resources::internal_queues::Checkpoint;
use breakwater_resources::service_group::{Applying, KeyPrefix, StateMachine};
use breakwater_storage::{Batch, Engine, StorageError};
use breakwater_types::AccountId;
use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::watch;

/// What one node's long polls of one queue share. They wait at their own replica, so a failover or a client that has gone leaves
/// nothing behind at the leader.
#[derive(Default)]
pub struct Watch {
    /// Only its holder follows the queue, so a new message wakes one poll.
    pub turn: tokio::sync::Mutex<()>,
    changed: watch::Sender<()>,
}

impl Watch {
    pub fn changes(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }
}

#[derive(Default)]
pub struct QueueMachine {
    pub(crate) state: RwLock<State>,
    watches: Mutex<HashMap<u64, Weak<Watch>>>,
    internal: Watch,
}

impl QueueMachine {
    pub fn watch(&self, queue: u64) -> Arc<Watch> {
        let mut watches = self.watches.lock();
        if let Some(watch) = watches.get(&queue).and_then(Weak::upgrade) {
            return watch;
        }
        if watches.len() == watches.capacity() {
            watches.retain(|_, watch| watch.strong_count() > 0);
        }
        let watch = Arc::<Watch>::default();
        watches.insert(queue, Arc::downgrade(&watch));
        watch
    }

    /// The time until a receive may find a message; None if that takes another command.
    pub fn receivable_in(&self, queue: u64, unix_ms: i64) -> Option<Duration> {
        let state = self.state.read();
        Some(state.header.time_until(state.queues.get(&queue)?.receivable_ms()?, unix_ms))
    }

    /// Signals each change of any internal queue.
    pub fn internal_changes(&self) -> watch::Receiver<()> {
        self.internal.changes()
    }

    /// The internal queues that have messages, each with the time until a receive is due.
    pub fn internal_backlog(&self, unix_ms: i64) -> Vec<(QueueRef, Duration)> {
        let state = self.state.read();
        let timed = state.internal_backlog.iter().filter_map(|id| {
            let queue = state.queues.get(id)?;
            // After a correction of the clock, it takes a command to set the group's time back.
            let due_ms = if state.header.is_far_ahead_of(unix_ms) { unix_ms } else { queue.receivable_ms()? };
            Some((queue.record.reference.clone(), state.header.time_until(due_ms, unix_ms)))
        });
        timed.collect()
    }

    pub fn checkpoints(&self) -> Vec<(AccountId, Checkpoint)> {
        let state = self.state.read();
        state.checkpoints.iter().map(|((account, _), checkpoint)| (account.clone(), checkpoint.clone())).collect()
    }

    pub fn counts(&self, queue: u64, unix_ms: i64) -> Counts {
        let state = self.state.read();
        state.queues.get(&queue).map(|queue| queue.counts(unix_ms.max(state.header.now_ms))).unwrap_or_default()
    }

    /// The queues that have been used, including deleted ones that aren't dropped yet.
    pub fn queues(&self) -> Vec<QueueRef> {
        self.state.read().queues.values().map(|queue| queue.record.reference.clone()).collect()
    }

    pub fn has_garbage(&self, queue: u64, unix_ms: i64, retention_ms: i64) -> bool {
        self.state.read().queues.get(&queue).is_some_and(|queue| queue.has_garbage(unix_ms, retention_ms))
    }
}

impl StateMachine for QueueMachine {
    fn open(&self, store: &dyn Engine, prefix: &KeyPrefix) -> Result<(), StorageError> {
        let state = State::load(store, prefix)?;
        *self.state.write() = state;
        self.internal.changed.send_replace(());
        Ok(())
    }

    fn apply(&self, _at: Applying, command: &Bytes, prefix: &KeyPrefix, batch: &mut Batch) -> Result<Bytes, String> {
        self.state.write().apply(from_stored(command)?, &mut Writer { prefix, batch })
    }

    fn applied(&self, _last_index: u64) {
        let changed = std::mem::take(&mut self.state.write().changed);
        if changed.iter().any(|queue| *queue >= INTERNAL_ID_MIN) {
            self.internal.changed.send_replace(());
        }
        let watches = self.watches.lock();
        for watch in changed.iter().filter_map(|queue| watches.get(queue)?.upgrade()) {
            watch.changed.send_replace(());
        }
    }

    fn state_bytes(&self) -> Option<u64> {
        Some(self.state.read().bytes)
    }
}
