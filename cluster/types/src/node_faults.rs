//! The faults that the launcher injects into the processes of one host.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::IpAddr;

/// The file with a host's [`NodeFaults`], in its run folder.
pub const NODE_FAULTS_FILE: &str = "faults.json";
/// The admin action that makes a node or an agent read that file again.
pub const RELOAD_PATH: &str = "/faults/reload";

/// The faults that a host's processes apply to themselves. They are in a file, because they must outlast a restart.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeFaults {
    pub is_disk_full: bool,
    /// How long data from each peer is held back.
    pub delays_ms: BTreeMap<IpAddr, u64>,
}
