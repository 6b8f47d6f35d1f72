//! Applies the faults in the host's file: a full disk and slow links.

use breakwater_types::node_faults::{NODE_FAULTS_FILE, NodeFaults};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;

static FILE: OnceLock<PathBuf> = OnceLock::new();

/// A damaged file doesn't keep the node from starting.
pub(crate) fn load(run_dir: &Path) {
    FILE.get_or_init(|| run_dir.join(NODE_FAULTS_FILE));
    if let Err(error) = reload() {
        tracing::warn!(error, "failed to read the injected faults, ignoring them");
    }
}

pub(crate) fn reload() -> Result<(), String> {
    let faults: NodeFaults = match FILE.get().map(std::fs::read) {
        Some(Ok(text)) => serde_json::from_slice(&text).map_err(|e| e.to_string())?,
        Some(Err(e)) if e.kind() != ErrorKind::NotFound => return Err(e.to_string()),
        _ => NodeFaults::default(),
    };
    if faults != NodeFaults::default() {
        tracing::warn!(faults.is_disk_full, slow_links = faults.delays_ms.len(), "applying injected faults");
    }
    breakwater_types::faults::set_disk_full(faults.is_disk_full);
    let delays = faults.delays_ms.into_iter().map(|(peer, ms)| (peer, Duration::from_millis(ms)));
    breakwater_net::set_delays(delays.collect());
    Ok(())
}
