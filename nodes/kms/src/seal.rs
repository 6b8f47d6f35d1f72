//! AES-256-GCM under a key that is derived for each message: `salt 16 | nonce 12 | ciphertext | tag 16`. With 224
//! random bits, no pair of key and nonce repeats, however many messages are sealed under one master key.

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::hkdf::{HKDF_SHA256, Salt};
use zeroize::Zeroizing;

const SALT: usize = 16;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the cryptographic library failed")]
pub struct CryptoError;

/// A key for sealing. Each purpose derives different keys from it.
pub struct SealingKey {
    bytes: Zeroizing<Vec<u8>>,
    purpose: &'static str,
}

impl SealingKey {
    pub fn new(bytes: Zeroizing<Vec<u8>>, purpose: &'static str) -> Self {
        SealingKey { bytes, purpose }
    }

    fn derive(&self, salt: &[u8]) -> Result<LessSafeKey, CryptoError> {
        let prk = Salt::new(HKDF_SHA256, salt).extract(&self.bytes);
        let info = [self.purpose.as_bytes()];
        let okm = prk.expand(&info, &AES_256_GCM).map_err(|_| CryptoError)?;
        Ok(LessSafeKey::new(UnboundKey::from(okm)))
    }

    pub fn seal(&self, bound_to: &[u8], plain: &[u8]) -> Result<Vec<u8>, CryptoError> {
        let mut sealed = vec![0; SALT + NONCE_LEN];
        aws_lc_rs::rand::fill(&mut sealed).map_err(|_| CryptoError)?;
        let key = self.derive(&sealed[..SALT])?;
        let nonce = Nonce::try_assume_unique_for_key(&sealed[SALT..]).map_err(|_| CryptoError)?;
        sealed.extend_from_slice(plain);
        let tag = key
            .seal_in_place_separate_tag(nonce, Aad::from(bound_to), &mut sealed[SALT + NONCE_LEN..])
            .map_err(|_| CryptoError)?;
        sealed.extend_from_slice(tag.as_ref());
        Ok(sealed)
    }

    /// Returns None unless the message was sealed under this key with the same `bound_to`.
    pub fn open(&self, bound_to: &[u8], sealed: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
        let (salt, rest) = sealed.split_at_checked(SALT)?;
        let (nonce, body) = rest.split_at_checked(NONCE_LEN)?;
        let nonce = Nonce::try_assume_unique_for_key(nonce).ok()?;
        let mut plain = Zeroizing::new(body.to_vec());
        let length = self.derive(salt).ok()?.open_in_place(nonce, Aad::from(bound_to), &mut plain).ok()?.len();
        plain.truncate(length);
        Some(plain)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn key(byte: u8, purpose: &'static str) -> SealingKey {
        SealingKey::new(Zeroizing::new(vec![byte; 32]), purpose)
    }

    proptest! {
        #[test]
        fn any_modification_is_detected(plain in proptest::collection::vec(any::<u8>(), 0..64), at: prop::sample::Index, bit in 0..8_u8) {
            let sealed = key(1, "a").seal(b"name", &plain).unwrap();
            prop_assert_eq!(&key(1, "a").open(b"name", &sealed).unwrap()[..], &plain[..]);
            let mut changed = sealed.clone();
            let at = at.index(sealed.len());
            changed[at] ^= 1 << bit;
            prop_assert!(key(1, "a").open(b"name", &changed).is_none());
            prop_assert!(key(1, "a").open(b"name", &sealed[..at]).is_none());
        }
    }

    #[test]
    fn another_key_purpose_or_name_opens_nothing() {
        let sealed = key(1, "a").seal(b"name", b"plain").unwrap();
        assert_ne!(sealed, key(1, "a").seal(b"name", b"plain").unwrap());
        assert!(key(2, "a").open(b"name", &sealed).is_none() && key(1, "b").open(b"name", &sealed).is_none());
        assert!(key(1, "a").open(b"other", &sealed).is_none());
    }
}
