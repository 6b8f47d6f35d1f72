//! Encrypts and authenticates cookies. The keys are shared by the control nodes only, so that any of them can open a
//! cookie.

use aes_gcm::aead::{Aead, KeyInit, Payload};
use aes_gcm::{Aes256Gcm, Nonce};
use breakwater_meta::{Compare, MetaClient, MetaError, Op, RangeRequest, Txn};
use data_encoding::{BASE64URL_NOPAD, HEXLOWER};
use hmac::{Hmac, Mac};
use serde::Serialize;
use serde::de::DeserializeOwned;
use sha2::{Digest, Sha256};
use tokio::time::Instant;
use zeroize::Zeroizing;

const KEYS: &[u8] = b"control/console-key/";
const KEYS_MAX: usize = 100;
const NONCE_BYTES: usize = 12;
/// Longer input is rejected before decoding.
const TEXT_BYTES_MAX: usize = 4_096;

/// Returns the numbered keys, newest last. The first call creates the first key.
pub async fn keys(meta: &MetaClient, deadline: Instant) -> Result<Vec<(u32, Zeroizing<Vec<u8>>)>, MetaError> {
    let first = [KEYS, &1u32.to_be_bytes()].concat();
    let key: Zeroizing<[u8; 32]> = Zeroizing::new(rand::random());
    let txn = Txn {
        compares: vec![Compare::Absent(first.clone())],
        success: vec![Op::put(first, key.to_vec())],
        failure: vec![],
    };
    meta.txn(txn, deadline).await?;
    let all = meta.range(RangeRequest::prefix(KEYS, KEYS_MAX), deadline).await?;
    let number = |key: &[u8]| key.strip_prefix(KEYS)?.try_into().ok().map(u32::from_be_bytes);
    let keys = all.entries.iter().filter_map(|e| Some((number(&e.key)?, Zeroizing::new(e.value.to_vec()))));
    Ok(keys.collect())
}

/// The purpose is authenticated with the data, so a cookie can't be reused for another purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    Session,
    /// The password is verified, and the MFA code is still required.
    PendingMfa,
}

impl Purpose {
    fn about(self) -> &'static [u8] {
        match self {
            Purpose::Session => b"breakwater console session 1",
            Purpose::PendingMfa => b"breakwater console half way 1",
        }
    }
}

pub struct Sealer {
    keys: Vec<(u32, Aes256Gcm)>,
    /// Identifies the region in cookie names. Browsers store cookies by host, which all regions on a machine share.
    name: String,
    /// Keyed with the first key, which remains when keys are added.
    digests: Hmac<Sha256>,
}

impl Sealer {
    pub fn new(keys: Vec<(u32, Zeroizing<Vec<u8>>)>) -> Sealer {
        let digest = keys.first().map(|(_, key)| Sha256::digest(&**key)).unwrap_or_default();
        let name = HEXLOWER.encode(&digest[..4]);
        let first = keys.first().map_or(&[][..], |(_, key)| &key[..]);
        let digests = <Hmac<Sha256> as hmac::KeyInit>::new_from_slice(first).expect("HMAC takes any key");
        let keys = keys.into_iter().filter_map(|(n, key)| Some((n, Aes256Gcm::new_from_slice(&key).ok()?)));
        Sealer { keys: keys.collect(), name, digests }
    }

    /// Returns the name of a cookie for this region.
    pub fn cookie(&self, what: &str) -> String {
        format!("breakwater-{}-{what}", self.name)
    }

    /// Returns a keyed digest that clients can't compute, such as the key that counts failed sign-ins of an unknown
    /// name.
    pub fn digest(&self, texts: [&str; 2]) -> [u8; 32] {
        let mut mac = self.digests.clone();
        mac.update(b"breakwater console digest 1");
        for text in texts {
            // The length prefix keeps different pairs from hashing the same bytes.
            mac.update(&(text.len() as u64).to_be_bytes());
            mac.update(text.as_bytes());
        }
        mac.finalize().into_bytes().into()
    }

    pub fn seal<T: Serialize>(&self, purpose: Purpose, value: &T) -> Option<String> {
        let (number, key) = self.keys.last()?;
        let plain = Zeroizing::new(postcard::to_stdvec(value).ok()?);
        let nonce: [u8; NONCE_BYTES] = rand::random();
        let sealed = key.encrypt(&Nonce::from(nonce), Payload { msg: &plain, aad: purpose.about() }).ok()?;
        Some(BASE64URL_NOPAD.encode(&[&number.to_be_bytes()[..], &nonce, &sealed].concat()))
    }

    /// Returns None unless this region's console sealed the text for this purpose.
    pub fn open<T: DeserializeOwned>(&self, purpose: Purpose, text: &str) -> Option<T> {
        if text.len() > TEXT_BYTES_MAX {
            return None;
        }
        let bytes = BASE64URL_NOPAD.decode(text.as_bytes()).ok()?;
        let (number, rest) = bytes.split_first_chunk::<4>()?;
        let (nonce, sealed) = rest.split_first_chunk::<NONCE_BYTES>()?;
        let (_, key) = self.keys.iter().find(|(n, _)| *n == u32::from_be_bytes(*number))?;
        let plain = key.decrypt(&Nonce::from(*nonce), Payload { msg: sealed, aad: purpose.about() }).ok()?;
        postcard::from_bytes(&Zeroizing::new(plain)).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn sealer(seed: u8) -> Sealer {
        Sealer::new(vec![(1, Zeroizing::new(vec![seed; 32]))])
    }

    #[test]
    fn a_cookie_opens_only_for_its_purpose_and_region() {
        let text = sealer(1).seal(Purpose::Session, &"ann").unwrap();
        let open = |seed, purpose| sealer(seed).open::<String>(purpose, &text);
        assert_eq!(open(1, Purpose::Session).as_deref(), Some("ann"));
        assert_eq!((open(1, Purpose::PendingMfa), open(2, Purpose::Session)), (None, None));
        assert_ne!(sealer(1).cookie("session"), sealer(2).cookie("session"));
        let rotated = Sealer::new(vec![(1, Zeroizing::new(vec![1; 32])), (2, Zeroizing::new(vec![2; 32]))]);
        assert!(rotated.open::<String>(Purpose::Session, &text).is_some());
        assert!(Sealer::new(vec![]).seal(Purpose::Session, &"ann").is_none());
    }

    #[test]
    fn digests_depend_on_the_first_key_and_on_text_boundaries() {
        let digest = |texts| sealer(1).digest(texts);
        assert_eq!(digest(["ab", "c"]), digest(["ab", "c"]));
        assert_ne!(digest(["ab", "c"]), digest(["a", "bc"]));
        assert_ne!(digest(["ab", "c"]), sealer(2).digest(["ab", "c"]));
        let rotated = Sealer::new(vec![(1, Zeroizing::new(vec![1; 32])), (2, Zeroizing::new(vec![2; 32]))]);
        assert_eq!(digest(["ab", "c"]), rotated.digest(["ab", "c"]));
    }

    proptest! {
        #[test]
        fn modified_and_forged_cookies_are_rejected(at in 0usize..200, bit in 0u8..8, text in "[A-Za-z0-9_-]{0,200}|.{0,60}") {
            let sealer = sealer(1);
            let sealed = sealer.seal(Purpose::Session, &"ann").unwrap();
            let mut bytes = BASE64URL_NOPAD.decode(sealed.as_bytes()).unwrap();
            let at = at % bytes.len();
            bytes[at] ^= 1 << bit;
            prop_assert!(sealer.open::<String>(Purpose::Session, &BASE64URL_NOPAD.encode(&bytes)).is_none());
            prop_assert!(sealer.open::<String>(Purpose::Session, &text).is_none());
        }
    }
}
