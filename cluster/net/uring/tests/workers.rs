//! Ordinary sockets as clients of connections on io_uring.

use breakwater_uring::{Stream, Workers};
use futures::future::join_all;
use rand::rngs::StdRng;
use rand::{Rng, RngCore, SeedableRng};
use std::io::ErrorKind;
use std::net::{Ipv4Addr, TcpListener};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::oneshot;
use tokio::time::timeout;

/// Far more than the kernel buffers for a connection.
const FLOOD_BYTES: usize = 256 << 20;

async fn with_workers(test: impl AsyncFnOnce(&Workers)) {
    if let Err(e) =
        io_uring::IoUring::<io_uring::squeue::Entry>::builder().setup_single_issuer().setup_defer_taskrun().build(1)
    {
        assert!(Workers::start(1).await.is_err());
        return eprintln!("skipped: io_uring is unavailable: {e}");
    }
    let workers = Workers::start(1).await.unwrap();
    let run = async {
        test(&workers).await;
        workers.stop().await;
    };
    timeout(Duration::from_secs(120), run).await.expect("the test hangs");
}

async fn connect<F: Future<Output = ()> + 'static>(
    workers: &Workers,
    serve: impl FnOnce(Stream) -> F + Send + 'static,
) -> TcpStream {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    workers.spawn(listener.accept().unwrap().0, serve);
    client
}

async fn echo(stream: Stream) {
    let (mut from, mut to) = tokio::io::split(stream);
    let _ = tokio::io::copy(&mut from, &mut to).await;
    let _ = to.shutdown().await;
}

async fn assert_echoes(mut client: TcpStream, seed: u64, bytes_max: usize) {
    let mut random = StdRng::seed_from_u64(seed);
    let (mut sent, mut received) = (vec![0; random.random_range(1..=bytes_max)], Vec::new());
    random.fill_bytes(&mut sent);
    let (mut from, mut to) = client.split();
    let write = async {
        for part in sent.chunks(random.random_range(100..200_000)) {
            to.write_all(part).await?;
        }
        to.shutdown().await
    };
    tokio::try_join!(write, from.read_to_end(&mut received)).unwrap();
    assert!(received == sent, "seed {seed}");
}

/// Writes without reading until the server takes no more. Returns how many bytes that were.
async fn flood(client: &mut TcpStream) -> usize {
    let (part, mut sent) = (vec![7; 1 << 16], 0);
    while let Ok(written) = timeout(Duration::from_millis(300), client.write(&part)).await {
        sent += written.unwrap();
        assert!(sent < FLOOD_BYTES, "the server buffers without a bound");
    }
    sent
}

#[tokio::test]
async fn more_connections_than_buffers_get_their_own_bytes_in_order() {
    with_workers(async |workers| {
        // The second round reuses the ids of the first.
        for round in [0..400, 400..800] {
            let mut checks = Vec::new();
            for seed in round {
                checks.push(assert_echoes(connect(workers, echo).await, seed, 800_000));
            }
            join_all(checks).await;
        }
    })
    .await;
}

#[tokio::test]
async fn client_that_does_not_read_is_held_back_alone_and_loses_nothing() {
    with_workers(async |workers| {
        let mut client = connect(workers, echo).await;
        let sent = flood(&mut client).await;
        assert_echoes(connect(workers, echo).await, 1, 100_000).await;
        client.shutdown().await.unwrap();
        assert_eq!(client.read_to_end(&mut Vec::new()).await.unwrap(), sent);
    })
    .await;
}

#[tokio::test]
async fn reset_fails_a_blocked_write() {
    with_workers(async |workers| {
        let (report, outcome) = oneshot::channel();
        let serve = async |mut stream: Stream| drop(report.send(stream.write_all(&vec![0; FLOOD_BYTES]).await));
        let mut client = connect(workers, serve).await;
        client.read_u8().await.unwrap();
        drop(client);
        let error = outcome.await.unwrap().unwrap_err();
        assert!(matches!(error.kind(), ErrorKind::ConnectionReset | ErrorKind::BrokenPipe), "{error}");
    })
    .await;
}

#[tokio::test]
async fn tokio_tasks_and_timers_wake_a_worker() {
    with_workers(async |workers| {
        let serve = async |mut stream: Stream| {
            let mut count = 0;
            for _ in 0..10_000 {
                count += tokio::spawn(async { 1 }).await.unwrap();
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
            stream.write_u32(count).await.unwrap();
            stream.shutdown().await.unwrap();
        };
        assert_eq!(connect(workers, serve).await.read_u32().await.unwrap(), 10_000);
    })
    .await;
}

#[tokio::test]
async fn panic_closes_only_its_own_connection() {
    with_workers(async |workers| {
        let other = connect(workers, echo).await;
        let mut client = connect(workers, async |_stream| panic!("on purpose")).await;
        assert_eq!(client.read(&mut [0]).await.unwrap(), 0);
        assert_echoes(other, 1, 100).await;
    })
    .await;
}

#[tokio::test]
async fn stop_closes_idle_and_blocked_connections() {
    with_workers(async |workers| {
        let (mut idle, mut blocked) = (connect(workers, echo).await, connect(workers, echo).await);
        flood(&mut blocked).await;
        assert!(workers.are_running());
        workers.stop().await;
        assert!(!workers.are_running());
        assert_eq!(idle.read(&mut [0]).await.unwrap(), 0);
        assert!(blocked.write_all(&vec![0; FLOOD_BYTES]).await.is_err());
    })
    .await;
}
