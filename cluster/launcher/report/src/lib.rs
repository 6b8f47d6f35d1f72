//! Evaluates the requests that `breakwater rehearse` has recorded, and renders its reports. `docs/guides/rehearse.md`
//! describes both.
//!
//! This crate must not: do I/O, or read a clock.
//!
//! Invariants:
//! - A result depends only on a [`Recording`] and the [`Limits`]. Causes explain a result, and never change it.
//! - No report contains a control character other than a line break, or markup from its input.
//!
//! Start reading at [`Analysis`].

mod analysis;
mod causes;
mod chart;
mod html;
mod junit;
mod limits;
mod plain;
mod recording;
mod report;
mod scenario;
#[cfg(test)]
mod tests;
mod text;

pub use analysis::{Analysis, Progress};
pub use limits::{ErrorLimit, Limits};
pub use recording::{ErrorKind, Failure, Recording, Sample, Symptom};
pub use report::{Entry, Evaluation, Outcome, Report, Status};
pub use scenario::Scenario;
pub use text::{Secrets, count, printable, seconds};
