//! Stores whose writes stall, as they do when compaction falls behind.

mod cluster;

use breakwater_consensus::Settings;
use breakwater_storage::{Batch, Direction, Engine, KeyRange, MemoryEngine, Scan, SnapshotView, StorageError};
use bytes::Bytes;
use cluster::{Cluster, until};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

struct Stalling {
    inner: MemoryEngine,
    stalled: Arc<AtomicBool>,
}

impl Engine for Stalling {
    fn write(&self, batch: &Batch) -> Result<(), StorageError> {
        while self.stalled.load(Ordering::SeqCst) {
            std::thread::sleep(Duration::from_millis(1));
        }
        self.inner.write(batch)
    }
    fn is_congested(&self) -> bool {
        self.stalled.load(Ordering::SeqCst)
    }
    fn sync(&self) -> Result<(), StorageError> {
        self.inner.sync()
    }
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        self.inner.get(key)
    }
    fn scan(&self, range: KeyRange, direction: Direction) -> Result<Scan, StorageError> {
        self.inner.scan(range, direction)
    }
    fn delete_range(&self, range: KeyRange) -> Result<(), StorageError> {
        self.inner.delete_range(range)
    }
    fn snapshot(&self) -> Result<Box<dyn SnapshotView>, StorageError> {
        self.inner.snapshot()
    }
    fn name(&self) -> &'static str {
        self.inner.name()
    }
    fn disk_bytes(&self) -> Result<u64, StorageError> {
        self.inner.disk_bytes()
    }
}

fn stores(size: u64) -> (Vec<Arc<dyn Engine>>, Vec<Arc<AtomicBool>>) {
    let stalled: Vec<Arc<AtomicBool>> = (0..size).map(|_| Arc::default()).collect();
    let stores = stalled.iter().zip(0..).map(|(stalled, seed)| {
        Arc::new(Stalling { inner: MemoryEngine::new(seed), stalled: stalled.clone() }) as Arc<dyn Engine>
    });
    (stores.collect(), stalled)
}

/// Regression test: Raft and the state machine deadlocked, each waiting for space in the other's queue.
#[tokio::test(flavor = "multi_thread")]
async fn a_replica_catches_up_after_its_store_stalled_over_a_thousand_entries() {
    const ENTRIES: usize = 1_000;
    let (stores, stalled) = stores(3);
    // Frequent ticks fill the queue of notifications within seconds.
    let cluster =
        Cluster::with_stores(Settings { heartbeat_ms: 2, heartbeat_timeout_ms: 2, ..Settings::default() }, stores)
            .await;
    cluster.found(&[0, 1, 2]).await;
    cluster.put("first", b"1").await;
    let leader = cluster.leader().await;
    let slow = cluster.nodes.iter().position(|node| node.name != leader.name).unwrap();
    stalled[slow].store(true, Ordering::SeqCst);
    // Sequential writes reach the state machine as separate commands.
    for n in 0..ENTRIES {
        cluster.put(&n.to_string(), b"x").await;
    }
    // Wait until both queues are full.
    tokio::time::sleep(Duration::from_secs(5)).await;
    stalled[slow].store(false, Ordering::SeqCst);
    assert_eq!(cluster.converged(&[0, 1, 2]).await.len(), ENTRIES + 1);
    cluster.stop().await;
}

/// The runtime has one worker thread, so a write that blocked it would stop every other task.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn other_tasks_go_on_while_a_write_waits_for_the_store() {
    let (stores, stalled) = stores(1);
    let cluster = Cluster::with_stores(Settings::default(), stores).await;
    cluster.found(&[0]).await;
    cluster.put("first", b"1").await;
    let ticks = Arc::new(AtomicUsize::new(0));
    let ticking = {
        let ticks = ticks.clone();
        tokio::spawn(async move {
            loop {
                ticks.fetch_add(1, Ordering::SeqCst);
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        })
    };
    stalled[0].store(true, Ordering::SeqCst);
    // This needs its own thread, because the runtime's worker may be blocked.
    let released = {
        let (stalled, ticks) = (stalled[0].clone(), ticks.clone());
        std::thread::spawn(move || {
            std::thread::sleep(Duration::from_millis(500));
            let before = ticks.load(Ordering::SeqCst);
            let deadline = Instant::now() + Duration::from_secs(20);
            while ticks.load(Ordering::SeqCst) - before <= 5 && Instant::now() < deadline {
                std::thread::sleep(Duration::from_millis(10));
            }
            let after = ticks.load(Ordering::SeqCst);
            stalled.store(false, Ordering::SeqCst);
            after - before
        })
    };
    cluster.put("second", b"2").await;
    until("the end of the stall", async || released.is_finished().then_some(())).await;
    assert!(released.join().unwrap() > 5, "nothing else ran while the write waited");
    ticking.abort();
    cluster.stop().await;
}
