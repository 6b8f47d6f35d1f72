//! Stops the evaluation that runs on this thread.
//!
//! The state belongs to the thread and not to a budget, so that a budget that is created deep inside an evaluator
//! can't escape the deadline.

use rustix::time::{ClockId, clock_gettime};
use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Reading the thread's clock is a system call, so it is done only after this many steps.
pub(crate) const CHECK_INTERVAL_STEPS: usize = 4096;

pub(crate) enum Rule {
    /// Interrupts at the first check.
    Steps,
    /// Interrupts once the thread's [`cpu_time`] has passed the deadline, or the caller has left.
    Deadline {
        cpu_time: Duration,
        is_abandoned: Arc<AtomicBool>,
    },
    Interrupted,
}

thread_local! {
    static STEPS_UNTIL_CHECK: Cell<usize> = const { Cell::new(usize::MAX) };
    static RULE: RefCell<Option<Rule>> = const { RefCell::new(None) };
}

/// The processor time that this thread has used.
pub(crate) fn cpu_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default()
}

/// Counts steps, and returns whether the work must stop.
#[inline]
pub(crate) fn is_due(steps: usize) -> bool {
    match STEPS_UNTIL_CHECK.get().checked_sub(steps) {
        Some(left) => {
            STEPS_UNTIL_CHECK.set(left);
            false
        }
        None => check(),
    }
}

#[cold]
fn check() -> bool {
    RULE.with_borrow_mut(|rule| {
        let must_stop = match rule {
            None => false,
            Some(Rule::Steps | Rule::Interrupted) => true,
            Some(Rule::Deadline { cpu_time: deadline, is_abandoned }) => {
                is_abandoned.load(Ordering::Relaxed) || cpu_time() > *deadline
            }
        };
        if must_stop {
            *rule = Some(Rule::Interrupted);
        }
        STEPS_UNTIL_CHECK.set(if must_stop { 0 } else { CHECK_INTERVAL_STEPS });
        must_stop
    })
}

/// Restores the thread's previous rule, also after a panic.
struct Restore {
    rule: Option<Rule>,
    steps_until_check: usize,
}

impl Drop for Restore {
    fn drop(&mut self) {
        RULE.set(self.rule.take());
        STEPS_UNTIL_CHECK.set(self.steps_until_check);
    }
}

/// Runs the work under a rule that is first checked after `steps`. None if the work was interrupted.
pub(crate) fn watch<T>(rule: Rule, steps: usize, work: impl FnOnce() -> T) -> Option<T> {
    let _restore = Restore { rule: RULE.replace(Some(rule)), steps_until_check: STEPS_UNTIL_CHECK.replace(steps) };
    let output = work();
    RULE.with_borrow(|rule| !matches!(rule, Some(Rule::Interrupted))).then_some(output)
}
