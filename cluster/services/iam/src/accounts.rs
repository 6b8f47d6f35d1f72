//! The identities that a new account starts with.

use crate::credentials::{self, ADMINISTRATOR};
use crate::passwords::root;
use crate::{key_id, secrets};
use breakwater_aws::AwsError;
use breakwater_build::boxed;
use breakwater_guard::records::{self, Kind, User};
use breakwater_meta::{MetaClient, MetaError, Op};
use breakwater_types::{AccountId, SharedClock};
use tokio::time::Instant;
use zeroize::Zeroizing;

/// The credentials of a new account.
pub struct Credentials {
    pub access_key_id: String,
    pub secret_access_key: Zeroizing<String>,
    pub root_password: Option<Zeroizing<String>>,
}

/// Creates an account, with `ops` in the same transaction. Returns None if the account exists. Hashing a password for the
/// root user takes most of the time.
#[boxed]
pub async fn create(
    meta: &MetaClient,
    clock: &SharedClock,
    account: &AccountId,
    has_root_password: bool,
    mut ops: Vec<Op>,
    deadline: Instant,
) -> Result<Option<Credentials>, AwsError> {
    let root_password = has_root_password.then(root::new_password);
    if let Some(password) = &root_password {
        ops.push(root::put(account, password.clone(), clock.unix_s()).await?);
    }
    let access_key_id = key_id("AKIA");
    let secret_access_key = secrets::new_secret();
    let created =
        credentials::make_account(meta, clock, account, &access_key_id, &secret_access_key, ops, deadline).await;
    let is_created = created.map_err(|e| AwsError::unavailable(format!("{e:#}")))?;
    Ok(is_created.then_some(Credentials { access_key_id, secret_access_key, root_password }))
}

/// Returns the ids of the administrator's active access keys.
#[boxed]
pub async fn administrator_keys(
    meta: &MetaClient,
    account: &AccountId,
    deadline: Instant,
) -> Result<Vec<String>, MetaError> {
    let entry = meta.get(&records::key(account, Kind::User, ADMINISTRATOR), deadline).await?;
    let user = entry.and_then(|entry| records::read::<User>(&entry.value).ok());
    Ok(user.into_iter().flat_map(|user| user.access_keys).filter(|key| key.active).map(|key| key.id).collect())
}
