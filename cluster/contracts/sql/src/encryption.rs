//! Encrypted databases and backups: their wrapped data keys, and the encryption of archived pieces.

use aws_lc_rs::aead::{AES_256_GCM_SIV, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::{digest, hmac};
use breakwater_types::AccountId;
use serde::{Deserialize, Serialize};
use std::{fmt, io};
use zeroize::{Zeroize, ZeroizeOnDrop, Zeroizing};

/// The name under which one data key is sealed with another. No piece has it.
const WRAPPED_KEY_NAME: &str = "source-key";

/// A data key as it is stored. Other records contain this type, so it can't get new fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Encryption {
    /// The account of the database or backup. The KMS key may belong to another.
    pub account: AccountId,
    pub key_arn: String,
    /// The id of the database in the encryption context.
    pub database: String,
    pub wrapped_key: Vec<u8>,
}

/// Whether control nodes may unwrap a database's data key. An unreachable KMS doesn't change it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyState {
    #[default]
    Accessible,
    /// The KMS key is disabled or pending deletion, or the database's grant is gone.
    Inaccessible,
    /// The KMS key has been deleted.
    Deleted,
    /// The key became accessible again, and no user has started the database since.
    Recovered,
}

impl KeyState {
    pub fn is_accessible(self) -> bool {
        matches!(self, KeyState::Accessible | KeyState::Recovered)
    }
}

/// A data key in plaintext. Each use of it has its own derived key.
#[derive(Clone, Serialize, Deserialize, Zeroize, ZeroizeOnDrop)]
pub struct StorageKey([u8; 32]);

impl fmt::Debug for StorageKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("StorageKey")
    }
}

fn invalid(message: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message)
}

/// Pieces are immutable, so a repeated upload must have the same bytes. The nonce therefore depends only on the name,
/// which AES-GCM-SIV tolerates even if the contents differ.
fn nonce(name: &str) -> Nonce {
    let mut nonce = [0; NONCE_LEN];
    nonce.copy_from_slice(&digest::digest(&digest::SHA256, name.as_bytes()).as_ref()[..NONCE_LEN]);
    Nonce::assume_unique_for_key(nonce)
}

impl StorageKey {
    pub fn new(bytes: &[u8]) -> io::Result<StorageKey> {
        bytes.try_into().map(StorageKey).map_err(|_| invalid("a data key has the wrong length"))
    }

    fn derive(&self, purpose: &str) -> Zeroizing<Vec<u8>> {
        let derived = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &self.0), purpose.as_bytes());
        Zeroizing::new(derived.as_ref().to_vec())
    }

    /// The master key of the file system that holds a database's files.
    pub fn file_system_key(&self) -> Zeroizing<Vec<u8>> {
        self.derive("file system")
    }

    fn cipher(&self) -> io::Result<LessSafeKey> {
        let key = UnboundKey::new(&AES_256_GCM_SIV, &self.derive("pieces"));
        key.map(LessSafeKey::new).map_err(|_| invalid("a data key has the wrong length"))
    }

    /// Encrypts a piece, which then opens only under the same name.
    pub fn seal(&self, name: &str, mut data: Vec<u8>) -> io::Result<Vec<u8>> {
        let sealed = self.cipher()?.seal_in_place_append_tag(nonce(name), Aad::from(name), &mut data);
        sealed.map(|()| data).map_err(|_| invalid("a piece is too long to encrypt"))
    }

    pub fn open(&self, name: &str, mut data: Vec<u8>) -> io::Result<Vec<u8>> {
        let opened = self.cipher()?.open_in_place(nonce(name), Aad::from(name), &mut data);
        let length = opened.map_err(|_| invalid(&format!("piece {name} is damaged, or has another key")))?.len();
        data.truncate(length);
        Ok(data)
    }

    /// Encrypts another data key under this one.
    pub fn wrap_key(&self, other: &StorageKey) -> io::Result<Vec<u8>> {
        // With room for the tag, no reallocation leaves a copy of the key behind.
        let mut bytes = Vec::with_capacity(other.0.len() + AES_256_GCM_SIV.tag_len());
        bytes.extend_from_slice(&other.0);
        self.seal(WRAPPED_KEY_NAME, bytes)
    }

    pub fn unwrap_key(&self, wrapped: &[u8]) -> io::Result<StorageKey> {
        StorageKey::new(&Zeroizing::new(self.open(WRAPPED_KEY_NAME, wrapped.to_vec())?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_piece_opens_only_unchanged_and_with_its_key_and_name() {
        let (key, other) = (StorageKey([1; 32]), StorageKey([2; 32]));
        let sealed = key.seal("log/a.0", b"rows".to_vec()).unwrap();
        assert_eq!(key.open("log/a.0", sealed.clone()).unwrap(), b"rows");
        assert!(key.open("log/a.1", sealed.clone()).is_err() && other.open("log/a.0", sealed.clone()).is_err());
        for at in 0..sealed.len() {
            let mut changed = sealed.clone();
            changed[at] ^= 1;
            assert!(key.open("log/a.0", changed).is_err() && key.open("log/a.0", sealed[..at].to_vec()).is_err());
        }
    }

    #[test]
    fn a_repeated_upload_has_the_same_bytes() {
        let seal = |name| StorageKey([1; 32]).seal(name, b"rows".to_vec()).unwrap();
        assert_eq!(seal("log/a.0"), seal("log/a.0"));
        assert_ne!(seal("log/a.0"), seal("log/a.1"));
    }

    #[test]
    fn a_wrapped_key_needs_the_key_that_wrapped_it() {
        let (key, source) = (StorageKey([1; 32]), StorageKey([2; 32]));
        let wrapped = key.wrap_key(&source).unwrap();
        assert_eq!(key.unwrap_key(&wrapped).unwrap().0, source.0);
        assert!(source.unwrap_key(&wrapped).is_err());
        assert_eq!(format!("{key:?}"), "StorageKey");
    }
}
