//! Access keys, stored in the control store under keys that only control nodes may read.

use anyhow::{Context, Result};
use breakwater_aws::{Identity, Principal};
use breakwater_guard::records as iam;
use breakwater_meta::{Compare, Entry, MetaClient, MetaError, Mirror, Op, RangeRequest, Txn, records};
use breakwater_signatures::{SecretKey, SecretKeys};
use breakwater_types::{AccountId, SharedClock};
use serde::{Deserialize, Serialize};
use std::path::Path;
use std::sync::Arc;
use tokio::time::Instant;
use zeroize::Zeroizing;

pub const PREFIX: &[u8] = b"control/access-key/";

#[derive(Serialize, Deserialize)]
struct StoredKey {
    access_key_id: String,
    secret: String,
    account: AccountId,
    /// The ARN of the user or of the account's root.
    arn: String,
    /// Read only by nodes from before IAM policies were introduced.
    administrator: bool,
}

/// The initial credentials, as written by the launcher.
#[derive(Deserialize)]
struct InitialCredentials {
    access_key_id: String,
    secret_access_key: String,
    account_id: AccountId,
    /// None in files from before passwords were introduced.
    #[serde(default)]
    root_password: Option<String>,
}

/// Encodes an access key for the store.
pub fn stored(id: &str, secret: &str, account: &AccountId, arn: &str) -> Result<Vec<u8>, String> {
    to_stored(id, secret, account, arn, false)
}

/// Re-encodes a stored key with its user's new ARN.
pub fn with_arn(stored: &[u8], arn: &str) -> Result<Vec<u8>, String> {
    let mut key: StoredKey = records::from_stored(stored)?;
    key.arn = arn.to_owned();
    let stored = records::to_stored(&key);
    zeroize::Zeroize::zeroize(&mut key.secret);
    stored
}

fn to_stored(id: &str, secret: &str, account: &AccountId, arn: &str, administrator: bool) -> Result<Vec<u8>, String> {
    records::to_stored(&StoredKey {
        access_key_id: id.to_owned(),
        secret: secret.to_owned(),
        account: account.clone(),
        arn: arn.to_owned(),
        administrator,
    })
}

/// The account that a stored access key belongs to.
pub fn account_of(stored: &[u8]) -> Result<AccountId, String> {
    records::from_stored::<StoredKey>(stored).map(|stored| stored.account)
}

/// Creates the first account's administrator and access key, on the first start only. Returns the root password, which
/// is stored separately once all nodes support passwords.
pub async fn load_first(
    dir: &Path,
    meta: &MetaClient,
    clock: &SharedClock,
    deadline: Instant,
) -> Result<Option<(AccountId, Zeroizing<String>)>> {
    let path = dir.join("admin-credentials.json");
    let text = match std::fs::read(&path) {
        Ok(text) => Zeroizing::new(text),
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(e) => return Err(e).with_context(|| path.display().to_string()),
    };
    let first: InitialCredentials = serde_json::from_slice(&text).with_context(|| path.display().to_string())?;
    let (account, key) = (first.account_id, first.access_key_id);
    create_account(meta, clock, &account, &key, &first.secret_access_key, None, deadline).await?;
    Ok(first.root_password.map(|password| (account, Zeroizing::new(password))))
}

/// Creates an account with an administrator user. `root` is the write that stores the root password. Returns false and
/// changes nothing if the account exists.
pub async fn create_account(
    meta: &MetaClient,
    clock: &SharedClock,
    account: &AccountId,
    access_key_id: &str,
    secret: &str,
    root: Option<Op>,
    deadline: Instant,
) -> Result<bool> {
    let arn = iam::arn(account, iam::Kind::User, "/", ADMINISTRATOR);
    let key = [PREFIX, access_key_id.as_bytes()].concat();
    let value = to_stored(access_key_id, secret, account, &arn, true).map_err(anyhow::Error::msg)?;
    let user = administrator(access_key_id.to_owned(), clock.unix_s());
    let user_key = iam::key(account, iam::Kind::User, ADMINISTRATOR);
    let user_value = iam::write(&user).map_err(anyhow::Error::msg)?;
    // The marker makes this happen once: a restart must not restore a deleted administrator or access key.
    let marker = mark(account);
    let mut success = vec![Op::put(key, value), Op::put(user_key, user_value), Op::put(marker.clone(), Vec::new())];
    success.extend(root);
    let txn = Txn { compares: vec![Compare::Absent(marker)], success, failure: vec![] };
    Ok(meta.txn(txn, deadline).await?.succeeded)
}

/// Whether a store key belongs to an access key. The value names the owning account.
pub fn is_access_key(key: &[u8]) -> bool {
    key.starts_with(PREFIX) || key.starts_with(crate::secrets::INACTIVE)
}

/// The store key that marks an account as existing.
pub fn mark(account: &AccountId) -> Vec<u8> {
    [ACCOUNT_MARKERS, account.as_str().as_bytes()].concat()
}

pub fn is_mark(key: &[u8]) -> bool {
    key.starts_with(ACCOUNT_MARKERS)
}

/// The ids of all accounts, sorted.
pub async fn accounts(meta: &MetaClient, deadline: Instant) -> Result<Vec<String>> {
    let mut range = RangeRequest::prefix(ACCOUNT_MARKERS, 500);
    let mut all = Vec::new();
    loop {
        let page = meta.range(range.clone(), deadline).await?;
        let names = page.entries.iter().filter_map(|e| String::from_utf8(e.key[ACCOUNT_MARKERS.len()..].to_vec()).ok());
        all.extend(names);
        let (true, Some(last)) = (page.more, page.entries.last()) else { return Ok(all) };
        range.start = [&last.key[..], &[0]].concat();
    }
}

const ADMINISTRATOR: &str = "administrator";
/// Whether the account exists.
pub async fn is_account(meta: &MetaClient, account: &AccountId, deadline: Instant) -> Result<bool, MetaError> {
    let marker = mark(account);
    Ok(meta.get(&marker, deadline).await?.is_some())
}

/// The prefix of the markers of existing accounts.
const ACCOUNT_MARKERS: &[u8] = b"control/account-made/";

fn administrator(access_key_id: String, now_unix_s: i64) -> iam::User {
    iam::User {
        name: ADMINISTRATOR.to_owned(),
        id: crate::unique_id("AIDA"),
        path: "/".to_owned(),
        created_unix_s: now_unix_s,
        groups: Default::default(),
        policies: iam::Policies {
            inline: Default::default(),
            attached: ["arn:aws:iam::aws:policy/AdministratorAccess".to_owned()].into(),
        },
        boundary: None,
        tags: Default::default(),
        access_keys: vec![iam::AccessKey { id: access_key_id, active: true, created_unix_s: now_unix_s }],
    }
}

/// Updates the front door's access keys whenever the store changes.
pub async fn follow(mirror: Arc<Mirror>, keys: Arc<SecretKeys>) {
    let mut changed = mirror.changed();
    loop {
        keys.replace(read(&mirror));
        if changed.changed().await.is_err() {
            return;
        }
    }
}

/// All active access keys in the mirror.
pub fn read(mirror: &Mirror) -> Vec<SecretKey> {
    mirror.scan_prefix(PREFIX).iter().filter_map(|entry| secret_key(entry)).collect()
}

pub fn secret_key(entry: &Entry) -> Option<SecretKey> {
    let stored = records::from_stored::<StoredKey>(&entry.value).and_then(|stored| {
        let identity = Identity::of_arn(&stored.arn).ok_or("its ARN names no user or root")?;
        Ok((stored, identity))
    });
    let (stored, identity) =
        stored.inspect_err(|e| tracing::error!(error = e, "failed to decode access key, ignoring it")).ok()?;
    Some(SecretKey {
        secret: Zeroizing::new(stored.secret),
        principal: Arc::new(Principal {
            access_key_id: stored.access_key_id,
            account: stored.account,
            arn: stored.arn,
            identity,
            session: None,
        }),
    })
}
