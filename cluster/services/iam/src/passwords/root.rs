//! The root user's password, for emergencies. It is created with the account and saved in the operator's folder.

use super::hash;
use super::login::{self, Login, ROOT};
use crate::prelude::*;
use breakwater_meta::{MetaClient, Txn};
use breakwater_types::formats::{Formats, TRAILS};
use breakwater_types::{AccountId, SharedClock};
use std::time::Duration;
use tokio::time::Instant;
use zeroize::Zeroizing;

const RETRY_DELAY: Duration = Duration::from_secs(1);
const STORE_TIMEOUT: Duration = Duration::from_secs(5);

/// Generates 32 random characters, about 190 bits.
pub fn new_password() -> Zeroizing<String> {
    Zeroizing::new(crate::secrets::new_secret().chars().take(32).collect())
}

/// Returns the operation that stores the password.
pub async fn put(account: &AccountId, password: Zeroizing<String>, now_unix_s: i64) -> Result<Op, AwsError> {
    let login = Login::new(account.as_str(), hash::hash(password).await?, false, now_unix_s);
    super::put(login::key(account, ROOT), &login)
}

/// Stores the launcher's password for the first account's root user, once every node supports passwords. An existing
/// password is left unchanged.
pub async fn load_first(
    meta: MetaClient,
    clock: SharedClock,
    formats: Arc<Formats>,
    account: AccountId,
    password: Zeroizing<String>,
) {
    while formats.active() < TRAILS {
        tokio::time::sleep(RETRY_DELAY).await;
    }
    let key = login::key(&account, ROOT);
    loop {
        let done: Result<(), String> = async {
            if meta.get(&key, Instant::now() + STORE_TIMEOUT).await.map_err(|e| e.to_string())?.is_some() {
                return Ok(());
            }
            let put = put(&account, password.clone(), clock.unix_s()).await.map_err(|e| e.to_string())?;
            let txn = Txn { compares: vec![Compare::Absent(key.clone())], success: vec![put], failure: vec![] };
            meta.txn(txn, Instant::now() + STORE_TIMEOUT).await.map(|_| ()).map_err(|e| e.to_string())
        }
        .await;
        match done {
            Ok(()) => return,
            Err(e) => tracing::warn!(error = e, "failed to store the root user's password, will retry"),
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}
