//! Additional accounts, which the operator creates through a control node's admin socket.

use crate::credentials;
use crate::passwords::root;
use crate::{key_id, secrets};
use breakwater_meta::MetaClient;
use breakwater_node::Pages;
use breakwater_types::formats::{Formats, TRAILS};
use breakwater_types::{AccountId, SharedClock};
use bytes::Bytes;
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// This is shorter than the launcher's own timeout.
const STORE_TIMEOUT: Duration = Duration::from_secs(4);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CreateRequest {
    /// If omitted, a random account id is used.
    account: Option<String>,
    /// Creates no root password, which saves the slow hashing in test runs.
    #[serde(default)]
    temporary: bool,
}

fn random_account() -> Result<AccountId, String> {
    let number = rand::random_range(100_000_000_000_u64..1_000_000_000_000);
    AccountId::new(number.to_string()).map_err(|e| e.to_string())
}

async fn create(meta: MetaClient, clock: SharedClock, formats: Arc<Formats>, body: Bytes) -> Result<Value, String> {
    let request: CreateRequest = serde_json::from_slice(&body).map_err(|e| e.to_string())?;
    let account = match &request.account {
        Some(account) => AccountId::new(account).map_err(|e| e.to_string())?,
        None => random_account()?,
    };
    let (id, secret) = (key_id("AKIA"), secrets::new_secret());
    let mut response = json!({"account_id": account, "access_key_id": id, "secret_access_key": *secret});
    let mut put_root = None;
    if formats.active() >= TRAILS && !request.temporary {
        let password = root::new_password();
        response["root_password"] = password.as_str().into();
        put_root = Some(root::put(&account, password, clock.unix_s()).await.map_err(|e| e.to_string())?);
    }
    let deadline = Instant::now() + STORE_TIMEOUT;
    match credentials::create_account(&meta, &clock, &account, &id, &secret, put_root, deadline).await {
        Ok(true) => Ok(response),
        Ok(false) => Err(format!("account {account} already exists")),
        Err(e) => Err(format!("{e:#}")),
    }
}

/// Registers `/accounts/create` and `/accounts/list`.
pub fn serve(pages: &Pages, meta: &MetaClient, clock: &SharedClock, formats: &Arc<Formats>) {
    let (create_meta, create_clock, formats) = (meta.clone(), clock.clone(), formats.clone());
    pages.action("/accounts/create", move |body| {
        create(create_meta.clone(), create_clock.clone(), formats.clone(), body)
    });
    let meta = meta.clone();
    pages.action("/accounts/list", move |_| {
        let meta = meta.clone();
        async move {
            let all =
                credentials::accounts(&meta, Instant::now() + STORE_TIMEOUT).await.map_err(|e| format!("{e:#}"))?;
            Ok(json!({ "accounts": all }))
        }
    });
}
