//! Runs one task for each server of a host.

use breakwater_net::idle;
use std::collections::{BTreeSet, HashMap};
use std::future::Future;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;

/// A change to a record also triggers a scan.
const RESCAN_INTERVAL: Duration = Duration::from_secs(5);
/// The delay before a task that panicked is restarted.
const RESTART_DELAY: Duration = Duration::from_secs(1);

/// Keeps a task running for each desired key. Returns when this node is stopping and all tasks have finished.
/// Without tasks, the node is idle.
pub async fn supervise_all<K, F>(
    mut changed: watch::Receiver<u64>,
    mut stopping: watch::Receiver<bool>,
    desired: impl Fn() -> BTreeSet<K>,
    supervise: impl Fn(K) -> F,
) where
    K: Clone + Ord + Send + 'static,
    F: Future<Output = ()> + Send + 'static,
{
    let mut tasks = JoinSet::new();
    let mut running = BTreeSet::new();
    let mut keys = HashMap::new();
    while !*stopping.borrow() {
        for key in desired() {
            if running.insert(key.clone()) {
                keys.insert(tasks.spawn(supervise(key.clone())).id(), key);
            }
        }
        idle::set_node_idle(running.is_empty());
        tokio::select! {
            _ = changed.changed() => {}
            Some(finished) = tasks.join_next_with_id() => match finished {
                Ok((id, ())) => {
                    if let Some(key) = keys.remove(&id) {
                        running.remove(&key);
                    }
                }
                Err(e) => {
                    tracing::error!(error = %e, "a server's task failed, will restart it");
                    // The delay takes the place of the task, so that its key stays taken meanwhile.
                    if let Some(key) = keys.remove(&e.id()) {
                        keys.insert(tasks.spawn(tokio::time::sleep(RESTART_DELAY)).id(), key);
                    }
                }
            },
            _ = stopping.wait_for(|stopping| *stopping) => {}
            () = tokio::time::sleep(RESCAN_INTERVAL) => {}
        }
    }
    while tasks.join_next().await.is_some() {}
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicU32, Ordering};

    #[tokio::test]
    async fn a_task_that_panics_is_restarted() {
        let ((_changes, changed), (stop, stopping)) = (watch::channel(0), watch::channel(false));
        let starts = AtomicU32::new(0);
        let task = |_key| {
            let (is_first, stop) = (starts.fetch_add(1, Ordering::SeqCst) == 0, stop.clone());
            async move {
                assert!(!is_first, "the first start fails");
                stop.send_replace(true);
            }
        };
        let all = supervise_all(changed, stopping, || BTreeSet::from([1]), task);
        tokio::time::timeout(Duration::from_secs(60), all).await.unwrap();
        assert_eq!(starts.into_inner(), 2);
    }
}
