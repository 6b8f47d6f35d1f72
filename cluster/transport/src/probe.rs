//! Pings on a connection: they measure its round trip, and detect a peer that has fallen silent.

use crate::link::Connection;
use breakwater_runtime::slowdown::{self, NORMAL_DELAY_MAX};
use breakwater_types::NodeName;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

/// Between two measurements of a link that is slow or carries Raft.
pub(crate) const MEASURE_INTERVAL: Duration = Duration::from_secs(1);
/// A peer is given at least so many round trips before it counts as silent.
const SILENT_ROUND_TRIPS: u32 = 3;

/// The round trip to one peer. It outlives a connection.
#[derive(Default)]
pub(crate) struct RoundTrip {
    last_ms: AtomicU64,
    /// Whether the whole process waits for this peer. An agent or a database host that is slow delays only its own calls.
    pub(crate) is_essential: AtomicBool,
}

impl RoundTrip {
    pub(crate) fn get(&self) -> Duration {
        Duration::from_millis(self.last_ms.load(Ordering::Relaxed))
    }

    /// For an estimate that only holds until the next ping.
    pub(crate) fn set(&self, round_trip: Duration) {
        self.last_ms.store(round_trip.as_millis() as u64, Ordering::Relaxed);
    }

    pub(crate) fn record(&self, round_trip: Duration) {
        self.set(round_trip);
        if self.is_essential.load(Ordering::Relaxed) {
            slowdown::record_round_trip(round_trip);
        }
    }

    pub(crate) fn silence_limit(&self, normal: Duration) -> Duration {
        slowdown::stretch(normal).max(self.get() * SILENT_ROUND_TRIPS)
    }
}

/// Closes a connection whose peer has calls to respond to and is silent: it is paused, cut off or gone.
///
/// A call may rightly take long, as a watch does, so the peer is pinged first. An unused connection has no timer.
pub(crate) async fn watch_silence(connection: Arc<Connection>, peer: NodeName) {
    let watch = async {
        loop {
            if connection.round_trip.get() > NORMAL_DELAY_MAX {
                // Timeouts stay stretched for as long as the link is slow, and no longer.
                let _ = tokio::time::timeout(MEASURE_INTERVAL, connection.wait_until_ping_is_due()).await;
            } else {
                connection.wait_until_ping_is_due().await;
            }
            let sent_at = tokio::time::Instant::now();
            let responded = connection.pong.notified();
            connection.ping();
            tokio::select! {
                () = responded => continue,
                () = slowdown::sleep_while_running(connection.silence_limit() * 2 / 3) => {}
            }
            if let Some(heard) = connection.heard_while_waiting().filter(|heard| *heard < sent_at) {
                return heard.elapsed();
            }
        }
    };
    let silent = tokio::select! {
        () = connection.closed() => return,
        silent = watch => silent,
    };
    tracing::info!(%peer, silent_ms = silent.as_millis() as u64, "peer is silent, connection given up");
    connection.close();
}
