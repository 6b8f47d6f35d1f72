//! Finds the instances that have lost a volume. Their processes still exist, but can't read or write it.

use super::blocking;
use super::plan::Observed;
use crate::host::Host;
use crate::volumes;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub async fn run(host: Arc<Host>) {
    let mut previous = BTreeSet::new();
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let polled = host.clone();
        let current = blocking(move || Ok(volumes::failed_boots(&polled))).await.unwrap_or_default();
        // One poll alone may have read a device just before it was closed.
        for (id, init_pid) in current.intersection(&previous) {
            let Some(handle) = host.instances.handles.lock().get(id).cloned() else { continue };
            // At a shutdown, the processes that serve the volumes exit one by one.
            if !matches!(*handle.observed.borrow(), Observed::Up(_)) {
                continue;
            }
            if handle.failed_boot.lock().replace(*init_pid) != Some(*init_pid) {
                tracing::warn!(instance = id, "a process that serves a volume has died, restarting the instance");
                handle.wake.notify_one();
            }
        }
        previous = current;
    }
}
