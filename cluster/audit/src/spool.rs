//! A node's events on its own disk, until the group has them.
//!
//! Management events and data events have a lane each, with room of its own: data events never take that of management
//! events, whose calls wait for room and for the disk. Data calls wait for nothing: what finds no room is counted.
//!
//! Lanes lie in the node's log ([`lane`]); before format 7 they lay in its store ([`earlier`]).

mod earlier;
mod lane;

use crate::Category;
use crate::courier::Courier;
use crate::data_events::DataEvents;
use breakwater_aws::{AwsError, Call, Event, Recorder};
use breakwater_storage::{Engine, LogStore, StorageError};
use breakwater_transport::Transport;
use breakwater_types::NodeName;
use breakwater_types::formats::{EVENTS, Formats, PARCELS};
use lane::Lane;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use std::future::Future;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::Instant;

/// What a lane holds at most, in units of 1,024 bytes.
const ROOM: usize = 64 * 1024;
/// Calls that may wait for room: further ones are told to try again, and hold nothing meanwhile.
const WAITING_MAX: usize = 256;
/// Events of this long are brought together: each time costs every control node syncs and messages.
const GATHERING: Duration = Duration::from_millis(100);
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// Of one lane, for events that the group doesn't have yet.
struct Room {
    free: Semaphore,
    waiting: Semaphore,
}

impl Room {
    fn new() -> Self {
        Room { free: Semaphore::new(ROOM), waiting: Semaphore::new(WAITING_MAX) }
    }

    /// For a call that waits for its events to be kept.
    async fn take(&self, units: u32) -> Result<SemaphorePermit<'_>, AwsError> {
        if let Ok(permits) = self.free.try_acquire_many(units) {
            return Ok(permits);
        }
        let Ok(_waits) = self.waiting.try_acquire() else {
            return Err(AwsError::throttling().with_cause("too many calls wait for room for audit events"));
        };
        self.free.acquire_many(units).await.map_err(|_| stopped())
    }
}

fn units(event: &Event) -> u32 {
    1 + u32::try_from(event.bytes() / 1_024).unwrap_or(u32::MAX - 1)
}

fn stopped() -> AwsError {
    AwsError::internal("the audit spool has stopped")
}

/// The lanes of one category.
struct Lanes {
    now: Lane,
    earlier: earlier::Lane,
}

impl Lanes {
    fn events(&self) -> usize {
        self.now.events() + self.earlier.events()
    }
}

pub struct Spool {
    management: Lanes,
    data: Lanes,
    /// Data events that found no room.
    dropped: AtomicU64,
    data_events: DataEvents,
    formats: Arc<Formats>,
    /// On control nodes: whether the outbox has more than it should.
    outbox_is_full: OnceLock<Arc<AtomicBool>>,
}

impl Spool {
    /// Sends what it holds to the audit group's leader among `control`, from now on.
    pub fn start(
        log: Arc<LogStore>,
        store: Arc<dyn Engine>,
        transport: Arc<Transport>,
        control: Vec<NodeName>,
        formats: Arc<Formats>,
        data_events: DataEvents,
    ) -> Result<Arc<Spool>, StorageError> {
        let lanes = |category| -> Result<Lanes, StorageError> {
            let courier = || Courier::new(transport.clone(), formats.clone(), category, control.clone());
            Ok(Lanes {
                now: Lane::start(category, log.clone(), courier())?,
                earlier: earlier::Lane::start(category, store.clone(), courier())?,
            })
        };
        let (management, data) = (lanes(Category::Management)?, lanes(Category::Data)?);
        let outbox_is_full = OnceLock::new();
        Ok(Arc::new(Spool { management, data, dropped: AtomicU64::new(0), data_events, formats, outbox_is_full }))
    }

    /// Changes wait while this is set.
    pub fn heed(&self, outbox_is_full: Arc<AtomicBool>) {
        // The first one stays: a node has one outbox.
        let _ = self.outbox_is_full.set(outbox_is_full);
    }

    fn in_blocks(&self) -> bool {
        self.formats.active() >= PARCELS
    }
}

impl Recorder for Spool {
    fn is_active(&self) -> bool {
        self.formats.active() >= EVENTS
    }

    fn hears_data(&self) -> bool {
        self.data_events.are_wanted()
    }

    fn has_room(&self) -> bool {
        !self.outbox_is_full.get().is_some_and(|full| full.load(Ordering::Relaxed))
    }

    fn offer(&self, call: &Call, outcome: Result<(), &AwsError>) {
        let events = self.data_events.of(call, outcome);
        let count = events.len() as u64;
        if count == 0 {
            return;
        }
        let taken = if self.in_blocks() { self.data.now.offer(events) } else { self.data.earlier.offer(events) };
        if !taken {
            self.dropped.fetch_add(count, Ordering::Relaxed);
        }
    }

    fn record<'a>(
        &'a self,
        events: Vec<Event>,
        deadline: Instant,
    ) -> Pin<Box<dyn Future<Output = Result<(), AwsError>> + Send + 'a>> {
        Box::pin(async move {
            let keep = async {
                match self.in_blocks() {
                    true => self.management.now.keep(events).await,
                    false => self.management.earlier.keep(events).await,
                }
            };
            match tokio::time::timeout_at(deadline, keep).await {
                Ok(kept) => kept,
                Err(_) => Err(AwsError::throttling().with_cause("no room for audit events")),
            }
        })
    }
}

/// How much waits on this node.
pub struct SpoolMetrics(pub Arc<Spool>);

impl std::fmt::Debug for SpoolMetrics {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SpoolMetrics")
    }
}

impl Collector for SpoolMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder) -> Result<(), std::fmt::Error> {
        for (name, lanes, help) in [
            (
                "audit_spool_events",
                &self.0.management,
                "Audit events on this node that the audit group doesn't have yet",
            ),
            ("audit_data_spool_events", &self.0.data, "Data events on this node that the audit group doesn't have yet"),
        ] {
            let waiting = ConstGauge::new(lanes.events() as f64);
            waiting.encode(encoder.encode_descriptor(name, help, None, waiting.metric_type())?)?;
        }
        let dropped = ConstCounter::new(self.0.dropped.load(Ordering::Relaxed));
        let help = "Data events that found no room on this node: data calls don't wait";
        dropped.encode(encoder.encode_descriptor("audit_data_events_dropped", help, None, dropped.metric_type())?)
    }
}
