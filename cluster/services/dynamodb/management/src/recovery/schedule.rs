//! Decides when a table's partitions are asked for their changes.
//!
//! A request wakes a resting Raft group, so the interval doubles while a table has no changes. That loses nothing,
//! because partitions retain their changes until they are archived, and a restore pulls them at once.

use std::time::Duration;
use tokio::time::Instant;

/// An idle table is pulled at 64 times the interval.
const DOUBLINGS_MAX: u32 = 6;
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// The items and bytes that a table's partitions have reported.
type Size = (u64, u64);

/// What the leader remembers of one archive. A new leader starts with a pull.
#[derive(Default)]
pub struct Schedule {
    last_pull: Option<(Instant, Size)>,
    empty_pulls: u32,
    paused_until: Option<Instant>,
}

impl Schedule {
    pub fn is_pull_due(&self, now: Instant, interval: Duration, size: Size) -> bool {
        self.last_pull.is_none_or(|(at, size_then)| {
            let doublings = if size == size_then { self.empty_pulls.min(DOUBLINGS_MAX) } else { 0 };
            now.saturating_duration_since(at) >= interval.saturating_mul(1 << doublings)
        })
    }

    pub fn record_pull(&mut self, now: Instant, size: Size, has_changes: bool) {
        self.last_pull = Some((now, size));
        self.empty_pulls = if has_changes { 0 } else { self.empty_pulls.saturating_add(1) };
    }

    /// Delays the next step, after one that failed or had to wait.
    pub fn pause(&mut self, now: Instant) {
        self.paused_until = Some(now + RETRY_DELAY);
    }

    pub fn is_paused(&self, now: Instant) -> bool {
        self.paused_until.is_some_and(|until| now < until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_idle_table_is_pulled_less_and_less_often_until_it_changes() {
        let (mut schedule, start, minute) = (Schedule::default(), Instant::now(), Duration::from_secs(60));
        let mut pulls = Vec::new();
        for minutes in 0..200 {
            if schedule.is_pull_due(start + minute * minutes, minute, (1, 1)) {
                schedule.record_pull(start + minute * minutes, (1, 1), false);
                pulls.push(minutes);
            }
        }
        assert_eq!(pulls, [0, 2, 6, 14, 30, 62, 126, 190]);
        assert!(schedule.is_pull_due(start + minute * 191, minute, (2, 2)));
        schedule.record_pull(start + minute * 191, (2, 2), true);
        assert!(schedule.is_pull_due(start + minute * 192, minute, (2, 2)));
    }
}
