//! The background tasks of the control store's leader.

mod evaluate_alarms;
mod expire_history;

pub use evaluate_alarms::{EvaluateAlarms, latest_value};
pub use expire_history::ExpireHistory;
