//! Redis in cluster mode: what a server is told of the others, and what it says of them.
//!
//! Servers speak with each other between their hosts' addresses. Clients are sent to the published ones: a server announces those as
//! its host name and its port without TLS, which is what Redis gives to clients that come through a socket of the host.

use crate::door::Gate;
use crate::redis::{Session, our_name};
use breakwater_cache_contract::servers::{CacheRecord, INTERNAL_USER, Published};
use breakwater_cache_contract::shards::{Range, Shard, expand, format_ranges, parse, server_id};
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

/// Who is in the cluster, as a server knows it when it starts.
pub const NODES: &str = "nodes.conf";

/// That change their server together.
pub const SLOTS_AT_ONCE: usize = 256;
const KEYS_AT_ONCE: usize = 100;
/// Of that many keys, while which their server does nothing else.
const MOVE_MAX: Duration = Duration::from_secs(5);

/// Only the record of a shard says who leads it: servers never elect a primary, nor take one from another shard.
const COMMON: &str = "\
cluster-enabled yes
tls-cluster yes
cluster-preferred-endpoint-type hostname
cluster-replica-no-failover yes
cluster-allow-replica-migration no
cluster-require-full-coverage no
";

/// Added to what every server is told.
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

/// Another server of the cluster, or this one.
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

/// What a server is when it starts.
#[derive(Clone, Copy, Debug)]
pub enum Begins<'a> {
    /// In an epoch: of two that claim a slot, the later one has it.
    Leading { epoch: u64, slots: &'a [Range] },
    /// The server with this id.
    Following(&'a str),
}

/// The file [`NODES`]. `others`: with their slots, as the records have them. They say themselves what they have, each in a later epoch.
pub fn nodes(me: &Peer, begins: Begins<'_>, others: &[(Peer, Vec<Range>)]) -> String {
    let mut text = match begins {
        Begins::Leading { epoch, slots } => me.line("myself,master", "-", epoch, slots),
        Begins::Following(primary) => me.line("myself,slave", primary, 0, &[]),
    };
    text.extend(others.iter().map(|(other, slots)| other.line("master", "-", 0, slots)));
    let epoch = if let Begins::Leading { epoch, .. } = begins { epoch } else { 0 };
    text + &format!("vars currentEpoch {epoch} lastVoteEpoch 0\n")
}

/// What a server knows of one of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Known {
    pub id: String,
    pub is_me: bool,
    /// They don't know yet who the other one is.
    pub is_new: bool,
    /// None where it leads.
    pub follows: Option<String>,
    pub slots: Vec<Range>,
    /// Keys were about to come or to go. Of this server alone.
    pub has_open_slots: bool,
}

/// Of a line as `ID IP:PORT@BUS,HOST myself,master - 0 0 7 connected 0-5460 [93->-ID]`.
fn known(line: &str) -> Option<Known> {
    let words: Vec<&str> = line.split(' ').collect();
    let [id, _, flags, primary, _, _, _, _, slots @ ..] = &words[..] else { return None };
    let has = |flag: &str| flags.split(',').any(|known| known == flag);
    let (open, slots): (Vec<&str>, Vec<&str>) =
        slots.iter().filter(|slot| !slot.is_empty()).partition(|slot| slot.starts_with('['));
    Some(Known {
        id: (*id).to_owned(),
        is_me: has("myself"),
        is_new: has("handshake"),
        follows: has("slave").then(|| (*primary).to_owned()),
        slots: slots.iter().filter_map(|slot| parse(slot)).flatten().collect(),
        has_open_slots: !open.is_empty(),
    })
}

/// Slots of this server's shard that it doesn't have.
pub fn missing(slots: &[Range], known: &[Known]) -> Vec<u16> {
    let mine: BTreeSet<u16> = known.iter().filter(|one| one.is_me).flat_map(|one| expand(&one.slots)).collect();
    expand(slots).filter(|slot| !mine.contains(slot)).collect()
}

impl Session {
    pub async fn cluster(&self) -> Result<Vec<Known>, String> {
        Ok(self.command(&["CLUSTER", "NODES"]).await?.concat().lines().filter_map(known).collect())
    }

    /// Whether it answers clients: a primary does so some seconds after its start.
    pub async fn cluster_is_ready(&self) -> Result<bool, String> {
        let info = self.command(&["CLUSTER", "INFO"]).await?.concat();
        Ok(crate::redis::field(&info, "cluster_state") == Some("ok"))
    }

    pub async fn meet(&self, peer: &Peer) -> Result<(), String> {
        let (address, port, cluster_port) =
            (peer.address.to_string(), peer.port.to_string(), peer.cluster_port.to_string());
        self.command(&["CLUSTER", "MEET", &address, &port, &cluster_port]).await.map(|_| ())
    }

    pub async fn leave_out(&self, id: &str) -> Result<(), String> {
        self.command(&["CLUSTER", "FORGET", id]).await.map(|_| ())
    }

    /// Refused by a server that has keys or slots of its own.
    pub async fn follow_in_cluster(&self, id: &str) -> Result<(), String> {
        self.command(&["CLUSTER", "REPLICATE", id]).await.map(|_| ())
    }

    /// Of all of them at once: the server writes to its disk after each command that it gets alone.
    async fn set_slots(&self, slots: &[u16], changes: &[&[&str]]) -> Result<(), String> {
        let slots: Vec<String> = slots.iter().map(u16::to_string).collect();
        let of = |slot| changes.iter().map(move |words| [&["CLUSTER", "SETSLOT", slot], *words].concat());
        self.all(&slots.iter().flat_map(|slot| of(slot.as_str())).collect::<Vec<_>>()).await
    }

    /// Of a primary, whose id is `me`: it has these slots from now on. `other`: another primary, if there is one. A former primary must not
    /// claim any more.
    pub async fn claim(&self, me: &str, slots: &[u16], other: Option<&str>, gate: &Gate) -> Result<(), String> {
        self.command(&["CLUSTER", "BUMPEPOCH"]).await?;
        for slots in slots.chunks(SLOTS_AT_ONCE) {
            if !gate.is_open() {
                return Err("another server may lead by now".to_owned());
            }
            let Some((last, others)) = slots.split_last() else { continue };
            // Whether keys came or went before doesn't count any more.
            self.set_slots(others, &[&["STABLE"], &["NODE", me]]).await?;
            self.set_slots(&[*last], &[&["STABLE"]]).await?;
            if let Some(other) = other {
                // Only of a slot that was about to come does Redis tell all servers at once, and of the others with it. Refused where
                // the slot is its own already.
                let _ = self.import(&[*last], other).await;
            }
            self.set_slots(&[*last], &[&["NODE", me]]).await?;
        }
        Ok(())
    }

    /// Clients that the server `from` sends here find what has come already.
    pub async fn import(&self, slots: &[u16], from: &str) -> Result<(), String> {
        self.set_slots(slots, &[&["IMPORTING", from]]).await
    }

    /// Tells the server that `from` has these slots, except for its own. Redis doesn't update the owner of a slot that it is importing:
    /// after a failover of the source the slot would have none, and its keys would be refused.
    pub async fn correct_owner(&self, slots: &[u16], from: &str) -> Result<(), String> {
        let known = self.cluster().await?;
        let correct = known.iter().filter(|one| one.is_me || one.id == from);
        let correct: BTreeSet<u16> = correct.flat_map(|one| expand(&one.slots)).collect();
        let wrong: Vec<u16> = slots.iter().copied().filter(|slot| !correct.contains(slot)).collect();
        self.set_slots(&wrong, &[&["NODE", from]]).await
    }

    /// Clients that ask for keys which are gone already are sent to the server `to`.
    pub async fn export(&self, slots: &[u16], to: &str) -> Result<(), String> {
        self.set_slots(slots, &[&["MIGRATING", to]]).await
    }

    pub async fn exported(&self, slots: &[u16], to: &str) -> Result<(), String> {
        self.set_slots(slots, &[&["NODE", to]]).await
    }

    /// Moves some keys of a slot to another server. False where there are none.
    pub async fn move_keys(&self, slot: u16, to: &Peer, secret: &str) -> Result<bool, String> {
        let (slot, count) = (slot.to_string(), KEYS_AT_ONCE.to_string());
        let keys = self.ask_parts(&["CLUSTER", "GETKEYSINSLOT", &slot, &count], MOVE_MAX).await?;
        if keys.is_empty() {
            return Ok(false);
        }
        let (command, address, port, limit) =
            (our_name("MIGRATE"), to.address.to_string(), to.port.to_string(), MOVE_MAX.as_millis().to_string());
        // An attempt before may have left copies there.
        let words = [&command, &address, &port, "", "0", &limit, "REPLACE", "AUTH2", INTERNAL_USER, secret, "KEYS"];
        let words: Vec<&[u8]> =
            words.iter().map(|word| word.as_bytes()).chain(keys.iter().map(Vec::as_slice)).collect();
        self.ask_parts(&words, MOVE_MAX * 2).await.map(|_| true)
    }

    /// Of a replica: it has the slots of its primary from now on, whatever others say.
    pub async fn take_over(&self) -> Result<(), String> {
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
    fn servers_are_read_as_they_are_written() {
        let slots = [(0, 5), (7, 7)];
        let text = nodes(&peer(1), Begins::Leading { epoch: 9, slots: &slots }, &[(peer(2), vec![(6, 6)])]);
        let all: Vec<Known> = text.lines().filter_map(known).collect();
        assert_eq!(all.len(), 2, "{text}");
        assert_eq!((all[0].is_me, &all[0].slots[..], &all[0].follows), (true, &slots[..], &None));
        assert!(text.ends_with("\nvars currentEpoch 9 lastVoteEpoch 0\n"), "{text}");
        let text = nodes(&peer(2), Begins::Following(&peer(1).id), &[(peer(1), vec![])]);
        assert_eq!(known(text.lines().next().unwrap()).unwrap().follows, Some(peer(1).id));
    }

    #[test]
    fn a_primary_claims_what_it_lacks() {
        let one = |id: &str, slots: &[Range]| Known {
            id: id.to_owned(),
            is_me: id == "me",
            is_new: false,
            follows: None,
            slots: slots.to_vec(),
            has_open_slots: false,
        };
        let known = [one("me", &[(0, 3)]), one("former", &[(4, 5)])];
        assert_eq!(missing(&[(2, 6)], &known), [4, 5, 6]);
    }

    #[test]
    fn slots_that_move_are_no_ranges() {
        let line = "a1 127.0.0.1:1@2,host myself,master - 0 0 3 connected 0-5 8 [93->-b2]";
        let one = known(line).unwrap();
        assert_eq!((&one.slots[..], one.has_open_slots), (&[(0, 5), (8, 8)][..], true));
        assert!(known("a2 127.0.0.1:1@2 handshake - 0 0 0 connected").unwrap().is_new && known("").is_none());
    }
}
