//! Snapshots of volumes.
//!
//! A snapshot is a tree of chunks. Its [`Manifest`] lists a segment for each GiB that has data, and a segment lists the
//! chunks of that GiB that aren't all zeros. Segments and chunks are stored in packs, which snapshots of one account
//! share. Control nodes understand manifests; only compute-nodes understand the contents of packs.

use crate::resource;
use crate::volumes::Encryption;
use breakwater_types::{AccountId, NodeName};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The `volume_id` of a copied or imported snapshot, as at AWS.
pub const NO_VOLUME: &str = "vol-ffffffff";
/// The size limit of a pack, and so of one read.
pub const PACK_BYTES_MAX: usize = 8 << 20;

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
    /// The snapshot that this one is a copy of. With neither this nor a volume, it is part of an image's import.
    pub copied_from: Option<String>,
}

resource!(Snapshot, "snapshot");

impl Snapshot {
    pub fn is_pending(&self) -> bool {
        matches!(self.state, SnapshotState::Pending { .. })
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SnapshotState {
    Pending { percent: u8 },
    Completed,
    Failed(String),
}

/// Names a pack within an account.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PackId {
    /// The snapshot whose upload stored it. The pack may outlive that snapshot.
    pub snapshot_id: String,
    /// Random, so that a repeated upload doesn't reuse a name.
    pub number: u64,
}

/// Where a chunk or a segment is stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChunkRef {
    /// SHA-256 of the plaintext, or its HMAC if the snapshot is encrypted.
    pub hash: [u8; 32],
    pub pack: PackId,
    pub offset: u32,
    pub length: u32,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// By their position in the volume, in GiB.
    pub segments: BTreeMap<u32, ChunkRef>,
    /// Every pack that holds one of the segments or their chunks.
    pub packs: BTreeSet<PackId>,
    /// The size of all chunks before compression.
    pub data_bytes: u64,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct SnapshotRequest {
    pub account: AccountId,
    pub id: String,
    pub action: SnapshotAction,
}

/// `Open` and `Read` are for a host that restores the snapshot, copies it, or has it as a base. The others are for the
/// host of a pending snapshot. The response is `()` unless stated.
#[derive(Debug, Serialize, Deserialize)]
pub enum SnapshotAction {
    /// The host has copied the volume, so later writes aren't part of the snapshot. The volume may have grown by then.
    Captured {
        size_gib: u32,
    },
    /// The response is an [`UploadPlan`].
    Begin,
    PutPack {
        number: u64,
        data: Bytes,
    },
    Progress {
        percent: u8,
    },
    Complete(Manifest),
    Fail(String),
    /// The response is an [`OpenSnapshot`].
    Open,
    /// The response is `Bytes`.
    Read {
        pack: PackId,
        offset: u32,
        length: u32,
    },
}

#[derive(Serialize, Deserialize)]
pub struct UploadPlan {
    pub data_key: Option<[u8; 32]>,
    /// Completed snapshots with the same data key, whose chunks the upload may refer to. Their data is retained until
    /// the upload ends.
    pub base_ids: Vec<String>,
}

#[derive(Serialize, Deserialize)]
pub struct OpenSnapshot {
    pub data_key: Option<[u8; 32]>,
    pub manifest: Manifest,
}
