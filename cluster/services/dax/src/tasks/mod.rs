//! DAX's background tasks.

mod cache_tags;
mod collect_orphans;
mod poll_hosts;
mod report_faults;

pub use cache_tags::CacheTags;
pub use collect_orphans::CollectOrphans;
pub use poll_hosts::PollHosts;
pub use report_faults::ReportFaults;

use std::time::Duration;

const STORE_TIMEOUT: Duration = Duration::from_secs(5);
