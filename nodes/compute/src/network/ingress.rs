//! In a region on several machines, the port to which edges forward the clients of load balancers and public addresses.

use super::splice::{self, ACCEPT_RETRY_DELAY, reset_outside, with_timeout};
use crate::balancers;
use crate::host::Host;
use anyhow::{Context, Result};
use breakwater_hosts_contract::Port;
use breakwater_net::{Listener, Stream};
use breakwater_signed_proxy::Forwarded;
use breakwater_types::NodeKind;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, SocketAddrV4};
use std::sync::Arc;
use tokio::sync::mpsc;

const BACKLOG: usize = 1_024;

/// It takes the place of the kernel's table of listeners. Each gets connections, with their clients' addresses.
static LISTENERS: Mutex<BTreeMap<SocketAddrV4, mpsc::Sender<(Stream, SocketAddr)>>> = Mutex::new(BTreeMap::new());

/// None in a region on one machine.
pub fn port() -> Option<u16> {
    breakwater_signed_proxy::is_enabled().then(|| Port::Front.of(NodeKind::Compute))
}

/// Edges listen at the address until the result is dropped.
pub fn listen(address: SocketAddrV4) -> mpsc::Receiver<(Stream, SocketAddr)> {
    let (sender, receiver) = mpsc::channel(BACKLOG);
    LISTENERS.lock().insert(address, sender);
    receiver
}

pub fn addresses() -> Vec<SocketAddrV4> {
    let mut listeners = LISTENERS.lock();
    listeners.retain(|_, sender| !sender.is_closed());
    listeners.keys().copied().collect()
}

pub async fn run(host: &Arc<Host>) -> Result<()> {
    let Some(port) = port() else { return Ok(()) };
    let listener = Listener::bind(host.settings.common.at(port)).await.context("failed to listen for the edges")?;
    loop {
        let Ok((stream, peer)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
            continue;
        };
        let host = host.clone();
        tokio::spawn(async move {
            if let Err(error) = serve(&host, stream).await {
                tracing::debug!(%peer, %error, "a forwarded connection failed");
            }
        });
    }
}

async fn serve(host: &Host, mut stream: Stream) -> io::Result<()> {
    let Forwarded { source, destination, target } = with_timeout(breakwater_signed_proxy::read(&mut stream)).await?;
    if !target.is_empty() {
        // The edge has checked the load balancer's security groups.
        let mut node = balancers::connect(host, &target, source, destination.into()).await?;
        return splice::copy(&mut node, &mut stream).await;
    }
    match LISTENERS.lock().get(&destination).and_then(|listener| listener.try_reserve().ok()) {
        Some(place) => place.send((stream, source)),
        None => reset_outside(stream),
    }
    Ok(())
}
