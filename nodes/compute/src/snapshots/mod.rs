//! Uploads and restores snapshots.

use crate::host::Host;
use anyhow::Result;
use breakwater_compute_contract::volumes::Volume;
use std::path::Path;
use std::sync::Arc;

/// Uploads the pending snapshots of this host until the node stops.
pub async fn run(_host: Arc<Host>) -> Result<()> {
    std::future::pending().await
}

/// Writes a snapshot into `image`, an existing file of the volume's size that is all holes. An error that has a
/// retryable `Failure` in its chain is worth retrying.
pub async fn restore(_host: &Arc<Host>, _volume: &Volume, _snapshot_id: &str, _image: &Path) -> Result<()> {
    todo!()
}
