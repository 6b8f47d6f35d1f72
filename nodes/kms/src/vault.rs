//! Generates and uses master keys. They are unsealed only here.

use crate::seal::{CryptoError, SealingKey};
use crate::unsealed::{UnsealedKey, generate};
use breakwater_identity::RootKey;
use breakwater_kms_contract::message::{KmsRequest, KmsResponse, Material, Secret, StoreKeyResponse};
use breakwater_kms_contract::spec::{Algorithm, KeySpec};
use parking_lot::RwLock;
use std::collections::HashMap;
use std::sync::Arc;
use zeroize::Zeroizing;

/// The cache of unsealed keys is cleared when it reaches this size.
const CACHED_KEYS_MAX: usize = 4_096;
/// AWS's limit for GenerateDataKey and GenerateRandom, in bytes.
const RANDOM_MAX: u32 = 1_024;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum VaultError {
    /// The material was sealed under another root key or for another key, or is damaged.
    #[error("failed to unseal the key material")]
    InvalidMaterial,
    #[error("the key doesn't support this operation")]
    Unsuitable,
}

impl From<CryptoError> for VaultError {
    fn from(_: CryptoError) -> Self {
        VaultError::Unsuitable
    }
}

struct CachedKey {
    sealed: Vec<u8>,
    unsealed: Arc<UnsealedKey>,
}

pub struct Vault {
    root: RootKey,
    sealing: SealingKey,
    store_keys: SealingKey,
    open: RwLock<HashMap<([u8; 16], u32), CachedKey>>,
}

/// The associated data of sealed material, which keeps it from being used as another key's.
fn name_of(key: &[u8; 16], number: u32, spec: KeySpec) -> Vec<u8> {
    [b"kms key 1:", &key[..], &number.to_be_bytes(), spec.name().as_bytes()].concat()
}

/// The associated data of a ciphertext: the key, the number of its material, and the encryption context.
fn bound_to(with: &Material, context: &[u8]) -> Vec<u8> {
    [&with.key[..], &with.number.to_be_bytes(), context].concat()
}

fn is_symmetric(with: &Material) -> bool {
    with.spec == KeySpec::SymmetricDefault
}

impl Vault {
    pub fn new(root: RootKey) -> Self {
        let under_root = |purpose| SealingKey::new(Zeroizing::new(root.as_bytes().to_vec()), purpose);
        let (sealing, store_keys) = (under_root("breakwater kms keys 1"), under_root("breakwater store keys 1"));
        Vault { root, sealing, store_keys, open: RwLock::default() }
    }

    pub fn root(&self) -> &RootKey {
        &self.root
    }

    /// The number of unsealed keys in the cache.
    pub fn open_keys(&self) -> usize {
        self.open.read().len()
    }

    fn unsealed(&self, with: &Material) -> Result<Arc<UnsealedKey>, VaultError> {
        let cache_key = (with.key, with.number);
        if let Some(cached) = self.open.read().get(&cache_key).filter(|cached| cached.sealed == with.sealed) {
            return Ok(cached.unsealed.clone());
        }
        let name = name_of(&with.key, with.number, with.spec);
        let plain = self.sealing.open(&name, &with.sealed).ok_or(VaultError::InvalidMaterial)?;
        let unsealed = Arc::new(UnsealedKey::new(with.spec, plain)?);
        let mut open = self.open.write();
        if open.len() >= CACHED_KEYS_MAX {
            open.clear();
        }
        open.insert(cache_key, CachedKey { sealed: with.sealed.clone(), unsealed: unsealed.clone() });
        Ok(unsealed)
    }

    fn encrypt(
        &self,
        with: &Material,
        algorithm: Algorithm,
        context: &[u8],
        plain: &[u8],
    ) -> Result<Vec<u8>, VaultError> {
        Ok(self.unsealed(with)?.encrypt(algorithm, &bound_to(with, context), plain)?)
    }

    fn decrypt(&self, request: &KmsRequest) -> Result<Option<Zeroizing<Vec<u8>>>, VaultError> {
        let KmsRequest::Decrypt { with, algorithm, ciphertext, context } = request else {
            return Err(VaultError::Unsuitable);
        };
        Ok(self.unsealed(with)?.decrypt(*algorithm, &bound_to(with, context), ciphertext))
    }

    fn random(bytes: u32) -> Result<Secret, VaultError> {
        if bytes == 0 || bytes > RANDOM_MAX {
            return Err(VaultError::Unsuitable);
        }
        let mut secret = Secret(vec![0; bytes as usize]);
        aws_lc_rs::rand::fill(&mut secret.0).map_err(|_| CryptoError)?;
        Ok(secret)
    }

    /// Generates a key for a host's stores, with a sealed copy that only this host can have unsealed.
    pub fn new_store_key(&self, host: &str) -> Result<StoreKeyResponse, VaultError> {
        let plain = Self::random(32)?;
        let sealed = self.store_keys.seal(host.as_bytes(), &plain.0)?;
        Ok(StoreKeyResponse::New { plain, sealed })
    }

    pub fn open_store_key(&self, host: &str, sealed: &[u8]) -> StoreKeyResponse {
        match self.store_keys.open(host.as_bytes(), sealed) {
            Some(plain) => StoreKeyResponse::Opened(Secret(plain.to_vec())),
            None => StoreKeyResponse::Refused(
                "it was sealed under another root key or for another host, or is damaged".to_owned(),
            ),
        }
    }

    pub fn execute(&self, request: &KmsRequest) -> Result<KmsResponse, VaultError> {
        Ok(match request {
            KmsRequest::Generate { key, number, spec } => {
                let (plain, public) = generate(*spec)?;
                KmsResponse::Generated { sealed: self.sealing.seal(&name_of(key, *number, *spec), &plain)?, public }
            }
            KmsRequest::Encrypt { with, algorithm, plaintext, context } => {
                KmsResponse::Bytes(Secret(self.encrypt(with, *algorithm, context, &plaintext.0)?))
            }
            KmsRequest::Decrypt { .. } => match self.decrypt(request)? {
                Some(plain) => KmsResponse::Bytes(Secret(plain.to_vec())),
                None => KmsResponse::InvalidCiphertext,
            },
            KmsRequest::ReEncrypt { from, with, algorithm, context } => match self.decrypt(from)? {
                Some(plain) => KmsResponse::Bytes(Secret(self.encrypt(with, *algorithm, context, &plain)?)),
                None => KmsResponse::InvalidCiphertext,
            },
            KmsRequest::DataKey { with, bytes, context } if is_symmetric(with) => {
                let plain = Self::random(*bytes)?;
                let sealed = self.encrypt(with, Algorithm::SymmetricDefault, context, &plain.0)?;
                KmsResponse::DataKey { plain, sealed }
            }
            KmsRequest::DataKeyPair { with, spec, context } if is_symmetric(with) => {
                let (private, public) = generate(*spec)?;
                let sealed = self.encrypt(with, Algorithm::SymmetricDefault, context, &private)?;
                KmsResponse::DataKeyPair { private: Secret(private.to_vec()), sealed, public }
            }
            KmsRequest::DataKey { .. } | KmsRequest::DataKeyPair { .. } => return Err(VaultError::Unsuitable),
            KmsRequest::Sign { with, algorithm, message, is_digest } => {
                KmsResponse::Bytes(Secret(self.unsealed(with)?.sign(*algorithm, message, *is_digest)?))
            }
            KmsRequest::Verify { with, algorithm, message, is_digest, signature } => {
                KmsResponse::Valid(self.unsealed(with)?.verify(*algorithm, message, *is_digest, signature)?)
            }
            KmsRequest::Mac { with, message } => KmsResponse::Bytes(Secret(self.unsealed(with)?.mac(message)?)),
            KmsRequest::VerifyMac { with, message, mac } => {
                KmsResponse::Valid(self.unsealed(with)?.verify_mac(message, mac)?)
            }
            KmsRequest::Random { bytes } => KmsResponse::Bytes(Self::random(*bytes)?),
            // The handler serves this request, because it has to check the caller.
            KmsRequest::RootKey => return Err(VaultError::Unsuitable),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn vault(byte: u8) -> Vault {
        Vault::new(RootKey::from_bytes(&[byte; 32]).unwrap())
    }

    fn generate_material(vault: &Vault, spec: KeySpec) -> Material {
        match vault.execute(&KmsRequest::Generate { key: [1; 16], number: 0, spec }) {
            Ok(KmsResponse::Generated { sealed, .. }) => Material { key: [1; 16], number: 0, spec, sealed },
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_hosts_store_key_is_opened_for_this_host_alone() {
        let Ok(StoreKeyResponse::New { plain, sealed }) = vault(1).new_store_key("a") else { panic!("no key") };
        assert_eq!(vault(1).open_store_key("a", &sealed), StoreKeyResponse::Opened(plain));
        for (root, host) in [(1, "b"), (2, "a")] {
            assert!(matches!(vault(root).open_store_key(host, &sealed), StoreKeyResponse::Refused(_)));
        }
    }

    #[test]
    fn every_kms_node_with_the_root_key_opens_what_another_one_sealed() {
        let (a, b, other_region) = (vault(1), vault(1), vault(2));
        let with = generate_material(&a, KeySpec::SymmetricDefault);
        let algorithm = Algorithm::SymmetricDefault;
        let plaintext = Secret(b"plain".to_vec());
        let encrypt =
            KmsRequest::Encrypt { with: with.clone(), algorithm, plaintext: plaintext.clone(), context: vec![7] };
        let Ok(KmsResponse::Bytes(sealed)) = a.execute(&encrypt) else { panic!("not encrypted") };
        let decrypt = |with: &Material, context: Vec<u8>| KmsRequest::Decrypt {
            with: with.clone(),
            algorithm,
            ciphertext: sealed.0.clone(),
            context,
        };
        assert_eq!(b.execute(&decrypt(&with, vec![7])), Ok(KmsResponse::Bytes(plaintext)));
        assert_eq!(b.execute(&decrypt(&with, vec![8])), Ok(KmsResponse::InvalidCiphertext));
        assert_eq!(other_region.execute(&decrypt(&with, vec![7])), Err(VaultError::InvalidMaterial));
        // The material is rejected under another key's name, even while it is cached.
        let renamed = Material { key: [2; 16], ..with.clone() };
        assert_eq!(b.execute(&decrypt(&renamed, vec![7])), Err(VaultError::InvalidMaterial));
        let unknown = Material { sealed: vec![0; 60], ..with };
        assert_eq!(b.execute(&decrypt(&unknown, vec![7])), Err(VaultError::InvalidMaterial));
    }

    #[test]
    fn data_keys_open_again_and_only_symmetric_keys_make_them() {
        let vault = vault(1);
        let with = generate_material(&vault, KeySpec::SymmetricDefault);
        let request = KmsRequest::DataKey { with: with.clone(), bytes: 32, context: vec![] };
        let Ok(KmsResponse::DataKey { plain, sealed }) = vault.execute(&request) else { panic!("no data key") };
        let algorithm = Algorithm::SymmetricDefault;
        let decrypt = KmsRequest::Decrypt { with: with.clone(), algorithm, ciphertext: sealed, context: vec![] };
        assert_eq!((plain.0.len(), vault.execute(&decrypt)), (32, Ok(KmsResponse::Bytes(plain))));
        let too_long = KmsRequest::DataKey { with, bytes: 1_025, context: vec![] };
        assert_eq!(vault.execute(&too_long), Err(VaultError::Unsuitable));
        let hmac = generate_material(&vault, KeySpec::Hmac256);
        assert_eq!(
            vault.execute(&KmsRequest::DataKey { with: hmac, bytes: 32, context: vec![] }),
            Err(VaultError::Unsuitable)
        );
    }
}
