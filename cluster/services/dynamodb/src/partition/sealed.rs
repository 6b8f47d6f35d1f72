//! Encrypts the values of tables that have their own data key, in the Raft log and in the store. This is in addition to
//! the store's own encryption.
//!
//! The format is `mark 0xE5 | nonce (12) | ciphertext | tag (16)` with AES-256-GCM-SIV, which is safe with random
//! nonces. All other values and commands start with a format version far below the mark. Each replica produces a
//! different ciphertext for the same value.

use aws_lc_rs::aead::{AES_256_GCM_SIV, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use breakwater_storage::{Batch, BatchOp, Direction, Engine, KeyRange, Scan, SnapshotView, StorageError};
use bytes::Bytes;
use std::sync::Arc;

const MARK: u8 = 0xE5;

pub struct Cipher(LessSafeKey);

fn damaged(what: &str) -> StorageError {
    StorageError::Corrupt { place: "a value encrypted with its table's key".to_owned(), what: what.to_owned() }
}

impl Cipher {
    /// Returns `None` unless the key has 32 bytes.
    pub fn new(key: &[u8]) -> Option<Self> {
        UnboundKey::new(&AES_256_GCM_SIV, key).ok().map(|key| Cipher(LessSafeKey::new(key)))
    }

    pub fn is_sealed(value: &[u8]) -> bool {
        value.first() == Some(&MARK)
    }

    pub fn seal(&self, plain: &[u8]) -> Bytes {
        let nonce: [u8; NONCE_LEN] = rand::random();
        let mut sealed = Vec::with_capacity(plain.len() + 1 + NONCE_LEN + AES_256_GCM_SIV.tag_len());
        sealed.push(MARK);
        sealed.extend_from_slice(&nonce);
        sealed.extend_from_slice(plain);
        let body = &mut sealed[1 + NONCE_LEN..];
        let tag = self.0.seal_in_place_separate_tag(Nonce::assume_unique_for_key(nonce), Aad::empty(), body);
        sealed.extend_from_slice(tag.expect("values are far below the cipher's size limit").as_ref());
        Bytes::from(sealed)
    }

    /// Decrypts a value. An unencrypted value is returned unchanged.
    pub fn open(&self, sealed: Bytes) -> Result<Bytes, StorageError> {
        let Some((&MARK, rest)) = sealed.split_first() else { return Ok(sealed) };
        let (nonce, body) = rest.split_first_chunk::<NONCE_LEN>().ok_or_else(|| damaged("truncated"))?;
        let mut body = body.to_vec();
        let opened = self.0.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::empty(), &mut body);
        let length = opened.map_err(|_| damaged("decryption failed"))?.len();
        body.truncate(length);
        Ok(Bytes::from(body))
    }

    /// Appends the operations of `plain` to `batch` with their values encrypted. Empty values, which are markers, stay
    /// empty.
    pub fn seal_into(&self, plain: &Batch, batch: &mut Batch) {
        for op in plain.ops() {
            match op {
                BatchOp::Put { key, value } if !value.is_empty() => batch.put(key.clone(), self.seal(value)),
                other => batch.push(other.clone()),
            }
        }
    }

    fn open_all(self: &Arc<Self>, scan: Scan) -> Scan {
        let cipher = self.clone();
        Box::new(scan.map(move |entry| entry.and_then(|(key, value)| Ok((key, cipher.open(value)?)))))
    }
}

/// A store that encrypts and decrypts values with a table's data key.
pub struct SealedStore {
    pub store: Arc<dyn Engine>,
    pub cipher: Arc<Cipher>,
}

impl Engine for SealedStore {
    fn write(&self, batch: &Batch) -> Result<(), StorageError> {
        let mut sealed = Batch::with_capacity(batch.len());
        self.cipher.seal_into(batch, &mut sealed);
        self.store.write(&sealed)
    }
    fn has_backlog(&self) -> bool {
        self.store.has_backlog()
    }
    fn is_congested(&self) -> bool {
        self.store.is_congested()
    }
    fn sync(&self) -> Result<(), StorageError> {
        self.store.sync()
    }
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        self.store.get(key)?.map(|value| self.cipher.open(value)).transpose()
    }
    fn scan(&self, range: KeyRange, direction: Direction) -> Result<Scan, StorageError> {
        Ok(self.cipher.open_all(self.store.scan(range, direction)?))
    }
    fn delete_range(&self, range: KeyRange) -> Result<(), StorageError> {
        self.store.delete_range(range)
    }
    fn snapshot(&self) -> Result<Box<dyn SnapshotView>, StorageError> {
        Ok(Box::new(SealedView { view: self.store.snapshot()?, cipher: self.cipher.clone() }))
    }
    fn name(&self) -> &'static str {
        self.store.name()
    }
    fn disk_bytes(&self) -> Result<u64, StorageError> {
        self.store.disk_bytes()
    }
}

struct SealedView {
    view: Box<dyn SnapshotView>,
    cipher: Arc<Cipher>,
}

impl SnapshotView for SealedView {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        self.view.get(key)?.map(|value| self.cipher.open(value)).transpose()
    }
    fn scan(&self, range: KeyRange, direction: Direction) -> Result<Scan, StorageError> {
        Ok(self.cipher.open_all(self.view.scan(range, direction)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use breakwater_storage::MemoryEngine;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn a_modified_ciphertext_fails_to_decrypt(plain in proptest::collection::vec(any::<u8>(), 0..64), at: prop::sample::Index) {
            let cipher = Cipher::new(&[1; 32]).unwrap();
            let sealed = cipher.seal(&plain);
            prop_assert_eq!(&cipher.open(sealed.clone()).unwrap()[..], &plain[..]);
            let at = 1 + at.index(sealed.len() - 1);
            let mut changed = sealed.to_vec();
            changed[at] ^= 1;
            prop_assert!(cipher.open(changed.into()).is_err());
            prop_assert!(cipher.open(sealed.slice(..at)).is_err());
            prop_assert!(Cipher::new(&[2; 32]).unwrap().open(sealed).is_err());
        }
    }

    #[test]
    fn a_sealed_store_returns_plaintext_and_stores_ciphertext() {
        let below = Arc::new(MemoryEngine::new(1));
        let store = SealedStore { store: below.clone(), cipher: Arc::new(Cipher::new(&[1; 32]).unwrap()) };
        let mut batch = Batch::new();
        batch.put(&b"a"[..], &b"\x01value"[..]);
        batch.put(&b"b"[..], &b""[..]);
        store.write(&batch).unwrap();
        let all = |scan: Scan| scan.map(|entry| entry.unwrap().1).collect::<Vec<_>>();
        let seen = [&b"\x01value"[..], b""];
        assert_eq!(all(store.scan(KeyRange::all(), Direction::Forward).unwrap()), seen);
        assert_eq!(all(store.snapshot().unwrap().scan(KeyRange::all(), Direction::Forward).unwrap()), seen);
        assert_eq!(store.get(b"a").unwrap().as_deref(), Some(seen[0]));
        let stored = below.get(b"a").unwrap().unwrap();
        assert!(!stored.windows(5).any(|part| part == b"value") && stored[0] == MARK);
        assert_eq!(below.get(b"b").unwrap().as_deref(), Some(&b""[..]));
    }
}
