//! Ends a client's connection when its load balancer's node is lost. It is closed, or goes silent in rehearsal mode.

use super::hosts::{Host, Hosts};
use super::{ATTEMPT_TIMEOUT, Connection, connect_to_node, copy, socket_path};
use crate::silence;
use breakwater_balancer_contract::routes::{NodeSockets, RouteTarget};
use breakwater_handover::Offer;
use breakwater_net::{Stream, cuts};
use std::io::{self, ErrorKind};
use std::net::{Shutdown, SocketAddr};
use std::os::fd::{AsFd, AsRawFd};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::{Notify, OwnedSemaphorePermit, watch};

const RECOVERY_INTERVAL: Duration = Duration::from_millis(500);

/// The node that a connection was forwarded to.
pub struct NodeLink<'a> {
    pub hosts: &'a Hosts,
    pub host: Arc<Host>,
    pub balancer_id: &'a str,
    pub sockets: NodeSockets,
    pub target: &'a watch::Receiver<RouteTarget>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Loss {
    Dead,
    Unreachable,
}

fn goes_silent(target: &RouteTarget) -> bool {
    matches!(target, RouteTarget::Balancer { goes_silent: true, .. })
}

impl NodeLink<'_> {
    /// Lets a node on this machine serve the client itself. Returns the client if it has to be proxied, as it has in
    /// rehearsal mode: only a proxy can withhold data.
    pub async fn hand_over(&self, client: Stream, source: SocketAddr, port: u16) -> io::Result<Option<Stream>> {
        if self.sockets.port.is_some() || goes_silent(&self.target.borrow()) || !cuts().allows(self.host.address) {
            return Ok(Some(client));
        }
        let path = socket_path(&self.sockets, NodeSockets::HANDOVER_FILE);
        let Ok(offer) = path.and_then(|(_directory, path)| Offer::send(&path, client.as_fd(), port)) else {
            return Ok(Some(client));
        };
        let client = client.into_tcp()?;
        let mut target = self.target.clone();
        let loss = tokio::select! {
            is_served = offer.served() => match is_served {
                false => return Stream::from_tcp(client).map(Some),
                true => None,
            },
            () = self.host.lost() => Some(Loss::Unreachable),
            () = cuts().cut_off(source.ip()) => Some(Loss::Unreachable),
            () = cuts().cut_off(self.host.address) => Some(Loss::Unreachable),
            true = async { target.wait_for(|target| self.is_isolated(target)).await.is_ok() } => Some(Loss::Unreachable),
        };
        // The mode may have been switched on meanwhile.
        let is_rehearsing = goes_silent(&self.target.borrow());
        let loss = if is_rehearsing && loss.is_none() { self.probe().await } else { loss };
        let Some(loss) = loss else { return Ok(None) };
        if is_rehearsing {
            silence::hold(client.as_raw_fd(), self.end_of_silence(loss)).await;
        }
        client.shutdown(Shutdown::Both)?;
        Err(ErrorKind::HostUnreachable.into())
    }

    pub async fn forward(
        &self,
        mut client: Stream,
        node: impl Connection,
        permit: OwnedSemaphorePermit,
    ) -> io::Result<()> {
        let has_ended = Notify::new();
        let may_end = AtomicBool::new(false);
        let loss = {
            let mut node = WithheldEnd { node, target: self.target, has_ended: &has_ended, may_end: &may_end };
            let mut copying = pin!(copy(&mut client, &mut node));
            let mut target = self.target.clone();
            let confirmed = async {
                has_ended.notified().await;
                self.probe().await
            };
            let loss = tokio::select! {
                copied = &mut copying => return copied,
                loss = confirmed => loss,
                () = self.host.lost() => Some(Loss::Unreachable),
                true = async { target.wait_for(|target| self.is_isolated(target)).await.is_ok() } => Some(Loss::Unreachable),
            };
            match loss {
                Some(loss) => loss,
                None => {
                    may_end.store(true, Ordering::Relaxed);
                    return copying.await;
                }
            }
        };
        if goes_silent(&self.target.borrow()) {
            drop(permit);
            silence::hold(client.as_fd().as_raw_fd(), self.end_of_silence(loss)).await;
        }
        Err(ErrorKind::HostUnreachable.into())
    }

    fn is_isolated(&self, target: &RouteTarget) -> bool {
        matches!(target, RouteTarget::Balancer { id, isolated_hosts, .. }
            if id == self.balancer_id && isolated_hosts.contains(&self.host.address))
    }

    /// Finds out why the node has closed the connection. None if it is alive.
    async fn probe(&self) -> Option<Loss> {
        match self.hosts.is_running(&self.host).await {
            Ok(true) => None,
            Err(_) => Some(Loss::Unreachable),
            // HAProxy keeps running while its compute-node restarts.
            Ok(false) => {
                let connecting = connect_to_node(self.host.address, &self.sockets, &[]);
                (!matches!(tokio::time::timeout(ATTEMPT_TIMEOUT, connecting).await, Ok(Ok(_)))).then_some(Loss::Dead)
            }
        }
    }

    /// At AWS another node replaces a dead one, so its connections never get a reset.
    async fn end_of_silence(&self, loss: Loss) {
        let is_over = || {
            let target = self.target.borrow();
            let is_back =
                loss == Loss::Unreachable && self.host.is_serving(self.balancer_id) && !self.is_isolated(&target);
            is_back || !goes_silent(&target)
        };
        // The sender is dropped with the listener.
        while self.target.has_changed().is_ok() && !is_over() {
            tokio::time::sleep(RECOVERY_INTERVAL).await;
        }
    }
}

/// A connection to a node. In rehearsal mode its end is withheld, because a dying HAProxy closes it too.
struct WithheldEnd<'a, T> {
    node: T,
    target: &'a watch::Receiver<RouteTarget>,
    has_ended: &'a Notify,
    /// The task that sets it polls the connection next, so no waker is needed.
    may_end: &'a AtomicBool,
}

impl<T> WithheldEnd<'_, T> {
    fn withhold<R>(&self, result: Poll<io::Result<R>>, is_end: bool) -> Poll<io::Result<R>> {
        let is_end = is_end || matches!(result, Poll::Ready(Err(_)));
        if is_end && !self.may_end.load(Ordering::Relaxed) && goes_silent(&self.target.borrow()) {
            self.has_ended.notify_one();
            return Poll::Pending;
        }
        result
    }
}

impl<T: Connection> AsyncRead for WithheldEnd<'_, T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let result = Pin::new(&mut self.node).poll_read(context, buffer);
        let is_end = result.is_ready() && buffer.filled().len() == before;
        self.withhold(result, is_end)
    }
}

impl<T: Connection> AsyncWrite for WithheldEnd<'_, T> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let result = Pin::new(&mut self.node).poll_write(context, bytes);
        self.withhold(result, false)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.node).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        // The client has closed its side, so nothing is left to hide from it.
        self.may_end.store(true, Ordering::Relaxed);
        Pin::new(&mut self.node).poll_shutdown(context)
    }
}
