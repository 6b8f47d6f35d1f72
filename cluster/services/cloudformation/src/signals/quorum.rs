//! The wait for the signals of an Auto Scaling group's instances, of which only a percentage must succeed.

use super::inbox::{self, Signal};
use crate::worker::Worker;
use breakwater_descriptions::stack::Stop;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Copy)]
pub struct Quorum {
    /// The number of instances, in all batches.
    pub total: usize,
    pub percent: u32,
    /// The instances of earlier batches that failed, or sent no signal.
    pub earlier_failures: usize,
}

impl Quorum {
    pub const PERCENT: &str = "MinSuccessfulInstancesPercent";

    fn tolerates(self, failures: usize) -> bool {
        self.earlier_failures + failures + (self.total * self.percent as usize).div_ceil(100) <= self.total
    }

    fn failure(self, received: usize, status: &str, expected: usize) -> Stop {
        Stop::Failed(format!(
            "Received {received} {status} signal(s) out of {expected}.  Unable to satisfy {}% {} requirement",
            self.percent,
            Self::PERCENT
        ))
    }
}

/// Returns the successes and the failures among the first `count` senders. A failure may follow a success.
fn tally(signals: &[Signal], count: usize) -> (usize, usize) {
    let mut results = BTreeMap::new();
    for signal in signals {
        if results.len() < count || results.contains_key(&signal.unique_id) {
            results.insert(&signal.unique_id, signal.is_success);
        }
    }
    let successes = results.values().filter(|is_success| **is_success).count();
    (successes, results.len() - successes)
}

impl Worker {
    /// Waits for `count` signals until the deadline of the wait, and returns the number of instances that didn't succeed.
    /// If there are `senders`, only their signals count.
    pub async fn wait_for_quorum(
        &mut self,
        quorum: Quorum,
        count: usize,
        senders: Option<&BTreeSet<String>>,
    ) -> Result<usize, Stop> {
        let key = inbox::resource_key(&self.stack, &self.resource.logical);
        loop {
            // The clock is read first, so that a signal that was accepted in time counts.
            let is_late = self.ctx.clock.unix_ms() >= self.details.wait.deadline_unix_ms;
            let mut signals = self.signals(&key).await?.unwrap_or_default();
            signals.retain(|signal| senders.is_none_or(|senders| senders.contains(&signal.unique_id)));
            for (index, signal) in signals.iter().enumerate().skip(self.details.wait.reported) {
                self.details.wait.reported = index + 1;
                let status = if signal.is_success { "SUCCESS" } else { "FAILURE" };
                self.report(format!("Received {status} signal with UniqueId {}", signal.unique_id)).await?;
            }
            let (successes, failures) = tally(&signals, count);
            if !quorum.tolerates(failures) {
                return Err(quorum.failure(failures, "FAILURE", count));
            }
            if successes + failures == count || is_late {
                return match quorum.tolerates(count - successes) {
                    true => Ok(count - successes),
                    false => Err(quorum.failure(successes, "SUCCESS", count)),
                };
            }
            self.check_update_continues()?;
            self.pause().await?;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_required_successes_are_rounded_up() {
        let half = Quorum { total: 5, percent: 50, earlier_failures: 0 };
        assert_eq!([2, 3].map(|failures| half.tolerates(failures)), [true, false]);
        assert!(!Quorum { earlier_failures: 2, ..half }.tolerates(1));
        assert!(Quorum { percent: 0, ..half }.tolerates(5));
    }

    #[test]
    fn only_the_first_senders_count() {
        let signals = [("a", true), ("b", true), ("c", false), ("a", false)].map(|(id, is_success)| Signal {
            unique_id: id.to_owned(),
            is_success,
            ..Signal::default()
        });
        assert_eq!([0, 2, 9].map(|count| tally(&signals, count)), [(0, 0), (1, 1), (1, 2)]);
    }
}
