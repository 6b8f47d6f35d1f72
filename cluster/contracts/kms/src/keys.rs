//! Looks up keys in a control node's mirror of the control store, and caches them with their compiled policies.

use crate::ciphertext::Header;
use crate::creation::use_through_service;
use crate::key::{Key, aliases};
use crate::nodes::KmsNodes;
use crate::record::{AliasRecord, GrantRecord, KeyRecord, PREFIX, account_of_key, alias_key, grants_prefix, key_key};
use breakwater_aws::AwsError;
use breakwater_build::boxed;
use breakwater_meta::records::from_stored;
use breakwater_meta::{Entry, MetaClient, Mirror};
use breakwater_policy::{Policy, Statement, Use};
use breakwater_types::{AccountId, Region, SharedClock};
use parking_lot::RwLock;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::Instant;
use uuid::Uuid;

pub struct Keys {
    /// A mirror of [`PREFIX`].
    pub mirror: Arc<Mirror>,
    pub nodes: KmsNodes,
    pub(crate) meta: MetaClient,
    pub(crate) clock: SharedClock,
    region: Region,
    cache: RwLock<HashMap<(AccountId, Uuid), Arc<Key>>>,
}

/// How long this node waits for its mirror to receive the changes of other nodes.
const CATCH_UP_TIMEOUT: Duration = Duration::from_millis(500);
/// The cache is cleared when it reaches this size.
const CACHED_KEYS_MAX: usize = 10_000;

fn not_found(message: String) -> AwsError {
    AwsError::client("NotFoundException", message)
}

pub(crate) fn invalid_ciphertext() -> AwsError {
    AwsError::client("InvalidCiphertextException", "")
}

/// Combines a key's policy with its grants. A policy that can't be parsed allows nothing.
fn effective_policy(record: &KeyRecord, grants: &[GrantRecord], implied: Vec<Statement>) -> Policy {
    let policy = Policy::parse(&record.policy, Use::Resource).unwrap_or_else(|e| {
        tracing::error!(key = %record.id, error = %e, "failed to parse key policy, it allows nothing");
        Policy { id: None, statements: Vec::new() }
    });
    let mut policy = policy.bound_to(&record.principal_ids);
    policy.statements.extend(implied);
    for grant in grants {
        match grant.statements() {
            Ok(statements) => policy.statements.extend(statements),
            Err(e) => {
                tracing::error!(key = %record.id, grant = grant.id, error = %e, "failed to parse grant, skipping it")
            }
        }
    }
    policy
}

impl Keys {
    pub fn new(mirror: Arc<Mirror>, nodes: KmsNodes, meta: MetaClient, region: Region, clock: SharedClock) -> Self {
        Keys { mirror, nodes, meta, clock, region, cache: RwLock::default() }
    }

    pub fn arn(&self, account: &AccountId, id: &Uuid) -> String {
        format!("arn:aws:kms:{}:{account}:key/{id}", self.region)
    }

    pub fn alias_arn(&self, account: &AccountId, name: &str) -> String {
        format!("arn:aws:kms:{}:{account}:alias/{name}", self.region)
    }

    /// Returns a key as this node's mirror has it.
    pub fn get(&self, account: &AccountId, id: &Uuid) -> Option<Arc<Key>> {
        let revision = self.mirror.revision();
        let cache_key = (account.clone(), *id);
        let cached = self.cache.read().get(&cache_key).cloned();
        if let Some(key) = cached.as_ref().filter(|key| key.checked_at.load(Ordering::Relaxed) == revision) {
            return Some(key.clone());
        }
        let Some(entry) = self.mirror.get(&key_key(account, id)) else {
            self.cache.write().remove(&cache_key);
            return None;
        };
        let grants = self.mirror.scan_prefix(&grants_prefix(account, id));
        let revisions = (entry.mod_revision, grants.iter().map(|grant| grant.mod_revision).collect());
        if let Some(key) = cached.filter(|key| key.revisions == revisions) {
            key.checked_at.store(revision, Ordering::Relaxed);
            return Some(key);
        }
        let record: KeyRecord = read(&entry)?;
        let grants: Vec<GrantRecord> = grants.iter().filter_map(|entry| read(entry)).collect();
        let key = Arc::new(Key {
            arn: self.arn(account, id),
            account: account.clone(),
            policy: Arc::new(effective_policy(&record, &grants, use_through_service(&record, account, &self.region))),
            record,
            mirror: self.mirror.clone(),
            revisions,
            checked_at: AtomicU64::new(revision),
        });
        let mut cache = self.cache.write();
        if cache.len() >= CACHED_KEYS_MAX {
            cache.clear();
        }
        cache.insert(cache_key, key.clone());
        Some(key)
    }

    /// Returns an account's aliases in order, with their names without `alias/`.
    pub fn aliases(&self, account: &AccountId) -> Vec<(String, AliasRecord)> {
        aliases(&self.mirror, account)
    }

    pub fn alias(&self, account: &AccountId, name: &str) -> Option<AliasRecord> {
        read(&*self.mirror.get(&alias_key(account, name))?)
    }

    /// Resolves a key id, a key ARN, an alias name or an alias ARN.
    pub fn named(&self, caller: &AccountId, name: &str) -> Result<Arc<Key>, AwsError> {
        let (account, resource) = match name.strip_prefix("arn:") {
            None => (caller.clone(), name),
            Some(arn) => {
                let parts: Vec<&str> = arn.splitn(5, ':').collect();
                let [_, "kms", region, account, resource] = parts[..] else {
                    return Err(not_found(format!("Invalid arn {name}")));
                };
                if region != self.region.as_str() {
                    return Err(not_found(format!("Invalid arn {region}")));
                }
                let account = AccountId::new(account).map_err(|_| not_found(format!("Invalid arn {name}")))?;
                (account, resource.strip_prefix("key/").unwrap_or(resource))
            }
        };
        if let Some(alias) = resource.strip_prefix("alias/") {
            let missing = || not_found(format!("Alias {} is not found.", self.alias_arn(&account, alias)));
            let target = self.alias(&account, alias).ok_or_else(missing)?;
            return self.get(&account, &target.key).ok_or_else(missing);
        }
        let id = Uuid::try_parse(resource).ok().filter(|id| id.to_string() == resource);
        let id = id.ok_or_else(|| not_found(format!("Invalid keyId '{resource}'")))?;
        self.get(&account, &id).ok_or_else(|| not_found(format!("Key '{}' does not exist", self.arn(&account, &id))))
    }

    /// Waits until the mirror has every change that was committed before this call.
    #[boxed]
    pub async fn catch_up(&self, deadline: Instant) -> Result<(), AwsError> {
        let now = self.meta.revision(deadline).await.map_err(AwsError::unavailable)?;
        self.mirror.wait_for(now, deadline.min(Instant::now() + CATCH_UP_TIMEOUT)).await;
        Ok(())
    }

    /// Like [`Keys::named`], but also finds a key that another node has just created.
    #[boxed]
    pub async fn find(&self, caller: &AccountId, name: &str, deadline: Instant) -> Result<Arc<Key>, AwsError> {
        if let Ok(key) = self.named(caller, name) {
            return Ok(key);
        }
        self.catch_up(deadline).await?;
        self.named(caller, name)
    }

    /// Looks for a key in the caller's account, and then in all others.
    pub fn in_any_account(&self, caller: &AccountId, id: &Uuid) -> Option<Arc<Key>> {
        self.get(caller, id).or_else(|| {
            let (suffix, entries) = (format!("/key/{id}"), self.mirror.scan_prefix(PREFIX));
            let mut candidates = entries.iter().filter(|entry| entry.key.ends_with(suffix.as_bytes()));
            self.get(&candidates.find_map(|entry| account_of_key(&entry.key))?, id)
        })
    }

    /// Returns the key that encrypted a ciphertext. It also fails if this node hasn't received the key's material yet;
    /// retry after [`Keys::catch_up`].
    pub fn of_ciphertext(&self, caller: &AccountId, ciphertext: &[u8]) -> Result<Arc<Key>, AwsError> {
        let header = Header::read(ciphertext).ok_or_else(invalid_ciphertext)?;
        let key = self.in_any_account(caller, &header.key);
        key.filter(|key| key.record.material(header.material).is_some()).ok_or_else(invalid_ciphertext)
    }
}

fn read<T: serde::de::DeserializeOwned>(entry: &Entry) -> Option<T> {
    match from_stored(&entry.value) {
        Ok(record) => Some(record),
        Err(e) => {
            tracing::error!(record = %String::from_utf8_lossy(&entry.key), error = e, "failed to decode KMS record, skipping it");
            None
        }
    }
}
