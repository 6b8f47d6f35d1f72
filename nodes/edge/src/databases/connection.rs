//! One client's connection, from its acceptance to its close or its silence.

use super::probes::Probes;
use super::proxy::{self, CopySettings};
use super::route::{Fate, Origin, Route};
use super::{ATTEMPT_TIMEOUT, RETRY_DELAY};
use crate::handover::{Outcome, hand_over, supervise};
use crate::silence;
use breakwater_handover::SentConnection;
use breakwater_net::Stream;
use breakwater_outages::{Admission, Slowness};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::os::fd::{AsFd, AsRawFd, RawFd};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio::time::Instant;

/// How long a client waits for a server to accept its connection. Outside rehearsal mode, a failover takes less.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(15);

/// How a client is connected to its server.
enum Link {
    HandedOver(SentConnection),
    Proxied(Stream, Stream),
}

/// Makes one attempt to connect the client, and returns its connection on failure.
async fn try_connect(to: SocketAddr, mut client: TcpStream, needs_proxy: bool) -> Result<Link, TcpStream> {
    if !needs_proxy {
        client = match hand_over(to, client).await {
            Ok(sent) => return Ok(Link::HandedOver(sent)),
            Err(client) => client,
        };
    }
    let Ok(Ok(server)) = tokio::time::timeout(ATTEMPT_TIMEOUT, breakwater_net::connect(to)).await else {
        return Err(client);
    };
    let copy = client.try_clone().and_then(Stream::from_tcp);
    copy.map(|client| Link::Proxied(client, server)).map_err(|_| client)
}

/// Returns the client's connection after the timeout, or as soon as an outage begins.
async fn connect(
    route: &mut watch::Receiver<Route>,
    mut client: TcpStream,
) -> Result<(Link, IpAddr, Origin), TcpStream> {
    let until = Instant::now() + FAILOVER_TIMEOUT;
    while Instant::now() < until && route.has_changed().is_ok() {
        let current = route.borrow_and_update().clone();
        if current.admission() != Admission::Accept {
            break;
        }
        if let Some(to) = current.target() {
            client = match try_connect(to, client, current.needs_proxy()).await {
                Ok(link) => return Ok((link, to.ip(), current.origin())),
                Err(client) => client,
            };
        }
        let _ = tokio::time::timeout(RETRY_DELAY, route.changed()).await;
    }
    Err(client)
}

/// Whether the client has closed or reset its side.
#[allow(unsafe_code)]
fn has_left(socket: RawFd) -> bool {
    let mut request = libc::pollfd { fd: socket, events: libc::POLLRDHUP, revents: 0 };
    // SAFETY: the pointer is to one `pollfd`, and an invalid descriptor is reported in it.
    unsafe { libc::poll(&raw mut request, 1, 0) > 0 }
}

/// A client that has reached its server.
struct Client {
    /// The caller keeps it open.
    socket: RawFd,
    is_muted: bool,
    route: watch::Receiver<Route>,
    origin: Origin,
}

impl Client {
    fn mute(&mut self, is_muted: bool) {
        if std::mem::replace(&mut self.is_muted, is_muted) != is_muted {
            silence::mute(self.socket, is_muted);
        }
    }

    /// Returns when the route ends the connection. `apply` gets each route, and returns false to close the connection.
    async fn follow_route(&mut self, apply: impl Fn(&Route) -> bool) -> Fate {
        loop {
            let fate = {
                let route = self.route.borrow_and_update();
                match route.fate(self.origin) {
                    Fate::Open if !apply(&route) => Fate::Closed,
                    fate => fate,
                }
            };
            match fate {
                Fate::Closed | Fate::Silent => return fate,
                // The previous primary gets no further requests, unless it turns out to have become a replica.
                Fate::Open | Fate::Undecided => self.mute(fate == Fate::Undecided),
            }
            if self.route.changed().await.is_err() {
                return Fate::Closed;
            }
        }
    }

    /// Decides whether the client may learn that the server's side has ended. Until then, the connection is silent.
    async fn after_server_closed(&mut self, host: IpAddr, probes: &Probes) -> Fate {
        if !self.route.borrow().faults().withholds_close || has_left(self.socket) {
            return Fate::Closed;
        }
        self.mute(true);
        let mut confirmation = std::pin::pin!(probes.confirm_alive(host));
        let mut is_alive = false;
        let deadline = Instant::now() + silence::SILENCE_MAX;
        loop {
            let route = self.route.borrow_and_update().clone();
            let faults = route.faults();
            match route.fate(self.origin) {
                fate @ (Fate::Closed | Fate::Silent) => return fate,
                _ if !faults.withholds_close => return Fate::Closed,
                Fate::Open if is_alive && !faults.expects_silence && !faults.is_pending => return Fate::Closed,
                Fate::Open | Fate::Undecided => {}
            }
            tokio::select! {
                () = &mut confirmation, if !is_alive => is_alive = true,
                changed = self.route.changed() => if changed.is_err() { return Fate::Closed },
                () = tokio::time::sleep_until(deadline) => return Fate::Closed,
            }
        }
    }

    /// Afterwards the caller closes the socket. A silent connection doesn't count towards the limit of open ones.
    async fn finish(mut self, fate: Fate, permit: OwnedSemaphorePermit) {
        drop(permit);
        if fate != Fate::Silent {
            return self.mute(false);
        }
        let end = async { drop(self.route.wait_for(|route| route.faults().silenced_unix_ms == 0).await) };
        silence::hold(self.socket, end).await;
    }
}

pub async fn forward(client: Stream, permit: OwnedSemaphorePermit, mut route: watch::Receiver<Route>, probes: &Probes) {
    let (Ok(source), Ok(client)) = (client.peer_addr(), client.into_tcp()) else { return };
    let (link, host, origin) = match connect(&mut route, client).await {
        Ok(connected) => connected,
        Err(client) => {
            drop(permit);
            // It was accepted just before the listener was muted.
            if route.borrow().admission() == Admission::Drop {
                let end = async { drop(route.wait_for(|route| route.admission() != Admission::Drop).await) };
                silence::hold(client.as_raw_fd(), end).await;
            }
            return;
        }
    };
    match link {
        // It may have been opened before rehearsal mode was switched on. This node's descriptor keeps it open when its
        // server is killed, so it can go silent too. It can't be delayed, so a slow zone makes its client reconnect.
        Link::HandedOver(mut sent) => {
            let mut client = Client { socket: sent.as_fd().as_raw_fd(), is_muted: false, route, origin };
            let is_fast = |route: &Route| route.slowness(source.ip(), host) == Slowness::default();
            let by_route = tokio::select! {
                outcome = supervise(&mut sent, source.ip(), host, std::future::pending()) => match outcome {
                    Outcome::Cut => return,
                    Outcome::Ended | Outcome::Returned(_) => None,
                },
                fate = client.follow_route(is_fast) => Some(fate),
            };
            let fate = match by_route {
                Some(fate) => fate,
                None => client.after_server_closed(host, probes).await,
            };
            client.finish(fate, permit).await;
            // A server that is paused or cut off still has its own descriptor.
            if by_route.is_some() || fate == Fate::Silent {
                sent.close();
            }
        }
        Link::Proxied(mut stream, mut server) => {
            let mut client = Client { socket: stream.as_fd().as_raw_fd(), is_muted: false, route, origin };
            let settings = CopySettings::default();
            let apply = |route: &Route| {
                settings.set(route.slowness(source.ip(), host), route.faults().withholds_close);
                true
            };
            let by_route = tokio::select! {
                // The settings must be current before any data is copied.
                biased;
                fate = client.follow_route(apply) => Some(fate),
                () = proxy::copy(&mut stream, &mut server, &settings) => None,
            };
            drop(server);
            let fate = match by_route {
                Some(fate) => fate,
                None => client.after_server_closed(host, probes).await,
            };
            client.finish(fate, permit).await;
        }
    }
}
