//! Redis in cluster mode: the topology that a server starts with, and the commands that read and change it.
//!
//! Servers connect to each other at their hosts' addresses, but redirect clients to the published endpoints. A server
//! announces those as its host name and its non-TLS port, which is what Redis returns to clients on a local socket.

use crate::error::CacheError;
use crate::proxy::Fence;
use crate::redis::{Session, field, internal_name};
use breakwater_cache_contract::servers::{CacheRecord, INTERNAL_USER, Published};
use breakwater_cache_contract::shards::{Range, Shard, expand, format_ranges, parse, server_id};
use breakwater_requirements::is_older;
use futures::future::{join_all, try_join_all};
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

/// The file from which a server loads the cluster's topology.
pub const NODES: &str = "nodes.conf";

/// The number of slots that migrate together.
pub const SLOTS_PER_BATCH: usize = 256;
const SLOT_CONNECTIONS_MAX: usize = 64;
const KEYS_PER_BATCH: usize = 100;
/// The timeout for one batch of keys, during which their server is blocked.
const MIGRATE_TIMEOUT: Duration = Duration::from_secs(5);

/// Only a shard's record determines its primary. Servers never elect one, and replicas never move to another shard.
const COMMON: &str = "\
cluster-enabled yes
tls-cluster yes
cluster-preferred-endpoint-type hostname
cluster-replica-no-failover yes
cluster-allow-replica-migration no
";

/// The configuration that cluster mode adds to that of every server.
pub fn config(record: &CacheRecord, n: u8, address: IpAddr, published: &Published) -> String {
    let at = published.advertised(record, n.into());
    format!(
        "{COMMON}cluster-config-file {NODES}\ncluster-port {}\ncluster-announce-ip {address}\ncluster-announce-tls-port {}\n\
         cluster-announce-hostname {}\ncluster-announce-port {}\n",
        record.cluster_port(n),
        record.replica_port(n),
        at.ip(),
        at.port()
    )
}

/// A server of the cluster, possibly this one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    pub id: String,
    pub address: IpAddr,
    pub port: u16,
    pub cluster_port: u16,
}

impl Peer {
    pub fn new(record: &CacheRecord, shard: &Shard, n: u8, address: IpAddr) -> Self {
        let (port, cluster_port) = (record.replica_port(n), record.cluster_port(n));
        Peer { id: server_id(shard, n), address, port, cluster_port }
    }

    fn line(&self, flags: &str, primary: &str, epoch: u64, slots: &[Range]) -> String {
        let Peer { id, address, port, cluster_port } = self;
        let slots = format_ranges(slots).replace(',', " ");
        let line = format!("{id} {address}:{port}@{cluster_port} {flags} {primary} 0 0 {epoch} connected {slots}");
        line.trim_end().to_owned() + "\n"
    }
}

/// The role in which a server starts.
#[derive(Clone, Copy, Debug)]
pub enum InitialRole<'a> {
    /// If two primaries claim a slot, the one with the higher epoch owns it.
    Primary { epoch: u64, slots: &'a [Range] },
    /// A replica of the server with this id.
    ReplicaOf(&'a str),
}

/// Returns the contents of [`NODES`]. `others` have the slots from their records, in epoch 0, so that their own
/// announcements supersede them.
pub fn nodes(me: &Peer, initial_role: InitialRole<'_>, others: &[(Peer, Vec<Range>)]) -> String {
    let mut text = match initial_role {
        InitialRole::Primary { epoch, slots } => me.line("myself,master", "-", epoch, slots),
        InitialRole::ReplicaOf(primary) => me.line("myself,slave", primary, 0, &[]),
    };
    text.extend(others.iter().map(|(other, slots)| other.line("master", "-", 0, slots)));
    let epoch = if let InitialRole::Primary { epoch, .. } = initial_role { epoch } else { 0 };
    text + &format!("vars currentEpoch {epoch} lastVoteEpoch 0\n")
}

/// One entry of `CLUSTER NODES`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterNode {
    pub id: String,
    /// The address of its cluster bus, unless Redis doesn't know it.
    pub bus: Option<SocketAddr>,
    pub is_me: bool,
    /// The node's real id isn't known until the handshake completes.
    pub is_handshaking: bool,
    /// The node has responded to the last ping. One that has died since can still count, until the next ping.
    pub is_responding: bool,
    /// None for a primary.
    pub replica_of: Option<String>,
    pub slots: Vec<Range>,
    /// Slots are being imported or exported. Redis reports this only for the server itself.
    pub has_open_slots: bool,
}

/// Returns the IP address and the port of the bus from `IP:PORT@BUS,HOST`.
fn parse_bus(addresses: &str) -> Option<SocketAddr> {
    let (address, bus) = addresses.split(',').next()?.split_once('@')?;
    Some(SocketAddr::new(address.rsplit_once(':')?.0.parse().ok()?, bus.parse().ok()?))
}

/// Parses a line such as `ID IP:PORT@BUS,HOST myself,master - 0 0 7 connected 0-5460 [93->-ID]`.
pub fn parse_node(line: &str) -> Option<ClusterNode> {
    let words: Vec<&str> = line.split(' ').collect();
    let [id, addresses, flags, primary, ping_sent, pong_received, _, link, slots @ ..] = &words[..] else {
        return None;
    };
    let has = |flag: &str| flags.split(',').any(|other| other == flag);
    let (open, slots): (Vec<&str>, Vec<&str>) =
        slots.iter().filter(|slot| !slot.is_empty()).partition(|slot| slot.starts_with('['));
    Some(ClusterNode {
        id: (*id).to_owned(),
        bus: parse_bus(addresses),
        is_me: has("myself"),
        is_handshaking: has("handshake"),
        is_responding: *ping_sent == "0" && *pong_received != "0" && *link == "connected",
        replica_of: has("slave").then(|| (*primary).to_owned()),
        slots: slots.iter().filter_map(|slot| parse(slot)).flatten().collect(),
        has_open_slots: !open.is_empty(),
    })
}

/// The slots of the shard that this server doesn't own.
pub fn missing(slots: &[Range], view: &[ClusterNode]) -> Vec<u16> {
    let mine: BTreeSet<u16> = view.iter().filter(|node| node.is_me).flat_map(|node| expand(&node.slots)).collect();
    expand(slots).filter(|slot| !mine.contains(slot)).collect()
}

/// Returns the ids of the nodes with an outbound link and no inbound one, from the strings of `CLUSTER LINKS`.
fn parse_one_way_links(reply: &[String]) -> BTreeSet<String> {
    let ids = |direction| -> BTreeSet<String> {
        let links = reply.windows(4).filter(|fields| fields[..3] == ["direction", direction, "node"]);
        links.map(|fields| fields[3].clone()).collect()
    };
    &ids("to") - &ids("from")
}

impl Session {
    /// The ids of the nodes that this server is connected to, and that haven't connected back because they don't know it.
    pub async fn one_way_links(&self) -> Result<BTreeSet<String>, CacheError> {
        Ok(parse_one_way_links(&self.command(&["CLUSTER", "LINKS"]).await?))
    }

    pub async fn cluster(&self) -> Result<Vec<ClusterNode>, CacheError> {
        Ok(self.command(&["CLUSTER", "NODES"]).await?.concat().lines().filter_map(parse_node).collect())
    }

    /// Whether the server serves clients. A primary does so a few seconds after its start.
    pub async fn cluster_is_ready(&self) -> Result<bool, CacheError> {
        let info = self.command(&["CLUSTER", "INFO"]).await?.concat();
        Ok(field(&info, "cluster_state") == Some("ok"))
    }

    pub async fn meet(&self, peer: &Peer) -> Result<(), CacheError> {
        let (address, port, cluster_port) =
            (peer.address.to_string(), peer.port.to_string(), peer.cluster_port.to_string());
        self.command(&["CLUSTER", "MEET", &address, &port, &cluster_port]).await.map(|_| ())
    }

    pub async fn forget_node(&self, id: &str) -> Result<(), CacheError> {
        self.command(&["CLUSTER", "FORGET", id]).await.map(|_| ())
    }

    /// Redis rejects this on a server that has keys or slots.
    pub async fn replicate_in_cluster(&self, id: &str) -> Result<(), CacheError> {
        self.command(&["CLUSTER", "REPLICATE", id]).await.map(|_| ())
    }

    /// Whether the server's replicas apply each change of a slot before it does, as from Valkey 8 on.
    pub async fn replicates_slots(&self) -> Result<bool, CacheError> {
        Ok(field(&self.info("server").await?, "valkey_version").is_some_and(|version| !is_older(version, "8")))
    }

    /// Changes the slots in one pipeline, because the server writes to disk after each command that arrives separately.
    /// A server that waits for its replicas takes one command of each connection at a time, so it gets many connections.
    async fn set_slots(&self, slots: &[u16], changes: &[&[&str]]) -> Result<(), CacheError> {
        let slots: Vec<String> = slots.iter().map(u16::to_string).collect();
        let commands_for = |slot| changes.iter().map(move |words| [&["CLUSTER", "SETSLOT", slot], *words].concat());
        let commands = Vec::from_iter(slots.iter().flat_map(|slot| commands_for(slot.as_str())));
        if slots.len() < 2 || !self.replicates_slots().await? {
            return self.all(&commands).await;
        }
        let parts = commands.chunks(changes.len() * slots.len().div_ceil(SLOT_CONNECTIONS_MAX));
        let sessions = try_join_all(parts.clone().map(|_| self.another())).await?;
        join_all(sessions.iter().zip(parts).map(|(session, part)| session.all(part))).await.into_iter().collect()
    }

    /// Makes this primary, whose id is `me`, the owner of these slots. `other` is another primary, if there is one. A
    /// fenced primary must stop claiming.
    pub async fn claim(&self, me: &str, slots: &[u16], other: Option<&str>, fence: &Fence) -> Result<(), CacheError> {
        self.command(&["CLUSTER", "BUMPEPOCH"]).await?;
        let replicates_slots = self.replicates_slots().await?;
        for slots in slots.chunks(SLOTS_PER_BATCH) {
            if !fence.is_open() {
                return Err(CacheError::Fenced);
            }
            let Some((last, others)) = slots.split_last() else { continue };
            if replicates_slots {
                // Clients would be redirected in a circle while the server waits between `STABLE` and `NODE`.
                self.set_slots(others, &[&["NODE", me]]).await?;
            } else {
                // `STABLE` clears any earlier import or export.
                self.set_slots(others, &[&["STABLE"], &["NODE", me]]).await?;
                self.set_slots(&[*last], &[&["STABLE"]]).await?;
            }
            if let Some(other) = other {
                // Redis broadcasts a new owner immediately only for a slot that was being imported, and includes the
                // other slots then. The import is rejected if the server already owns the slot.
                let _ = self.import(&[*last], other).await;
            }
            self.set_slots(&[*last], &[&["NODE", me]]).await?;
        }
        Ok(())
    }

    /// Marks the slots as importing, so that clients redirected by `from` find the keys that have already moved.
    pub async fn import(&self, slots: &[u16], from: &str) -> Result<(), CacheError> {
        self.set_slots(slots, &[&["IMPORTING", from]]).await
    }

    /// Sets `from` as the owner of these slots, except for this server's own. Redis doesn't update the owner of a slot
    /// that it is importing: after a failover of the source the slot would have none, and its keys would be rejected.
    pub async fn correct_owner(&self, slots: &[u16], from: &str) -> Result<(), CacheError> {
        let view = self.cluster().await?;
        let correct = view.iter().filter(|node| node.is_me || node.id == from);
        let correct: BTreeSet<u16> = correct.flat_map(|node| expand(&node.slots)).collect();
        let wrong: Vec<u16> = slots.iter().copied().filter(|slot| !correct.contains(slot)).collect();
        self.set_slots(&wrong, &[&["NODE", from]]).await
    }

    /// Marks the slots as migrating, so that requests for keys that have already moved are redirected to `to`.
    pub async fn export(&self, slots: &[u16], to: &str) -> Result<(), CacheError> {
        self.set_slots(slots, &[&["MIGRATING", to]]).await
    }

    pub async fn exported(&self, slots: &[u16], to: &str) -> Result<(), CacheError> {
        self.set_slots(slots, &[&["NODE", to]]).await
    }

    /// Returns those of the slots that have keys, in one round trip.
    pub async fn occupied_slots(&self, slots: &[u16]) -> Result<Vec<u16>, CacheError> {
        let numbers: Vec<String> = slots.iter().map(u16::to_string).collect();
        let commands: Vec<_> = numbers.iter().map(|slot| vec!["CLUSTER", "COUNTKEYSINSLOT", slot]).collect();
        let counts = self.pipeline(&commands).await?;
        if counts.len() != slots.len() {
            return Err(CacheError::UnexpectedResponse("a count for each slot"));
        }
        Ok(slots.iter().zip(counts).filter(|(_, count)| count != "0").map(|(slot, _)| *slot).collect())
    }

    /// Moves one batch of a slot's keys to another server. Returns false if the slot is empty.
    pub async fn move_keys(&self, slot: u16, to: &Peer, secret: &str) -> Result<bool, CacheError> {
        let (slot, count) = (slot.to_string(), KEYS_PER_BATCH.to_string());
        let keys = self.call_binary(&["CLUSTER", "GETKEYSINSLOT", &slot, &count], MIGRATE_TIMEOUT).await?;
        if keys.is_empty() {
            return Ok(false);
        }
        let (command, address, port, timeout) = (
            internal_name("MIGRATE"),
            to.address.to_string(),
            to.port.to_string(),
            MIGRATE_TIMEOUT.as_millis().to_string(),
        );
        // `REPLACE` overwrites copies that an earlier attempt may have left.
        let words = [&command, &address, &port, "", "0", &timeout, "REPLACE", "AUTH2", INTERNAL_USER, secret, "KEYS"];
        let words: Vec<&[u8]> =
            words.iter().map(|word| word.as_bytes()).chain(keys.iter().map(Vec::as_slice)).collect();
        self.call_binary(&words, MIGRATE_TIMEOUT * 2).await.map(|_| true)
    }

    /// Makes this replica the owner of its primary's slots, without the agreement of other nodes.
    pub async fn promote_in_cluster(&self) -> Result<(), CacheError> {
        self.command(&["CLUSTER", "FAILOVER", "TAKEOVER"]).await.map(|_| ())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peer(n: u8) -> Peer {
        Peer { id: format!("{n:040}"), address: [127, 0, 0, n].into(), port: 30_000, cluster_port: 31_000 }
    }

    #[test]
    fn the_nodes_file_parses_back() {
        let slots = [(0, 5), (7, 7)];
        let text = nodes(&peer(1), InitialRole::Primary { epoch: 9, slots: &slots }, &[(peer(2), vec![(6, 6)])]);
        let all: Vec<ClusterNode> = text.lines().filter_map(parse_node).collect();
        assert_eq!(all.len(), 2, "{text}");
        assert_eq!((all[0].is_me, &all[0].slots[..], &all[0].replica_of), (true, &slots[..], &None));
        assert!(text.ends_with("\nvars currentEpoch 9 lastVoteEpoch 0\n"), "{text}");
        let text = nodes(&peer(2), InitialRole::ReplicaOf(&peer(1).id), &[(peer(1), vec![])]);
        assert_eq!(parse_node(text.lines().next().unwrap()).unwrap().replica_of, Some(peer(1).id));
    }

    #[test]
    fn a_primary_claims_what_it_lacks() {
        let node = |id: &str, slots: &[Range]| ClusterNode {
            id: id.to_owned(),
            bus: None,
            is_me: id == "me",
            is_handshaking: false,
            is_responding: true,
            replica_of: None,
            slots: slots.to_vec(),
            has_open_slots: false,
        };
        let view = [node("me", &[(0, 3)]), node("previous", &[(4, 5)])];
        assert_eq!(missing(&[(2, 6)], &view), [4, 5, 6]);
    }

    #[test]
    fn a_link_is_one_way_without_an_inbound_one() {
        let reply = "direction to node a1 create-time 1 direction from node b2 create-time 2 direction to node b2";
        let reply: Vec<String> = reply.split(' ').map(str::to_owned).collect();
        assert_eq!(parse_one_way_links(&reply), BTreeSet::from(["a1".to_owned()]));
    }

    #[test]
    fn migrating_slots_are_not_parsed_as_ranges() {
        let line = "a1 127.0.0.1:1@2,host myself,master - 0 0 3 connected 0-5 8 [93->-b2]";
        let node = parse_node(line).unwrap();
        assert_eq!((&node.slots[..], node.has_open_slots), (&[(0, 5), (8, 8)][..], true));
        assert!(
            parse_node("a2 127.0.0.1:1@2 handshake - 0 0 0 connected").unwrap().is_handshaking
                && parse_node("").is_none()
        );
    }
}
