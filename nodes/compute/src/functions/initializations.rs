//! Limits how many environments initialize at once. If there were more than the host has processors, they would slow
//! each other down until all of them time out.

use breakwater_lambda_contract::Invocation;
use breakwater_types::AccountId;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::{Instant, timeout, timeout_at};

/// A call that has waited this long is refused, as by a full host. That costs an asynchronous call no attempt.
const WAIT_TIMEOUT: Duration = Duration::from_secs(20);
/// An initialization that hangs loses its slot after this time, which is shorter than the next call waits.
const SLOT_TIMEOUT: Duration = Duration::from_secs(15);

/// The permission to start an environment. Drop it when the initialization has ended.
pub struct Slot {
    _finished: oneshot::Sender<()>,
}

pub struct Initializations {
    concurrency_max: usize,
    shared: Arc<Semaphore>,
    /// A call first takes a permit of its function, so that a burst doesn't queue up in front of other functions.
    by_function: Mutex<HashMap<(AccountId, String), Weak<Semaphore>>>,
}

impl Initializations {
    pub fn new(concurrency_max: usize) -> Initializations {
        let shared = Arc::new(Semaphore::new(concurrency_max));
        Initializations { concurrency_max, shared, by_function: Mutex::default() }
    }

    fn of_function(&self, invocation: &Invocation) -> Arc<Semaphore> {
        let mut by_function = self.by_function.lock();
        by_function.retain(|_, permits| permits.strong_count() > 0);
        let entry = by_function.entry((invocation.account.clone(), invocation.function.clone())).or_default();
        let permits = entry.upgrade().unwrap_or_else(|| Arc::new(Semaphore::new(self.concurrency_max)));
        *entry = Arc::downgrade(&permits);
        permits
    }

    /// Waits for a slot. Returns None if none became free in time, or if the node is stopping.
    pub async fn acquire(&self, invocation: &Invocation, arrived: Instant) -> Option<Slot> {
        let deadline = arrived + WAIT_TIMEOUT;
        let own = timeout_at(deadline, self.of_function(invocation).acquire_owned()).await.ok()?.ok()?;
        let shared = timeout_at(deadline, self.shared.clone().acquire_owned()).await.ok()?.ok()?;
        let (sender, finished) = oneshot::channel();
        tokio::spawn(async move {
            // Either outcome frees the slot.
            let _ = timeout(SLOT_TIMEOUT, finished).await;
            drop((own, shared));
        });
        Some(Slot { _finished: sender })
    }

    /// Refuses the calls that are waiting, and all later ones.
    pub fn close(&self) {
        self.shared.close();
        for permits in self.by_function.lock().values().filter_map(Weak::upgrade) {
            permits.close();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::functions::pool::tests::invocation;
    use futures::FutureExt;

    #[tokio::test]
    async fn calls_wait_for_a_slot_and_a_burst_does_not_hold_up_another_function() {
        let initializations = Initializations::new(1);
        let burst = invocation(1, "burst");
        let other = invocation(1, "other");
        let first = initializations.acquire(&burst, Instant::now()).await.unwrap();
        let mut second = Box::pin(initializations.acquire(&burst, Instant::now()));
        let mut third = Box::pin(initializations.acquire(&other, Instant::now()));
        assert!(second.as_mut().now_or_never().is_none() && third.as_mut().now_or_never().is_none());
        drop(first);
        let _third = third.await.unwrap();
        assert!(second.as_mut().now_or_never().is_none());
        initializations.close();
        assert!(second.await.is_none());
    }
}
