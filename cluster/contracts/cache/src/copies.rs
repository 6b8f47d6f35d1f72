//! Copies of all that a cache has: what snapshots are made of, and what a new cache may begin with.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// `engines/cache/copies/ID` in the control store.
pub const COPIES: &[u8] = b"engines/cache/copies/";
/// Of one piece, which fits into one message.
pub const PIECE_BYTES: usize = 4 << 20;

pub fn copy_key(id: &str) -> Vec<u8> {
    [COPIES, id.as_bytes()].concat()
}

/// It may get fields at its end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyRecord {
    /// Unique for ever. The names of its pieces begin with that and `/`.
    pub id: String,
    /// The id of the cache that it is of.
    pub cache: String,
    pub state: CopyState,
    /// The keys of what it belongs to: without any of them it is deleted.
    pub owners: Vec<Vec<u8>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CopyState {
    /// The host of the cache's primary is to make it.
    Requested,
    Complete(CompleteCopy),
    Failed(String),
}

/// As Redis saves what it has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompleteCopy {
    /// What the names of its pieces begin with; their numbers follow.
    pub pieces: String,
    pub count: u32,
    pub bytes: u64,
}

impl CompleteCopy {
    pub fn piece(&self, number: u32) -> String {
        format!("{}{number:06}", self.pieces)
    }
}

/// What a cache-node asks of a control node.
#[derive(Debug, Serialize, Deserialize)]
pub enum ArchiveRequest {
    Put { name: String, data: Bytes },
    Get { name: String },
}

#[derive(Debug, Serialize, Deserialize)]
pub enum ArchiveResponse {
    Done,
    Data(Bytes),
    Missing,
    Failed(String),
}
