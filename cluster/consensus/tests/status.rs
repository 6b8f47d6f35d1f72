//! Reading a replica's status while it handles writes.

mod cluster;

use breakwater_consensus::Settings;
use cluster::Cluster;
use std::sync::mpsc;
use std::time::Duration;

/// Regression test: a nested read of the replica's state waited for Raft's task, which waited for the outer read. The
/// runtime's threads then blocked one by one.
#[test]
fn reading_status_never_deadlocks_a_replica() {
    const WRITES: usize = 1_500;
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(4).enable_all().build().unwrap();
    let (done, ended) = mpsc::channel();
    runtime.spawn(async move {
        let cluster = Cluster::new(1, Settings::default()).await;
        cluster.found(&[0]).await;
        cluster.put("first", b"1").await;
        let group = cluster.nodes[0].group().unwrap();
        for _ in 0..2 {
            let group = std::sync::Arc::downgrade(&group);
            std::thread::spawn(move || {
                while let Some(group) = group.upgrade() {
                    assert_eq!(group.status().stopped, None);
                    assert!(group.in_touch());
                }
            });
        }
        for n in 0..WRITES {
            cluster.put(&n.to_string(), b"1").await;
        }
        let _ = done.send(());
    });
    let outcome = ended.recv_timeout(Duration::from_secs(60));
    // A normal shutdown would wait for ever if threads are deadlocked.
    runtime.shutdown_background();
    assert!(outcome.is_ok(), "the replica is deadlocked");
}
