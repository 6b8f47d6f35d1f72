//! Carries one of the proxy's connections, and applies the [`Faults`] to it.
//!
//! The proxy ends the instance's TCP connection, so its kernel would acknowledge whatever happens to the server. This
//! module makes the instance's side lose packets when the real path would.

use super::faults::Faults;
use super::sockets::{self, Descriptor};
use super::splice::{self, reset, reset_outside};
use breakwater_net::{DelayLine, Stream};
use parking_lot::Mutex;
use rustix::net::sockopt;
use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::net::SocketAddrV4;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::Instant;

/// The kernel has no event for a keepalive that arrives, or for a packet that is ignored.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// For each connection and direction.
const DELAYED_BYTES_MAX: usize = 256 << 10;
/// For each router. Older ones stay silent, but aren't reset when the mode is switched off.
const SILENT_SOCKETS_MAX: usize = 1_024;

#[derive(Clone, Copy)]
pub struct Path {
    pub destination: SocketAddrV4,
    /// The destination's entry in [`Faults::silenced_unix_ms`] when the connection was opened.
    pub silenced_unix_ms: Option<i64>,
    /// The server is a database, cache or load balancer in the instance's VPC.
    pub is_endpoint: bool,
    /// The server is an endpoint, a name or a public address, so the other side of the connection is one of our nodes.
    pub is_in_region: bool,
    pub has_nat_gateway: bool,
}

impl Path {
    fn is_silenced_by(&self, faults: &Faults) -> bool {
        faults.silences(self.destination, self.silenced_unix_ms)
    }
}

enum Ending {
    Closed,
    Failed,
    Silent,
    /// The NAT gateway has dropped the connection from its table.
    Expired,
}

/// What the connections of one router share.
#[derive(Default)]
pub struct Egress {
    faults: watch::Sender<Arc<Faults>>,
    silent_sockets: Mutex<VecDeque<SilentSocket>>,
}

struct SilentSocket {
    socket: TcpStream,
    /// The endpoint whose outage has silenced it. None if its server stopped responding for another reason.
    endpoint: Option<SocketAddrV4>,
}

impl Egress {
    pub fn faults(&self) -> Arc<Faults> {
        self.faults.borrow().clone()
    }

    /// Call this before the ruleset changes, so that the first connection after an outage doesn't count as part of it.
    pub fn prepare(&self, faults: &Faults) {
        // A connection can go silent only while the ruleset honours its mark.
        if self.faults.borrow().has_silence {
            self.publish(faults);
        }
    }

    /// Call this once the ruleset has changed. It resets the silent connections whose behaviour was switched off.
    pub fn apply(&self, faults: &Faults) {
        self.publish(faults);
        self.silent_sockets.lock().retain(|SilentSocket { socket, endpoint }| {
            let is_silent = faults.has_silence && endpoint.is_none_or(|to| faults.silenced_unix_ms.contains_key(&to));
            if !is_silent {
                // If this fails, the connection stays silent until the ruleset ignores its mark.
                let _ = sockets::unmark_silent(socket);
                reset(socket);
            }
            is_silent
        });
    }

    fn publish(&self, faults: &Faults) {
        if **self.faults.borrow() != *faults {
            self.faults.send_replace(Arc::new(faults.clone()));
        }
    }

    /// Returns when an outage of its endpoint silences the connection.
    pub async fn silenced(&self, path: Path) {
        // The sender outlives this borrow.
        let _ = self.faults.subscribe().wait_for(|faults| path.is_silenced_by(faults)).await;
    }

    /// The instance receives no further packet on this connection.
    pub fn silence(&self, path: Path, inside: TcpStream) {
        if let Err(error) = sockets::mark_silent(&inside) {
            tracing::warn!(%error, "failed to silence a connection, resetting it");
            return reset(inside);
        }
        // The router drops the packets from now on.
        sockets::set_silent(&inside, false);
        let endpoint = path.is_silenced_by(&self.faults()).then_some(path.destination);
        let mut silent = self.silent_sockets.lock();
        if silent.len() == SILENT_SOCKETS_MAX {
            silent.pop_front();
        }
        silent.push_back(SilentSocket { socket: inside, endpoint });
    }

    /// Copies in both directions until both have ended, or a fault ends the connection.
    pub async fn carry(&self, path: Path, mut inside: TcpStream, mut outside: Stream) {
        // SAFETY: The monitor is last used before either socket is closed.
        #[allow(unsafe_code)]
        let mut monitor = unsafe { Monitor::new(path, Descriptor::of(&inside), Descriptor::of(&outside)) };
        let delay_ms = AtomicU64::new(0);
        let ending = match splice::prepare(&inside) {
            Err(_) => Ending::Failed,
            Ok(()) => {
                let mut from_instance = Delayed { stream: &mut inside, delay_ms: &delay_ms, line: None };
                let mut from_server = Delayed { stream: &mut outside, delay_ms: &delay_ms, line: None };
                tokio::select! {
                    biased;
                    ending = monitor.run(self.faults.subscribe(), &delay_ms) => ending.unwrap_or(Ending::Failed),
                    copied = splice::copy(&mut from_instance, &mut from_server) => match copied {
                        Ok(()) => Ending::Closed,
                        Err(error) if error.kind() == ErrorKind::TimedOut && monitor.is_silent => Ending::Silent,
                        Err(_) => Ending::Failed,
                    },
                }
            }
        };
        if monitor.is_silent && !matches!(ending, Ending::Silent) {
            sockets::set_silent(&inside, false);
        }
        match ending {
            Ending::Closed => return,
            Ending::Failed => reset(inside),
            Ending::Silent => self.silence(path, inside),
            // Once the socket is gone, the kernel responds to the instance's next packet with a reset.
            Ending::Expired => {
                if let Err(error) = sockets::set_repair(&inside, true) {
                    tracing::warn!(%error, "failed to drop an idle connection silently, resetting it");
                }
                reset(inside);
            }
        }
        reset_outside(outside);
    }
}

struct Monitor {
    path: Path,
    inside: Descriptor,
    outside: Descriptor,
    is_probing: bool,
    /// The instance's side is silent because the server's is. That ends if the server responds again.
    is_silent: bool,
    /// While a NAT gateway's timeout applies: how much each side had sent, and since when that is unchanged.
    activity: Option<((u32, u64), Instant)>,
}

impl Monitor {
    fn new(path: Path, inside: Descriptor, outside: Descriptor) -> Monitor {
        Monitor { path, inside, outside, is_probing: false, is_silent: false, activity: None }
    }

    /// Without faults, it only waits for them to change.
    async fn run(&mut self, mut changes: watch::Receiver<Arc<Faults>>, delay_ms: &AtomicU64) -> io::Result<Ending> {
        loop {
            let faults = changes.borrow_and_update().clone();
            if self.path.is_silenced_by(&faults) {
                return Ok(Ending::Silent);
            }
            if self.has_expired(faults.nat_idle_timeout.filter(|_| self.path.has_nat_gateway))? {
                return Ok(Ending::Expired);
            }
            self.follow_server(faults.has_silence && self.path.is_in_region)?;
            let slowdown = faults.endpoint_slowdown.filter(|_| self.path.is_endpoint);
            delay_ms.store(slowdown.map_or(0, |slowdown| slowdown.delay.as_millis() as u64), Ordering::Relaxed);
            tokio::select! {
                changed = changes.changed() => changed.map_err(io::Error::other)?,
                () = tokio::time::sleep(POLL_INTERVAL), if self.is_probing || self.activity.is_some() => {}
            }
        }
    }

    fn follow_server(&mut self, should_probe: bool) -> io::Result<()> {
        if std::mem::replace(&mut self.is_probing, should_probe) != should_probe {
            sockets::set_probing(self.outside, should_probe)?;
        }
        let is_silent = should_probe && sockets::is_unresponsive(self.outside)?;
        if std::mem::replace(&mut self.is_silent, is_silent) != is_silent {
            sockets::set_silent(self.inside, is_silent);
        }
        Ok(())
    }

    fn has_expired(&mut self, idle_timeout: Option<Duration>) -> io::Result<bool> {
        if idle_timeout.is_some() != self.activity.is_some() {
            // The responses to the proxy's own keepalives would count as traffic.
            sockopt::set_socket_keepalive(self.inside, idle_timeout.is_none())?;
        }
        let Some(idle_timeout) = idle_timeout else {
            self.activity = None;
            return Ok(false);
        };
        let server = sockets::statistics(self.outside)?;
        // Segments include keepalives. In the region, they are the responses to our probes.
        let from_server = if self.path.is_in_region { server.tcpi_bytes_received } else { server.tcpi_segs_in.into() };
        let received = (sockets::statistics(self.inside)?.tcpi_segs_in, from_server);
        match self.activity {
            Some((previous, since)) if previous == received => Ok(since.elapsed() >= idle_timeout),
            _ => {
                self.activity = Some((received, Instant::now()));
                Ok(false)
            }
        }
    }
}

/// Delays what is read from a stream.
struct Delayed<'a, S> {
    stream: &'a mut S,
    delay_ms: &'a AtomicU64,
    line: Option<DelayLine>,
}

impl<S: AsyncRead + Unpin> AsyncRead for Delayed<'_, S> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let delay = Some(this.delay_ms.load(Ordering::Relaxed)).filter(|ms| *ms > 0).map(Duration::from_millis);
        if delay.is_none() && this.line.as_ref().is_none_or(DelayLine::is_empty) {
            return Pin::new(&mut *this.stream).poll_read(cx, buf);
        }
        this.line.get_or_insert_with(|| DelayLine::new(DELAYED_BYTES_MAX)).poll_read(&mut *this.stream, delay, cx, buf)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Delayed<'_, S> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.get_mut().stream).poll_write(cx, buf)
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.get_mut().stream).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.get_mut().stream).poll_shutdown(cx)
    }
}
