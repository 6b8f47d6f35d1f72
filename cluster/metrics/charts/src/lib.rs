//! Renders metric charts as PNG, and converts dashboard widgets to metric queries.
//!
//! This crate must not: read metrics.

mod chart;
mod frame;
mod picture;
mod widget;

pub use chart::{Chart, Line};
pub use picture::{Theme, png};
pub use widget::{METRICS_MAX, hours, hours_before, marks, period_s, queries};
