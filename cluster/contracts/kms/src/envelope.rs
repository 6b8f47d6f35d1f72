//! Envelope encryption of values of any length. Each has its own data key, which is stored in front of it, wrapped.
//!
//! `format 1 (1) | length of the wrapped key (2, big-endian) | wrapped key | ciphertext | tag (16)`. A data key seals
//! one value, so the nonce is always zero.

use crate::context::EncryptionContext;
use crate::key::Key;
use crate::keys::Keys;
use crate::message::Secret;
use crate::spec::Algorithm;
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use breakwater_aws::AwsError;
use breakwater_build::boxed;
use tokio::time::Instant;

const FORMAT: u8 = 1;

fn sealing_key(data_key: &Secret) -> Result<LessSafeKey, AwsError> {
    let key = UnboundKey::new(&AES_256_GCM, &data_key.0).map_err(|_| AwsError::internal("invalid data key"))?;
    Ok(LessSafeKey::new(key))
}

fn nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; NONCE_LEN])
}

/// Returns the wrapped key and the ciphertext.
fn split(sealed: &[u8]) -> Option<(&[u8], &[u8])> {
    let (head, rest) = sealed.split_first_chunk::<3>()?;
    let length = u16::from_be_bytes([head[1], head[2]]);
    (head[0] == FORMAT).then(|| rest.split_at_checked(length.into())).flatten()
}

impl Keys {
    #[boxed]
    pub async fn seal(
        &self,
        key: &Key,
        context: &EncryptionContext,
        plain: &[u8],
        deadline: Instant,
    ) -> Result<Vec<u8>, AwsError> {
        let (data_key, wrapped) = self.data_key(key, 32, context, deadline).await?;
        let length = u16::try_from(wrapped.len()).map_err(AwsError::internal)?;
        let mut sealed = plain.to_vec();
        let done = sealing_key(&data_key)?.seal_in_place_append_tag(nonce(), Aad::empty(), &mut sealed);
        done.map_err(|_| AwsError::internal("the value is too long to encrypt"))?;
        Ok([&[FORMAT], &length.to_be_bytes()[..], &wrapped, &sealed].concat())
    }

    /// Decrypts a value with the key that sealed it. The key may have been rotated since.
    #[boxed]
    pub async fn open(
        &self,
        key: &Key,
        context: &EncryptionContext,
        sealed: &[u8],
        deadline: Instant,
    ) -> Result<Secret, AwsError> {
        let damaged = || AwsError::internal("a sealed value is damaged");
        let (wrapped, sealed) = split(sealed).ok_or_else(damaged)?;
        let data_key = match self.decrypt(key, Algorithm::SymmetricDefault, context, wrapped, deadline).await {
            // Another node may have sealed it with material that this one hasn't received yet.
            Err(e) if e.code == "InvalidCiphertextException" => {
                self.catch_up(deadline).await?;
                let key = self.get(&key.account, &key.record.id).ok_or(e)?;
                self.decrypt(&key, Algorithm::SymmetricDefault, context, wrapped, deadline).await?
            }
            opened => opened?,
        };
        let mut plain = Secret(sealed.to_vec());
        let opened = sealing_key(&data_key)?.open_in_place(nonce(), Aad::empty(), &mut plain.0);
        let length = opened.map_err(|_| damaged())?.len();
        plain.0.truncate(length);
        Ok(plain)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_truncated_envelope_is_rejected() {
        let sealed = [&[FORMAT, 0, 2][..], b"kkvalue"].concat();
        assert_eq!(split(&sealed), Some((&b"kk"[..], &b"value"[..])));
        assert_eq!((split(&sealed[..4]), split(&[]), split(&[2, 0, 0, 1])), (None, None, None));
    }
}
