//! A data key in plaintext, and AES-256-GCM under it.

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use breakwater_aws::AwsError;
use breakwater_kms_contract::message::Secret;

/// Its bytes are overwritten when it is dropped.
pub struct DataKey(Secret);

impl DataKey {
    pub const BYTES: usize = 32;
    /// What [`DataKey::seal`] adds to a value: a nonce and a tag.
    pub const OVERHEAD_BYTES: usize = NONCE_LEN + 16;

    pub fn new(bytes: Vec<u8>) -> Result<DataKey, AwsError> {
        let secret = Secret(bytes);
        if secret.0.len() == Self::BYTES { Ok(DataKey(secret)) } else { Err(invalid_key()) }
    }

    pub fn random() -> Result<DataKey, AwsError> {
        let mut key = DataKey(Secret(vec![0; Self::BYTES]));
        aws_lc_rs::rand::fill(&mut key.0.0).map_err(|_| no_randomness())?;
        Ok(key)
    }

    pub fn bytes(&self) -> &[u8] {
        &self.0.0
    }

    fn cipher(&self) -> Result<LessSafeKey, AwsError> {
        UnboundKey::new(&AES_256_GCM, self.bytes()).map(LessSafeKey::new).map_err(|_| invalid_key())
    }

    /// Returns `nonce | ciphertext | tag`. The nonce is random, so one key must seal fewer than 2^32 values.
    /// `associated` isn't stored, and must be the same when the value is opened.
    pub fn seal(&self, associated: &[u8], plain: &[u8]) -> Result<Vec<u8>, AwsError> {
        let mut nonce = [0; NONCE_LEN];
        aws_lc_rs::rand::fill(&mut nonce).map_err(|_| no_randomness())?;
        let mut sealed = Vec::with_capacity(plain.len() + Self::OVERHEAD_BYTES);
        sealed.extend_from_slice(&nonce);
        sealed.extend_from_slice(plain);
        let (nonce, associated) = (Nonce::assume_unique_for_key(nonce), Aad::from(associated));
        let tag = self.cipher()?.seal_in_place_separate_tag(nonce, associated, &mut sealed[NONCE_LEN..]);
        sealed.extend_from_slice(tag.map_err(|_| AwsError::internal("the value is too long to encrypt"))?.as_ref());
        Ok(sealed)
    }

    /// Fails with an internal error if the value was changed, or was sealed with another key or `associated`.
    pub fn open(&self, associated: &[u8], sealed: &[u8]) -> Result<Vec<u8>, AwsError> {
        let damaged = || AwsError::internal("an encrypted value is damaged");
        let (nonce, rest) = sealed.split_first_chunk::<NONCE_LEN>().ok_or_else(damaged)?;
        let (nonce, mut plain) = (Nonce::assume_unique_for_key(*nonce), rest.to_vec());
        let opened = self.cipher()?.open_in_place(nonce, Aad::from(associated), &mut plain);
        let length = opened.map_err(|_| damaged())?.len();
        plain.truncate(length);
        Ok(plain)
    }
}

fn invalid_key() -> AwsError {
    AwsError::internal("a data key has the wrong length")
}

fn no_randomness() -> AwsError {
    AwsError::internal("failed to generate random bytes")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_opens_only_unchanged_and_with_its_key_and_associated_data() {
        let (key, other) = (DataKey::random().unwrap(), DataKey::random().unwrap());
        let sealed = key.seal(b"a", b"value").unwrap();
        assert_eq!(sealed.len(), 5 + DataKey::OVERHEAD_BYTES);
        assert_ne!(sealed, key.seal(b"a", b"value").unwrap());
        assert_eq!(key.open(b"a", &sealed).unwrap(), b"value");
        assert!(key.open(b"b", &sealed).is_err() && other.open(b"a", &sealed).is_err());
        for at in 0..sealed.len() {
            let mut changed = sealed.clone();
            changed[at] ^= 1;
            assert!(key.open(b"a", &changed).is_err() && key.open(b"a", &sealed[..at]).is_err());
        }
    }
}
