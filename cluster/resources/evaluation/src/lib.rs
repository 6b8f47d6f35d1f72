//! Runs whatever evaluates or expands users' input, so that no input can stop a node.
//!
//! A pure crate takes a [`Budget`], and charges steps and bytes to it before it does the work. A service declares an
//! [`Evaluator`], and calls the pure crate through the kit's `breakwater_resources::evaluate`. The work then runs on a
//! bounded pool of threads of low priority.
//!
//! Every budget that is charged during an evaluation enforces that evaluation's deadline, including a budget that the
//! work creates for a part of itself. The result of interrupted work is discarded, so an evaluator may treat every
//! [`Exceeded`] as "too complex".
//!
//! This crate must not: know tokio, AWS or a service. Start reading at [`Evaluator`].

mod budget;
mod interrupt;
mod pool;
mod queue;

pub use budget::{Budget, Exceeded, Limits, VALUE_BYTES};

use std::time::Duration;

/// The steps that may run on the caller's thread: well under a millisecond of work.
const INLINE_STEPS_MAX: usize = 20_000;

/// Why an evaluation has no result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EvaluationError {
    /// The work hasn't started, and may be retried.
    #[error("too many evaluations are waiting")]
    Throttled,
    #[error("the input takes too long to evaluate")]
    Deadline,
    #[error("the evaluation panicked")]
    Panicked,
}

/// A kind of evaluation, with its limits.
#[derive(Clone, Copy, Debug)]
pub struct Evaluator {
    /// For logs and `/status`, as in `config.query`.
    pub name: &'static str,
    pub limits: Limits,
    /// The deadline counts processor time, so that a busy machine delays an evaluation without failing it.
    pub cpu_time_max: Duration,
}

impl Evaluator {
    pub const fn new(name: &'static str) -> Evaluator {
        Evaluator { name, limits: Limits::DEFAULT, cpu_time_max: Duration::from_secs(20) }
    }

    pub const fn with_limits(self, limits: Limits) -> Evaluator {
        Evaluator { limits, ..self }
    }

    /// Runs the work on the pool, whose threads are shared fairly among accounts. Dropping the future stops the work
    /// at its next charge.
    pub async fn run<T: Send + 'static>(
        &self,
        account: &str,
        work: impl FnOnce(&Budget) -> T + Send + 'static,
    ) -> Result<T, EvaluationError> {
        pool::POOL.run(*self, account, work).await
    }

    /// Tries the work on the caller's thread, for hot paths whose input is usually tiny. None if it needs more than a
    /// few steps: then repeat it on the pool.
    pub fn try_inline<T>(&self, work: impl FnOnce(&Budget) -> T) -> Option<T> {
        interrupt::watch(interrupt::Rule::Steps, INLINE_STEPS_MAX, || work(&Budget::new(self.limits)))
    }
}

/// Describes each evaluation that has been running far longer than its deadline allows on an idle machine.
pub fn overdue() -> Vec<String> {
    pool::POOL.overdue(std::time::Instant::now())
}
