//! Encrypts AWSCURRENT, AWSPENDING and AWSPREVIOUS again when a secret gets another key.
//!
//! As at AWS, the previous keys can still decrypt them, so that no reader is locked out. A version doesn't get the new key,
//! without an error, if the caller may not decrypt it or may not encrypt with the new key.

use crate::decryption_keys::{DecryptionKeys, next_decision};
use crate::prelude::*;
use crate::record::{VersionKey, value_key};
use crate::secret::key_permission;
use crate::versions::{CURRENT, PENDING, PREVIOUS};
use breakwater_meta::Op;
use breakwater_types::formats::DURABILITY;

/// A version retains its first key and this many later ones. Five ciphertexts of 64 KiB fit in a value of the control
/// store (1 MiB), and three such values in a transaction (4 MiB).
const LATER_KEYS_MAX: usize = 4;

/// The versions to encrypt again, before the request is authorized.
#[derive(Default)]
pub struct Reencryption {
    /// The new key, if the caller needs a permission on it.
    key: Option<Arc<Key>>,
    versions: Vec<(String, DecryptionKeys)>,
}

/// A version that the caller may encrypt again.
pub struct AllowedVersion {
    id: String,
    /// The ARNs of the keys that the caller may decrypt it with.
    keys: Vec<String>,
}

/// A version's keys and ciphertexts with the new key, which are not stored yet.
pub struct Reencrypted {
    id: String,
    later_keys: Vec<VersionKey>,
    op: Op,
}

impl Reencryption {
    pub fn parts<'r>(&self, call: &Call, secret: &Secret) -> Vec<Part<'r>> {
        let encrypt = self.key.as_ref().and_then(|key| key_permission(call, "kms:Encrypt", key, Some(&secret.arn)));
        encrypt.into_iter().chain(self.versions.iter().flat_map(|(_, keys)| keys.parts(call, secret))).collect()
    }

    /// Consumes the decisions about its parts.
    pub fn decided(&self, decisions: &mut impl Iterator<Item = Result<(), AwsError>>) -> Vec<AllowedVersion> {
        let may_encrypt = self.key.is_none() || next_decision(decisions).is_ok();
        let mut allowed = Vec::new();
        for (id, keys) in &self.versions {
            if let Ok(keys) = keys.decided(decisions)
                && may_encrypt
            {
                allowed.push(AllowedVersion { id: id.clone(), keys });
            }
        }
        allowed
    }
}

impl VersionRecord {
    fn follows_key(&self) -> bool {
        !self.is_empty() && self.stages.iter().any(|stage| [CURRENT, PENDING, PREVIOUS].contains(&stage.as_str()))
    }
}

impl Context {
    pub async fn plan_reencryption(
        &self,
        call: &Call,
        secret: &Secret,
        key: &Arc<Key>,
    ) -> Result<Reencryption, AwsError> {
        let mut plan = Reencryption::default();
        if self.formats.active() < DURABILITY {
            return Ok(plan);
        }
        for version in &secret.record.versions {
            if !version.follows_key() || version.keys().iter().any(|other| other.arn == key.arn) {
                continue;
            }
            let keys = match self.decryption_keys(call, secret, Some(version)).await {
                // Its keys have been deleted.
                Err(e) if e.status == 400 => continue,
                result => result?,
            };
            plan.versions.push((version.id.clone(), keys));
        }
        if !plan.versions.is_empty() && key_permission(call, "kms:Encrypt", key, Some(&secret.arn)).is_some() {
            plan.key = Some(key.clone());
        }
        Ok(plan)
    }

    /// Encrypts the values of these versions with one more key. It skips those whose own keys can't be used.
    pub async fn reencrypt(
        &self,
        call: &Call,
        secret: &Secret,
        versions: &[AllowedVersion],
        kms_key: Option<&str>,
    ) -> Result<Vec<Reencrypted>, AwsError> {
        let mut all = Vec::new();
        for AllowedVersion { id, keys } in versions {
            let Some(version) = secret.record.version(id) else { continue };
            let plaintext = match self.open_with(call, secret, version, keys).await {
                Err(e) if e.code == "DecryptionFailure" || e.code == "InvalidRequestException" => continue,
                result => result?,
            };
            let of = (&secret.scope, secret.arn.as_str());
            let (key, sealed) = self.encrypt(call, of, kms_key, id, &plaintext).await?;
            let mut value = self.stored_value(call, secret, id).await?;
            value.later.insert(key.arn.clone(), sealed);
            let mut later_keys = version.later_keys.clone();
            later_keys.push(key);
            if later_keys.len() > LATER_KEYS_MAX {
                later_keys.remove(0);
            }
            value.later.retain(|arn, _| later_keys.iter().any(|key| key.arn == *arn));
            let op = put(value_key(&secret.scope, &secret.record.id, id), &value)?;
            all.push(Reencrypted { id: id.clone(), later_keys, op });
        }
        Ok(all)
    }
}

impl SecretRecord {
    /// Fails with a retryable error if the key has changed since `earlier` was read. A value that was encrypted
    /// meanwhile would stay under the previous key.
    pub fn must_have_key_of(&self, earlier: &SecretRecord) -> Result<(), AwsError> {
        if self.kms_key == earlier.kms_key { Ok(()) } else { Err((API.conflict)()) }
    }

    /// The same for the versions that a change of the key encrypts again.
    pub fn must_have_versions_of(&self, earlier: &SecretRecord) -> Result<(), AwsError> {
        let [current, earlier] = [self, earlier].map(|record| record.versions.iter().filter(|one| one.follows_key()));
        if current.eq(earlier) { Ok(()) } else { Err((API.conflict)()) }
    }

    /// Returns the write for a version's ciphertexts, unless the version has been deleted.
    pub fn add_key(&mut self, reencrypted: &Reencrypted) -> Option<Op> {
        let version = self.versions.iter_mut().find(|version| version.id == reencrypted.id)?;
        version.later_keys.clone_from(&reencrypted.later_keys);
        Some(reencrypted.op.clone())
    }
}
