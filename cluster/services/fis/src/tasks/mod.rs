//! The leader's background work.

mod expire;
pub mod run;

pub use expire::ExpireExperiments;
pub use run::RunExperiments;
