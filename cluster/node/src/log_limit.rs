//! Limits the rate of log lines, so that an overloaded node doesn't also spend its time and its disk on them.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::io::Write;
use std::time::{Duration, Instant};
use tracing::callsite::Identifier;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;

/// For each statement of ours, and for all of openraft together, which writes dozens of lines for one election.
const BURST_LINES: f64 = 1_000.0;
const LINES_PER_SECOND: f64 = 10.0;
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

struct Bucket {
    lines: f64,
    filled_at: Instant,
    dropped: u64,
    reported_at: Instant,
}

impl Bucket {
    fn new(now: Instant) -> Bucket {
        Bucket { lines: BURST_LINES, filled_at: now, dropped: 0, reported_at: now }
    }

    /// Returns None if the line is dropped, and otherwise the number of dropped lines to report before it.
    fn take(&mut self, now: Instant) -> Option<u64> {
        self.lines = (self.lines + (now - self.filled_at).as_secs_f64() * LINES_PER_SECOND).min(BURST_LINES);
        self.filled_at = now;
        if self.lines < 1.0 {
            self.dropped += 1;
            return None;
        }
        self.lines -= 1.0;
        if self.dropped == 0 || now - self.reported_at < REPORT_INTERVAL {
            return Some(0);
        }
        self.reported_at = now;
        Some(std::mem::take(&mut self.dropped))
    }
}

#[derive(Default)]
pub(crate) struct LogLimit(Mutex<HashMap<Option<Identifier>, Bucket>>);

impl<S: Subscriber> Layer<S> for LogLimit {
    fn event_enabled(&self, event: &Event<'_>, _: Context<'_, S>) -> bool {
        let metadata = event.metadata();
        // An operator who turns on these levels wants every line.
        if *metadata.level() >= Level::DEBUG {
            return true;
        }
        let is_shared = metadata.target().starts_with("openraft") && *metadata.level() != Level::ERROR;
        let key = (!is_shared).then(|| metadata.callsite());
        let taken = {
            let mut buckets = self.0.lock();
            let now = Instant::now();
            buckets.entry(key).or_insert_with(|| Bucket::new(now)).take(now)
        };
        if let Some(dropped @ 1..) = taken {
            // A subscriber can't log through itself.
            let fields = serde_json::json!({"message": "dropped log lines like the next one", "dropped": dropped});
            let line = serde_json::json!({"level": "WARN", "fields": fields, "target": metadata.target()});
            let _ = std::io::stderr().write_all(format!("{line}\n").as_bytes());
        }
        taken.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_is_cut_to_the_burst_and_the_rate_and_is_reported() {
        let start = Instant::now();
        let mut bucket = Bucket::new(start);
        let taken: Vec<u64> = (0..=20_000).filter_map(|ms| bucket.take(start + Duration::from_millis(ms))).collect();
        assert!((1_199..=1_200).contains(&taken.len()), "{}", taken.len());
        assert_eq!(taken.iter().sum::<u64>() + bucket.dropped + taken.len() as u64, 20_001);
        assert!((1..=2).contains(&taken.iter().filter(|dropped| **dropped > 0).count()));
    }
}
