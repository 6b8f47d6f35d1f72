//! The data nodes that were added to a region or removed from it after its first start.
//!
//! A name is never used twice, because the certificate of a removed host stays valid until it expires.

use crate::hosts::ZONES;
use crate::region::write_private;
use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;
use std::fs;
use std::io::ErrorKind;
use std::path::Path;

/// Separate from `region.json`, which every `up` and the containers' `init` write again.
const FILE: &str = "data-nodes.json";
const PREFIX: &str = "dynamo-node-";
/// The node with this number has the last address of its zone.
const NUMBER_MAX: u8 = 154;

/// A data node's name, such as `dynamo-node-b2`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct DataNode {
    /// One of [`ZONES`].
    pub zone: char,
    pub number: u8,
}

impl DataNode {
    pub fn parse(name: &str) -> Option<DataNode> {
        let mut rest = name.strip_prefix(PREFIX)?.chars();
        let zone = rest.next().filter(|zone| ZONES.contains(zone))?;
        let number = rest.as_str().parse().ok().filter(|number| (1..=NUMBER_MAX).contains(number))?;
        Some(DataNode { zone, number }).filter(|node| node.to_string() == name)
    }

    /// The last byte of the node's address. Other kinds of host have the bytes from 31 to 99.
    pub fn address_byte(self) -> u8 {
        if self.number <= 9 { 20 + self.number } else { 100 + self.number }
    }
}

impl fmt::Display for DataNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}{}{}", self.zone, self.number)
    }
}

impl From<DataNode> for String {
    fn from(node: DataNode) -> String {
        node.to_string()
    }
}

impl TryFrom<String> for DataNode {
    type Error = String;

    fn try_from(name: String) -> Result<DataNode, String> {
        DataNode::parse(&name).ok_or_else(|| format!("{name:?} is not the name of a data node"))
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataNodeChanges {
    pub added: BTreeSet<DataNode>,
    pub removed: BTreeSet<DataNode>,
    /// Added by a command that hasn't finished. Repeating the command continues with the same node.
    pub joining: BTreeSet<DataNode>,
}

impl DataNodeChanges {
    /// `root` is the region's folder.
    pub fn load(root: &Path) -> Result<DataNodeChanges> {
        let path = root.join(FILE);
        match fs::read(&path) {
            Ok(text) => serde_json::from_slice(&text).with_context(|| path.display().to_string()),
            Err(e) if matches!(e.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(Self::default()),
            Err(e) => Err(e).with_context(|| path.display().to_string()),
        }
    }

    pub fn save(&self, root: &Path) -> Result<()> {
        write_private(&root.join(FILE), &serde_json::to_vec_pretty(self)?)
    }

    /// The current nodes of a zone that began with `initial` nodes, in the order of their numbers.
    pub fn nodes(&self, zone: char, initial: u8) -> Vec<DataNode> {
        let first = (1..=initial).map(|number| DataNode { zone, number });
        let all: BTreeSet<DataNode> =
            first.chain(self.added.iter().copied().filter(|node| node.zone == zone)).collect();
        all.difference(&self.removed).copied().collect()
    }

    /// Returns the node that is joining the zone, after adding one if there is none.
    pub fn add(&mut self, zone: char, initial: u8) -> Result<DataNode> {
        if let Some(node) = self.joining.iter().find(|node| node.zone == zone) {
            return Ok(*node);
        }
        let last = self.added.iter().filter(|node| node.zone == zone).map(|node| node.number).fold(initial, u8::max);
        ensure!(last < NUMBER_MAX, "az-{zone} has used all of its {NUMBER_MAX} addresses for data nodes");
        let node = DataNode { zone, number: last + 1 };
        self.added.insert(node);
        self.joining.insert(node);
        Ok(node)
    }

    pub fn remove(&mut self, node: DataNode) {
        self.joining.remove(&node);
        self.removed.insert(node);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hosts::{Place, Settings, hosts};
    use std::collections::HashSet;

    fn node(name: &str) -> DataNode {
        DataNode::parse(&format!("{PREFIX}{name}")).unwrap()
    }

    #[test]
    fn only_canonical_names_are_parsed() {
        assert_eq!(node("c12"), DataNode { zone: 'c', number: 12 });
        for bad in ["", "a", "d1", "a0", "a01", "a+1", "a155", "a1/..", "é1"] {
            assert_eq!(DataNode::parse(&format!("{PREFIX}{bad}")), None, "{bad}");
        }
        assert_eq!(DataNode::parse("control-node-a1"), None);
    }

    #[test]
    fn an_unfinished_add_is_continued_and_a_name_is_not_reused() {
        let mut changes = DataNodeChanges::default();
        assert_eq!([changes.add('a', 2).unwrap(), changes.add('a', 2).unwrap()], [node("a3"); 2]);
        assert_eq!(changes.add('b', 2).unwrap(), node("b3"));
        changes.remove(node("a3"));
        changes.remove(node("a1"));
        assert_eq!(changes.add('a', 2).unwrap(), node("a4"));
        assert_eq!(changes.nodes('a', 2), [node("a2"), node("a4")]);
        assert_eq!(
            serde_json::from_str::<DataNodeChanges>(&serde_json::to_string(&changes).unwrap()).unwrap(),
            changes
        );
    }

    #[test]
    fn hosts_keep_their_addresses_and_never_share_one() {
        for place in [Place::Processes, Place::Containers] {
            let mut settings = Settings::new("breakwater");
            let before = hosts(&settings, place).unwrap();
            while settings.data_nodes.add('b', 1).is_ok() {
                settings.data_nodes.joining.clear();
            }
            settings.data_nodes.remove(node("b1"));
            let after = hosts(&settings, place).unwrap();
            assert_eq!(after.len(), before.len() + usize::from(NUMBER_MAX) - 2);
            let gone: Vec<_> =
                before.iter().filter(|host| !after.contains(host)).map(|host| host.name.as_str()).collect();
            assert_eq!(gone, ["dynamo-node-b1"]);
            let addresses: HashSet<_> = before.iter().chain(&after).map(|host| host.address).collect();
            assert_eq!(addresses.len(), after.len() + 1);
        }
    }
}
