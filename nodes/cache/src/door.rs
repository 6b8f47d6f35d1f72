//! The way of clients to a server.
//!
//! Invariant: no request reaches a server, and no answer its client, while the server's leave is over. A primary that was paused finds
//! out before it acknowledges anything.
//!
//! Redis is given its clients' connections. It checks a lease ([`Leased`]) before each read and write. For all other clients, bytes are
//! copied here.

use crate::server::{dial, engine};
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
use tokio::sync::{Semaphore, watch};
use tokio::time::Instant;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

const BUFFER_BYTES: usize = 32 << 10;
const HANDSHAKE: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(50);
/// How long a client waits while no server may take its connection.
const WAIT: Duration = Duration::from_secs(5);

/// Of a clock that also goes on while the machine is suspended.
pub fn now_ms() -> u64 {
    let now = clock_gettime(ClockId::Boottime);
    now.tv_sec as u64 * 1_000 + now.tv_nsec as u64 / 1_000_000
}

/// The leave of a server in one generation. Once closed it stays so.
pub struct Gate {
    until_ms: AtomicU64,
    is_closed: AtomicBool,
    closed: watch::Sender<bool>,
    /// The lease in which the server reads it.
    leased: OnceLock<Weak<Leased>>,
}

/// The lease of a server that has its clients' connections: until when it may use them.
pub struct Leased {
    lease: Lease,
    /// The current gate. Locked while the lease is written.
    gate: Mutex<Option<Arc<Gate>>>,
}

impl Leased {
    pub fn create(path: &Path) -> std::io::Result<Arc<Leased>> {
        Ok(Arc::new(Leased { lease: Lease::create(path)?, gate: Mutex::new(None) }))
    }

    /// The lease follows this gate from now on.
    fn follow(self: &Arc<Self>, gate: &Arc<Gate>) {
        let mut known = self.gate.lock();
        *known = Some(gate.clone());
        // A gate belongs to one server.
        let _ = gate.leased.set(Arc::downgrade(self));
        self.write(gate);
    }

    fn write(&self, gate: &Gate) {
        let until_ms = if gate.is_closed() { 0 } else { gate.until_ms.load(Ordering::SeqCst) };
        if let Err(e) = self.lease.extend(until_ms) {
            tracing::error!(error = %e, "a cache's lease can't be written: its clients are disconnected when it ends");
        }
    }
}

impl Gate {
    pub fn open() -> Arc<Gate> {
        Arc::new(Gate {
            until_ms: AtomicU64::new(u64::MAX),
            is_closed: AtomicBool::new(false),
            closed: watch::Sender::new(false),
            leased: OnceLock::new(),
        })
    }

    fn publish(&self) {
        let Some(leased) = self.leased.get().and_then(Weak::upgrade) else { return };
        let known = leased.gate.lock();
        if known.as_ref().is_some_and(|known| std::ptr::eq(&**known, self)) {
            leased.write(self);
        }
    }

    pub fn allow_until(&self, ms: u64) {
        self.until_ms.store(ms, Ordering::SeqCst);
        self.publish();
    }

    /// Ends its connections.
    pub fn close(&self) {
        self.is_closed.store(true, Ordering::SeqCst);
        self.publish();
        self.closed.send_replace(true);
    }

    pub fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::SeqCst)
    }

    pub fn is_open(&self) -> bool {
        !self.is_closed.load(Ordering::SeqCst) && now_ms() < self.until_ms.load(Ordering::SeqCst)
    }

    pub async fn ended(&self) {
        // The sender lives as long as this.
        let _ = self.closed.subscribe().wait_for(|closed| *closed).await;
    }
}

/// What clients of a member go through.
pub struct Door {
    /// None while the server takes nobody.
    pub gate: watch::Sender<Option<Arc<Gate>>>,
    /// The folder of the server, and its socket there.
    pub folder: PathBuf,
    pub socket: &'static str,
    pub tls: Option<Arc<Credentials>>,
    /// None for a server that doesn't take connections which others have accepted.
    pub leased: Option<Arc<Leased>>,
}

impl Door {
    /// Lets clients in, or nobody any more. Connections through the previous gate end first.
    pub fn change(&self, gate: Option<Arc<Gate>>) {
        let is_same = match (&*self.gate.borrow(), &gate) {
            (Some(known), Some(new)) => Arc::ptr_eq(known, new),
            (None, None) => true,
            _ => false,
        };
        if is_same {
            return;
        }
        if let Some(former) = self.gate.send_replace(None) {
            former.close();
        }
        if let (Some(leased), Some(gate)) = (&self.leased, &gate) {
            leased.follow(gate);
        }
        self.gate.send_replace(gate);
    }

    /// Takes connections until it is dropped.
    pub async fn serve(self: Arc<Self>, listener: Listener, connections_max: usize) {
        let places = Arc::new(Semaphore::new(connections_max));
        let entrance = Entrance::new(listener);
        loop {
            let Ok(place) = places.clone().acquire_owned().await else { return };
            match entrance.next().await {
                Ok((client, lifeline)) => {
                    let (door, address) = (self.clone(), entrance.address);
                    tokio::spawn(async move {
                        door.pass(client, address).await;
                        drop((place, lifeline));
                    });
                }
                Err(e) => {
                    tracing::warn!(error = %e, "can't accept connections");
                    tokio::time::sleep(PAUSE).await;
                }
            }
        }
    }

    async fn gate(&self) -> Option<Arc<Gate>> {
        let mut known = self.gate.subscribe();
        let until = Instant::now() + WAIT;
        while Instant::now() < until {
            if let Some(gate) = known.borrow_and_update().clone().filter(|gate| gate.is_open()) {
                return Some(gate);
            }
            let _ = tokio::time::timeout(PAUSE, known.changed()).await;
        }
        None
    }

    /// A connection to the server, when that takes clients.
    pub async fn server(&self) -> Option<(Arc<Gate>, UnixStream)> {
        let gate = self.gate().await?;
        Some((gate, dial(&self.folder, self.socket).await.ok()?))
    }

    pub async fn secured(&self, client: Stream) -> Option<TlsStream<Stream>> {
        let tls = self.tls.as_ref()?.front_server().ok()?;
        tokio::time::timeout(HANDSHAKE, TlsAcceptor::from(tls).accept(client)).await.ok()?.ok()
    }

    async fn pass(&self, client: Stream, address: Option<SocketAddr>) {
        let Some(gate) = self.gate().await else { return };
        let Some(client) = self.hand_over(client, address, &gate).await else { return };
        let Ok(server) = dial(&self.folder, self.socket).await else { return };
        if self.tls.is_none() {
            return copy_both(client, server, &gate).await;
        }
        if let Some(client) = self.secured(client).await {
            copy_both(client, server, &gate).await;
        }
    }

    /// Gives the client to the server, until either ends the connection or the gate closes. It comes back where the server takes none,
    /// and where it is to be decrypted here.
    async fn hand_over(&self, client: Stream, address: Option<SocketAddr>, gate: &Gate) -> Option<Stream> {
        let (None, Some(_), Some(address)) = (&self.tls, &self.leased, address) else { return Some(client) };
        let source = client.peer_addr().ok()?;
        let mut given = match send_connection(&engine(address), client.into_tcp().ok()?).await {
            Ok(given) => given,
            Err((_, client)) => return Stream::from_tcp(client).ok(),
        };
        tokio::select! {
            () = given.closed() => {}
            () = gate.ended() => given.close(),
            () = cuts().cut_off(source.ip()) => given.close(),
        }
        None
    }
}

/// Where connections come in: from clients, and from nodes of this host that have accepted them.
struct Entrance {
    listener: Listener,
    address: Option<SocketAddr>,
    taker: Option<ConnectionReceiver>,
}

impl Entrance {
    fn new(listener: Listener) -> Entrance {
        let address = listener.local_addr().ok();
        let taker = address.and_then(|address| {
            let bound = ConnectionReceiver::bind(&breakwater_handover::name(address));
            bound
                .inspect_err(
                    |e| tracing::warn!(%address, error = %e, "connections can't be handed over, only forwarded"),
                )
                .ok()
        });
        Entrance { listener, address, taker }
    }

    /// The next one. Its giver learns of its end when what comes with it is dropped.
    async fn next(&self) -> std::io::Result<(Stream, Option<OwnedFd>)> {
        let taken = async {
            match &self.taker {
                Some(taker) => taker.recv().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            accepted = self.listener.accept() => accepted.map(|(client, _)| (client, None)),
            taken = taken => {
                let taken = taken?;
                Ok((Stream::from_tcp(taken.client)?, Some(taken.lifeline)))
            }
        }
    }
}

/// Until both have ended, or the gate has closed.
pub async fn copy_both(client: impl AsyncRead + AsyncWrite, server: impl AsyncRead + AsyncWrite, gate: &Gate) {
    let (from_client, to_client) = tokio::io::split(client);
    let (from_server, to_server) = tokio::io::split(server);
    tokio::select! {
        () = gate.ended() => {}
        _ = async { tokio::try_join!(copy(from_client, to_server, gate), copy(from_server, to_client, gate)) } => {}
    }
}

async fn copy(from: impl AsyncRead, to: impl AsyncWrite, gate: &Gate) -> std::io::Result<()> {
    tokio::pin!(from, to);
    let mut buffer = vec![0; BUFFER_BYTES];
    loop {
        let bytes = from.read(&mut buffer).await?;
        if bytes == 0 {
            return to.shutdown().await;
        }
        if !gate.is_open() {
            return Err(std::io::ErrorKind::ConnectionAborted.into());
        }
        to.write_all(&buffer[..bytes]).await?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lease_is_that_of_the_newest_gate() {
        let file = std::env::temp_dir().join(format!("breakwater-lease-{}", std::process::id()));
        let until = || u64::from_ne_bytes(std::fs::read(&file).unwrap()[..8].try_into().unwrap());
        let leased = Some(Leased::create(&file).unwrap());
        let gate = watch::Sender::new(None);
        let door = Door { gate, folder: PathBuf::new(), socket: "", tls: None, leased };
        let (first, second) = (Gate::open(), Gate::open());
        assert_eq!(until(), 0);
        door.change(Some(first.clone()));
        first.allow_until(5);
        assert_eq!(until(), 5);
        door.change(Some(second.clone()));
        assert_eq!(until(), u64::MAX);
        first.allow_until(7);
        first.close();
        assert_eq!(until(), u64::MAX, "the first gate doesn't count any more");
        second.close();
        assert_eq!(until(), 0);
        std::fs::remove_file(&file).unwrap();
    }

    #[tokio::test]
    async fn nothing_passes_after_the_leave() {
        let (mut client, here) = tokio::io::duplex(100);
        let (there, mut server) = tokio::io::duplex(100);
        let gate = Gate::open();
        let passing = tokio::spawn({
            let gate = gate.clone();
            async move { copy_both(here, there, &gate).await }
        });
        let mut heard = [0; 2];
        client.write_all(b"hi").await.unwrap();
        server.read_exact(&mut heard).await.unwrap();
        // The server has done it, and may not say so any more.
        gate.allow_until(now_ms());
        server.write_all(b"ok").await.unwrap();
        assert_eq!(client.read(&mut heard).await.unwrap(), 0);
        passing.await.unwrap();
        gate.close();
        gate.allow_until(u64::MAX);
        assert!(!gate.is_open(), "closed is closed");
    }
}
