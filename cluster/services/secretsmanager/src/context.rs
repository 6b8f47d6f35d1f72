//! The state that Secrets Manager's operations share, and how they find and change secrets.

use crate::bus_events::label_events;
use crate::errors::{invalid_parameter, not_found};
use crate::functions::{Databases, Functions};
use crate::record::{SecretRecord, secret_key};
use crate::secret::Secret;
use breakwater_aws::{AwsError, Call};
use breakwater_build::boxed;
use breakwater_kms_contract::{Key, Keys};
use breakwater_meta::{MetaClient, Op};
use breakwater_rehearsal::DelayLog;
use breakwater_resources::bus_events::BusEvents;
use breakwater_resources::{Api, Change, Paging, ResourceKind, ServiceContext, SortedListings, Tagging, Versioned};
use breakwater_types::{AccountId, Formats, Scope, SharedClock};
use serde_json::Value;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

pub const API: Api = Api {
    invalid: invalid_parameter,
    conflict: || AwsError::new("InternalServiceError", 500, "The secret was modified concurrently. Retry the request."),
    tagging: Tagging { condition_key: Some("secretsmanager:ResourceTag/${TagKey}"), ..Tagging::DEFAULT },
    paging: Paging { invalid_token_code: Some("InvalidNextTokenException"), ..Paging::DEFAULT },
    ..Api::new("secretsmanager")
};

/// The values of `KmsKeyId` that select the AWS managed key, which is created on first use.
pub const DEFAULT_KEY_IDS: [&str; 2] = ["", "alias/aws/secretsmanager"];

pub struct Context {
    pub keys: Arc<Keys>,
    pub meta: MetaClient,
    pub clock: SharedClock,
    pub formats: Arc<Formats>,
    /// The rotation functions that the operator has configured.
    pub functions: Functions,
    pub lambda: Arc<breakwater_resources::functions::Functions>,
    pub events: Arc<BusEvents>,
    /// This node's front door, which a built-in rotation function calls with the access key in a secret.
    pub front: SocketAddr,
    /// RDS sets this when it starts.
    pub databases: OnceLock<Arc<dyn Databases>>,
    pub listings: SortedListings,
    pub delays: Arc<DelayLog>,
}

impl ServiceContext for Context {
    const API: &'static Api = &API;
    /// Secrets are tagged through [`crate::on_secret`], because an id may name a secret of another account.
    const TAGGED_KINDS: &'static [ResourceKind] = &[];

    fn meta(&self) -> &MetaClient {
        &self.meta
    }
}

/// Returns the scope and the names that an id can refer to. An id is a name, an ARN, or an ARN without its random
/// suffix.
pub fn candidates(call: &Call, id: &str) -> Option<(Scope, Vec<String>)> {
    let Some(arn) = id.strip_prefix("arn:") else { return Some(((*call.scope).clone(), vec![id.to_owned()])) };
    let parts: Vec<&str> = arn.splitn(6, ':').collect();
    let [_, "secretsmanager", region, account, "secret", name] = parts[..] else { return None };
    let account = AccountId::new(account).ok().filter(|_| region == call.scope.region.as_str())?;
    let without_suffix = name.rsplit_once('-').filter(|(_, suffix)| suffix.len() == 6).map(|(name, _)| name.to_owned());
    let names = without_suffix.into_iter().chain([name.to_owned()]).collect();
    Some((Scope::new(account, call.scope.region.clone()), names))
}

impl Context {
    #[boxed]
    pub async fn find_secret(&self, call: &Call, id: &str) -> Result<Option<Secret>, AwsError> {
        let Some((scope, names)) = candidates(call, id) else { return Ok(None) };
        for name in names {
            let Some(stored) = self.store().find(call, secret_key(&scope, &name)).await? else { continue };
            let secret = Secret::new(&scope, stored.record);
            let is_partial_arn = secret.arn.rsplit_once('-').is_some_and(|(partial, _)| partial == id);
            if !id.starts_with("arn:") || secret.arn == id || is_partial_arn {
                return Ok(Some(secret));
            }
        }
        Ok(None)
    }

    /// Reads a secret's record again. It fails if the secret was deleted, even if a new one has its name.
    pub async fn reread(&self, call: &Call, secret: &Secret) -> Result<Versioned<SecretRecord>, AwsError> {
        let stored = self.store().find::<SecretRecord>(call, secret_key(&secret.scope, &secret.record.name)).await?;
        stored.filter(|stored| stored.record.id == secret.record.id).ok_or_else(not_found)
    }

    /// Changes a secret. `edit` returns the response and any further writes.
    pub async fn change(
        &self,
        call: &Call,
        secret: &Secret,
        edit: impl Fn(&mut SecretRecord) -> Result<(Value, Vec<Op>), AwsError> + Sync,
    ) -> Result<Value, AwsError> {
        self.commit(call, || async {
            let mut stored = self.reread(call, secret).await?;
            let previous = self.events.has_rules(&secret.scope.account).then(|| stored.record.clone());
            let (response, mut ops) = edit(&mut stored.record)?;
            if let Some(previous) = previous {
                ops.extend(self.events.outbox_all(&label_events(call, secret, &previous, &stored.record)));
            }
            ops.push(stored.put()?);
            Ok(Change { compares: vec![stored.unchanged()], ops, response })
        })
        .await
    }

    /// Returns the key that a request or a secret names, if it names one.
    pub async fn customer_key(
        &self,
        call: &Call,
        account: &AccountId,
        key_id: Option<&str>,
    ) -> Result<Option<Arc<Key>>, AwsError> {
        match key_id {
            Some(key_id) if DEFAULT_KEY_IDS.contains(&key_id) => {
                self.keys.of_service(account, API.name, call.deadline).await.map(Some)
            }
            Some(key_id) => self.keys.find(account, key_id, call.deadline).await.map(Some),
            None => Ok(None),
        }
    }

    /// Returns the key that encrypts new values of a secret.
    #[boxed]
    pub async fn key(&self, call: &Call, account: &AccountId, key_id: Option<&str>) -> Result<Arc<Key>, AwsError> {
        match self.customer_key(call, account, key_id).await? {
            Some(key) => Ok(key),
            None => self.keys.of_service(account, API.name, call.deadline).await,
        }
    }
}
