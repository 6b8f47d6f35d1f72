//! The records of secrets in the control store: `aws/ACCOUNT/REGION/secretsmanager/secret/NAME`, and for each version
//! an encrypted value under `…/secretsmanager/value/ID/VERSION`. Only control nodes read them.

use breakwater_meta::Op;
use breakwater_resources::resource_policies::PrincipalIds;
use breakwater_types::Scope;
use rand::Rng;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use uuid::Uuid;

/// New fields go at the end.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecretRecord {
    pub id: Uuid,
    pub name: String,
    /// The six random characters at the end of the ARN, which distinguish a secret from a deleted one of the same name.
    pub suffix: String,
    pub description: Option<String>,
    /// The KMS key as the request named it, or none for the default key.
    pub kms_key: Option<String>,
    pub created_unix_ms: i64,
    pub changed_unix_ms: i64,
    /// The start of the day on which the value was last read.
    pub accessed_unix_s: Option<i64>,
    pub deleted_unix_ms: Option<i64>,
    /// When the recovery window of a deleted secret ends.
    pub due_unix_s: i64,
    pub tags: BTreeMap<String, String>,
    pub policy: Option<String>,
    /// The versions, oldest first.
    #[serde(with = "breakwater_meta::records::growing")]
    pub versions: Vec<VersionRecord>,
    /// The service that manages the secret, if any.
    pub owner: Option<String>,
    /// The ids of the principals in `policy`.
    pub principal_ids: PrincipalIds,
    /// The `Type` of the request, which only describes the secret.
    pub kind: Option<String>,
    /// A copy of [`RotationRecord::function`], so that authorization needs no second read. Set from format 9 on.
    pub rotation_function: Option<String>,
}

/// New fields go at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionRecord {
    pub id: String,
    pub created_unix_ms: i64,
    /// A version without staging labels is deprecated.
    pub stages: Vec<String>,
    /// The ARN of the key that its value is sealed under.
    pub key: String,
    /// Whether that is an AWS managed key.
    pub has_default_key: bool,
    /// The keys that have encrypted the value again, oldest first. Set from format 10 on.
    pub later_keys: Vec<VersionKey>,
}

/// A key that can decrypt a version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionKey {
    pub arn: String,
    /// Whether it is an AWS managed key.
    pub is_default: bool,
}

/// An encrypted value. The first byte of its plaintext marks it as text or binary. New fields go at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ValueRecord {
    pub sealed: Vec<u8>,
    /// The same value under each of [`VersionRecord::later_keys`], by the key's ARN.
    pub later: BTreeMap<String, Vec<u8>>,
}

pub fn secrets_prefix(scope: &Scope) -> Vec<u8> {
    format!("{}/secretsmanager/secret/", scope.key_prefix()).into_bytes()
}

pub fn secret_key(scope: &Scope, name: &str) -> Vec<u8> {
    [&secrets_prefix(scope)[..], name.as_bytes()].concat()
}

pub fn value_key(scope: &Scope, secret: &Uuid, version: &str) -> Vec<u8> {
    format!("{}/secretsmanager/value/{secret}/{version}", scope.key_prefix()).into_bytes()
}

impl VersionRecord {
    /// Whether a rotation has created the version, and has not stored its value yet.
    pub fn is_empty(&self) -> bool {
        self.key.is_empty()
    }

    /// Returns the keys that can decrypt the value, oldest first.
    pub fn keys(&self) -> Vec<VersionKey> {
        let first = VersionKey { arn: self.key.clone(), is_default: self.has_default_key };
        [first].into_iter().chain(self.later_keys.iter().cloned()).collect()
    }
}

/// A secret's rotation settings and progress, under `secret-rotation/ACCOUNT/REGION/NAME`. New fields go at the end.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RotationRecord {
    pub secret: Uuid,
    pub arn: String,
    /// The ARN of the function.
    pub function: String,
    pub after_days: Option<u32>,
    /// As `rate(10 days)`.
    pub expression: Option<String>,
    pub duration: Option<String>,
    pub is_enabled: bool,
    pub last_unix_ms: Option<i64>,
    pub next_unix_s: i64,
    /// The version that the running rotation creates.
    pub running: Option<String>,
    /// The index of the next step, from 0 for `createSecret`.
    pub step: u32,
    pub failures: u32,
    pub retry_unix_ms: i64,
}

pub const ROTATIONS: &[u8] = b"secret-rotation/";

pub fn rotation_key(scope: &Scope, name: &str) -> Vec<u8> {
    format!("secret-rotation/{}/{}/{name}", scope.account, scope.region).into_bytes()
}

impl SecretRecord {
    /// Returns the record of a secret without a value.
    pub fn new(name: String, now_unix_ms: i64) -> SecretRecord {
        let suffix = rand::rng().sample_iter(rand::distr::Alphanumeric).take(6).map(char::from).collect();
        let (id, created_unix_ms, changed_unix_ms) = (Uuid::new_v4(), now_unix_ms, now_unix_ms);
        SecretRecord { id, name, suffix, created_unix_ms, changed_unix_ms, ..SecretRecord::default() }
    }

    /// Returns the writes that delete the secret with its values and its rotation settings.
    pub fn delete_ops(&self, scope: &Scope) -> Vec<Op> {
        let values = self.versions.iter().map(|version| value_key(scope, &self.id, &version.id));
        let keys = values.chain([rotation_key(scope, &self.name), secret_key(scope, &self.name)]);
        keys.map(|key| Op::Delete { key }).collect()
    }

    pub fn arn(&self, scope: &Scope) -> String {
        scope.arn("secretsmanager", &format!("secret:{}-{}", self.name, self.suffix))
    }

    pub fn version(&self, id: &str) -> Option<&VersionRecord> {
        self.versions.iter().find(|version| version.id == id)
    }

    /// Selects a version by id, by label, or by both. Without either, it selects the current version.
    pub fn selected(&self, id: Option<&str>, stage: Option<&str>) -> Option<&VersionRecord> {
        let has_stage =
            |version: &&VersionRecord| stage.is_none_or(|stage| version.stages.iter().any(|one| one == stage));
        match id {
            Some(id) => self.version(id).filter(has_stage),
            None => self.staged(stage.unwrap_or(crate::versions::CURRENT)),
        }
    }

    pub fn staged(&self, stage: &str) -> Option<&VersionRecord> {
        self.versions.iter().find(|version| version.stages.iter().any(|one| one == stage))
    }
}
