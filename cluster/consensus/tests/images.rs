//! Images of replicas: a pause, a restore on other nodes, and the way back from a lost majority.

mod cluster;

use breakwater_consensus::{Groups, Image, Settings};
use cluster::{Cluster, GROUP, put, until};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::task::spawn_blocking;

async fn image(groups: Arc<Groups>) -> Image {
    spawn_blocking(move || groups.images().unwrap().pop().unwrap()).await.unwrap()
}

async fn cluster_with(keys: &[&str]) -> Cluster {
    let cluster = Cluster::new(3, Settings::default()).await;
    cluster.found(&[0, 1, 2]).await;
    for key in keys {
        cluster.put(key, b"value").await;
    }
    cluster.converged(&[0, 1, 2]).await;
    cluster
}

async fn keys(cluster: &Cluster) -> Vec<String> {
    cluster.converged(&[0, 1, 2]).await.into_keys().map(|key| String::from_utf8(key).unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_image_of_a_paused_follower_restores_what_it_has_not_applied() {
    let source = cluster_with(&["applied"]).await;
    let leader = source.leader().await;
    let follower = source.nodes.iter().find(|node| node.name != leader.name).unwrap().clone();
    let paused = follower.groups().pause().await;
    source.put("logged", b"value").await;
    let end = image(leader.groups()).await.last_entry();
    let copy =
        until("the entry", async || Some(image(follower.groups()).await).filter(|it| it.last_entry() >= end)).await;
    assert_eq!(follower.state().len(), 1);
    drop(paused);
    source.put("too late", b"value").await;
    let mut bytes = Vec::new();
    copy.write(&mut bytes).unwrap();
    source.stop().await;

    let target = Cluster::new(3, Settings::default()).await;
    for node in &target.nodes {
        let (groups, bytes) = (node.groups(), bytes.clone());
        let import_twice = move || {
            assert!(groups.import(GROUP, groups.me(), &mut &bytes[..bytes.len() - 1]).is_err());
            (0..2).for_each(|_| groups.import(GROUP, groups.me(), &mut &bytes[..]).unwrap());
        };
        spawn_blocking(import_twice).await.unwrap();
        node.start(BTreeMap::new()).await;
    }
    target.put("new", b"value").await;
    target.wipe(0).await;
    target.settle(&[0, 1, 2]).await;
    assert_eq!(keys(&target).await, ["applied", "logged", "new"]);
    target.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sole_survivor_loses_only_what_it_missed_and_gets_two_new_peers() {
    let cluster = cluster_with(&["before"]).await;
    cluster.nodes[0].stop().await;
    cluster.put("missed", b"value").await;
    cluster.wipe(1).await;
    cluster.wipe(2).await;
    let groups = cluster.nodes[0].groups();
    let survivor = image(groups.clone()).await;
    assert_eq!(survivor.voters()[0].len(), 3);
    spawn_blocking(move || groups.force_sole_voter(&survivor, vec![put("forced", b"value")]).unwrap()).await.unwrap();
    assert_eq!(image(cluster.nodes[0].groups()).await.voters(), [cluster.members(&[0])]);
    cluster.nodes[0].start(BTreeMap::new()).await;
    cluster.settle(&[0, 1, 2]).await;
    cluster.put("new", b"value").await;
    assert_eq!(keys(&cluster).await, ["before", "forced", "new"]);
    cluster.stop().await;
}
