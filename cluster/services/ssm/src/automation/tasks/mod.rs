//! Automation's background tasks.

mod expire_executions;
mod run_executions;

pub use expire_executions::ExpireExecutions;
pub use run_executions::RunExecutions;
