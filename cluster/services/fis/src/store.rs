//! The record of each account, ids, and access to the control store outside of a call.

use crate::prelude::*;
use breakwater_meta::records::from_stored;
use breakwater_meta::{Txn, prefix_end};
use breakwater_types::AccountId;
use serde::de::DeserializeOwned;
use sha2::{Digest, Sha256};
use std::time::Duration;
use tokio::time::Instant;

/// The account's id follows.
pub const ACCOUNTS: &str = "fis/account/";
const TIMEOUT: Duration = Duration::from_secs(10);

/// What quotas and the safety lever depend on. It is one record, so that its changes exclude each other.
#[derive(Default, Serialize, Deserialize)]
pub struct Account {
    pub templates: usize,
    /// The ids of the experiments that haven't ended.
    pub active: Vec<String>,
    pub is_lever_engaged: bool,
    pub lever_reason: Option<String>,
}

pub fn deadline() -> Instant {
    Instant::now() + TIMEOUT
}

/// Like [`Versioned::unchanged`], for a record that may not exist yet.
pub fn unchanged(account: &Versioned<Account>) -> Compare {
    if account.revision == 0 { Compare::Absent(account.key.clone()) } else { account.unchanged() }
}

/// The prefix of the receipts of an experiment's calls.
pub fn receipts(scope: &Scope, experiment_id: &str) -> Vec<u8> {
    format!("{}/fis/receipt/{experiment_id}/", scope.key_prefix()).into_bytes()
}

pub fn delete_prefix(prefix: Vec<u8>) -> Op {
    Op::DeleteRange { end: prefix_end(&prefix), start: prefix }
}

/// Derives a resource's id from the client token that creates it, so that a repeated request finds the resource.
pub fn id_for_token(prefix: &str, account: &AccountId, token: &str) -> String {
    const DIGITS: &[u8] = b"123456789ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnopqrstuvwxyz";
    let digest = Sha256::digest(format!("{prefix}/{account}/{token}"));
    let digits = digest.iter().take(15).map(|byte| char::from(DIGITS[usize::from(*byte) % DIGITS.len()]));
    prefix.chars().chain(digits).collect()
}

/// Identifies the parameters of a request that has a client token.
pub fn request_digest(parameters: &Value) -> Vec<u8> {
    Sha256::digest(parameters.to_string()).to_vec()
}

/// Returns the change for a request whose token has created a resource before.
pub fn repeated(stored_digest: &[u8], digest: &[u8], response: Value) -> Result<Change<Value>, AwsError> {
    if stored_digest != digest {
        return Err(crate::conflict("The client token was used before with different parameters."));
    }
    Ok(Change { compares: Vec::new(), ops: Vec::new(), response })
}

impl Context {
    pub(crate) async fn read<T: DeserializeOwned>(&self, key: Vec<u8>) -> Result<Option<Versioned<T>>, AwsError> {
        let Some(entry) = self.meta().get(&key, deadline()).await.map_err(AwsError::unavailable)? else {
            return Ok(None);
        };
        let record = from_stored(&entry.value).map_err(AwsError::internal)?;
        Ok(Some(Versioned { key, revision: entry.mod_revision, record }))
    }

    pub(crate) async fn account(&self, scope: &Scope) -> Result<Versioned<Account>, AwsError> {
        let key = format!("{ACCOUNTS}{}", scope.account).into_bytes();
        Ok(self.read(key.clone()).await?.unwrap_or(Versioned { key, revision: 0, record: Account::default() }))
    }

    /// Does nothing if a comparison fails.
    pub(crate) async fn write(&self, compares: Vec<Compare>, ops: Vec<Op>) -> Result<(), AwsError> {
        let txn = Txn { compares, success: ops, failure: vec![] };
        self.meta().txn(txn, deadline()).await.map(drop).map_err(AwsError::unavailable)
    }
}
