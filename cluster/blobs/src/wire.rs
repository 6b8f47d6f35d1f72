//! What holders ask each other. The order of variants is on the wire.

use crate::model::{CHUNK_BYTES_MAX, ChunkId, ChunkRef, Digest, KEY_BYTES_MAX};
use breakwater_meta::records::{from_message, to_stored};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// A chunk and what is around it.
const MESSAGE_BYTES_MAX: usize = CHUNK_BYTES_MAX + KEY_BYTES_MAX + 256;

/// An id takes up to 19 bytes, so these fit into one message.
pub(crate) const IN_USE_IDS_MAX: usize = 50_000;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Request {
    Store {
        id: ChunkId,
        sha256: Digest,
        data: Bytes,
    },
    Fetch(ChunkRef),
    /// Which of these chunks is the node writing or reading? At most [`IN_USE_IDS_MAX`].
    InUse(Vec<ChunkId>),
    /// `Store`, with the catalogue key of the blob that is to name the chunk. From the format `RECOVERY` on.
    StoreFor {
        id: ChunkId,
        sha256: Digest,
        data: Bytes,
        blob: Bytes,
    },
    /// Makes sure that a blob-node has its own copy, because the caller is about to remove one.
    Adopt {
        chunk: ChunkRef,
        blob: Bytes,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Reply {
    /// Durably.
    Stored,
    Chunk(Bytes),
    Missing,
    /// There is something else under this name.
    Damaged,
    /// Not now.
    Busy(String),
    /// Storing the chunk would use the disk's reserve.
    NoSpace,
    InUse(Vec<ChunkId>),
}

pub(crate) fn encode<T: Serialize>(message: &T) -> Result<Bytes, String> {
    to_stored(message).map(Bytes::from)
}

pub(crate) fn decode<T: serde::de::DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    if bytes.len() > MESSAGE_BYTES_MAX {
        return Err(format!("a message of {} bytes", bytes.len()));
    }
    from_message(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn any_bytes_are_a_message_or_an_error(mut bytes in proptest::collection::vec(any::<u8>(), 0..200), ours: bool) {
            if ours && !bytes.is_empty() {
                bytes[0] = 1;
            }
            if let Ok(request) = decode::<Request>(&bytes) {
                prop_assert_eq!(decode::<Request>(&encode(&request).unwrap()).unwrap(), request);
            }
            let _ = decode::<Reply>(&bytes);
        }
    }

    #[test]
    fn the_largest_chunk_passes_and_nothing_beyond() {
        let data = Bytes::from(vec![1; CHUNK_BYTES_MAX]);
        let blob = crate::model::catalogue_key(&"k".repeat(KEY_BYTES_MAX)).into();
        let message = encode(&Request::StoreFor { id: ChunkId(u128::MAX), sha256: [9; 32], data, blob }).unwrap();
        assert!(decode::<Request>(&message).is_ok());
        assert!(decode::<Request>(&[1; CHUNK_BYTES_MAX + 2_000]).is_err());
    }
}
