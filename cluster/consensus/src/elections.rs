//! When a replica may stand for election.
//!
//! Elections that fail because nodes are overloaded add to the load, so each group backs off after a few of them.

use breakwater_runtime::slowdown;
use parking_lot::Mutex;
use std::time::Duration;
use tokio::time::Instant;

/// Pre-vote requests without a delay: three rounds to two peers.
const REQUESTS_WITHOUT_BACKOFF: u32 = 6;
const BACKOFF_MIN: Duration = Duration::from_millis(250);
const BACKOFF_MAX: Duration = Duration::from_secs(2);

pub(crate) struct Elections {
    /// A lease that the replica granted before its restart has ended by then.
    first_allowed: Instant,
    backoff: Mutex<Backoff>,
    /// Until then the replica neither stands for election nor grants a pre-vote.
    postponed_until: Mutex<Option<Instant>>,
}

#[derive(Default)]
struct Backoff {
    /// Since the last contact with a leader.
    requests: u32,
    until: Option<Instant>,
}

fn backoff_after(requests: u32) -> Option<Duration> {
    let doublings = requests.checked_sub(REQUESTS_WITHOUT_BACKOFF)? / 2;
    Some(BACKOFF_MIN.saturating_mul(1 << doublings.min(16)).min(BACKOFF_MAX))
}

impl Elections {
    pub(crate) fn new(first_allowed: Instant) -> Self {
        Elections { first_allowed, backoff: Mutex::default(), postponed_until: Mutex::default() }
    }

    pub(crate) fn is_allowed(&self) -> bool {
        let now = Instant::now();
        now >= self.first_allowed && !self.is_postponed() && self.backoff.lock().until.is_none_or(|until| now >= until)
    }

    pub(crate) fn postpone(&self, by: Duration) {
        *self.postponed_until.lock() = Some(Instant::now() + by);
    }

    pub(crate) fn is_postponed(&self) -> bool {
        self.postponed_until.lock().is_some_and(|until| Instant::now() < until)
    }

    pub(crate) fn record_pre_vote(&self) {
        let mut backoff = self.backoff.lock();
        backoff.requests = backoff.requests.saturating_add(1);
        let jittered = |delay: Duration| slowdown::stretch(delay.mul_f64(rand::random_range(0.5..=1.0)));
        backoff.until = backoff_after(backoff.requests).map(|delay| Instant::now() + jittered(delay));
    }

    pub(crate) fn record_leader(&self) {
        *self.backoff.lock() = Backoff::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_backoff_grows_after_three_rounds_and_ends_with_a_leader() {
        let delays_ms = [5, 6, 8, 10, 12, u32::MAX].map(|requests| backoff_after(requests).map(|d| d.as_millis()));
        assert_eq!(delays_ms, [None, Some(250), Some(500), Some(1_000), Some(2_000), Some(2_000)]);
        let elections = Elections::new(Instant::now());
        (0..20).for_each(|_| elections.record_pre_vote());
        assert!(elections.backoff.lock().until.is_some());
        elections.record_leader();
        assert!(elections.is_allowed());
        assert!(!Elections::new(Instant::now() + Duration::from_secs(3_600)).is_allowed());
    }
}
