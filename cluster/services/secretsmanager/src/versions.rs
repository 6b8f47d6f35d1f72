//! Versions and their staging labels. Clients get AWSCURRENT by default, and AWSPREVIOUS is the version before it.

use crate::errors::decryption_failure;
use crate::prelude::*;
use crate::record::{ValueRecord, VersionKey, value_key};
use breakwater_kms_contract::EncryptionContext;
use breakwater_kms_contract::message::Secret as Plaintext;
use breakwater_meta::Op;
use breakwater_types::Scope;
use std::collections::BTreeMap;
use uuid::Uuid;

pub const CURRENT: &str = "AWSCURRENT";
pub const PREVIOUS: &str = "AWSPREVIOUS";
/// The label of the version that a rotation creates.
pub const PENDING: &str = "AWSPENDING";

const VALUE_MAX: usize = 65_536;
/// Beyond this number, the oldest deprecated versions are deleted.
const VERSIONS_MAX: usize = 100;
const STAGES_MAX: usize = 20;

/// The value in a request.
pub struct RequestValue {
    pub text: Option<String>,
    pub binary: Option<Blob>,
}

impl RequestValue {
    /// Returns the plaintext to store: one byte for text or binary, and the value.
    pub fn encoded(&self) -> Result<Option<Plaintext>, AwsError> {
        let (kind, value) = match (&self.text, &self.binary) {
            (None, None) => return Ok(None),
            (Some(text), None) => (b't', text.as_bytes()),
            (None, Some(binary)) => (b'b', &binary.0[..]),
            (Some(_), Some(_)) => {
                return Err(invalid_parameter("You can't specify both SecretString and SecretBinary."));
            }
        };
        if value.len() > VALUE_MAX {
            return Err(invalid_parameter(format!("The secret value can't exceed {VALUE_MAX} bytes.")));
        }
        Ok(Some(Plaintext([&[kind], value].concat())))
    }
}

/// Adds a value to a response, as text or as binary.
pub fn add_value(plaintext: &Plaintext, response: &mut Value) -> Result<(), AwsError> {
    match plaintext.0.split_first() {
        Some((b't', text)) => {
            response["SecretString"] = std::str::from_utf8(text).map_err(AwsError::internal)?.into();
            Ok(())
        }
        Some((b'b', binary)) => {
            response["SecretBinary"] = Blob::text(binary).into();
            Ok(())
        }
        _ => Err(AwsError::internal("a secret's value is neither text nor bytes")),
    }
}

/// An AWS managed key serves only its own account, whatever the secret's policy allows.
fn must_be_usable_by_caller(call: &Call, key: &Key) -> Result<(), AwsError> {
    if key.record.service.is_none() || key.account == call.principal.account {
        return Ok(());
    }
    Err(invalid_request(
        "You can't access a secret from a different AWS account if you encrypt the secret with the default KMS service key.",
    ))
}

fn context(arn: &str, version: &str) -> EncryptionContext {
    EncryptionContext::of(&[("SecretARN", arn), ("SecretVersionId", version)])
}

/// An encrypted value and its version, which are not stored yet.
pub struct Sealed {
    pub version: VersionRecord,
    pub op: Op,
}

impl Context {
    /// Encrypts the value of a new version. `of` is the secret's scope, id and ARN.
    pub async fn seal(
        &self,
        call: &Call,
        of: (&Scope, &Uuid, &str),
        kms_key: Option<&str>,
        version: String,
        plaintext: &Plaintext,
    ) -> Result<Sealed, AwsError> {
        let (scope, id, arn) = of;
        let (key, sealed) = self.encrypt(call, (scope, arn), kms_key, &version, plaintext).await?;
        let op = put(value_key(scope, id, &version), &ValueRecord { sealed, later: BTreeMap::new() })?;
        let version = VersionRecord {
            id: version,
            created_unix_ms: self.clock.unix_ms(),
            stages: vec![],
            key: key.arn,
            has_default_key: key.is_default,
            later_keys: vec![],
        };
        Ok(Sealed { version, op })
    }

    /// Returns the key and the ciphertext. `of` is the secret's scope and ARN.
    pub async fn encrypt(
        &self,
        call: &Call,
        of: (&Scope, &str),
        kms_key: Option<&str>,
        version: &str,
        plaintext: &Plaintext,
    ) -> Result<(VersionKey, Vec<u8>), AwsError> {
        let (scope, arn) = of;
        let key = self.key(call, &scope.account, kms_key).await?;
        must_be_usable_by_caller(call, &key)?;
        key.must_be_usable(breakwater_kms_contract::spec::KeyUsage::EncryptDecrypt, "GenerateDataKey").map_err(
            |e| {
                AwsError::client(
                    "EncryptionFailure",
                    "Secrets Manager can't encrypt the protected secret text using the provided KMS key.",
                )
                .with_cause(e)
            },
        )?;
        let sealed = self.keys.seal(&key, &context(arn, version), &plaintext.0, call.deadline).await?;
        Ok((VersionKey { arn: key.arn.clone(), is_default: key.record.service.is_some() }, sealed))
    }

    /// Decrypts a version with any of its keys, for the service's own use.
    pub async fn open(&self, call: &Call, secret: &Secret, version: &VersionRecord) -> Result<Plaintext, AwsError> {
        let keys: Vec<String> = version.keys().into_iter().rev().map(|key| key.arn).collect();
        self.open_with(call, secret, version, &keys).await
    }

    /// Decrypts a version with the first usable key of those with these ARNs.
    pub async fn open_with(
        &self,
        call: &Call,
        secret: &Secret,
        version: &VersionRecord,
        keys: &[String],
    ) -> Result<Plaintext, AwsError> {
        let value = self.stored_value(call, secret, &version.id).await?;
        let mut error = None;
        for arn in keys {
            let sealed = if *arn == version.key { Some(&value.sealed) } else { value.later.get(arn) };
            // UpdateSecret may have removed this ciphertext since the secret was read.
            let Some(sealed) = sealed else { continue };
            match self.decrypt(call, secret, &version.id, arn, sealed).await {
                Err(e) if e.status < 500 => error = error.or(Some(e)),
                result => return result,
            }
        }
        Err(error.unwrap_or_else(API.conflict))
    }

    pub async fn stored_value(&self, call: &Call, secret: &Secret, version: &str) -> Result<ValueRecord, AwsError> {
        let store_key = value_key(&secret.scope, &secret.record.id, version);
        Ok(self.store().find::<ValueRecord>(call, store_key).await?.ok_or_else(not_found)?.record)
    }

    async fn decrypt(
        &self,
        call: &Call,
        secret: &Secret,
        version: &str,
        key_arn: &str,
        sealed: &[u8],
    ) -> Result<Plaintext, AwsError> {
        let key = self.keys.find(&secret.scope.account, key_arn, call.deadline).await.map_err(decryption_failure)?;
        must_be_usable_by_caller(call, &key)?;
        key.must_be_enabled().map_err(decryption_failure)?;
        self.keys.open(&key, &context(&secret.arn, version), sealed, call.deadline).await
    }

    /// Whether the version exists with this value, so that the request is a repeat. Another value is an error.
    pub async fn is_repeated(
        &self,
        call: &Call,
        secret: &Secret,
        version: &str,
        plaintext: &Plaintext,
    ) -> Result<bool, AwsError> {
        let existing = secret.record.version(version).filter(|existing| !existing.is_empty());
        let Some(existing) = existing else { return Ok(false) };
        if self.open(call, secret, existing).await? == *plaintext {
            return Ok(true);
        }
        let message = "You can't use ClientRequestToken on a secret version that already exists with another value.";
        Err(AwsError::client("ResourceExistsException", message))
    }
}

/// Returns the id of a new version. SDKs generate a token for each request, so that a retry has no effect.
pub fn version_id(token: Option<String>) -> String {
    token.unwrap_or_else(|| Uuid::new_v4().to_string())
}

impl SecretRecord {
    /// Moves a label to a version, or removes it. The version that was current gets AWSPREVIOUS.
    pub fn move_stage(&mut self, stage: &str, to: Option<&str>) {
        let from = self.staged(stage).map(|version| version.id.clone());
        if stage == CURRENT
            && let Some(from) = from.as_deref().filter(|from| to.is_some_and(|to| to != *from))
        {
            self.label(PREVIOUS, Some(from));
        }
        self.label(stage, to);
    }

    fn label(&mut self, stage: &str, to: Option<&str>) {
        for version in &mut self.versions {
            version.stages.retain(|one| one != stage);
            if Some(version.id.as_str()) == to {
                version.stages.push(stage.to_owned());
                version.stages.sort();
            }
        }
    }

    /// Adds a version with its labels, and returns the writes for the values.
    pub fn add(&mut self, scope: &Scope, sealed: &Sealed, stages: &[String]) -> Result<Vec<Op>, AwsError> {
        let id = sealed.version.id.clone();
        match self.versions.iter_mut().find(|version| version.id == id) {
            // A rotation has created the version without a value.
            Some(version) => {
                let stages = std::mem::take(&mut version.stages);
                *version = VersionRecord { stages, ..sealed.version.clone() };
            }
            None => self.versions.push(sealed.version.clone()),
        }
        for stage in stages {
            self.move_stage(stage, Some(&id));
        }
        // The first version is current, whatever its labels are.
        if self.staged(CURRENT).is_none() {
            self.move_stage(CURRENT, Some(&id));
        }
        if self.version(&id).is_some_and(|version| version.stages.len() > STAGES_MAX) {
            let message = format!("A version can't have more than {STAGES_MAX} staging labels.");
            return Err(AwsError::client("LimitExceededException", message));
        }
        let mut ops = vec![sealed.op.clone()];
        while self.versions.len() > VERSIONS_MAX {
            let Some(oldest) = self.versions.iter().position(|version| version.stages.is_empty()) else {
                let message = format!("The secret has {VERSIONS_MAX} versions with staging labels.");
                return Err(AwsError::client("LimitExceededException", message));
            };
            let deleted = self.versions.remove(oldest);
            ops.push(Op::Delete { key: value_key(scope, &self.id, &deleted.id) });
        }
        Ok(ops)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn secret() -> SecretRecord {
        SecretRecord::new("db".to_owned(), 0)
    }

    fn add(secret: &mut SecretRecord, id: &str, stages: &[&str]) -> usize {
        let scope = Scope::new("111122223333".parse().unwrap(), "us-east-1".parse().unwrap());
        let version = VersionRecord {
            id: id.to_owned(),
            created_unix_ms: 0,
            stages: vec![],
            key: String::new(),
            has_default_key: true,
            later_keys: vec![],
        };
        let sealed = Sealed { version, op: Op::Delete { key: vec![] } };
        let stages: Vec<String> = stages.iter().map(|stage| (*stage).to_owned()).collect();
        secret.add(&scope, &sealed, &stages).unwrap().len()
    }

    #[test]
    fn labels_move_and_the_previous_version_is_retained() {
        let mut secret = secret();
        add(&mut secret, "1", &["mine"]);
        assert_eq!(secret.versions[0].stages, [CURRENT, "mine"]);
        add(&mut secret, "2", &[CURRENT]);
        add(&mut secret, "3", &[CURRENT, "mine"]);
        let stages: Vec<_> = secret.versions.iter().map(|version| version.stages.join(" ")).collect();
        assert_eq!(stages, ["", PREVIOUS, "AWSCURRENT mine"]);
        // Moving AWSCURRENT back moves AWSPREVIOUS too.
        secret.move_stage(CURRENT, Some("2"));
        assert_eq!(
            (secret.staged(CURRENT).unwrap().id.as_str(), secret.staged(PREVIOUS).unwrap().id.as_str()),
            ("2", "3")
        );
    }

    #[test]
    fn the_oldest_deprecated_versions_are_deleted() {
        let mut secret = secret();
        let written: usize = (0..150).map(|n| add(&mut secret, &n.to_string(), &[CURRENT])).sum();
        assert_eq!((secret.versions.len(), written), (VERSIONS_MAX, 150 + 50));
        assert_eq!(secret.staged(PREVIOUS).unwrap().id, "148");
    }
}
