//! Limits how many environments initialize at once. If more than the host has processors were computing, they would slow
//! each other down until all of them time out.

use super::cgroups::Cgroup;
use super::pool::{Assignment, Pool, Room};
use crate::instances::blocking;
use breakwater_lambda_contract::{Failure, Invocation, Outcome};
use breakwater_types::AccountId;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::convert::Infallible;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// A call that has waited this long is refused, as by a full host. That costs an asynchronous call no attempt.
const WAIT_TIMEOUT: Duration = Duration::from_secs(20);
/// An initialization that hangs loses its slot after this time, which is shorter than the next call waits.
const SLOT_TIMEOUT: Duration = Duration::from_secs(15);
/// How often a call that waits on a full host checks for room.
const ROOM_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// An initialization gives up its slot when it is found sleeping this many times in a row.
const SLEEPING_SAMPLES: u32 = 5;
const SAMPLE_INTERVAL: Duration = Duration::from_millis(20);

/// The permission to start an environment. Drop it when the initialization has ended.
pub struct Slot {
    _finished: oneshot::Sender<()>,
}

/// Holds the slot while the initialization needs a processor. Drop the future when the initialization has ended.
pub async fn release_when_sleeping(slot: Option<Slot>, cgroup: Arc<Cgroup>) -> Infallible {
    let mut samples = 0;
    while slot.is_some() && samples < SLEEPING_SAMPLES {
        sleep(SAMPLE_INTERVAL).await;
        let cgroup = cgroup.clone();
        let is_sleeping = blocking(move || Ok(cgroup.is_sleeping())).await.unwrap_or(false);
        samples = if is_sleeping { samples + 1 } else { 0 };
    }
    drop(slot);
    std::future::pending().await
}

pub struct Assigned {
    pub assignment: Assignment,
    pub response: oneshot::Receiver<Result<Outcome, Failure>>,
    /// Only a new environment has one.
    pub slot: Option<Slot>,
}

impl Assigned {
    /// Assigns a call without waiting for a slot.
    pub fn now(pool: &Mutex<Pool>, invocation: &Arc<Invocation>, room: Option<Room>) -> Assigned {
        let (reply, response) = oneshot::channel();
        let assignment = pool.lock().assign(invocation, room, reply);
        Assigned { assignment, response, slot: None }
    }
}

struct FunctionPermits {
    /// A call first takes one of these, so that a burst doesn't queue up in front of other functions.
    all: Weak<Semaphore>,
    /// One permit instead of a shared one, because the initializations that have those may be waiting for this function.
    reserved: Arc<Semaphore>,
}

pub struct Initializations {
    concurrency_max: usize,
    shared: Arc<Semaphore>,
    by_function: Mutex<HashMap<(AccountId, String), FunctionPermits>>,
}

impl Initializations {
    pub fn new(concurrency_max: usize) -> Initializations {
        let shared = Arc::new(Semaphore::new(concurrency_max));
        Initializations { concurrency_max, shared, by_function: Mutex::default() }
    }

    /// Waits until an environment is idle, or until there is a slot for a new one.
    pub async fn assign(
        &self,
        pool: &Mutex<Pool>,
        invocation: &Arc<Invocation>,
        room: Room,
        arrived: Instant,
    ) -> Assigned {
        let idle = pool.lock().watch_idle(invocation);
        let deadline = arrived + WAIT_TIMEOUT;
        // It outlives each iteration, so that a call keeps its position in the queue for slots.
        let mut acquisition = Box::pin(self.acquire(invocation, None, deadline));
        let mut slot: Option<Slot> = None;
        loop {
            let assigned = Assigned::now(pool, invocation, slot.is_some().then_some(room));
            match assigned.assignment {
                Assignment::Refused(Outcome::NeedsSetup) => {}
                // A burst can fill a host with sleeping initializations, whose environments may all be idle soon.
                Assignment::Refused(Outcome::HostFull)
                    if pool.lock().has_new_environment(invocation, Instant::now()) =>
                {
                    slot = None;
                    acquisition = Box::pin(self.acquire(invocation, Some(ROOM_POLL_INTERVAL), deadline));
                }
                Assignment::Cold { .. } => return Assigned { slot, ..assigned },
                Assignment::Warm | Assignment::Refused(_) => return assigned,
            }
            tokio::select! {
                biased;
                acquired = &mut acquisition => {
                    if acquired.is_none() {
                        return Assigned { assignment: Assignment::Refused(Outcome::HostFull), ..assigned };
                    }
                    slot = acquired;
                }
                () = idle.notified() => {}
            }
        }
    }

    /// Returns the two semaphores of [`FunctionPermits`].
    fn of_function(&self, invocation: &Invocation) -> (Arc<Semaphore>, Arc<Semaphore>) {
        let mut by_function = self.by_function.lock();
        by_function.retain(|_, permits| permits.all.strong_count() > 0);
        let permits = by_function
            .entry((invocation.account.clone(), invocation.function.clone()))
            .or_insert_with(|| FunctionPermits { all: Weak::new(), reserved: Arc::new(Semaphore::new(1)) });
        let all = permits.all.upgrade().unwrap_or_else(|| Arc::new(Semaphore::new(self.concurrency_max)));
        permits.all = Arc::downgrade(&all);
        (all, permits.reserved.clone())
    }

    /// Waits for a slot, after a delay. Returns None if none became free in time, or if the node is stopping.
    async fn acquire(&self, invocation: &Invocation, delay: Option<Duration>, deadline: Instant) -> Option<Slot> {
        if let Some(delay) = delay {
            sleep(delay).await;
        }
        if self.shared.is_closed() || Instant::now() >= deadline {
            return None;
        }
        let (all, reserved) = self.of_function(invocation);
        let own = timeout_at(deadline, all.acquire_owned()).await.ok()?.ok()?;
        let processor = tokio::select! {
            biased;
            permit = reserved.acquire_owned() => permit.ok()?,
            permit = timeout_at(deadline, self.shared.clone().acquire_owned()) => permit.ok()?.ok()?,
        };
        let (sender, finished) = oneshot::channel();
        tokio::spawn(async move {
            // Either outcome frees the slot.
            let _ = timeout(SLOT_TIMEOUT, finished).await;
            drop((processor, own));
        });
        Some(Slot { _finished: sender })
    }

    /// Refuses the calls that are waiting, and all later ones.
    pub fn close(&self) {
        self.shared.close();
        for all in self.by_function.lock().values().filter_map(|permits| permits.all.upgrade()) {
            all.close();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::functions::pool::tests::{ROOM, invocation};
    use futures::FutureExt;

    #[tokio::test]
    async fn a_function_gets_one_slot_while_others_have_all_the_shared_ones() {
        let initializations = Initializations::new(2);
        let functions = ["a", "b", "c"].map(|name| invocation(1, name));
        let deadline = Instant::now() + WAIT_TIMEOUT;
        let acquire = |index: usize| Box::pin(initializations.acquire(&functions[index], None, deadline));
        let mut slots = Vec::from([0, 0, 1, 1, 2].map(|index| acquire(index).now_or_never().flatten().unwrap()));
        let (mut burst, mut other) = (acquire(0), acquire(2));
        assert!(burst.as_mut().now_or_never().is_none() && other.as_mut().now_or_never().is_none());
        drop(slots.remove(3));
        slots.push(other.await.unwrap());
        assert!(burst.as_mut().now_or_never().is_none());
        initializations.close();
        assert!(burst.await.is_none());
    }

    #[tokio::test]
    async fn a_call_that_waits_for_a_slot_or_for_room_takes_an_idle_environment() {
        // The account has room for three environments.
        for (concurrency_max, started) in [(1, 1), (4, 3)] {
            let (initializations, pool) = (Initializations::new(concurrency_max), Mutex::new(Pool::default()));
            let call = Arc::new(invocation(1, "a"));
            let assign = || Box::pin(initializations.assign(&pool, &call, ROOM, Instant::now()));
            let starting = Vec::from_iter((0..started).map(|_| assign().now_or_never().unwrap()));
            let Assignment::Cold { id, .. } = starting[0].assignment else { panic!("no environment was added") };
            let mut waiting = assign();
            assert!(waiting.as_mut().now_or_never().is_none());
            pool.lock().release(id, true);
            assert!(matches!(waiting.now_or_never().unwrap().assignment, Assignment::Warm));
        }
    }
}
