//! What every node may know of the cluster: who is in it, where, and who leads what.

use crate::model::{FORMAT, decode, encode};
use breakwater_types::{GroupId, NodeKind, NodeName, RaftNodeId, Zone};
use postcard::Deserializer;
use postcard::de_flavors::{Flavor, Slice};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;

pub const NODES: &[u8] = b"cluster/node/";
pub const LEADERS: &[u8] = b"cluster/leader/";

/// A node that has started once; written at every start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeRecord {
    pub name: NodeName,
    pub kind: NodeKind,
    pub zone: Option<Zone>,
    /// For calls between nodes.
    pub rpc: SocketAddr,
    pub raft_id: RaftNodeId,
    /// It gets no new work. Data nodes have states of their own instead. Set from format 9 on.
    pub is_draining: bool,
}

impl NodeRecord {
    /// `nodes` is a mirror of [`NODES`].
    pub fn of_kind(nodes: &crate::Mirror, kind: NodeKind) -> Vec<NodeRecord> {
        let entries = nodes.scan_prefix(NODES);
        let records = entries.iter().filter_map(|entry| from_stored::<NodeRecord>(&entry.value).ok());
        records.filter(|node| node.kind == kind).collect()
    }

    /// The compute-node of each zone that runs the zone's load balancers, and its functions in VPCs. Each of those has
    /// one address in a zone, so it can be on only one host.
    pub fn zonal_hosts(nodes: &crate::Mirror) -> Vec<NodeRecord> {
        NodeRecord::zonal_hosts_among(NodeRecord::of_kind(nodes, NodeKind::Compute))
    }

    pub fn zonal_hosts_among(mut hosts: Vec<NodeRecord>) -> Vec<NodeRecord> {
        hosts.retain(|host| host.kind == NodeKind::Compute);
        // By length first, so that a tenth host doesn't take over from the second.
        hosts.sort_by_key(|host| (host.zone.clone(), host.is_draining, host.name.as_str().len(), host.name.clone()));
        hosts.dedup_by(|next, first| next.zone == first.zone);
        hosts
    }
}

/// Who led a group when this was written: a hint for routers, never a proof.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaderRecord {
    pub group: GroupId,
    pub node: NodeName,
    pub term: u64,
}

pub fn node_key(name: &NodeName) -> Vec<u8> {
    [NODES, name.as_str().as_bytes()].concat()
}

pub fn leader_key(group: GroupId) -> Vec<u8> {
    // Big-endian hex, so that keys are ordered as numbers.
    [LEADERS, format!("{:016x}", group.0).as_bytes()].concat()
}

/// A record as it is stored: behind a format version.
pub fn to_stored<T: Serialize>(record: &T) -> Result<Vec<u8>, String> {
    encode(record)
}

/// A record that may have been stored by an earlier build, when its type had fewer fields: those that were added at its end
/// since get their type's zero value (0, false, none, empty). An earlier build ignores them in turn. Nothing may be added
/// in the middle, nor to a type that others contain; and as an earlier build drops them when it changes the record, a
/// feature that sets them waits for its cluster format.
pub fn from_stored<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    match bytes.split_first() {
        Some((&FORMAT, rest)) => grown(rest).map_err(|e| e.to_string()),
        _ => decode(bytes),
    }
}

/// As [`from_stored`], for what nodes send to each other: it is whole, or not understood.
pub fn from_message<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    decode(bytes)
}

/// For a list in a stored record whose members may get fields at their end, as the record itself may:
/// `#[serde(with = "breakwater_meta::records::growing")]`.
pub mod growing {
    use super::{from_stored, to_stored};
    use serde::de::{DeserializeOwned, Error as _};
    use serde::ser::Error as _;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    pub fn serialize<T: Serialize, S: Serializer>(list: &[T], serializer: S) -> Result<S::Ok, S::Error> {
        let stored: Result<Vec<Vec<u8>>, String> = list.iter().map(to_stored).collect();
        stored.map_err(S::Error::custom)?.serialize(serializer)
    }

    pub fn deserialize<'de, T: DeserializeOwned, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<T>, D::Error> {
        let stored = Vec::<Vec<u8>>::deserialize(deserializer)?;
        stored.iter().map(|one| from_stored(one)).collect::<Result<_, _>>().map_err(D::Error::custom)
    }
}

fn grown<T: DeserializeOwned>(bytes: &[u8]) -> postcard::Result<T> {
    let mut deserializer = Deserializer::from_flavor(ZerosBehind { inner: Slice::new(bytes), zeros: 0 });
    T::deserialize(&mut deserializer)
}

/// More than all fields that a record can lack have: a list of a wrong length ends here.
const ZEROS_MAX: usize = 4_096;

/// The input, and zeros where it has ended between two fields.
struct ZerosBehind<'de> {
    inner: Slice<'de>,
    zeros: usize,
}

impl<'de> Flavor<'de> for ZerosBehind<'de> {
    type Remainder = ();
    type Source = &'de [u8];

    fn pop(&mut self) -> postcard::Result<u8> {
        if self.inner.size_hint() != Some(0) {
            return self.inner.pop();
        }
        self.zeros += 1;
        if self.zeros > ZEROS_MAX { Err(postcard::Error::DeserializeUnexpectedEnd) } else { Ok(0) }
    }

    fn size_hint(&self) -> Option<usize> {
        self.inner.size_hint()
    }

    fn try_take_n(&mut self, count: usize) -> postcard::Result<&'de [u8]> {
        self.inner.try_take_n(count)
    }

    fn finalize(self) -> postcard::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Before {
        name: String,
        count: u64,
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Now {
        name: String,
        count: u64,
        ttl: Option<String>,
        more: BTreeMap<String, u32>,
        id: [u8; 16],
        on: bool,
    }

    #[test]
    fn a_record_may_have_got_fields_at_its_end() {
        let before = Before { name: "Music".to_owned(), count: 300 };
        let stored = to_stored(&before).unwrap();
        let now: Now = from_stored(&stored).unwrap();
        let expected =
            Now { name: "Music".to_owned(), count: 300, ttl: None, more: BTreeMap::new(), id: [0; 16], on: false };
        assert_eq!(now, expected);
        assert!(from_message::<Now>(&stored).is_err());
        let full = Now { ttl: Some("expires".to_owned()), on: true, id: [7; 16], ..now };
        let stored = to_stored(&full).unwrap();
        assert_eq!(from_stored::<Now>(&stored).unwrap(), full);
        // An earlier build reads what it knows.
        assert_eq!(from_stored::<Before>(&stored).unwrap(), before);
    }

    #[test]
    fn members_of_a_list_may_have_got_fields_at_their_end() {
        #[derive(Serialize, Deserialize)]
        struct Then {
            #[serde(with = "growing")]
            list: Vec<Before>,
            last: u8,
        }
        #[derive(Serialize, Deserialize)]
        struct Since {
            #[serde(with = "growing")]
            list: Vec<Now>,
            last: u8,
        }
        let before = |name: &str| Before { name: name.to_owned(), count: 1 };
        let stored = to_stored(&Then { list: vec![before("a"), before("b")], last: 7 }).unwrap();
        let since: Since = from_stored(&stored).unwrap();
        assert_eq!((since.list.len(), &*since.list[1].name, since.list[1].on, since.last), (2, "b", false, 7));
        let then: Then = from_stored(&to_stored(&since).unwrap()).unwrap();
        assert_eq!((then.list, then.last), (vec![before("a"), before("b")], 7));
        // A record from before the list.
        let none: Since = from_stored(&to_stored(&()).unwrap()).unwrap();
        assert!(none.list.is_empty());
    }

    #[test]
    fn what_ends_within_a_field_or_is_of_another_format_is_an_error() {
        let stored = to_stored(&Before { name: "Music".to_owned(), count: 300 }).unwrap();
        assert!(from_stored::<Now>(&stored[..4]).is_err());
        assert!(from_stored::<Now>(&[]).is_err());
        assert!(from_stored::<Now>(&[2, 0, 0]).is_err());
        // A list that says it has 2^27 members.
        assert!(from_stored::<Vec<u64>>(&[1, 0x80, 0x80, 0x80, 0x40]).is_err());
    }

    /// Records as released builds have written them.
    #[test]
    fn released_records_are_read() {
        let node = NodeRecord {
            name: "dynamo-node-a1".parse().unwrap(),
            kind: NodeKind::Dynamo,
            zone: Some("az-a".parse().unwrap()),
            rpc: "127.200.1.4:9300".parse().unwrap(),
            raft_id: 1 << 40,
            is_draining: false,
        };
        let stored = hex("010e64796e616d6f2d6e6f64652d613102010461 7a2d61007fc80104d448808080808020");
        assert_eq!(from_stored::<NodeRecord>(&stored).unwrap(), node);
        // They ignore the field that was added since.
        assert_eq!(to_stored(&node).unwrap(), [stored, vec![0]].concat());
    }

    fn hex(text: &str) -> Vec<u8> {
        let digits: Vec<u8> = text.chars().filter_map(|c| c.to_digit(16).map(|d| d as u8)).collect();
        digits.chunks(2).map(|pair| pair[0] << 4 | pair[1]).collect()
    }
}
