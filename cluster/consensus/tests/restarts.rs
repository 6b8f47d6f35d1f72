//! Replicas that start again after a power loss.

mod cluster;

use breakwater_consensus::Settings;
use breakwater_storage::{MemoryEngine, MemoryFaults};
use cluster::{Cluster, GROUP, Map, until};
use std::collections::BTreeMap;
use std::sync::Arc;

async fn single_replica(store: &MemoryEngine) -> Cluster {
    let cluster = Cluster::with_stores(Settings::default(), vec![Arc::new(store.clone())]).await;
    cluster.found(&[0]).await;
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn replayed_entries_survive_a_purge_and_a_second_power_loss() {
    let store = MemoryEngine::new(0);
    let cluster = single_replica(&store).await;
    let node = &cluster.nodes[0];
    // The log is shortened at 64 MiB, which it reaches only after the first restart.
    for (key, megabytes) in [("first", 60), ("second", 10)] {
        for _ in 0..megabytes {
            cluster.put(key, &vec![7; 1 << 20]).await;
        }
        until("a short log", async || (node.log_bytes() < 64 << 20).then_some(())).await;
        node.stop().await;
        store.crash_losing_all_unsynced();
        node.start(BTreeMap::new()).await;
    }
    cluster.leader().await;
    assert_eq!(Vec::from_iter(node.state().into_keys()), [b"first".to_vec(), b"second".to_vec()]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_fails_to_start_is_reported_until_it_starts() {
    let store = MemoryEngine::new(0);
    let cluster = single_replica(&store).await;
    let node = &cluster.nodes[0];
    let stopped = || Vec::from_iter(node.groups().statuses().iter().map(|status| status.stopped.is_some()));
    cluster.put("key", b"value").await;
    node.stop().await;
    store.set_faults(MemoryFaults { sync_fails: true, ..MemoryFaults::default() });
    assert!(node.groups().start(GROUP, Arc::new(Map), BTreeMap::new()).await.is_err());
    assert_eq!(stopped(), [true]);
    store.set_faults(MemoryFaults::default());
    node.start(BTreeMap::new()).await;
    assert_eq!(stopped(), [false]);
}
