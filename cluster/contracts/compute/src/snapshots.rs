//! Snapshots of volumes.

use crate::resource;
use crate::volumes::Encryption;
use breakwater_types::{AccountId, NodeName};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Snapshot {
    pub id: String,
    pub account: AccountId,
    pub volume_id: String,
    /// The host that uploads it.
    pub host: NodeName,
    pub size_gib: u32,
    pub state: SnapshotState,
    pub encryption: Option<Encryption>,
    pub description: String,
    pub started_unix_ms: i64,
}

resource!(Snapshot, "snapshot");

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SnapshotState {
    Pending { percent: u8 },
    Completed,
    Failed(String),
}

#[derive(Debug, Serialize, Deserialize)]
pub enum SnapshotRequest {}
