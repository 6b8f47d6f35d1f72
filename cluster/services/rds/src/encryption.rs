//! The data keys of databases and snapshots, and their grants.
//!
//! Each database has its own data key, which its backups and archived WAL share. A backup's record holds a copy of the
//! wrapped key, so that it outlives the database and its grant. A restore passes that key on under the new database's
//! own, so a sql-node only ever receives the keys of the databases that it hosts.

use crate::prelude::*;
use breakwater_build::boxed;
use breakwater_meta::records::from_stored;
use breakwater_service_keys::{Actor, Authority, DataKey, EncryptionContext, Key, ServiceCall};
use breakwater_sql_contract::{Encryption, KeyState, NodeRequest, StorageKey, key};
use breakwater_types::formats::RECOVERY;
use breakwater_types::{AccountId, NodeName};
use futures::future::try_join_all;

const CHECK_TIMEOUT: Duration = Duration::from_secs(5);
const SECRETS_DEFAULT_KEY: &str = "alias/aws/secretsmanager";

/// The encryption that a new database is to have.
pub struct NewEncryption {
    pub key: Arc<Key>,
    /// The data key of the backup that it is restored from.
    pub backup: Option<Encryption>,
}

fn context(database: &str) -> EncryptionContext {
    EncryptionContext::of(&[("aws:rds:db-id", database)])
}

fn service<'a>(authority: Authority<'a>, account: &'a AccountId, deadline: Instant) -> Actor<'a> {
    Actor::Service(ServiceCall { authority, account, deadline })
}

fn storage_key(key: &DataKey) -> Result<StorageKey, AwsError> {
    StorageKey::new(key.bytes()).map_err(AwsError::internal)
}

/// Translates KMS's refusal. An unreachable KMS remains a server error, which clients retry.
pub fn not_accessible(name: &str, error: AwsError) -> AwsError {
    if error.status >= 500 {
        return error;
    }
    let message = format!(
        "The specified KMS key [{name}] does not exist, is not enabled or you do not have permissions to access it."
    );
    AwsError::client("KMSKeyNotAccessibleFault", message).with_cause(error)
}

/// Terraform sends an empty key id if its configuration has none.
pub fn key_name(member: Option<&String>) -> Option<&str> {
    member.map(String::as_str).filter(|name| !name.is_empty())
}

impl Context {
    /// Resolves the key that a request names. None selects `alias/aws/rds`.
    #[boxed]
    pub async fn kms_key(&self, call: &Call, name: Option<&str>) -> Result<Arc<Key>, AwsError> {
        if self.formats.active() < RECOVERY {
            return Err(invalid_combination("Encryption is not available until every node of the Region is upgraded."));
        }
        let key = self.keys.resolve(&call.scope.account, name, call.deadline).await;
        key.map_err(|error| not_accessible(name.unwrap_or("alias/aws/rds"), error))
    }

    /// Lets RDS use the key for a database, with the caller's permissions.
    pub async fn create_grant(&self, call: &Call, key: &Key, database: &str) -> Result<(), AwsError> {
        let created = self.keys.create_grant(call, key, &context(database), database).await;
        created.map_err(|error| not_accessible(&key.arn, error))
    }

    /// Fails with the cause unless all of these hosts can mount encrypted storage.
    #[boxed]
    pub async fn check_encryption_support(&self, nodes: &[NodeName]) -> Result<(), AwsError> {
        let check = async |node: &NodeName| {
            self.hosts.call(node, &NodeRequest::CheckEncryption, CHECK_TIMEOUT).await.map_err(|reason| {
                let message = format!("Host {node} can't run an encrypted DB instance: {reason}");
                AwsError::client("InsufficientDBInstanceCapacity", message)
            })
        };
        try_join_all(nodes.iter().map(check)).await.map(drop)
    }

    /// Gives a new database its data key. The caller's permission to create the grant authorizes RDS's use of the key.
    #[boxed]
    pub async fn encrypt(
        &self,
        call: &Call,
        new: &NewEncryption,
        database: &mut DatabaseRecord,
    ) -> Result<(), AwsError> {
        self.check_encryption_support(&database.nodes).await?;
        self.create_grant(call, &new.key, &database.id).await?;
        let actor = service(Authority::Earlier, &call.scope.account, call.deadline);
        let (own, encryption) = self.generate_key(call, actor, &new.key, &database.id).await?;
        if let Some(backup) = &new.backup {
            let source = self.unwrap_key(actor, backup, call.deadline).await;
            let source = source.map_err(|error| not_accessible(&backup.key_arn, error))?;
            database.restore_key = Some(own.wrap_key(&source).map_err(AwsError::internal)?);
        }
        database.encryption = Some(encryption);
        Ok(())
    }

    async fn generate_key(
        &self,
        call: &Call,
        actor: Actor<'_>,
        key: &Key,
        database: &str,
    ) -> Result<(StorageKey, Encryption), AwsError> {
        let generated = self.keys.generate(actor, key, &context(database)).await;
        let (plain, wrapped_key) = generated.map_err(|error| not_accessible(&key.arn, error))?;
        let (account, key_arn) = (call.scope.account.clone(), key.arn.clone());
        Ok((storage_key(&plain)?, Encryption { account, key_arn, database: database.to_owned(), wrapped_key }))
    }

    async fn unwrap_key(
        &self,
        actor: Actor<'_>,
        stored: &Encryption,
        deadline: Instant,
    ) -> Result<StorageKey, AwsError> {
        let key = self.keys.resolve(&stored.account, Some(&stored.key_arn), deadline).await?;
        storage_key(&self.keys.decrypt(actor, &key, &context(&stored.database), &stored.wrapped_key).await?)
    }

    /// Authorizes the caller to copy a snapshot. Returns a new data key if the copy is to have another KMS key.
    #[boxed]
    pub async fn key_of_copy(
        &self,
        call: &Call,
        database: &str,
        source: Option<&Encryption>,
        requested: Option<&str>,
    ) -> Result<Option<Encryption>, AwsError> {
        if let Some(source) = source {
            let unwrapped = self.unwrap_key(Actor::Caller(call), source, call.deadline).await;
            unwrapped.map_err(|error| not_accessible(&source.key_arn, error))?;
        }
        let is_shared = source.is_some_and(|source| source.account != call.scope.account);
        if is_shared && requested.is_none() {
            return Err(invalid_combination("KmsKeyId is required to copy an encrypted snapshot of another account."));
        }
        let Some(name) = requested else { return Ok(None) };
        let key = self.kms_key(call, Some(name)).await?;
        if !is_shared && source.is_some_and(|source| source.key_arn == key.arn) {
            return Ok(None);
        }
        Ok(Some(self.generate_key(call, Actor::Caller(call), &key, database).await?.1))
    }

    /// Unwraps a backup's data key, for a copy that [`Self::key_of_copy`] has authorized.
    pub async fn backup_key(&self, stored: &Encryption, deadline: Instant) -> Result<StorageKey, AwsError> {
        self.unwrap_key(service(Authority::Earlier, &stored.account, deadline), stored, deadline).await
    }

    /// Unwraps a database's data key for one of its hosts.
    #[boxed]
    pub async fn key_for_host(&self, host: &NodeName, id: &str, deadline: Instant) -> Result<StorageKey, AwsError> {
        let entry = self.meta.get(&key(id), deadline).await.map_err(AwsError::unavailable)?;
        let database = entry.map(|entry| from_stored::<DatabaseRecord>(&entry.value)).transpose();
        let database = database.map_err(AwsError::internal)?;
        let hosted = database.filter(|database| database.nodes.contains(host) && !database.is_deleted);
        let Some(stored) = hosted.and_then(|database| database.encryption) else {
            return Err(AwsError::access_denied(format!("{host} hosts no encrypted database {id}")));
        };
        self.unwrap_key(service(Authority::Grant, &stored.account, deadline), &stored, deadline).await
    }

    /// The state of a database's key in this node's mirror of KMS's records.
    pub fn key_state(&self, stored: &Encryption) -> KeyState {
        match self.keys.check_grant(&stored.account, &stored.key_arn, &context(&stored.database)) {
            Ok(()) => KeyState::Accessible,
            Err(error) if error.code == "NotFoundException" => KeyState::Deleted,
            Err(_) => KeyState::Inaccessible,
        }
    }

    /// Returns the ARN of a managed secret's key, if the caller may use it. None stands for the default key.
    #[boxed]
    pub async fn secret_key(&self, call: &Call, name: Option<&str>) -> Result<Option<String>, AwsError> {
        let Some(name) = name.filter(|name| !name.ends_with(SECRETS_DEFAULT_KEY)) else { return Ok(None) };
        let key = self.kms_key(call, Some(name)).await?;
        // Secrets Manager's own key needs no permission.
        if key.record.service.as_deref() != Some("secretsmanager") {
            let generated = self.keys.generate(Actor::Caller(call), &key, &EncryptionContext::default()).await;
            generated.map_err(|error| not_accessible(name, error))?;
        }
        Ok(Some(key.arn.clone()))
    }
}
