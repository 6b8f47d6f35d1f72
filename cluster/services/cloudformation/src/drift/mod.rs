//! Drift detection: compares resources with the properties that their template sets.
//!
//! [`reading`] reads a resource as its type describes, [`differences`] compares it, and [`check`] combines the
//! two. Results are [`records`] of their own, so a detection never writes the stack's record.

mod check;
mod differences;
mod documents;
pub mod operations;
pub mod reading;
pub mod records;
mod task;

pub use task::DetectDrift;
