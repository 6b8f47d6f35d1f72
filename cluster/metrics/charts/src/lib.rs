//! Pictures of metrics, as part of a page and as PNG files, and what dashboards' widgets say of them.
//!
//! This crate must not: read metrics.

mod chart;
mod frame;
mod picture;
mod widget;

pub use chart::{Chart, Line};
pub use picture::{Theme, png};
pub use widget::{METRICS_MAX, hours, marks, period_s, queries};
