//! Encrypts AWSCURRENT, AWSPENDING and AWSPREVIOUS again when a secret gets another key.
//!
//! As at AWS, a version keeps its key, without an error, if the caller may not decrypt it or may not encrypt with the new
//! key.

use crate::prelude::*;
use crate::secret::key_permission;
use crate::versions::{CURRENT, PENDING, PREVIOUS, Sealed};
use breakwater_aws::Decisions;
use breakwater_meta::Op;

/// The versions to encrypt again, before the request is authorized.
#[derive(Default)]
pub struct Reencryption {
    versions: Vec<String>,
    /// Each permission on a key, with the version that needs it.
    permissions: Vec<(String, &'static str, Arc<Key>)>,
}

impl Reencryption {
    pub fn parts<'r>(&self, call: &Call, secret: &Secret) -> Vec<Part<'r>> {
        let permissions = self.permissions.iter();
        permissions.filter_map(|(_, action, key)| key_permission(call, action, key, Some(&secret.arn))).collect()
    }

    /// Removes the decisions about its parts, which are the last ones. Returns the versions that are allowed.
    pub fn decided(mut self, decisions: &mut Decisions) -> Vec<String> {
        let own = decisions.split_off(decisions.len().saturating_sub(self.permissions.len()));
        for ((version, ..), decision) in self.permissions.iter().zip(own) {
            if decision.is_err() {
                self.versions.retain(|other| other != version);
            }
        }
        self.versions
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
        for version in &secret.record.versions {
            if !version.follows_key() || version.key == key.arn {
                continue;
            }
            let previous = match self.keys.find(&secret.scope.account, &version.key, call.deadline).await {
                // The previous key has been deleted.
                Err(e) if e.status == 400 => continue,
                result => result?,
            };
            plan.versions.push(version.id.clone());
            for (action, key) in [("kms:Decrypt", previous), ("kms:Encrypt", key.clone())] {
                if key_permission(call, action, &key, Some(&secret.arn)).is_some() {
                    plan.permissions.push((version.id.clone(), action, key));
                }
            }
        }
        Ok(plan)
    }

    /// Encrypts the values of these versions with another key. It skips those whose own key can't be used.
    pub async fn reencrypt(
        &self,
        call: &Call,
        secret: &Secret,
        versions: &[String],
        key: Option<&str>,
    ) -> Result<Vec<Sealed>, AwsError> {
        let mut all = Vec::new();
        for id in versions {
            let Some(version) = secret.record.version(id) else { continue };
            let plaintext = match self.open(call, secret, version).await {
                Err(e) if e.code == "DecryptionFailure" || e.code == "InvalidRequestException" => continue,
                result => result?,
            };
            let of = (&secret.scope, &secret.record.id, secret.arn.as_str());
            all.push(self.seal(call, of, key, id.clone(), &plaintext).await?);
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

    /// Returns the write for a version's new ciphertext, unless the version has been deleted.
    pub fn replace_value(&mut self, sealed: &Sealed) -> Option<Op> {
        let version = self.versions.iter_mut().find(|version| version.id == sealed.version.id)?;
        version.key.clone_from(&sealed.version.key);
        version.has_default_key = sealed.version.has_default_key;
        Some(sealed.op.clone())
    }
}
