//! Limits how many transfers move data at a time, which bounds their memory, and lets them take turns.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::Instant;

const CONCURRENCY_MAX: usize = 4;
const TURN_MIN: Duration = Duration::from_secs(5);
/// A turn lasts at least this many times as long as it took to get back to the previous position.
const WORK_PER_SEEK: u32 = 4;

pub struct Turns {
    permits: Semaphore,
    waiting: AtomicUsize,
}

pub struct Turn<'a> {
    turns: &'a Turns,
    _permit: SemaphorePermit<'a>,
    ends: Instant,
}

impl Default for Turns {
    fn default() -> Self {
        Turns { permits: Semaphore::new(CONCURRENCY_MAX), waiting: AtomicUsize::new(0) }
    }
}

impl Turns {
    /// Turns are granted in the order of the requests.
    pub async fn take(&self) -> Turn<'_> {
        self.waiting.fetch_add(1, Ordering::Relaxed);
        let permit = self.permits.acquire().await.expect("the semaphore is never closed");
        self.waiting.fetch_sub(1, Ordering::Relaxed);
        Turn { turns: self, _permit: permit, ends: Instant::now() + TURN_MIN }
    }
}

impl Turn<'_> {
    /// Accounts for time spent on reading an object up to the previous position. Otherwise an import of one large object
    /// would spend its turns on that alone.
    pub fn extend_for_seek(&mut self, elapsed: Duration) {
        self.ends += elapsed * (1 + WORK_PER_SEEK);
    }

    /// A turn goes on as long as no other transfer waits.
    pub fn is_over(&self) -> bool {
        Instant::now() >= self.ends && self.turns.waiting.load(Ordering::Relaxed) > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    #[tokio::test]
    async fn a_turn_ends_only_when_its_time_is_up_and_another_transfer_waits() {
        let turns = Turns::default();
        let mut taken = futures::future::join_all((0..CONCURRENCY_MAX).map(|_| turns.take())).await;
        taken[0].ends = Instant::now();
        assert!(!taken[0].is_over());
        let mut next = Box::pin(turns.take());
        assert!(next.as_mut().now_or_never().is_none());
        assert!(taken[0].is_over());
        taken[0].extend_for_seek(Duration::from_secs(3_600));
        assert!(!taken[0].is_over());
        taken.pop();
        assert!(next.now_or_never().is_some());
    }
}
