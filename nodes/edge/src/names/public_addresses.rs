//! In a region on several machines, listens at the public addresses of instances, and forwards each connection to the
//! instance's host. That host enforces the security groups.

use super::{CONNECT_TIMEOUT, RETRY_DELAY, copy};
use crate::{Peers, status_page};
use breakwater_balancer_contract::routes::HostStatus;
use breakwater_hosts_contract::Port;
use breakwater_net::{Listener, Stream};
use breakwater_types::NodeKind;
use futures::future::join_all;
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr, SocketAddrV4};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A host keeps its addresses for this long without responding, unless another reports them.
const SILENCE_MAX: Duration = Duration::from_secs(30);

pub struct PublicAddresses {
    hosts: watch::Sender<BTreeMap<SocketAddrV4, IpAddr>>,
    connections: Arc<Semaphore>,
}

async fn poll(page: SocketAddr) -> Option<(IpAddr, Vec<SocketAddrV4>)> {
    let status = timeout(POLL_INTERVAL, status_page::fetch(page, "/status")).await.ok()?.ok()?;
    Some((page.ip(), HostStatus::deserialize(&status["balancers"]).ok().filter(|status| !status.is_cut)?.public))
}

impl PublicAddresses {
    pub fn start(peers: watch::Receiver<Peers>, open_max: usize) -> Arc<PublicAddresses> {
        let public = Arc::new(PublicAddresses {
            hosts: watch::Sender::default(),
            connections: Arc::new(Semaphore::new(open_max)),
        });
        tokio::spawn(public.clone().run(peers));
        public
    }

    async fn run(self: Arc<Self>, peers: watch::Receiver<Peers>) {
        let mut reported: BTreeMap<SocketAddrV4, (IpAddr, Instant)> = BTreeMap::new();
        let mut listeners: BTreeMap<SocketAddrV4, JoinSet<()>> = BTreeMap::new();
        loop {
            let polls = join_all(peers.borrow().computes.iter().map(|host| poll(host.address)));
            let responses = Vec::from_iter(polls.await.into_iter().flatten());
            let responding = BTreeSet::from_iter(responses.iter().map(|(host, _)| *host));
            reported.retain(|_, (host, at)| !responding.contains(host) && at.elapsed() < SILENCE_MAX);
            for (host, addresses) in responses {
                reported.extend(addresses.into_iter().map(|address| (address, (host, Instant::now()))));
            }
            let hosts = BTreeMap::from_iter(reported.iter().map(|(address, (host, _))| (*address, *host)));
            if *self.hosts.borrow() != hosts {
                self.hosts.send_replace(hosts);
            }
            listeners.retain(|address, _| reported.contains_key(address));
            for address in reported.keys() {
                listeners.entry(*address).or_insert_with(|| JoinSet::from_iter([self.clone().listen(*address)]));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn listen(self: Arc<Self>, address: SocketAddrV4) {
        let listener = loop {
            match Listener::bind(address.into()).await {
                Ok(listener) => break listener,
                Err(error) => tracing::warn!(%address, %error, "failed to listen at a public address, will retry"),
            }
            tokio::time::sleep(SILENCE_MAX).await;
        };
        loop {
            let Ok((client, _)) = listener.accept().await else {
                tokio::time::sleep(RETRY_DELAY).await;
                continue;
            };
            let Ok(permit) = self.connections.clone().acquire_owned().await else { return };
            let public = self.clone();
            tokio::spawn(async move {
                if let Err(error) = public.forward(client, address).await {
                    tracing::debug!(%address, %error, "connection to a public address failed");
                }
                drop(permit);
            });
        }
    }

    pub async fn forward(&self, mut client: Stream, address: SocketAddrV4) -> io::Result<()> {
        let host = self.hosts.borrow().get(&address).copied().ok_or(ErrorKind::HostUnreachable)?;
        let ingress = SocketAddr::new(host, Port::Front.of(NodeKind::Compute));
        let mut server = timeout(CONNECT_TIMEOUT, breakwater_net::connect(ingress)).await??;
        server.write_all(&breakwater_signed_proxy::header(client.peer_addr()?, address.into(), "")).await?;
        // A connection outlives its listener, but not the move of its address to another host.
        let mut hosts = self.hosts.subscribe();
        let moved = async { hosts.wait_for(|hosts| hosts.get(&address).is_some_and(|now| *now != host)).await.is_ok() };
        tokio::select! {
            copied = copy(&mut client, &mut server) => copied,
            _ = moved => Ok(()),
        }
    }
}
