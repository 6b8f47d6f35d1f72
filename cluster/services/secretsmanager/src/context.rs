//! What the operations share: secrets by name or ARN, and changes of them.

use crate::functions::Functions;
use crate::logins::Databases;
use crate::on_secret::Secret;
use crate::record::{SecretRecord, VersionRecord, secret_key};
use crate::shapes::{decryption_failure, not_found};
use breakwater_aws::{AwsError, Call};
use breakwater_build::boxed;
use breakwater_kms_contract::{Key, Keys};
use breakwater_meta::{MetaClient, Op};
use breakwater_resources::{Change, Store};
use breakwater_types::{AccountId, Scope, SharedClock};
use serde_json::Value;
use std::future::Future;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

pub struct Context {
    pub keys: Arc<Keys>,
    pub meta: MetaClient,
    pub clock: SharedClock,
    /// What rotates secrets.
    pub functions: Functions,
    /// This node's own front door, for functions that are built in.
    pub front: SocketAddr,
    /// Once it is known.
    pub databases: OnceLock<Arc<dyn Databases>>,
}

pub const SERVICE_NAME: &str = "secretsmanager";

fn conflict() -> AwsError {
    AwsError::new("InternalServiceError", 500, "Others change the same secret all the time. Please retry.")
}

/// The scope and the names that a secret's id can mean: a name, an ARN, or an ARN without its last six characters.
fn meant(call: &Call, id: &str) -> Option<(Scope, Vec<String>)> {
    let Some(arn) = id.strip_prefix("arn:") else { return Some(((*call.scope).clone(), vec![id.to_owned()])) };
    let parts: Vec<&str> = arn.splitn(6, ':').collect();
    let [_, SERVICE_NAME, region, account, "secret", name] = parts[..] else { return None };
    let account = AccountId::new(account).ok().filter(|_| region == call.scope.region.as_str())?;
    let whole = name.rsplit_once('-').filter(|(_, suffix)| suffix.len() == 6).map(|(name, _)| name.to_owned());
    let names = whole.into_iter().chain([name.to_owned()]).collect();
    Some((Scope::new(account, call.scope.region.clone()), names))
}

impl Context {
    pub fn store(&self) -> Store<'_> {
        Store { meta: &self.meta, conflict }
    }

    /// As it is now.
    #[boxed]
    pub async fn find(&self, call: &Call, id: &str) -> Result<Secret, AwsError> {
        let (scope, names) = meant(call, id).ok_or_else(not_found)?;
        for name in names {
            let Some(found) = self.store().find::<SecretRecord>(call, secret_key(&scope, &name)).await? else {
                continue;
            };
            let arn = found.record.arn(&scope);
            if !id.starts_with("arn:") || arn == id || arn.rsplit_once('-').is_some_and(|(partial, _)| partial == id) {
                return Ok(Secret { scope, arn, record: found.record });
            }
        }
        Err(not_found())
    }

    /// Changes a secret; `edit` gives the response, and what else is to be written.
    pub async fn change(
        &self,
        call: &Call,
        secret: &Secret,
        edit: impl Fn(&mut SecretRecord) -> Result<(Value, Vec<Op>), AwsError> + Sync,
    ) -> Result<Value, AwsError> {
        let key = secret_key(&secret.scope, &secret.record.name);
        self.commit(call, || async {
            let found = self.store().find::<SecretRecord>(call, key.clone()).await?;
            let mut found = found.filter(|found| found.record.id == secret.record.id).ok_or_else(not_found)?;
            let (response, mut ops) = edit(&mut found.record)?;
            ops.push(found.put()?);
            Ok(Change { compares: vec![found.unchanged()], ops, response })
        })
        .await
    }

    pub async fn commit<'p, F>(&self, call: &Call, plan: impl FnMut() -> F + Send) -> Result<Value, AwsError>
    where
        F: Future<Output = Result<Change<Value>, AwsError>> + Send + 'p,
    {
        self.store().commit(call, plan).await.map(|(response, _)| response)
    }

    /// The key that a customer has chosen, if any.
    pub async fn customers_key(
        &self,
        call: &Call,
        account: &AccountId,
        named: Option<&str>,
    ) -> Result<Option<Arc<Key>>, AwsError> {
        match named {
            Some(named) => self.keys.find(account, named, call.deadline).await.map(Some),
            None => Ok(None),
        }
    }

    /// The customer's key that a version's value is sealed under, if any.
    pub async fn key_of_version(
        &self,
        call: &Call,
        secret: &Secret,
        version: Option<&VersionRecord>,
    ) -> Result<Option<Arc<Key>>, AwsError> {
        let named = version.filter(|version| !version.has_default_key).map(|version| version.key.as_str());
        self.customers_key(call, &secret.scope.account, named).await.map_err(decryption_failure)
    }

    /// The key that new values of a secret are sealed under.
    #[boxed]
    pub async fn key(&self, call: &Call, account: &AccountId, named: Option<&str>) -> Result<Arc<Key>, AwsError> {
        match self.customers_key(call, account, named).await? {
            Some(key) => Ok(key),
            None => self.keys.of_service(account, SERVICE_NAME, call.deadline).await,
        }
    }
}
