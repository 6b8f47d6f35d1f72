//! Full copies of a cache's data. They back snapshots, and can seed a new cache.

use crate::keys::{PlainKey, WrappedKey};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// `engines/cache/copies/ID` in the control store.
pub const COPIES: &[u8] = b"engines/cache/copies/";
/// A piece of this size fits into one message.
pub const PIECE_BYTES: usize = 4 << 20;

pub fn copy_key(id: &str) -> Vec<u8> {
    [COPIES, id.as_bytes()].concat()
}

/// New fields go at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyRecord {
    /// The id is never reused. The names of the copy's pieces start with the id and `/`.
    pub id: String,
    /// The id of the source cache. It is empty if the copy has a `source`.
    pub cache: String,
    pub state: CopyState,
    /// The keys of the resources that own the copy. It is deleted when none of them exists.
    pub owners: Vec<Vec<u8>>,
    /// Control nodes encrypt the pieces with this key. It and the next field are set from format 8 on.
    pub data_key: Option<WrappedKey>,
    /// The copy that a control node encrypts anew to create this one, and that copy's key.
    pub source: Option<(CompleteCopy, Option<WrappedKey>)>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CopyState {
    /// The primary's host has yet to create the copy.
    Requested,
    Complete(CompleteCopy),
    Failed(String),
}

/// An RDB file, stored in pieces.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompleteCopy {
    /// The name prefix of the pieces. Each name ends with the piece's number.
    pub pieces: String,
    pub count: u32,
    pub bytes: u64,
}

impl CompleteCopy {
    pub fn piece(&self, number: u32) -> String {
        format!("{}{number:06}", self.pieces)
    }
}

/// A request from a cache-node to a control node.
#[derive(Debug, Serialize, Deserialize)]
pub enum ArchiveRequest {
    Put {
        name: String,
        data: Bytes,
    },
    Get {
        name: String,
    },
    /// Returns a piece of a cache's encrypted seed, in plaintext. This and the next request need format 8, and are
    /// answered only to the cache's hosts.
    GetSeed {
        cache: String,
        number: u32,
    },
    DataKey {
        cache: String,
    },
}

#[derive(Debug, Serialize, Deserialize)]
pub enum ArchiveResponse {
    Done,
    Data(Bytes),
    Missing,
    Failed(String),
    DataKey(PlainKey),
    /// The KMS key is disabled, deleted or not granted. Other control nodes would respond the same.
    KeyUnusable(String),
}
