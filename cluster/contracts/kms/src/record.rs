//! KMS's records in the control store: `kms/ACCOUNT/key/ID`, `kms/ACCOUNT/alias/NAME`, `kms/ACCOUNT/grant/KEY/ID`. Only
//! control nodes read them.

use crate::message::Material;
use crate::spec::{KeySpec, KeyUsage};
use breakwater_policy::PrincipalIds;
use breakwater_types::AccountId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use uuid::Uuid;

pub const PREFIX: &[u8] = b"kms/";

/// New fields go at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyRecord {
    pub id: Uuid,
    pub created_unix_ms: i64,
    pub spec: KeySpec,
    pub usage: KeyUsage,
    pub description: String,
    /// The key policy as it was written.
    pub policy: String,
    pub is_enabled: bool,
    /// When the key will be deleted, if that is scheduled.
    pub deletion_unix_s: Option<i64>,
    /// The service of an AWS managed key, as `secretsmanager`.
    pub service: Option<String>,
    pub tags: BTreeMap<String, String>,
    /// The key material, oldest first. The last one encrypts.
    #[serde(with = "breakwater_meta::records::growing")]
    pub materials: Vec<MaterialRecord>,
    /// The public key in DER. It is empty for symmetric keys.
    pub public: Vec<u8>,
    /// 0 if automatic rotation is disabled.
    pub rotation_days: u32,
    pub next_rotation_unix_s: i64,
    /// The ids of the principals in `policy`.
    pub principal_ids: PrincipalIds,
}

/// New fields go at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MaterialRecord {
    pub sealed: Vec<u8>,
    pub since_unix_s: i64,
    pub on_demand: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AliasRecord {
    pub key: Uuid,
    pub created_unix_ms: i64,
    pub updated_unix_ms: i64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GrantRecord {
    pub id: String,
    pub key: Uuid,
    pub name: Option<String>,
    pub created_unix_ms: i64,
    pub issuing_account: String,
    pub grantee: String,
    pub retiring: Option<String>,
    pub operations: Vec<String>,
    /// Pairs that a request's encryption context must have.
    pub context_subset: BTreeMap<String, String>,
    /// Pairs that it must have, and no others.
    pub context_equals: BTreeMap<String, String>,
    /// The ids of the grantee and the retiring principal.
    pub principal_ids: PrincipalIds,
}

impl KeyRecord {
    pub fn material(&self, number: u32) -> Option<Material> {
        let material = self.materials.get(usize::try_from(number).ok()?)?;
        Some(Material { key: *self.id.as_bytes(), number, spec: self.spec, sealed: material.sealed.clone() })
    }

    /// The number of the material that encrypts.
    pub fn newest(&self) -> u32 {
        self.materials.len().saturating_sub(1) as u32
    }
}

pub fn key_key(account: &AccountId, id: &Uuid) -> Vec<u8> {
    format!("kms/{account}/key/{id}").into_bytes()
}

/// Returns the account in a [`key_key`], or none for any other key of the store.
pub fn account_of_key(store_key: &[u8]) -> Option<AccountId> {
    let (account, rest) = str::from_utf8(store_key.strip_prefix(PREFIX)?).ok()?.split_once('/')?;
    AccountId::new(account).ok().filter(|_| rest.starts_with("key/"))
}

pub fn keys_prefix(account: &AccountId) -> Vec<u8> {
    format!("kms/{account}/key/").into_bytes()
}

/// `name` is what follows `alias/`.
pub fn alias_key(account: &AccountId, name: &str) -> Vec<u8> {
    format!("kms/{account}/alias/{name}").into_bytes()
}

pub fn aliases_prefix(account: &AccountId) -> Vec<u8> {
    format!("kms/{account}/alias/").into_bytes()
}

pub fn grant_key(account: &AccountId, key: &Uuid, id: &str) -> Vec<u8> {
    format!("kms/{account}/grant/{key}/{id}").into_bytes()
}

pub fn grants_prefix(account: &AccountId, key: &Uuid) -> Vec<u8> {
    format!("kms/{account}/grant/{key}/").into_bytes()
}

pub fn all_grants_prefix(account: &AccountId) -> Vec<u8> {
    format!("kms/{account}/grant/").into_bytes()
}
