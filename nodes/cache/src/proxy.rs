//! Connects clients to a server, behind a write fence.
//!
//! Invariant: no request reaches a server, and no response reaches a client, after the server's lease has expired. A
//! primary that was paused notices this before it acknowledges anything.
//!
//! Unencrypted connections are handed over to Redis, which checks a [`LeaseFile`] before each read and write. All other
//! connections are proxied here.

use crate::limits::ServerLimit;
use crate::server::{dial, receiver_name};
use breakwater_handover::{ConnectionReceiver, Lease, send_connection};
use breakwater_identity::Credentials;
use breakwater_net::{Listener, Stream, cuts};
use parking_lot::Mutex;
use rustix::time::{ClockId, clock_gettime};
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

const BUFFER_BYTES: usize = 32 << 10;
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// How long a client waits for the server to become available.
const SERVER_WAIT_TIMEOUT: Duration = Duration::from_secs(5);

/// Reads the boot clock, which keeps running while the machine is suspended.
pub fn now_ms() -> u64 {
    let now = clock_gettime(ClockId::Boottime);
    now.tv_sec as u64 * 1_000 + now.tv_nsec as u64 / 1_000_000
}

/// The write fence of a server in one generation. It is open until its lease expires or it is closed. Closing is final.
pub struct Fence {
    until_ms: AtomicU64,
    /// Unless it is zero, this is the deadline, whatever a renewal sets.
    pinned_ms: AtomicU64,
    is_closed: AtomicBool,
    is_abandoned: AtomicBool,
    closed: watch::Sender<bool>,
    /// The file from which the server reads the deadline.
    lease_file: OnceLock<Weak<LeaseFile>>,
}

/// Publishes a fence's deadline to a server that holds its clients' connections itself.
pub struct LeaseFile {
    lease: Lease,
    /// The current fence. It is locked while the file is written.
    fence: Mutex<Option<Arc<Fence>>>,
}

impl LeaseFile {
    pub fn create(path: &Path) -> std::io::Result<Arc<LeaseFile>> {
        Ok(Arc::new(LeaseFile { lease: Lease::create(path)?, fence: Mutex::new(None) }))
    }

    /// Publishes this fence's deadline from now on.
    fn attach(self: &Arc<Self>, fence: &Arc<Fence>) {
        let mut current = self.fence.lock();
        *current = Some(fence.clone());
        // A fence belongs to one server, so the file is set only once.
        let _ = fence.lease_file.set(Arc::downgrade(self));
        self.write(fence);
    }

    fn write(&self, fence: &Fence) {
        let until_ms = if fence.is_closed() { 0 } else { fence.deadline_ms() };
        if let Err(e) = self.lease.extend(until_ms) {
            tracing::error!(error = %e, "failed to write lease file, clients will be disconnected when the lease expires");
        }
    }
}

impl Fence {
    pub fn open() -> Arc<Fence> {
        Arc::new(Fence {
            until_ms: AtomicU64::new(u64::MAX),
            pinned_ms: AtomicU64::new(0),
            is_closed: AtomicBool::new(false),
            is_abandoned: AtomicBool::new(false),
            closed: watch::Sender::new(false),
            lease_file: OnceLock::new(),
        })
    }

    fn publish(&self) {
        let Some(lease_file) = self.lease_file.get().and_then(Weak::upgrade) else { return };
        let current = lease_file.fence.lock();
        if current.as_ref().is_some_and(|current| std::ptr::eq(&**current, self)) {
            lease_file.write(self);
        }
    }

    pub fn allow_until(&self, ms: u64) {
        self.until_ms.store(ms, Ordering::SeqCst);
        self.publish();
    }

    /// Makes the fence independent of its lease. The server must not execute writes any more.
    pub fn pin_deadline(&self, ms: u64) {
        self.pinned_ms.store(ms, Ordering::SeqCst);
        self.publish();
    }

    pub fn is_pinned(&self) -> bool {
        self.pinned_ms.load(Ordering::SeqCst) != 0
    }

    fn deadline_ms(&self) -> u64 {
        match self.pinned_ms.load(Ordering::SeqCst) {
            0 => self.until_ms.load(Ordering::SeqCst),
            pinned_ms => pinned_ms,
        }
    }

    /// Closes the fence of a server that is about to be killed, without shutting down connections that the edge holds too.
    pub fn abandon(&self) {
        self.is_abandoned.store(true, Ordering::SeqCst);
        self.close();
    }

    /// Closes the fence permanently, and with it its connections.
    pub fn close(&self) {
        self.is_closed.store(true, Ordering::SeqCst);
        self.publish();
        self.closed.send_replace(true);
    }

    pub fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::SeqCst)
    }

    pub fn is_open(&self) -> bool {
        !self.is_closed.load(Ordering::SeqCst) && now_ms() < self.deadline_ms()
    }

    pub async fn closed(&self) {
        // The sender lives as long as the fence.
        let _ = self.closed.subscribe().wait_for(|closed| *closed).await;
    }
}

/// The proxy in front of one member's server.
pub struct Proxy {
    /// None while the server accepts no clients.
    pub fence: watch::Sender<Option<Arc<Fence>>>,
    /// The folder of the server, and its socket there.
    pub folder: PathBuf,
    pub socket: &'static str,
    pub tls: Option<Arc<Credentials>>,
    /// None for a server that can't receive handed-over connections.
    pub lease_file: Option<Arc<LeaseFile>>,
}

impl Proxy {
    /// Replaces the fence; None blocks all clients. Connections behind the previous fence are closed first.
    pub fn set_fence(&self, fence: Option<Arc<Fence>>) {
        let is_same = match (&*self.fence.borrow(), &fence) {
            (Some(current), Some(new)) => Arc::ptr_eq(current, new),
            (None, None) => true,
            _ => false,
        };
        if is_same {
            return;
        }
        if let Some(previous) = self.fence.send_replace(None) {
            previous.close();
        }
        if let (Some(lease_file), Some(fence)) = (&self.lease_file, &fence) {
            lease_file.attach(fence);
        }
        self.fence.send_replace(fence);
    }

    /// Accepts connections until the future is dropped.
    pub async fn serve(self: Arc<Self>, listener: Listener, limit: ServerLimit) {
        let address = listener.local_addr().ok();
        accept_clients(listener, limit, |client| {
            let proxy = self.clone();
            async move { proxy.serve_client(client, address).await }
        })
        .await;
    }

    async fn wait_for_open_fence(&self) -> Option<Arc<Fence>> {
        let mut current = self.fence.subscribe();
        let deadline = Instant::now() + SERVER_WAIT_TIMEOUT;
        while Instant::now() < deadline {
            if let Some(fence) = current.borrow_and_update().clone().filter(|fence| fence.is_open()) {
                return Some(fence);
            }
            let _ = tokio::time::timeout(RETRY_DELAY, current.changed()).await;
        }
        None
    }

    /// Connects to the server once it accepts clients.
    pub async fn server(&self) -> Option<(Arc<Fence>, UnixStream)> {
        let fence = self.wait_for_open_fence().await?;
        Some((fence, self.connect().await?))
    }

    /// Connects to the server's socket. Unlike TCP, a Unix socket fails immediately while its backlog is full, as in a
    /// burst of new clients.
    async fn connect(&self) -> Option<UnixStream> {
        let deadline = Instant::now() + SERVER_WAIT_TIMEOUT;
        loop {
            match dial(&self.folder, self.socket).await {
                Err(e) if e.kind() == std::io::ErrorKind::WouldBlock && Instant::now() < deadline => {
                    tokio::time::sleep(RETRY_DELAY).await
                }
                result => return result.ok(),
            }
        }
    }

    pub async fn accept_tls(&self, client: Stream) -> Option<TlsStream<Stream>> {
        let tls = self.tls.as_ref()?.front_server().ok()?;
        tokio::time::timeout(HANDSHAKE_TIMEOUT, TlsAcceptor::from(tls).accept(client)).await.ok()?.ok()
    }

    async fn serve_client(&self, client: Stream, address: Option<SocketAddr>) {
        let Some(fence) = self.wait_for_open_fence().await else { return };
        let Some(client) = self.hand_over(client, address, &fence).await else { return };
        let Some(server) = self.connect().await else { return };
        if self.tls.is_none() {
            return copy_both(client, server, &fence).await;
        }
        if let Some(client) = self.accept_tls(client).await {
            copy_both(client, server, &fence).await;
        }
    }

    /// Hands the connection over to the server, and waits until either side or the fence closes it. Returns the
    /// connection if it must be proxied instead, because it uses TLS or the server can't receive it.
    async fn hand_over(&self, client: Stream, address: Option<SocketAddr>, fence: &Fence) -> Option<Stream> {
        let (None, Some(_), Some(address)) = (&self.tls, &self.lease_file, address) else { return Some(client) };
        let source = client.peer_addr().ok()?;
        let mut sent = match send_connection(&receiver_name(address), client.into_tcp().ok()?).await {
            Ok(sent) => sent,
            Err((_, client)) => return Stream::from_tcp(client).ok(),
        };
        tokio::select! {
            () = sent.closed() => {}
            () = fence.closed() => if !fence.is_abandoned.load(Ordering::SeqCst) { sent.close() },
            () = cuts().cut_off(source.ip()) => sent.close(),
        }
        None
    }
}

/// Runs `serve` in a task for each client, until the future is dropped.
pub async fn accept_clients<F>(listener: Listener, limit: ServerLimit, serve: impl Fn(Stream) -> F)
where
    F: Future<Output = ()> + Send + 'static,
{
    let acceptor = Acceptor::new(listener);
    while let Some(permits) = limit.acquire().await {
        match acceptor.next().await {
            Ok((client, lifeline)) => {
                let serving = serve(client);
                tokio::spawn(async move {
                    serving.await;
                    drop((permits, lifeline));
                });
            }
            Err(e) => {
                tracing::warn!(error = %e, "failed to accept connection, will retry");
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
    }
}

/// Accepts connections from clients, and receives those that other nodes on this host hand over.
struct Acceptor {
    listener: Listener,
    receiver: Option<ConnectionReceiver>,
}

impl Acceptor {
    fn new(listener: Listener) -> Acceptor {
        let address = listener.local_addr().ok();
        let receiver = address.and_then(|address| {
            let bound = ConnectionReceiver::bind(&breakwater_handover::name(address));
            bound
                .inspect_err(
                    |e| tracing::warn!(%address, error = %e, "failed to bind handover socket, connections will be proxied"),
                )
                .ok()
        });
        Acceptor { listener, receiver }
    }

    /// Returns the next connection, with its lifeline if it was handed over. Dropping the lifeline notifies the sender.
    async fn next(&self) -> std::io::Result<(Stream, Option<OwnedFd>)> {
        let received = async {
            match &self.receiver {
                Some(receiver) => receiver.recv().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            accepted = self.listener.accept() => accepted.map(|(client, _)| (client, None)),
            received = received => {
                let received = received?;
                Ok((Stream::from_tcp(received.client)?, Some(received.lifeline)))
            }
        }
    }
}

/// Copies in both directions until both are finished or the fence closes.
pub async fn copy_both(client: impl AsyncRead + AsyncWrite, server: impl AsyncRead + AsyncWrite, fence: &Fence) {
    let (from_client, to_client) = tokio::io::split(client);
    let (from_server, to_server) = tokio::io::split(server);
    tokio::select! {
        // An abandoned connection must not be shut down at the end of its server's stream.
        biased;
        () = fence.closed() => {}
        _ = async { tokio::try_join!(copy(from_client, to_server, fence), copy(from_server, to_client, fence)) } => {}
    }
}

async fn copy(from: impl AsyncRead, to: impl AsyncWrite, fence: &Fence) -> std::io::Result<()> {
    tokio::pin!(from, to);
    let mut buffer = vec![0; BUFFER_BYTES];
    loop {
        let bytes = from.read(&mut buffer).await?;
        if bytes == 0 {
            return to.shutdown().await;
        }
        if !fence.is_open() {
            return Err(std::io::ErrorKind::ConnectionAborted.into());
        }
        to.write_all(&buffer[..bytes]).await?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lease_file_follows_the_newest_fence() {
        let file = std::env::temp_dir().join(format!("breakwater-lease-{}", std::process::id()));
        let deadline = || u64::from_ne_bytes(std::fs::read(&file).unwrap()[..8].try_into().unwrap());
        let lease_file = Some(LeaseFile::create(&file).unwrap());
        let fence = watch::Sender::new(None);
        let proxy = Proxy { fence, folder: PathBuf::new(), socket: "", tls: None, lease_file };
        let (first, second) = (Fence::open(), Fence::open());
        assert_eq!(deadline(), 0);
        proxy.set_fence(Some(first.clone()));
        first.allow_until(5);
        assert_eq!(deadline(), 5);
        proxy.set_fence(Some(second.clone()));
        assert_eq!(deadline(), u64::MAX);
        first.allow_until(7);
        first.close();
        assert_eq!(deadline(), u64::MAX, "the first fence no longer has any effect");
        second.close();
        assert_eq!(deadline(), 0);
        std::fs::remove_file(&file).unwrap();
    }

    #[test]
    fn a_late_renewal_changes_no_pinned_deadline() {
        let fence = Fence::open();
        fence.pin_deadline(now_ms());
        fence.allow_until(u64::MAX);
        assert!(!fence.is_open());
        fence.pin_deadline(u64::MAX);
        fence.allow_until(now_ms());
        assert!(fence.is_open());
    }

    #[tokio::test]
    async fn nothing_is_copied_after_the_lease_expires() {
        let (mut client, proxy_to_client) = tokio::io::duplex(100);
        let (proxy_to_server, mut server) = tokio::io::duplex(100);
        let fence = Fence::open();
        let copying = tokio::spawn({
            let fence = fence.clone();
            async move { copy_both(proxy_to_client, proxy_to_server, &fence).await }
        });
        let mut received = [0; 2];
        client.write_all(b"hi").await.unwrap();
        server.read_exact(&mut received).await.unwrap();
        // The server has executed the command, but may no longer acknowledge it.
        fence.allow_until(now_ms());
        server.write_all(b"ok").await.unwrap();
        assert_eq!(client.read(&mut received).await.unwrap(), 0);
        copying.await.unwrap();
        fence.close();
        fence.allow_until(u64::MAX);
        assert!(!fence.is_open(), "closing is final");
    }
}
