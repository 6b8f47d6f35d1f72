//! Keeps a front door's copy of the injected API faults current.

use breakwater_faults_contract::api::{ApiFaults, PREFIX};
use breakwater_meta::Mirror;
use breakwater_meta::records::from_stored;
use std::sync::Arc;

/// `mirror` has the keys under [`PREFIX`]. A record that can't be decoded has no effect.
pub fn follow(mirror: Arc<Mirror>) -> Arc<ApiFaults> {
    let faults = Arc::new(ApiFaults::default());
    let copy = faults.clone();
    tokio::spawn(async move {
        let mut changed = mirror.changed();
        loop {
            let entries = mirror.scan_prefix(PREFIX.as_bytes());
            copy.replace(entries.iter().filter_map(|entry| from_stored(&entry.value).ok()).collect());
            if changed.changed().await.is_err() {
                return;
            }
        }
    });
    faults
}
