//! Names the work that a thread is running, so that `status` can say what blocks it.

use parking_lot::Mutex;
use std::fmt;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work {
    Operation {
        service: &'static str,
        operation: &'static str,
    },
    Task(&'static str),
    /// A call from another node.
    Call(&'static str),
}

impl fmt::Display for Work {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Work::Operation { service, operation } => write!(f, "operation {service}:{operation}"),
            Work::Task(name) => write!(f, "task {name}"),
            Work::Call(kind) => write!(f, "{kind} call of another node"),
        }
    }
}

/// The work that a thread is polling, and since when.
type Slot = Mutex<Option<(Work, Instant)>>;

static SLOTS: Mutex<Vec<Weak<Slot>>> = Mutex::new(Vec::new());

thread_local! {
    static SLOT: Arc<Slot> = {
        let slot = Arc::default();
        let mut slots = SLOTS.lock();
        slots.retain(|other| other.strong_count() > 0);
        slots.push(Arc::downgrade(&slot));
        slot
    };
}

/// Restores the enclosing work, also after a panic.
struct Polling(Option<(Work, Instant)>);

impl Polling {
    fn begin(work: Work) -> Polling {
        Polling(SLOT.with(|slot| slot.lock().replace((work, Instant::now()))))
    }
}

impl Drop for Polling {
    fn drop(&mut self) {
        SLOT.with(|slot| *slot.lock() = self.0);
    }
}

pub async fn named<F: Future>(work: Work, future: F) -> F::Output {
    let mut future = pin!(future);
    std::future::poll_fn(|cx| {
        let _polling = Polling::begin(work);
        future.as_mut().poll(cx)
    })
    .await
}

/// Returns the work that has held a thread for at least `duration_min` without yielding, and for how long.
pub fn find(duration_min: Duration) -> Vec<(Work, Duration)> {
    let slots = SLOTS.lock();
    let running = slots.iter().filter_map(|slot| *slot.upgrade()?.lock());
    running.map(|(work, since)| (work, since.elapsed())).filter(|(_, held)| *held >= duration_min).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn work_is_found_only_while_it_holds_its_thread() {
        let running = || find(Duration::ZERO).into_iter().map(|(work, _)| work.to_string()).collect::<Vec<_>>();
        let operation = Work::Operation { service: "iam", operation: "ListUsers" };
        let mut task = pin!(named(Work::Task("stacks.run"), async {
            named(operation, async { assert_eq!(running(), ["operation iam:ListUsers"]) }).await;
            assert_eq!(running(), ["task stacks.run"]);
            assert!(find(Duration::MAX).is_empty());
            std::future::pending::<()>().await;
        }));
        assert!(tokio::time::timeout(Duration::ZERO, &mut task).await.is_err());
        assert!(running().is_empty());
    }
}
