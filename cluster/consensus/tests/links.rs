//! Raft members connected by slow or broken links.

mod cluster;

use breakwater_consensus::Settings;
use cluster::{Cluster, until};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

/// An address on which nothing listens.
const NOWHERE: ([u8; 4], u16) = ([127, 0, 0, 1], 1);

/// Starts a proxy to `to` that limits each direction to `bytes_a_second`.
async fn slow(to: SocketAddr, bytes_a_second: usize) -> SocketAddr {
    async fn copy(mut from: impl AsyncReadExt + Unpin, mut into: impl AsyncWriteExt + Unpin, bytes_a_second: usize) {
        // Each chunk is 10 ms of the bandwidth.
        let mut buffer = vec![0; bytes_a_second / 100];
        while let Ok(count @ 1..) = from.read(&mut buffer).await {
            if into.write_all(&buffer[..count]).await.is_err() {
                return;
            }
            tokio::time::sleep(Duration::from_secs_f64(count as f64 / bytes_a_second as f64)).await;
        }
    }
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let Ok(server) = TcpStream::connect(to).await else { continue };
            let (client, server) = (client.into_split(), server.into_split());
            tokio::spawn(copy(client.0, server.1, bytes_a_second));
            tokio::spawn(copy(server.0, client.1, bytes_a_second));
        }
    });
    address
}

/// Sending the missing entries takes many heartbeat intervals.
#[tokio::test(flavor = "multi_thread")]
async fn a_returning_member_catches_up_over_a_slow_link() {
    const ENTRY_BYTES: usize = 500_000;
    const ENTRIES: usize = 24;
    let cluster = Cluster::new(3, Settings::default()).await;
    cluster.found(&[0, 1, 2]).await;
    cluster.put("first", b"1").await;
    let leader = cluster.leader().await;
    let offline = cluster.nodes.iter().position(|node| node.name != leader.name).unwrap();
    cluster.nodes[offline].stop().await;
    for n in 0..ENTRIES {
        cluster.put(&n.to_string(), &vec![b'x'; ENTRY_BYTES]).await;
    }
    let behind = slow(cluster.addresses[offline], 4_000_000).await;
    for node in cluster.nodes.iter().filter(|node| node.name != cluster.nodes[offline].name) {
        node.transport.set_address(&cluster.nodes[offline].name, behind);
    }
    cluster.nodes[offline].start(Default::default()).await;
    assert_eq!(cluster.converged(&[0, 1, 2]).await.len(), ENTRIES + 1);
    cluster.stop().await;
}

/// Cuts a member off from the others, in both directions.
fn cut(cluster: &Cluster, member: usize) {
    for other in (0..cluster.nodes.len()).filter(|other| *other != member) {
        cluster.nodes[member].transport.set_address(&cluster.nodes[other].name, NOWHERE.into());
        cluster.nodes[other].transport.set_address(&cluster.nodes[member].name, NOWHERE.into());
    }
}

async fn in_touch(cluster: &Cluster, member: usize, expected: bool) {
    until(&format!("member {member} is in touch: {expected}"), async || {
        (cluster.nodes[member].group()?.in_touch() == expected).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_is_cut_off_notices() {
    for rest_after_ms in [60_000, 300] {
        let cluster = Cluster::new(3, Settings { rest_after_ms, ..Settings::default() }).await;
        cluster.found(&[0, 1, 2]).await;
        cluster.put("a", b"1").await;
        if rest_after_ms == 300 {
            let rests = async || cluster.nodes.iter().all(|n| n.group().is_some_and(|g| !g.is_awake())).then_some(());
            until("rest", rests).await;
        }
        for member in 0..3 {
            in_touch(&cluster, member, true).await;
        }
        let leads = until("a leader", async || cluster.nodes.iter().position(|node| node.leads())).await;
        cut(&cluster, (leads + 1) % 3);
        in_touch(&cluster, (leads + 1) % 3, false).await;
        cut(&cluster, leads);
        in_touch(&cluster, leads, false).await;
        cluster.stop().await;
    }
}

/// Starts a proxy to `to` that delays responses by the current value of `delay_ms`.
async fn delayed(to: SocketAddr, delay_ms: Arc<AtomicU64>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let Ok(server) = TcpStream::connect(to).await else { continue };
            let ((mut from_client, mut to_client), (mut from_server, mut to_server)) =
                (client.into_split(), server.into_split());
            tokio::spawn(async move { tokio::io::copy(&mut from_client, &mut to_server).await });
            let (held, mut due) = tokio::sync::mpsc::unbounded_channel();
            let delay_ms = delay_ms.clone();
            tokio::spawn(async move {
                let mut buffer = vec![0; 16 << 10];
                while let Ok(count @ 1..) = from_server.read(&mut buffer).await {
                    let at = tokio::time::Instant::now() + Duration::from_millis(delay_ms.load(Ordering::Relaxed));
                    let _ = held.send((at, buffer[..count].to_vec()));
                }
            });
            tokio::spawn(async move {
                while let Some((at, bytes)) = due.recv().await {
                    tokio::time::sleep_until(at).await;
                    let _ = to_client.write_all(&bytes).await;
                }
            });
        }
    });
    address
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_with_slow_links_yields_to_a_replica_with_fast_ones() {
    let cluster = Cluster::new(3, Settings::default()).await;
    cluster.found(&[0, 1, 2]).await;
    let (leader, delay_ms) = (cluster.leader().await, Arc::new(AtomicU64::new(0)));
    for (node, address) in cluster.nodes.iter().zip(&cluster.addresses).filter(|(node, _)| node.name != leader.name) {
        leader.transport.set_address(&node.name, delayed(*address, delay_ms.clone()).await);
    }
    cluster.put("before", b"1").await;
    // Longer than the interval of heartbeats, and then longer than their timeout.
    for delay in [150, 450] {
        delay_ms.store(delay, Ordering::Relaxed);
        // The lease from before ends meanwhile.
        tokio::time::sleep(Duration::from_secs(1)).await;
        cluster.put(&delay.to_string(), b"1").await;
    }
    until("another leader", async || cluster.nodes.iter().find(|node| node.name != leader.name && node.leads())).await;
    cluster.put("after", b"1").await;
    cluster.stop().await;
}

async fn a_stopped_leader_is_replaced(round_trip_ms: u64) {
    let cluster = Cluster::new(3, Settings::default()).await;
    let delay_ms = Arc::new(AtomicU64::new(0));
    for (to, address) in cluster.nodes.iter().zip(&cluster.addresses) {
        let proxy = delayed(*address, delay_ms.clone()).await;
        cluster.nodes.iter().for_each(|from| from.transport.set_address(&to.name, proxy));
    }
    cluster.found(&[0, 1, 2]).await;
    cluster.put("fast", b"1").await;
    delay_ms.store(round_trip_ms, Ordering::Relaxed);
    cluster.put("slow", b"1").await;
    let leader = cluster.leader().await;
    let term = leader.group().unwrap().leader().term;
    // Longer than a leader waits before it looks for a successor.
    tokio::time::sleep(Duration::from_secs(5)).await;
    cluster.put("still slow", b"1").await;
    assert!(leader.leads() && leader.group().unwrap().leader().term == term, "no successor would do better");
    leader.stop().await;
    cluster.put("without the leader", b"1").await;
    leader.start(Default::default()).await;
    assert_eq!(cluster.converged(&[0, 1, 2]).await.len(), 4);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_is_kept_and_then_replaced_with_round_trips_of_260_ms() {
    a_stopped_leader_is_replaced(260).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_is_kept_and_then_replaced_with_round_trips_of_a_second() {
    a_stopped_leader_is_replaced(1_000).await;
}
