//! Signing keys are partitioned, so that a change to one access key resends only its partition.

use crate::KeySet;
use breakwater_types::stable_hash;
use serde::{Deserialize, Serialize};

/// The number of partitions. An access key is assigned by a hash of its id.
pub const KEY_PARTS: usize = 256;
/// The extra partition that holds the keys for session tokens.
pub const SESSIONS_PART: usize = KEY_PARTS;

/// The partition of an access key.
pub fn part_of(access_key_id: &[u8]) -> usize {
    (stable_hash(access_key_id) % KEY_PARTS as u64) as usize
}

/// A data node's request for changed partitions. It describes what the node already has.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct KeysRequest {
    /// The control store's revision at the last update.
    pub revision: u64,
    /// The digest of each partition. A missing or zero digest means that the node lacks that partition.
    pub digests: Vec<u64>,
}

impl KeysRequest {
    pub fn digest(&self, part: usize) -> u64 {
        self.digests.get(part).copied().unwrap_or_default()
    }

    /// Records the revision and digests of an update.
    pub fn learn(&mut self, update: &KeysUpdate) {
        self.revision = update.revision;
        self.digests.resize(SESSIONS_PART + 1, 0);
        for part in &update.parts {
            if let Some(digest) = self.digests.get_mut(usize::from(part.number)) {
                *digest = part.digest;
            }
        }
    }
}

/// The partitions that differ from those that the data node has.
#[derive(Debug, Serialize, Deserialize)]
pub struct KeysUpdate {
    pub revision: u64,
    /// Whether more partitions differ, in which case the node requests them immediately.
    pub more: bool,
    pub parts: Vec<KeysPart>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct KeysPart {
    pub number: u16,
    pub digest: u64,
    pub set: KeySet,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_update_sets_only_its_own_digests() {
        let part = |number, digest| KeysPart {
            number,
            digest,
            set: KeySet::derive(&[], "r", "dynamodb", vec!["20261123".to_owned()], &[]),
        };
        let mut request = KeysRequest::default();
        request.learn(&KeysUpdate { revision: 7, more: true, parts: vec![part(3, 9), part(60_000, 1)] });
        assert_eq!((request.revision, request.digest(3), request.digest(4)), (7, 9, 0));
        request.learn(&KeysUpdate { revision: 8, more: false, parts: vec![part(256, 5)] });
        assert_eq!((request.revision, request.digest(3), request.digest(SESSIONS_PART)), (8, 9, 5));
    }

    #[test]
    fn access_keys_fall_into_all_parts_alike() {
        let mut counts = vec![0; KEY_PARTS];
        for n in 0..100 * KEY_PARTS {
            counts[part_of(format!("AKIA{n:016}").as_bytes())] += 1;
        }
        assert!(counts.iter().all(|n| (40..200).contains(n)), "{counts:?}");
    }
}
