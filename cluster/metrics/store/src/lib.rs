//! The metrics store: a Raft group on the control nodes.
//!
//! Each batch of data points is one entry of the Raft log. Applying it stores the raw values, split by series into
//! [`layout::SHARDS`] shards. Each replica later compacts them into blocks of one series and one day ([`compaction`]), and
//! downsamples old blocks: minutes are retained for 15 days, 5 minutes for 63, hours for 455. Compaction changes only
//! the representation, so replicas need not coordinate it.
//!
//! This crate must not: know what a metric means, or compute more than counts, sums and bounds.
//!
//! Invariants: a batch is counted once, however often it is sent; an acknowledged value is readable until it expires or
//! the size limit evicts it; values may arrive in any order.
//!
//! Start reading at [`machine`], then [`read`].

mod block;
mod compaction;
mod epochs;
mod layout;
mod machine;
mod names;
mod numbers;
mod packed;
mod read;
mod service;

pub use block::fuzz_metric_block;
pub use layout::{FIVE_MINUTES_DAYS, HOURS_DAYS, MINUTES_DAYS, SECONDS_S};
pub use names::NamePage;
pub use read::{Point, Range};
pub use service::{MetricsService, SeriesMetrics};
