//! S3's background tasks.

mod access_logs;
mod garbage_collection;
mod lifecycle;
mod replication;
mod restores;
#[cfg(test)]
mod tests;

pub use access_logs::DeliverAccessLogs;
pub use garbage_collection::CollectGarbage;
pub use lifecycle::ApplyLifecycleRules;
pub use replication::ReplicateObjects;
pub use restores::AdvanceRestores;

use breakwater_meta::{Entry, MetaClient, MetaError, RangeRequest};
use std::time::Duration;
use tokio::time::Instant;

const STORE_TIMEOUT: Duration = Duration::from_secs(10);

/// Reads the next page of a range and advances the range. Returns None at its end.
async fn next_page(meta: &MetaClient, range: &mut RangeRequest) -> Result<Option<Vec<Entry>>, MetaError> {
    if range.start >= range.end {
        return Ok(None);
    }
    let page = meta.range(range.clone(), Instant::now() + STORE_TIMEOUT).await?;
    range.start = match page.entries.last() {
        Some(last) if page.more => [&last.key[..], &[0]].concat(),
        _ => range.end.clone(),
    };
    Ok(Some(page.entries))
}
