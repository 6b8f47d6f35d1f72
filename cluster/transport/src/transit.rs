//! Measures how long the calls of a connection were in transit, without comparing the wall clocks of two hosts.
//!
//! Each call carries the caller's time since it began to connect. The difference from this side's time is smallest for
//! the fastest call, and what another call adds to that is its delay.

use std::time::Duration;
use tokio::time::Instant;

/// How much faster this host's clock may run than the caller's.
const DRIFT: f64 = 0.000_2;
/// Without this limit, the drift that is allowed during a long pause would hide the delay of the next call.
const DRIFT_STEP_S_MAX: f64 = 1.0;

pub(crate) struct TransitTimes {
    opened: Instant,
    /// The difference between the two clocks for a call without delay, and when it was updated.
    offset_s: f64,
    updated_s: f64,
}

impl TransitTimes {
    pub(crate) fn new(opened: Instant) -> TransitTimes {
        // The caller began to connect before this side accepted, so the true offset is below zero.
        TransitTimes { opened, offset_s: 0.0, updated_s: 0.0 }
    }

    /// Returns the delay of a call that arrives now. It is zero for the calls of earlier builds, which carry no time.
    pub(crate) fn delay(&mut self, sent_ms: u64, now: Instant) -> Duration {
        if sent_ms == 0 {
            return Duration::ZERO;
        }
        let now_s = (now - self.opened).as_secs_f64();
        let offset_s = now_s - Duration::from_millis(sent_ms).as_secs_f64();
        let drift_s = ((now_s - self.updated_s) * DRIFT).min(DRIFT_STEP_S_MAX);
        (self.offset_s, self.updated_s) = (offset_s.min(self.offset_s + drift_s), now_s);
        Duration::try_from_secs_f64(offset_s - self.offset_s).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delay_is_measured_and_the_drift_of_a_clock_is_not() {
        let opened = Instant::now();
        let mut times = TransitTimes::new(opened);
        let mut delay_ms = |sent_ms: u64, arrived_ms: u64| {
            times.delay(sent_ms, opened + Duration::from_millis(arrived_ms)).as_millis()
        };
        assert!((69_000..=70_000).contains(&delay_ms(1, 70_000)));
        for sent_ms in (1..=2_000).map(|step| step * 100_000) {
            assert_eq!(delay_ms(sent_ms, sent_ms + sent_ms / 10_000 - 10), 0);
        }
        assert!((59_000..=60_000).contains(&delay_ms(200_000_000, 200_079_990)));
        assert_eq!(delay_ms(0, 300_000_000), 0);
    }
}
