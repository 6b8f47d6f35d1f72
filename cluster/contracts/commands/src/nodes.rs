//! Managed nodes: the instances and hosts whose agents have registered.

use breakwater_types::{AccountId, NodeName};
use serde::{Deserialize, Serialize};

/// `ssm/node/ACCOUNT/ID` holds a [`ManagedNode`].
pub const PREFIX: &str = "ssm/node/";

pub fn key(account: &AccountId, id: &str) -> Vec<u8> {
    format!("{PREFIX}{account}/{id}").into_bytes()
}

/// It is deleted when its instance is terminated. What else is stored about the node is deleted after it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManagedNode {
    pub account: AccountId,
    /// An instance's id. A host has the id that its metadata service shows.
    pub id: String,
    /// None for an EC2 instance.
    pub host: Option<NodeName>,
    pub facts: NodeFacts,
    pub registered_unix_ms: i64,
}

/// What an agent reports about its node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeFacts {
    pub agent_version: String,
    pub computer_name: String,
    pub address: String,
    /// `ID`, `NAME`, `VERSION_ID` and `VERSION_CODENAME` of `/etc/os-release`.
    pub os_id: String,
    pub os_name: String,
    pub os_version: String,
    pub os_codename: String,
    /// As `x86_64`.
    pub architecture: String,
    /// False on a host that is a process of the user's machine, unless the region was started with `--host-commands`.
    pub accepts_commands: bool,
}
