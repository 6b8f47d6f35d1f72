//! What the control store has of keys: `kms/ACCOUNT/key/ID`, `kms/ACCOUNT/alias/NAME`, `kms/ACCOUNT/grant/KEY/ID`. Only
//! control nodes read it.

use crate::message::Material;
use crate::spec::{KeySpec, KeyUsage};
use breakwater_types::AccountId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use uuid::Uuid;

pub const PREFIX: &[u8] = b"kms/";

/// May get fields at its end.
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
    /// When it will be deleted, where that is scheduled.
    pub deletion_unix_s: Option<i64>,
    /// The AWS service that made it for itself, as `secretsmanager`.
    pub service: Option<String>,
    pub tags: BTreeMap<String, String>,
    /// In the order in which they were made; the last one encrypts.
    #[serde(with = "breakwater_meta::records::growing")]
    pub materials: Vec<MaterialRecord>,
    /// In DER; empty for symmetric keys.
    pub public: Vec<u8>,
    /// 0: it isn't rotated by itself.
    pub rotation_days: u32,
    pub next_rotation_unix_s: i64,
}

/// May get fields at its end.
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
