//! Where measured values are kept: a Raft group among the control nodes.
//!
//! A parcel of values is one entry of the group's log. Applying it stores the values as they came, cut into [`layout::SHARDS`] parts by
//! series. Later each replica folds them by itself into blocks of one series and one day ([`fold`]), and old blocks into coarser ones:
//! by minute for 15 days, by 5 minutes for 63, by hour for 455. Folding changes how values lie and not what they are, so replicas need
//! not do it at the same time.
//!
//! This crate must not: know what a metric means, or compute more than counts, sums and bounds.
//!
//! Invariants: a parcel counts once, however often it was sent; a value that was acknowledged is read until its time is over or the
//! bytes that may be kept are used up; values may come in any order.
//!
//! Start reading at [`machine`], then [`read`].

mod block;
mod fold;
mod layout;
mod machine;
mod names;
mod numbers;
mod packed;
mod read;
mod service;

pub use layout::{FIVE_MINUTES_DAYS, HOURS_DAYS, MINUTES_DAYS, SECONDS_S};
pub use names::NamePage;
pub use read::{Point, Range};
pub use service::{MetricsService, SeriesMetrics};
