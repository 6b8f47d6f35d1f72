//! The master keys: made here, and open here alone.

use crate::opened::{Opened, generate};
use crate::seal::{Failed, SealingKey};
use breakwater_identity::RootKey;
use breakwater_kms_contract::message::{Answer, Material, Question, Secret, StoreKeyAnswer};
use breakwater_kms_contract::spec::{Algorithm, KeySpec};
use parking_lot::RwLock;
use std::collections::HashMap;
use std::sync::Arc;
use zeroize::Zeroizing;

/// Keys that are kept open; past it all are closed.
const OPEN_MAX: usize = 4_096;
/// AWS's, of GenerateDataKey and GenerateRandom.
const RANDOM_MAX: u32 = 1_024;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum VaultError {
    /// It was sealed under another root key, for another key, or is damaged.
    #[error("the key material can't be opened")]
    NotOurs,
    #[error("the key can't do this")]
    Unsuitable,
}

impl From<Failed> for VaultError {
    fn from(_: Failed) -> Self {
        VaultError::Unsuitable
    }
}

struct Known {
    sealed: Vec<u8>,
    opened: Arc<Opened>,
}

pub struct Vault {
    root: RootKey,
    sealing: SealingKey,
    store_keys: SealingKey,
    open: RwLock<HashMap<([u8; 16], u32), Known>>,
}

/// What sealed material is bound to: it opens as no other key's.
fn name_of(key: &[u8; 16], number: u32, spec: KeySpec) -> Vec<u8> {
    [b"kms key 1:", &key[..], &number.to_be_bytes(), spec.name().as_bytes()].concat()
}

/// What a ciphertext is bound to, beside its key: which material it was, and the encryption context.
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

    /// How many keys are open.
    pub fn open_keys(&self) -> usize {
        self.open.read().len()
    }

    fn opened(&self, with: &Material) -> Result<Arc<Opened>, VaultError> {
        let place = (with.key, with.number);
        if let Some(known) = self.open.read().get(&place).filter(|known| known.sealed == with.sealed) {
            return Ok(known.opened.clone());
        }
        let name = name_of(&with.key, with.number, with.spec);
        let plain = self.sealing.open(&name, &with.sealed).ok_or(VaultError::NotOurs)?;
        let opened = Arc::new(Opened::new(with.spec, plain)?);
        let mut open = self.open.write();
        if open.len() >= OPEN_MAX {
            open.clear();
        }
        open.insert(place, Known { sealed: with.sealed.clone(), opened: opened.clone() });
        Ok(opened)
    }

    fn encrypt(&self, with: &Material, by: Algorithm, context: &[u8], plain: &[u8]) -> Result<Vec<u8>, VaultError> {
        Ok(self.opened(with)?.encrypt(by, &bound_to(with, context), plain)?)
    }

    fn decrypt(&self, question: &Question) -> Result<Option<Zeroizing<Vec<u8>>>, VaultError> {
        let Question::Decrypt { with, algorithm, ciphertext, context } = question else {
            return Err(VaultError::Unsuitable);
        };
        Ok(self.opened(with)?.decrypt(*algorithm, &bound_to(with, context), ciphertext))
    }

    fn random(bytes: u32) -> Result<Secret, VaultError> {
        if bytes == 0 || bytes > RANDOM_MAX {
            return Err(VaultError::Unsuitable);
        }
        let mut secret = Secret(vec![0; bytes as usize]);
        aws_lc_rs::rand::fill(&mut secret.0).map_err(|_| Failed)?;
        Ok(secret)
    }

    /// A key for a host's stores, and as only this host gets it back.
    pub fn new_store_key(&self, host: &str) -> Result<StoreKeyAnswer, VaultError> {
        let plain = Self::random(32)?;
        let sealed = self.store_keys.seal(host.as_bytes(), &plain.0)?;
        Ok(StoreKeyAnswer::New { plain, sealed })
    }

    pub fn open_store_key(&self, host: &str, sealed: &[u8]) -> StoreKeyAnswer {
        match self.store_keys.open(host.as_bytes(), sealed) {
            Some(plain) => StoreKeyAnswer::Opened(Secret(plain.to_vec())),
            None => StoreKeyAnswer::Refused(
                "it was sealed under another root key or for another host, or is damaged".to_owned(),
            ),
        }
    }

    pub fn answer(&self, question: &Question) -> Result<Answer, VaultError> {
        Ok(match question {
            Question::Generate { key, number, spec } => {
                let (plain, public) = generate(*spec)?;
                Answer::Generated { sealed: self.sealing.seal(&name_of(key, *number, *spec), &plain)?, public }
            }
            Question::Encrypt { with, algorithm, plaintext, context } => {
                Answer::Bytes(Secret(self.encrypt(with, *algorithm, context, &plaintext.0)?))
            }
            Question::Decrypt { .. } => match self.decrypt(question)? {
                Some(plain) => Answer::Bytes(Secret(plain.to_vec())),
                None => Answer::InvalidCiphertext,
            },
            Question::ReEncrypt { from, with, algorithm, context } => match self.decrypt(from)? {
                Some(plain) => Answer::Bytes(Secret(self.encrypt(with, *algorithm, context, &plain)?)),
                None => Answer::InvalidCiphertext,
            },
            Question::DataKey { with, bytes, context } if is_symmetric(with) => {
                let plain = Self::random(*bytes)?;
                let sealed = self.encrypt(with, Algorithm::SymmetricDefault, context, &plain.0)?;
                Answer::DataKey { plain, sealed }
            }
            Question::DataKeyPair { with, spec, context } if is_symmetric(with) => {
                let (private, public) = generate(*spec)?;
                let sealed = self.encrypt(with, Algorithm::SymmetricDefault, context, &private)?;
                Answer::DataKeyPair { private: Secret(private.to_vec()), sealed, public }
            }
            Question::DataKey { .. } | Question::DataKeyPair { .. } => return Err(VaultError::Unsuitable),
            Question::Sign { with, algorithm, message, is_digest } => {
                Answer::Bytes(Secret(self.opened(with)?.sign(*algorithm, message, *is_digest)?))
            }
            Question::Verify { with, algorithm, message, is_digest, signature } => {
                Answer::Valid(self.opened(with)?.verify(*algorithm, message, *is_digest, signature)?)
            }
            Question::Mac { with, message } => Answer::Bytes(Secret(self.opened(with)?.mac(message)?)),
            Question::VerifyMac { with, message, mac } => Answer::Valid(self.opened(with)?.verify_mac(message, mac)?),
            Question::Random { bytes } => Answer::Bytes(Self::random(*bytes)?),
            // The handler knows who may have it.
            Question::RootKey => return Err(VaultError::Unsuitable),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn vault(byte: u8) -> Vault {
        Vault::new(RootKey::from_bytes(&[byte; 32]).unwrap())
    }

    fn made(vault: &Vault, spec: KeySpec) -> Material {
        match vault.answer(&Question::Generate { key: [1; 16], number: 0, spec }) {
            Ok(Answer::Generated { sealed, .. }) => Material { key: [1; 16], number: 0, spec, sealed },
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_hosts_store_key_is_opened_for_this_host_alone() {
        let Ok(StoreKeyAnswer::New { plain, sealed }) = vault(1).new_store_key("a") else { panic!("no key") };
        assert_eq!(vault(1).open_store_key("a", &sealed), StoreKeyAnswer::Opened(plain));
        for (root, host) in [(1, "b"), (2, "a")] {
            assert!(matches!(vault(root).open_store_key(host, &sealed), StoreKeyAnswer::Refused(_)));
        }
    }

    #[test]
    fn every_kms_node_with_the_root_key_opens_what_another_one_sealed() {
        let (a, b, stranger) = (vault(1), vault(1), vault(2));
        let with = made(&a, KeySpec::SymmetricDefault);
        let algorithm = Algorithm::SymmetricDefault;
        let plaintext = Secret(b"plain".to_vec());
        let encrypt =
            Question::Encrypt { with: with.clone(), algorithm, plaintext: plaintext.clone(), context: vec![7] };
        let Ok(Answer::Bytes(sealed)) = a.answer(&encrypt) else { panic!("not encrypted") };
        let decrypt = |with: &Material, context: Vec<u8>| Question::Decrypt {
            with: with.clone(),
            algorithm,
            ciphertext: sealed.0.clone(),
            context,
        };
        assert_eq!(b.answer(&decrypt(&with, vec![7])), Ok(Answer::Bytes(plaintext)));
        assert_eq!(b.answer(&decrypt(&with, vec![8])), Ok(Answer::InvalidCiphertext));
        assert_eq!(stranger.answer(&decrypt(&with, vec![7])), Err(VaultError::NotOurs));
        // Another key's name, though this one is open.
        let renamed = Material { key: [2; 16], ..with.clone() };
        assert_eq!(b.answer(&decrypt(&renamed, vec![7])), Err(VaultError::NotOurs));
        let unknown = Material { sealed: vec![0; 60], ..with };
        assert_eq!(b.answer(&decrypt(&unknown, vec![7])), Err(VaultError::NotOurs));
    }

    #[test]
    fn data_keys_open_again_and_only_symmetric_keys_make_them() {
        let vault = vault(1);
        let with = made(&vault, KeySpec::SymmetricDefault);
        let asked = Question::DataKey { with: with.clone(), bytes: 32, context: vec![] };
        let Ok(Answer::DataKey { plain, sealed }) = vault.answer(&asked) else { panic!("no data key") };
        let algorithm = Algorithm::SymmetricDefault;
        let decrypt = Question::Decrypt { with: with.clone(), algorithm, ciphertext: sealed, context: vec![] };
        assert_eq!((plain.0.len(), vault.answer(&decrypt)), (32, Ok(Answer::Bytes(plain))));
        let too_long = Question::DataKey { with, bytes: 1_025, context: vec![] };
        assert_eq!(vault.answer(&too_long), Err(VaultError::Unsuitable));
        let hmac = made(&vault, KeySpec::Hmac256);
        assert_eq!(
            vault.answer(&Question::DataKey { with: hmac, bytes: 32, context: vec![] }),
            Err(VaultError::Unsuitable)
        );
    }
}
