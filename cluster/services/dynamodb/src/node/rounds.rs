//! Lets the partitions that a node leads propose their entries at the same time.
//!
//! Entries that are proposed together share one sync of the log and one frame to each follower. So an entry that finds a
//! round in flight waits for its end, and collects more writes meanwhile. On an idle node nothing waits.

use parking_lot::Mutex;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;

/// The longest wait for a round, so that a partition without a quorum doesn't stop the others.
const ROUND_MAX: Duration = Duration::from_millis(10);

#[derive(Clone, Copy)]
struct Round {
    number: u64,
    in_flight: usize,
    deadline: Instant,
}

impl Round {
    fn is_running(&self, now: Instant) -> bool {
        self.in_flight > 0 && now < self.deadline
    }
}

pub struct Rounds {
    current: Mutex<Round>,
    ended: Notify,
}

impl Default for Rounds {
    fn default() -> Self {
        Rounds {
            current: Mutex::new(Round { number: 0, in_flight: 0, deadline: Instant::now() }),
            ended: Notify::new(),
        }
    }
}

/// An entry's part in a round, until it is dropped.
pub(super) struct InFlight<'a> {
    rounds: &'a Rounds,
    number: u64,
}

impl Rounds {
    pub(super) async fn join(&self) -> InFlight<'_> {
        let ended = self.ended.notified();
        let round = *self.current.lock();
        if round.is_running(Instant::now()) {
            let _ = tokio::time::timeout_at(round.deadline, ended).await;
        }
        // Requests that have already arrived are evaluated first, and join this round too.
        tokio::task::yield_now().await;
        let (mut round, now) = (self.current.lock(), Instant::now());
        if !round.is_running(now) {
            *round = Round { number: round.number + 1, in_flight: 0, deadline: now + ROUND_MAX };
        }
        round.in_flight += 1;
        InFlight { rounds: self, number: round.number }
    }
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        let mut round = self.rounds.current.lock();
        if round.number == self.number {
            round.in_flight -= 1;
            if round.in_flight == 0 {
                self.rounds.ended.notify_waiters();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn entries_wait_for_the_next_round_and_a_stuck_one_is_left_behind() {
        let rounds = Rounds::default();
        let first = rounds.join().await;
        let (second, third, ()) = tokio::join!(rounds.join(), rounds.join(), async { drop(first) });
        assert!(second.number > 1 && third.number >= second.number);
        let after_deadline = rounds.join().await;
        assert!(after_deadline.number > third.number);
        drop((second, third));
        assert_eq!(rounds.current.lock().in_flight, 1);
    }
}
