//! Carries packets between hosts, and between peered VPCs.
//!
//! A router has a connection of datagrams to each router that it sends to. Before the format `PACKET_OFFLOAD`, packets
//! travel in calls instead.

use super::plan::{VpcKey, VpcPlan};
use super::relay::{self, RelayRequest};
use super::router::RouterHandle;
use super::tun_device::{FRAME_BYTES_MAX, HEADER_BYTES, Packet};
use crate::host::Host;
use anyhow::{Context, Result, anyhow};
use breakwater_meta::records::{from_message, to_stored};
use breakwater_transport::{DatagramHandler, DatagramReceiver, DatagramSender, Handler, Inbound, Kind, Refusal};
use breakwater_types::formats::PACKET_OFFLOAD;
use breakwater_types::{NodeKind, NodeName};
use bytes::Bytes;
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::JoinSet;
use tokio::time::Instant;

/// For each router and peer. More are dropped, as on a congested link.
const QUEUE_PACKETS_MAX: usize = 1_024;
const QUEUE_BYTES_MAX: usize = 9 << 20;
const BATCH_PACKETS_MAX: usize = 32;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_millis(100);
const SEND_TIMEOUT: Duration = Duration::from_secs(2);

/// A request between compute-nodes, sent as `Kind::Packets`.
#[derive(Serialize, Deserialize)]
pub enum PeerRequest {
    /// The response is empty.
    Packets { vpc: VpcKey, packets: Vec<Bytes> },
    /// The response is a [`relay::Relay`].
    Relay(RelayRequest),
    /// The same, for the host's node of the load balancer with this id.
    RelayToBalancer { id: String, source: SocketAddrV4, destination: SocketAddrV4 },
    /// Packets that enter `vpc` through a peering connection, from format 9 on. The response is empty.
    PeeredPackets { vpc: VpcKey, connection_id: String, packets: Vec<Bytes> },
}

/// The router that a packet goes to.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct NextHop {
    node: NodeName,
    /// The peering connection's id and the other VPC, if the packet leaves its own.
    peering: Option<(String, VpcKey)>,
}

impl NextHop {
    fn find(plan: &VpcPlan, source: Ipv4Addr, destination: Ipv4Addr) -> Option<NextHop> {
        if let Some(node) = plan.hosts.get(&destination) {
            return Some(NextHop { node: node.clone(), peering: None });
        }
        let peer = plan.network.peer_at(&plan.members.get(&source)?.interface.subnet_id, destination)?;
        let node = plan.peer_hosts.get(&peer.connection_id)?.get(&destination)?.clone();
        let vpc = VpcKey { account: peer.account.clone(), vpc_id: peer.vpc_id.clone() };
        Some(NextHop { node, peering: Some((peer.connection_id.clone(), vpc)) })
    }

    fn exists_in(&self, plan: &VpcPlan) -> bool {
        self.peering.as_ref().is_none_or(|(id, _)| plan.peer_hosts.contains_key(id))
    }
}

/// Where packets enter. It is the header of a connection of datagrams.
#[derive(Serialize, Deserialize)]
struct Entrance {
    vpc: VpcKey,
    /// The peering connection, if they come from another VPC.
    connection_id: Option<String>,
}

/// A packet with its header, and its share of [`QUEUE_BYTES_MAX`].
type Queued = (Bytes, OwnedSemaphorePermit);

struct Queue {
    packets: mpsc::Sender<Queued>,
    /// The packets of a slow zone, with the time at which each is due.
    delayed: Option<mpsc::Sender<(Instant, Queued)>>,
    free_bytes: Arc<Semaphore>,
}

/// Sends each packet that the router puts into the tunnel to the host of its destination.
pub async fn forward(host: Arc<Host>, router: Arc<RouterHandle>) {
    let mut queues: BTreeMap<NextHop, Queue> = BTreeMap::new();
    let mut senders = JoinSet::new();
    let mut buffer = vec![0; FRAME_BYTES_MAX];
    let mut has_offload = false;
    loop {
        tokio::task::coop::consume_budget().await;
        if !has_offload && host.formats.active() >= PACKET_OFFLOAD {
            has_offload = true;
            if let Err(error) = router.tunnel.enable_offload() {
                tracing::warn!(vpc = router.key.vpc_id, %error, "failed to enable offload, traffic will be slower");
            }
        }
        let packet = match router.tunnel.read(&mut buffer).await {
            Ok(length) => &buffer[..length],
            Err(error) => {
                tracing::warn!(vpc = router.key.vpc_id, %error, "failed to read from the tunnel, will retry");
                tokio::time::sleep(SEND_TIMEOUT).await;
                continue;
            }
        };
        let next_hop = Packet::parse(packet).and_then(|Packet { source, destination, .. }| {
            let plan = router.plan.borrow();
            let hop = NextHop::find(&plan, source, destination)?;
            if hop.node == host.name && hop.peering.is_none() {
                return None;
            }
            if !queues.contains_key(&hop) {
                // The tasks of deleted peering connections end with their queues.
                queues.retain(|hop, _| hop.exists_in(&plan));
                while senders.try_join_next().is_some() {}
            }
            let slowdown = plan.faults.host_slowdowns.get(&hop.node).copied();
            Some((hop, slowdown))
        });
        if let Some((hop, slowdown)) = next_hop {
            let Queue { packets: queue, delayed, free_bytes } = queues.entry(hop).or_insert_with_key(|hop| {
                let (queue, packets) = mpsc::channel(QUEUE_PACKETS_MAX);
                senders.spawn(send(host.clone(), router.key.clone(), hop.clone(), packets));
                Queue { packets: queue, delayed: None, free_bytes: Arc::new(Semaphore::new(QUEUE_BYTES_MAX)) }
            });
            let Ok(permit) = free_bytes.clone().try_acquire_many_owned(packet.len() as u32) else { continue };
            let queued = (Bytes::copy_from_slice(packet), permit);
            match slowdown {
                None => drop(queue.try_send(queued)),
                Some(slowdown) if rand::random::<u32>() < slowdown.loss => {}
                Some(slowdown) => {
                    let delayed = delayed.get_or_insert_with(|| {
                        let (delayed, packets) = mpsc::channel(QUEUE_PACKETS_MAX);
                        senders.spawn(delay(packets, queue.clone()));
                        delayed
                    });
                    let _ = delayed.try_send((Instant::now() + slowdown.delay, queued));
                }
            }
        }
    }
}

async fn delay(mut packets: mpsc::Receiver<(Instant, Queued)>, queue: mpsc::Sender<Queued>) {
    while let Some((due, packet)) = packets.recv().await {
        tokio::time::sleep_until(due).await;
        let _ = queue.try_send(packet);
    }
}

async fn send(host: Arc<Host>, own: VpcKey, NextHop { node, peering }: NextHop, mut queue: mpsc::Receiver<Queued>) {
    let (connection_id, vpc) = peering.unzip();
    let entrance = Entrance { vpc: vpc.unwrap_or(own), connection_id };
    let mut batch = Vec::new();
    while queue.recv_many(&mut batch, BATCH_PACKETS_MAX).await > 0 {
        let sent = if node == host.name {
            receive(&host, &node, &entrance, batch.iter().filter_map(|(frame, _)| Packet::parse(frame)));
            Ok(())
        } else if host.formats.active() >= PACKET_OFFLOAD {
            send_datagrams(&host, &node, &entrance, &mut batch, &mut queue).await
        } else {
            send_in_call(&host, &node, &entrance, &batch).await
        };
        batch.clear();
        if let Err(error) = sent {
            tracing::debug!(%node, %error, "failed to send packets, dropping them");
            while queue.try_recv().is_ok() {}
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
}

/// Connects, and sends the batch and all later packets until the queue or the connection ends.
async fn send_datagrams(
    host: &Host,
    node: &NodeName,
    entrance: &Entrance,
    batch: &mut Vec<Queued>,
    queue: &mut mpsc::Receiver<Queued>,
) -> Result<()> {
    let address = address_of(host, node).context("the node has no record")?;
    let header = to_stored(entrance).map_err(|error| anyhow!(error))?;
    let connecting = DatagramSender::connect(&host.peers.transport, node, address, Kind::Packets, header);
    let mut sender = tokio::time::timeout(CONNECT_TIMEOUT, connecting).await??;
    while !batch.is_empty() {
        let frames = Vec::from_iter(batch.iter().map(|(frame, _)| &frame[..]));
        sender.send(&frames).await?;
        batch.clear();
        tokio::select! {
            biased;
            () = sender.closed() => {}
            _ = queue.recv_many(batch, BATCH_PACKETS_MAX) => {}
        }
    }
    Ok(())
}

/// One call at a time keeps the packets in order.
async fn send_in_call(host: &Host, node: &NodeName, entrance: &Entrance, batch: &[Queued]) -> Result<()> {
    let packets = batch.iter().map(|(frame, _)| frame.slice(HEADER_BYTES..)).collect();
    let vpc = entrance.vpc.clone();
    let request = match entrance.connection_id.clone() {
        None => PeerRequest::Packets { vpc, packets },
        Some(connection_id) => PeerRequest::PeeredPackets { vpc, connection_id, packets },
    };
    call(host, node, &request, SEND_TIMEOUT).await.map(drop)
}

fn address_of(host: &Host, node: &NodeName) -> Option<SocketAddr> {
    host.peers.of_kind(NodeKind::Compute).iter().find(|peer| peer.name == *node).map(|peer| peer.rpc)
}

pub async fn call(host: &Host, node: &NodeName, request: &PeerRequest, timeout: Duration) -> Result<Bytes> {
    let transport = &host.peers.transport;
    if let Some(address) = address_of(host, node) {
        transport.set_address(node, address);
    }
    let payload = to_stored(request).map_err(|error| anyhow!(error))?;
    Ok(transport.call(node, Kind::Packets, 0, payload.into(), Instant::now() + timeout).await?)
}

/// A node may send only the packets of its own members.
fn receive<'p>(host: &Host, sender: &NodeName, entrance: &Entrance, packets: impl IntoIterator<Item = Packet<'p>>) {
    let connection_id = entrance.connection_id.as_deref();
    let Some(router) = host.network.routers.read().get(&entrance.vpc).cloned() else { return };
    let plan = router.plan.borrow().clone();
    let Some(hosts) = connection_id.map_or(Some(&plan.hosts), |id| plan.peer_hosts.get(id)) else { return };
    for packet in packets {
        let Packet { source, destination, .. } = packet;
        let Some(member) = plan.members.get(&destination) else { continue };
        // Two peers may have the same addresses. Neither may send as the one that the routes lead back to.
        let is_of_other_peer = connection_id.is_some_and(|id| {
            plan.network.peer_at(&member.interface.subnet_id, source).is_some_and(|peer| peer.connection_id != id)
        });
        if hosts.get(&source) == Some(sender) && !is_of_other_peer {
            router.tunnel.write(packet);
        }
    }
}

pub fn datagram_handler(host: Arc<Host>) -> DatagramHandler {
    Arc::new(move |sender, header| {
        let entrance: Entrance = from_message(header).ok()?;
        let host = host.clone();
        let sender = sender.clone();
        let receiver: DatagramReceiver =
            Box::new(move |frame| receive(&host, &sender, &entrance, Packet::parse(frame)));
        Some(receiver)
    })
}

pub struct PeerHandler(pub Arc<Host>);

impl Handler for PeerHandler {
    fn handle(self: Arc<Self>, call: Inbound) -> BoxFuture<'static, Result<Bytes, (Refusal, String)>> {
        Box::pin(async move {
            let deliver = |vpc, connection_id, packets: Vec<Bytes>| {
                let packets = packets.iter().filter_map(|packet| Packet::without_header(packet));
                receive(&self.0, &call.from.name, &Entrance { vpc, connection_id }, packets);
                Ok(Bytes::new())
            };
            let relay = match from_message(&call.payload).map_err(|error| (Refusal::Malformed, error))? {
                PeerRequest::Packets { vpc, packets } => return deliver(vpc, None, packets),
                PeerRequest::PeeredPackets { vpc, connection_id, packets } => {
                    return deliver(vpc, Some(connection_id), packets);
                }
                PeerRequest::Relay(request) => relay::open(&self.0, request).await,
                PeerRequest::RelayToBalancer { id, source, destination } => {
                    relay::open_to_balancer(&self.0, &id, source, destination).await
                }
            };
            let relay = relay.map_err(|error| (Refusal::Failed, error.to_string()))?;
            to_stored(&relay).map(Bytes::from).map_err(|error| (Refusal::Failed, error))
        })
    }
}

/// A target of `tests/fuzz`. A peer's request can be sent again, and packets are routed by the addresses in their header.
/// Any client can send the header that names a connection's VPC, so it must be parsed without a panic.
pub fn fuzz_packets(data: &[u8]) {
    let _ = breakwater_compute_contract::source_header::Claim::parse(data);
    if let Some(Packet { source, destination, .. }) = Packet::parse(data) {
        assert_eq!(data[HEADER_BYTES..][12..20], [source.octets(), destination.octets()].concat());
    }
    let Ok(request) = from_message::<PeerRequest>(data) else { return };
    let encoded = to_stored(&request).expect("a request can be encoded");
    assert_eq!(from_message::<PeerRequest>(&encoded).and_then(|again| to_stored(&again)), Ok(encoded));
    let (PeerRequest::Packets { packets, .. } | PeerRequest::PeeredPackets { packets, .. }) = request else { return };
    for packet in packets {
        match Packet::without_header(&packet) {
            Some(Packet { source, destination, .. }) => {
                assert_eq!(packet[12..20], [source.octets(), destination.octets()].concat())
            }
            None => assert!(packet.len() < 20 || packet[0] >> 4 != 4),
        }
    }
}
