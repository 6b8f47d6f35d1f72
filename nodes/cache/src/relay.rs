//! Delays what a primary sends to its replicas, in rehearsal mode.
//!
//! The relay runs on the primary's host, so the writes that it holds are lost with that host, as those in Redis's own
//! buffers would be. It passes TLS through. The replicas' acknowledgements are true, so `WAIT` keeps its meaning.

use breakwater_net::Listener;
use bytes::{Bytes, BytesMut};
use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::Instant;

const CONNECTIONS_MAX: usize = 32;
const BUFFER_BYTES: usize = 64 << 10;
/// Beyond this the oldest data is sent early. Slowing the stream instead would make Redis drop the replica.
const HELD_BYTES_MAX: usize = 16 << 20;
/// A new connection isn't delayed for this long, because its handshake takes several round trips.
const HANDSHAKE_TIME: Duration = Duration::from_millis(300);
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Dropping it closes its connections, and discards what they hold.
pub struct Relay {
    delay: watch::Sender<Duration>,
    /// The last generation in which the member has stepped down.
    stepped_down: AtomicU64,
    task: JoinHandle<()>,
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Relay {
    /// Connects the replicas that `listener` accepts to `server`, without a delay at first.
    pub fn start(listener: Listener, server: SocketAddr) -> Relay {
        let (delay, receiver) = watch::channel(Duration::ZERO);
        Relay { delay, stepped_down: AtomicU64::new(0), task: tokio::spawn(serve(listener, server, receiver)) }
    }

    /// Sets the delay of a primary, unless it has stepped down in this generation.
    pub fn set_delay(&self, generation: u64, delay: Duration) {
        self.delay.send_if_modified(|current| {
            generation > self.stepped_down.load(Ordering::SeqCst) && std::mem::replace(current, delay) != delay
        });
    }

    /// Sends all that is held, and removes the delay.
    pub fn flush(&self) {
        self.delay.send_if_modified(|current| !std::mem::take(current).is_zero());
    }

    /// Flushes for the rest of a generation, so that the successor receives every write.
    pub fn step_down(&self, generation: u64) {
        self.stepped_down.fetch_max(generation, Ordering::SeqCst);
        self.flush();
    }
}

async fn serve(listener: Listener, server: SocketAddr, delay: watch::Receiver<Duration>) {
    let mut connections = JoinSet::new();
    loop {
        let accepted = listener.accept().await;
        while connections.try_join_next().is_some() {}
        match accepted {
            Ok(_) if connections.len() >= CONNECTIONS_MAX => {}
            Ok((replica, _)) => {
                let delay = delay.clone();
                // After an error the replica reconnects.
                connections.spawn(async move { relay(replica, breakwater_net::connect(server).await?, delay).await });
            }
            Err(error) => {
                tracing::warn!(%error, "failed to accept a replica's connection, will retry");
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
    }
}

async fn relay(
    replica: impl AsyncRead + AsyncWrite,
    server: impl AsyncRead + AsyncWrite,
    delay: watch::Receiver<Duration>,
) -> io::Result<()> {
    let (mut from_replica, to_replica) = tokio::io::split(replica);
    let (from_server, mut to_server) = tokio::io::split(server);
    let acknowledge = async {
        // A failed write to a server that has exited must not end the flush of its last writes.
        let _ = tokio::io::copy(&mut from_replica, &mut to_server).await;
        let _ = to_server.shutdown().await;
        std::future::pending().await
    };
    tokio::select! {
        result = copy_delayed(from_server, to_replica, delay) => result,
        result = acknowledge => result,
    }
}

/// When the source ends, the data that isn't due is lost.
async fn copy_delayed(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    mut delay: watch::Receiver<Duration>,
) -> io::Result<()> {
    let handshake_end = Instant::now() + HANDSHAKE_TIME;
    let mut buffer = BytesMut::with_capacity(BUFFER_BYTES);
    let mut held: VecDeque<(Instant, Bytes)> = VecDeque::new();
    let mut held_bytes = 0;
    let mut has_ended = false;
    loop {
        let current = *delay.borrow_and_update();
        let due = |received: Instant| if received < handshake_end { received } else { received + current };
        while let Some((received, data)) = held.front()
            && (due(*received) <= Instant::now() || held_bytes > HELD_BYTES_MAX)
        {
            to.write_all(data).await?;
            held_bytes -= data.len();
            held.pop_front();
        }
        if has_ended {
            return to.shutdown().await;
        }
        let next_due = held.front().map(|(received, _)| due(*received));
        tokio::select! {
            read = from.read_buf(&mut buffer) => {
                has_ended = read.unwrap_or(0) == 0;
                held_bytes += buffer.len();
                held.push_back((Instant::now(), Bytes::copy_from_slice(&buffer)));
                buffer.clear();
            }
            () = tokio::time::sleep_until(next_due.unwrap_or(handshake_end)), if next_due.is_some() => {}
            changed = delay.changed() => has_ended = changed.is_err(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use breakwater_net::Stream;

    const FOREVER: Duration = Duration::from_secs(3_600);

    /// Returns a relay of generation 1 that is past the handshake, with the primary's and the replica's connections.
    async fn connected(delay: Duration) -> (Relay, Stream, Stream) {
        let bind = || Listener::bind(([127, 0, 0, 1], 0).into());
        let server = bind().await.unwrap();
        let listener = bind().await.unwrap();
        let address = listener.local_addr().unwrap();
        let relay = Relay::start(listener, server.local_addr().unwrap());
        let mut replica = breakwater_net::connect(address).await.unwrap();
        let (mut primary, _) = server.accept().await.unwrap();
        primary.write_all(b"h").await.unwrap();
        replica.read_u8().await.unwrap();
        tokio::time::sleep(HANDSHAKE_TIME).await;
        relay.set_delay(1, delay);
        (relay, primary, replica)
    }

    async fn rest(mut replica: Stream) -> Vec<u8> {
        let mut received = Vec::new();
        replica.read_to_end(&mut received).await.unwrap();
        received
    }

    #[tokio::test]
    async fn writes_arrive_late() {
        let delay = Duration::from_millis(100);
        let (_relay, mut primary, mut replica) = connected(delay).await;
        let sent_at = Instant::now();
        primary.write_all(b"a").await.unwrap();
        assert_eq!(replica.read_u8().await.unwrap(), b'a');
        assert!(sent_at.elapsed() >= delay);
    }

    #[tokio::test]
    async fn a_crash_loses_what_is_held() {
        let (_relay, mut primary, replica) = connected(FOREVER).await;
        primary.write_all(b"lost").await.unwrap();
        drop(primary);
        assert_eq!(rest(replica).await, b"");
    }

    #[tokio::test]
    async fn a_primary_that_steps_down_loses_nothing() {
        let (relay, mut primary, replica) = connected(FOREVER).await;
        primary.write_all(b"before ").await.unwrap();
        relay.step_down(1);
        relay.set_delay(1, FOREVER);
        primary.write_all(b"after").await.unwrap();
        drop(primary);
        assert_eq!(rest(replica).await, b"before after");
    }

    #[tokio::test]
    async fn a_burst_shortens_the_lag_instead_of_filling_memory() {
        let (_relay, mut primary, replica) = connected(FOREVER).await;
        let send = async move { primary.write_all(&vec![0; 2 * HELD_BYTES_MAX]).await.unwrap() };
        let ((), received) = tokio::join!(send, rest(replica));
        assert!(received.len() >= HELD_BYTES_MAX);
    }
}
