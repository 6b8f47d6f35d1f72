//! Groups that wake after a rest.

mod cluster;

use breakwater_consensus::Settings;
use cluster::{Cluster, until};
use std::time::Duration;

const REST_AFTER_MS: u64 = 1_500;

/// Returns the cluster and the index of its leader, once the leases that were granted before the rest have ended.
async fn rested() -> (Cluster, usize) {
    let cluster = Cluster::new(3, Settings { rest_after_ms: REST_AFTER_MS, ..Settings::default() }).await;
    cluster.found(&[0, 1, 2]).await;
    cluster.put("a", b"1").await;
    wait_for_rest(&cluster).await;
    // A resting group sends nothing, so the end of its leases has no event to wait for.
    tokio::time::sleep(Duration::from_millis(3 * cluster.settings.election_ms_max)).await;
    let leader = until("a leader", async || cluster.nodes.iter().position(|node| node.leads())).await;
    (cluster, leader)
}

async fn wait_for_rest(cluster: &Cluster) {
    let rests = || cluster.nodes.iter().all(|node| node.group().is_some_and(|group| !group.is_awake()));
    until("rest", async || rests().then_some(())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_to_followers_wake_the_leader_without_an_election() {
    for followers in [1, 2] {
        let (cluster, leader) = rested().await;
        let group = |n: usize| cluster.nodes[n % 3].group().unwrap();
        let before = group(leader).leader();
        for follower in 1..=followers {
            assert!(group(leader + follower).lead().await.is_err());
        }
        wait_for_rest(&cluster).await;
        assert_eq!([0, 1, 2].map(|n| group(n).leader()), [before.clone(), before.clone(), before]);
        cluster.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn followers_elect_if_the_leaders_node_is_alive_without_its_replica() {
    let (cluster, leader) = rested().await;
    cluster.nodes[leader].stop().await;
    cluster.nodes[(leader + 1) % 3].group().unwrap().touch();
    cluster.put("b", b"2").await;
    assert_eq!(cluster.converged(&[(leader + 1) % 3, (leader + 2) % 3]).await.len(), 2);
    cluster.stop().await;
}
