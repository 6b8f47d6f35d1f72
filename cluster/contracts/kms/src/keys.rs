//! The keys of a region as a control node knows them, and their use.

use crate::ciphertext::{HEADER_BYTES, Header};
use crate::context::EncryptionContext;
use crate::message::{KmsRequest, KmsResponse, Secret};
use crate::nodes::KmsNodes;
use crate::record::{AliasRecord, GrantRecord, KeyRecord, alias_key, grants_prefix, key_key};
use crate::spec::{Algorithm, KeyUsage};
use breakwater_aws::{Arn, AwsError, Part, ResourcePolicy};
use breakwater_build::boxed;
use breakwater_meta::records::from_stored;
use breakwater_meta::{Entry, MetaClient, Mirror};
use breakwater_policy::{Policy, Use};
use breakwater_types::{AccountId, Region, SharedClock};
use parking_lot::RwLock;
use serde_json::{Value, json};
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::Instant;
use uuid::Uuid;

/// A key with what follows from its record.
#[derive(Debug)]
pub struct Key {
    pub account: AccountId,
    pub arn: String,
    pub record: KeyRecord,
    /// The key policy, and a statement for each grant.
    pub policy: Arc<Policy>,
    /// The revisions of what it was made of.
    made_of: (u64, Vec<u64>),
    /// The revision of the mirror at which that was still so.
    seen: AtomicU64,
}

pub struct Keys {
    /// Of [`crate::record::PREFIX`].
    pub mirror: Arc<Mirror>,
    pub nodes: KmsNodes,
    pub(crate) meta: MetaClient,
    pub(crate) clock: SharedClock,
    region: Region,
    known: RwLock<HashMap<(AccountId, Uuid), Arc<Key>>>,
}

/// How long this node waits for changes that another one has made.
const CATCH_UP: Duration = Duration::from_millis(500);
/// Keys that are kept decoded; past it all are forgotten.
const KNOWN_MAX: usize = 10_000;

fn not_found(message: String) -> AwsError {
    AwsError::client("NotFoundException", message)
}

fn invalid_ciphertext() -> AwsError {
    AwsError::client("InvalidCiphertextException", "")
}

impl Key {
    /// What callers need to be allowed where a service uses this key for them; nothing for a service's own key.
    pub fn permission<'r>(
        &self,
        action: &'static str,
        service: &'static str,
        caller: &AccountId,
        context: EncryptionContext,
    ) -> Option<Part<'r>> {
        if self.record.service.is_some() {
            return None;
        }
        let region = self.arn.split(':').nth(3).unwrap_or_default();
        let (via, caller) = (format!("{service}.{region}.amazonaws.com"), caller.to_string());
        Some(Part {
            action,
            resource: Arn::raw(self.arn.clone()),
            conditions: Box::new(move |keys| {
                keys.set("kms:ViaService", via.as_str());
                keys.set("kms:CallerAccount", caller.as_str());
                keys.set_many("kms:EncryptionContextKeys", context.0.keys().cloned().collect());
                for (name, value) in &context.0 {
                    keys.set(format!("kms:EncryptionContext:{name}"), value.as_str());
                }
            }),
            policy: Some(ResourcePolicy { policy: self.policy.clone(), must_allow: true }),
            owner: None,
        })
    }

    /// An error where it can't be used now, or not for this.
    pub fn must_be_usable(&self, usage: KeyUsage, operation: &str) -> Result<(), AwsError> {
        self.must_be_enabled()?;
        if self.record.usage != usage {
            let message =
                format!("{} key usage is {} which is not valid for {operation}.", self.arn, self.record.usage.name());
            return Err(AwsError::client("InvalidKeyUsageException", message));
        }
        Ok(())
    }

    pub fn must_be_enabled(&self) -> Result<(), AwsError> {
        self.must_not_be_pending()?;
        match self.record.is_enabled {
            true => Ok(()),
            false => Err(AwsError::client("DisabledException", format!("{} is disabled.", self.arn))),
        }
    }

    pub fn must_not_be_pending(&self) -> Result<(), AwsError> {
        match self.record.deletion_unix_s {
            None => Ok(()),
            Some(_) => Err(AwsError::client("KMSInvalidStateException", format!("{} is pending deletion.", self.arn))),
        }
    }
}

/// A grant as a policy statement. RetireGrant isn't part of it: that is a right to the grant, not to the key.
fn statement(grant: &GrantRecord) -> Option<Value> {
    let of_key = grant.operations.iter().filter(|operation| *operation != "RetireGrant");
    let actions: Vec<String> = of_key.map(|operation| format!("kms:{operation}")).collect();
    if actions.is_empty() {
        return None;
    }
    let service = grant.grantee.ends_with(".amazonaws.com");
    let principal = json!({if service { "Service" } else { "AWS" }: grant.grantee});
    let mut conditions = serde_json::Map::new();
    let pairs = grant.context_subset.iter().chain(&grant.context_equals);
    let equal: serde_json::Map<String, Value> =
        pairs.map(|(name, value)| (format!("kms:EncryptionContext:{name}"), value.clone().into())).collect();
    if !equal.is_empty() {
        conditions.insert("StringEquals".to_owned(), equal.into());
    }
    if !grant.context_equals.is_empty() {
        let names: Vec<&String> = grant.context_equals.keys().collect();
        conditions.insert("ForAllValues:StringEquals".to_owned(), json!({"kms:EncryptionContextKeys": names}));
    }
    let mut statement = json!({"Effect": "Allow", "Principal": principal, "Action": actions, "Resource": "*"});
    if !conditions.is_empty() {
        statement["Condition"] = conditions.into();
    }
    Some(statement)
}

/// The key policy with the grants. A policy that can't be read allows nothing.
fn policy(record: &KeyRecord, grants: &[GrantRecord]) -> Policy {
    let written = Policy::parse(&record.policy, Use::Resource);
    let mut policy = written.unwrap_or_else(|e| {
        tracing::error!(key = %record.id, error = %e, "a key policy can't be read: it allows nothing");
        Policy { id: None, statements: Vec::new() }
    });
    for (grant, statement) in grants.iter().filter_map(|grant| Some((grant, statement(grant)?))) {
        let document = json!({"Version": "2012-10-17", "Statement": statement}).to_string();
        match Policy::parse(&document, Use::Resource) {
            Ok(granted) => policy.statements.extend(granted.statements),
            Err(e) => tracing::error!(key = %record.id, grant = grant.id, error = %e, "a grant can't be read"),
        }
    }
    policy
}

impl Keys {
    pub fn new(mirror: Arc<Mirror>, nodes: KmsNodes, meta: MetaClient, region: Region, clock: SharedClock) -> Self {
        Keys { mirror, nodes, meta, clock, region, known: RwLock::default() }
    }

    pub fn arn(&self, account: &AccountId, id: &Uuid) -> String {
        format!("arn:aws:kms:{}:{account}:key/{id}", self.region)
    }

    pub fn alias_arn(&self, account: &AccountId, name: &str) -> String {
        format!("arn:aws:kms:{}:{account}:alias/{name}", self.region)
    }

    fn made_of(&self, account: &AccountId, id: &Uuid) -> Option<(Arc<Entry>, Vec<Arc<Entry>>)> {
        Some((self.mirror.get(&key_key(account, id))?, self.mirror.scan_prefix(&grants_prefix(account, id))))
    }

    /// As this node has heard of it.
    pub fn get(&self, account: &AccountId, id: &Uuid) -> Option<Arc<Key>> {
        let now = self.mirror.revision();
        let place = (account.clone(), *id);
        let known = self.known.read().get(&place).cloned();
        if let Some(key) = known.as_ref().filter(|key| key.seen.load(Ordering::Relaxed) == now) {
            return Some(key.clone());
        }
        let Some((entry, grants)) = self.made_of(account, id) else {
            self.known.write().remove(&place);
            return None;
        };
        let made_of = (entry.mod_revision, grants.iter().map(|grant| grant.mod_revision).collect());
        if let Some(key) = known.filter(|key| key.made_of == made_of) {
            key.seen.store(now, Ordering::Relaxed);
            return Some(key);
        }
        let record: KeyRecord = read(&entry)?;
        let grants: Vec<GrantRecord> = grants.iter().filter_map(|entry| read(entry)).collect();
        let key = Arc::new(Key {
            arn: self.arn(account, id),
            account: account.clone(),
            policy: Arc::new(policy(&record, &grants)),
            record,
            made_of,
            seen: AtomicU64::new(now),
        });
        let mut known = self.known.write();
        if known.len() >= KNOWN_MAX {
            known.clear();
        }
        known.insert(place, key.clone());
        Some(key)
    }

    /// A key that is about to be written, as answers show it.
    pub fn shown(&self, account: &AccountId, record: KeyRecord) -> Key {
        Key {
            arn: self.arn(account, &record.id),
            account: account.clone(),
            policy: Arc::new(policy(&record, &[])),
            record,
            made_of: (0, Vec::new()),
            seen: AtomicU64::new(0),
        }
    }

    pub fn alias(&self, account: &AccountId, name: &str) -> Option<AliasRecord> {
        read(&*self.mirror.get(&alias_key(account, name))?)
    }

    /// The key that a request names: by its id, its ARN, an alias or an alias' ARN.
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

    /// Ends when this node has received the changes of keys that were made before the call.
    #[boxed]
    pub async fn catch_up(&self, deadline: Instant) -> Result<(), AwsError> {
        let now = self.meta.revision(deadline).await.map_err(AwsError::unavailable)?;
        self.mirror.wait_for(now, deadline.min(Instant::now() + CATCH_UP)).await;
        Ok(())
    }

    /// As [`Keys::named`], also where another node has created the key just now.
    #[boxed]
    pub async fn find(&self, caller: &AccountId, name: &str, deadline: Instant) -> Result<Arc<Key>, AwsError> {
        if let Ok(key) = self.named(caller, name) {
            return Ok(key);
        }
        self.catch_up(deadline).await?;
        self.named(caller, name)
    }

    /// The key that made a ciphertext, looked for in the caller's account and in all others. An error too where this node
    /// hasn't received the key's material yet: [`Keys::catch_up`] helps.
    pub fn of_ciphertext(&self, caller: &AccountId, ciphertext: &[u8]) -> Result<Arc<Key>, AwsError> {
        let header = Header::read(ciphertext).ok_or_else(invalid_ciphertext)?;
        if let Some(key) = self.get(caller, &header.key) {
            return if key.record.material(header.material).is_some() { Ok(key) } else { Err(invalid_ciphertext()) };
        }
        let ending = format!("/key/{}", header.key);
        let all = self.mirror.scan_prefix(crate::record::PREFIX);
        let found = all.iter().find(|entry| entry.key.ends_with(ending.as_bytes()));
        let account = found.and_then(|entry| {
            let key = std::str::from_utf8(&entry.key).ok()?;
            AccountId::new(key.strip_prefix("kms/")?.strip_suffix(&ending)?).ok()
        });
        account.and_then(|account| self.get(&account, &header.key)).ok_or_else(invalid_ciphertext)
    }

    /// Of a new ciphertext: the newest material encrypts.
    fn header_of(key: &Key) -> Header {
        Header { key: key.record.id, material: key.record.newest() }
    }

    fn material(key: &Key, number: u32) -> Result<crate::message::Material, AwsError> {
        key.record.material(number).ok_or_else(invalid_ciphertext)
    }

    /// Doesn't check whether the caller may use the key.
    #[boxed]
    pub async fn encrypt(
        &self,
        key: &Key,
        algorithm: Algorithm,
        context: &EncryptionContext,
        plaintext: Secret,
        deadline: Instant,
    ) -> Result<Vec<u8>, AwsError> {
        let header = Self::header_of(key);
        let with = Self::material(key, header.material)?;
        let context = context.to_bytes();
        match self.nodes.ask(&KmsRequest::Encrypt { with, algorithm, plaintext, context }, deadline).await? {
            KmsResponse::Bytes(sealed) => Ok(with_header(algorithm, header, &sealed.0)),
            other => Err(unexpected(&other)),
        }
    }

    /// The question that opens a ciphertext.
    pub fn decrypt_request(
        key: &Key,
        algorithm: Algorithm,
        context: &EncryptionContext,
        ciphertext: &[u8],
    ) -> Result<KmsRequest, AwsError> {
        let (number, ciphertext) = match algorithm {
            Algorithm::SymmetricDefault => {
                let header = Header::read(ciphertext).filter(|header| header.key == key.record.id);
                (header.ok_or_else(invalid_ciphertext)?.material, &ciphertext[HEADER_BYTES..])
            }
            _ => (key.record.newest(), ciphertext),
        };
        let with = Self::material(key, number)?;
        Ok(KmsRequest::Decrypt { with, algorithm, ciphertext: ciphertext.to_vec(), context: context.to_bytes() })
    }

    #[boxed]
    pub async fn decrypt(
        &self,
        key: &Key,
        algorithm: Algorithm,
        context: &EncryptionContext,
        ciphertext: &[u8],
        deadline: Instant,
    ) -> Result<Secret, AwsError> {
        match self.nodes.ask(&Self::decrypt_request(key, algorithm, context, ciphertext)?, deadline).await? {
            KmsResponse::Bytes(plaintext) => Ok(plaintext),
            other => Err(unexpected(&other)),
        }
    }

    #[boxed]
    pub async fn re_encrypt(
        &self,
        from: KmsRequest,
        to: &Key,
        algorithm: Algorithm,
        context: &EncryptionContext,
        deadline: Instant,
    ) -> Result<Vec<u8>, AwsError> {
        let header = Self::header_of(to);
        let with = Self::material(to, header.material)?;
        let question = KmsRequest::ReEncrypt { from: Box::new(from), with, algorithm, context: context.to_bytes() };
        match self.nodes.ask(&question, deadline).await? {
            KmsResponse::Bytes(sealed) => Ok(with_header(algorithm, header, &sealed.0)),
            other => Err(unexpected(&other)),
        }
    }

    /// A new data key: plain, and encrypted under the key.
    #[boxed]
    pub async fn data_key(
        &self,
        key: &Key,
        bytes: u32,
        context: &EncryptionContext,
        deadline: Instant,
    ) -> Result<(Secret, Vec<u8>), AwsError> {
        let header = Self::header_of(key);
        let with = Self::material(key, header.material)?;
        match self.nodes.ask(&KmsRequest::DataKey { with, bytes, context: context.to_bytes() }, deadline).await? {
            KmsResponse::DataKey { plain, sealed } => {
                Ok((plain, with_header(Algorithm::SymmetricDefault, header, &sealed)))
            }
            other => Err(unexpected(&other)),
        }
    }

    /// A new key pair: its private half plain and encrypted, and the public one.
    #[boxed]
    pub async fn data_key_pair(
        &self,
        key: &Key,
        spec: crate::spec::KeySpec,
        context: &EncryptionContext,
        deadline: Instant,
    ) -> Result<(Secret, Vec<u8>, Vec<u8>), AwsError> {
        let header = Self::header_of(key);
        let with = Self::material(key, header.material)?;
        match self.nodes.ask(&KmsRequest::DataKeyPair { with, spec, context: context.to_bytes() }, deadline).await? {
            KmsResponse::DataKeyPair { private, sealed, public } => {
                Ok((private, with_header(Algorithm::SymmetricDefault, header, &sealed), public))
            }
            other => Err(unexpected(&other)),
        }
    }
}

/// What RSA makes has no room for a header: its key must be named.
fn with_header(algorithm: Algorithm, header: Header, sealed: &[u8]) -> Vec<u8> {
    match algorithm {
        Algorithm::SymmetricDefault => [&header.to_bytes()[..], sealed].concat(),
        _ => sealed.to_vec(),
    }
}

/// The error behind an answer that isn't the one that was asked for.
pub(crate) fn unexpected(answer: &KmsResponse) -> AwsError {
    match answer {
        KmsResponse::InvalidCiphertext => invalid_ciphertext(),
        _ => AwsError::internal("a kms-node gave the answer to another question"),
    }
}

fn read<T: serde::de::DeserializeOwned>(entry: &Entry) -> Option<T> {
    match from_stored(&entry.value) {
        Ok(record) => Some(record),
        Err(e) => {
            tracing::error!(error = e, "a record of KMS can't be read");
            None
        }
    }
}
