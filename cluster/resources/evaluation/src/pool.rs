//! The threads that run evaluations. They start on demand.

use crate::interrupt::{self, CHECK_INTERVAL_STEPS, Rule};
use crate::queue::{Queue, THREADS_MAX};
use crate::{Budget, EvaluationError, Evaluator};
use futures::channel::oneshot;
use parking_lot::{Condvar, Mutex, MutexGuard};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Instant;

/// Evaluators recurse up to their limits of depth, also in unoptimized builds. Only the pages in use take memory.
const STACK_BYTES: usize = 32 << 20;
/// A third of another thread's share. Requests wait for evaluations, so these must advance on an overloaded host.
const NICENESS: i32 = 5;
const OVERDUE_FACTOR: u32 = 4;

pub(crate) static POOL: LazyLock<Pool> = LazyLock::new(Pool::new);

struct Job {
    evaluator: Evaluator,
    run: Box<dyn FnOnce() + Send>,
}

struct Running {
    evaluator: Evaluator,
    account: String,
    since: Instant,
}

struct State {
    queue: Queue<Job>,
    /// What each thread is doing.
    threads: Vec<Option<Running>>,
}

pub(crate) struct Pool {
    state: Mutex<State>,
    has_work: Condvar,
}

struct AbandonOnDrop(Arc<AtomicBool>);

impl Drop for AbandonOnDrop {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Pool {
    fn new() -> Pool {
        Pool { state: Mutex::new(State { queue: Queue::new(), threads: Vec::new() }), has_work: Condvar::new() }
    }

    pub(crate) async fn run<T: Send + 'static>(
        &'static self,
        evaluator: Evaluator,
        account: &str,
        work: impl FnOnce(&Budget) -> T + Send + 'static,
    ) -> Result<T, EvaluationError> {
        let (sender, receiver) = oneshot::channel();
        let is_abandoned = Arc::new(AtomicBool::new(false));
        let _abandon = AbandonOnDrop(is_abandoned.clone());
        let run = move || {
            if sender.is_canceled() {
                return;
            }
            let cpu_time = interrupt::cpu_time().saturating_add(evaluator.cpu_time_max);
            let rule = Rule::Deadline { cpu_time, is_abandoned };
            let output = interrupt::watch(rule, CHECK_INTERVAL_STEPS, || work(&Budget::new(evaluator.limits)));
            // The caller may have left.
            let _ = sender.send(output.ok_or(EvaluationError::Deadline));
        };
        self.submit(account, Job { evaluator, run: Box::new(run) })?;
        // A panic drops the sender.
        receiver.await.unwrap_or(Err(EvaluationError::Panicked))
    }

    fn submit(&'static self, account: &str, job: Job) -> Result<(), EvaluationError> {
        let mut state = self.state.lock();
        let index = state.threads.len();
        if !self.has_work.notify_one() && index < THREADS_MAX {
            let builder = std::thread::Builder::new().name("evaluation".to_owned()).stack_size(STACK_BYTES);
            match builder.spawn(move || self.serve(index)) {
                Ok(_detached) => state.threads.push(None),
                Err(_) if index == 0 => return Err(EvaluationError::Throttled),
                // The existing threads will run the job.
                Err(_) => {}
            }
        }
        state.queue.push(account, job).map_err(|_| EvaluationError::Throttled)
    }

    fn serve(&self, index: usize) {
        // On Linux this applies to the calling thread alone. If it fails, the pool's bounds still hold.
        let _ = rustix::process::nice(NICENESS);
        let mut state = self.state.lock();
        loop {
            let Some((account, job)) = state.queue.start() else {
                self.has_work.wait(&mut state);
                continue;
            };
            state.threads[index] =
                Some(Running { evaluator: job.evaluator, account: account.clone(), since: Instant::now() });
            // The panic hook has logged a panic, and the job's caller reports it.
            MutexGuard::unlocked(&mut state, || drop(catch_unwind(AssertUnwindSafe(job.run))));
            state.threads[index] = None;
            state.queue.finish(&account);
            // This thread may take another account's job next, although this account may now run one more.
            self.has_work.notify_one();
        }
    }

    pub(crate) fn overdue(&self, now: Instant) -> Vec<String> {
        let describe = |Running { evaluator, account, since }: &Running| {
            let elapsed = now.saturating_duration_since(*since);
            (elapsed / OVERDUE_FACTOR > evaluator.cpu_time_max).then(|| {
                format!("the evaluation {} of account {account} has run for {} s", evaluator.name, elapsed.as_secs())
            })
        };
        self.state.lock().threads.iter().flatten().filter_map(describe).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::queue::{ACCOUNT_THREADS_MAX, ACCOUNT_WAITING_MAX};
    use crate::{Exceeded, Limits};
    use futures::FutureExt;
    use futures::executor::block_on;
    use std::sync::mpsc;
    use std::time::Duration;

    const HOUR: Duration = Duration::from_secs(3_600);
    const UNLIMITED: Limits = Limits { steps: usize::MAX, bytes: usize::MAX };
    const ENDLESS: Evaluator = Evaluator { name: "test.endless", limits: UNLIMITED, cpu_time_max: HOUR };

    fn pool() -> &'static Pool {
        Box::leak(Box::new(Pool::new()))
    }

    fn spin(budget: &Budget) -> Option<Exceeded> {
        while budget.charge(1).is_ok() {}
        budget.exceeded()
    }

    #[test]
    fn work_runs_at_a_lower_priority_within_its_limits() {
        let niceness = || rustix::process::getpriority_process(None).unwrap();
        let work = move |budget: &Budget| (niceness(), spin(budget));
        let output = block_on(pool().run(ENDLESS.with_limits(Limits::steps(10_000)), "a", work));
        assert_eq!(output, Ok(((niceness() + NICENESS).min(19), Some(Exceeded::Steps))));
    }

    #[test]
    fn the_deadline_stops_work_that_creates_its_own_budgets() {
        let evaluator = Evaluator { cpu_time_max: Duration::from_millis(5), ..ENDLESS };
        let work = |_: &Budget| while Budget::default().charge(1).is_ok() {};
        assert_eq!(block_on(pool().run(evaluator, "a", work)), Err(EvaluationError::Deadline));
    }

    #[test]
    fn a_panic_is_an_error_and_the_pool_goes_on() {
        let pool = pool();
        for _ in 0..=THREADS_MAX {
            assert_eq!(
                block_on(pool.run(ENDLESS, "a", |_| panic!("planted"))),
                Err::<(), _>(EvaluationError::Panicked)
            );
        }
        assert_eq!(block_on(pool.run(ENDLESS, "a", |_| 1)), Ok(1));
    }

    #[test]
    fn endless_work_throttles_only_its_account_and_stops_when_its_callers_leave() {
        let pool = pool();
        let (events, received) = mpsc::channel();
        let submit = || {
            let events = events.clone();
            let work = move |budget: &Budget| {
                events.send(None).unwrap();
                events.send(spin(budget)).unwrap();
            };
            let mut caller = Box::pin(pool.run(ENDLESS, "busy", work));
            assert_eq!(caller.as_mut().now_or_never(), None);
            caller
        };
        let running: Vec<_> = (0..ACCOUNT_THREADS_MAX).map(|_| submit()).collect();
        assert!(received.iter().take(ACCOUNT_THREADS_MAX).all(|event| event.is_none()));
        let waiting: Vec<_> = (0..ACCOUNT_WAITING_MAX).map(|_| submit()).collect();
        assert!(pool.overdue(Instant::now()).is_empty());
        assert!(pool.overdue(Instant::now() + 5 * HOUR)[0].contains("test.endless of account busy"));
        assert_eq!(block_on(pool.run(ENDLESS, "busy", |_| 1)), Err(EvaluationError::Throttled));
        assert_eq!(block_on(pool.run(ENDLESS, "other", |_| 1)), Ok(1));
        drop(waiting);
        drop(running);
        drop(events);
        assert_eq!(received.iter().collect::<Vec<_>>(), [Some(Exceeded::Interrupted); ACCOUNT_THREADS_MAX]);
    }

    #[test]
    fn only_small_work_completes_inline() {
        assert_eq!(ENDLESS.try_inline(|budget| budget.charge(100)), Some(Ok(())));
        assert_eq!(ENDLESS.try_inline(spin), None);
        assert_eq!(Budget::default().charge(1_000_000), Ok(()));
    }
}
