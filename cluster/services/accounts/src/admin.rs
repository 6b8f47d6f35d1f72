//! The admin actions behind `breakwater account`.

use crate::{Context, audit};
use breakwater_accounts_contract::records::Phase;
use breakwater_aws::AwsError;
use breakwater_meta::{RangeRequest, prefix_end};
use breakwater_node::Pages;
use breakwater_region_api::accounts::AccountState;
use breakwater_region_api::conflict;
use breakwater_types::AccountId;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Both are shorter than the launcher's timeout for a request.
const STORE_TIMEOUT: Duration = Duration::from_secs(4);
const WAIT_TIMEOUT: Duration = Duration::from_secs(3);
const PAGE_SIZE: usize = 1_000;
const KEYS_MAX: usize = 1_000;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CreateRequest {
    /// Without it, the account gets a random id.
    account: Option<AccountId>,
    /// For test runs: the root user gets no password, which saves hashing one.
    #[serde(default)]
    temporary: bool,
}

#[derive(Deserialize)]
struct AccountRequest {
    account: AccountId,
    /// A caller that can repeat its request sends an empty list first, and then each response's `next` until that is null.
    start: Option<Vec<u8>>,
}

fn deadline() -> Instant {
    Instant::now() + STORE_TIMEOUT
}

fn decode<T: DeserializeOwned>(body: &[u8]) -> Result<T, AwsError> {
    serde_json::from_slice(body).map_err(|e| AwsError::validation(e.to_string()))
}

async fn create(ctx: &Context, request: CreateRequest) -> Result<Value, AwsError> {
    let (account, created) = ctx.create(request.account, !request.temporary, deadline()).await?;
    let mut response = json!({
        "account_id": account,
        "access_key_id": created.access_key_id,
        "secret_access_key": *created.secret_access_key,
    });
    if let Some(password) = &created.root_password {
        response["root_password"] = password.as_str().into();
    }
    Ok(response)
}

async fn list(ctx: &Context) -> Result<Value, AwsError> {
    Ok(json!({"accounts": Vec::from_iter(ctx.list(deadline()).await?.into_iter().map(|(account, _)| account))}))
}

/// Waits for what an earlier request has started.
async fn resume(ctx: &Arc<Context>, account: &AccountId, phase: Phase) -> Result<AccountState, AwsError> {
    let stored = ctx.read(account, deadline()).await?;
    let wait_deadline = Instant::now() + WAIT_TIMEOUT;
    match (&stored.request, stored.created_revision) {
        (Some(request), _) if ctx.wait(&request.key, request.revision, wait_deadline).await => {
            Ok(ctx.read(account, deadline()).await?.state())
        }
        (None, Some(revision)) if phase == Phase::Deleting && !ctx.has_requests() => {
            ctx.delete_without_request(account, revision, wait_deadline).await
        }
        _ => Ok(stored.state()),
    }
}

async fn empty(ctx: &Arc<Context>, request: AccountRequest, phase: Phase) -> Result<Value, AwsError> {
    let AccountRequest { account, start } = request;
    let state = if start.as_ref().is_some_and(|start| !start.is_empty()) {
        resume(ctx, &account, phase).await?
    } else {
        let operation = if phase == Phase::Deleting { "DeleteAccount" } else { "ResetAccount" };
        let call = audit::operator_call(&ctx.platform, &account, operation, deadline());
        ctx.request(&call, &account, phase, Instant::now() + WAIT_TIMEOUT).await?
    };
    let next = match (state, phase == Phase::Deleting) {
        (AccountState::Deleted, true) | (AccountState::Active, false) => Value::Null,
        (AccountState::Resetting | AccountState::Deleting, _) if start.is_some() => json!([1]),
        (AccountState::Resetting | AccountState::Deleting, _) => {
            return Err(conflict(format!("The account {account} isn't empty yet, and the work goes on.")));
        }
        (AccountState::Deleted, false) => return Err(conflict(format!("The account {account} was deleted."))),
        (AccountState::Active, true) => {
            return Err(conflict(format!("The account {account} exists again, or its deletion was interrupted.")));
        }
    };
    Ok(json!({"account": account, "next": next}))
}

/// Lists the keys of the control store that mention an account, in the key or in the value. It reads the entire store,
/// and doesn't share the sweep's assumptions, so it can show what a purge has missed.
async fn mentions(ctx: &Context, account: &AccountId) -> Result<Value, AwsError> {
    let id = account.as_str().as_bytes();
    let has_id = |bytes: &[u8]| bytes.windows(id.len()).any(|window| window == id);
    let mut range = RangeRequest { start: Vec::new(), end: prefix_end(b""), limit: PAGE_SIZE };
    let mut keys = Vec::new();
    loop {
        let page = ctx.platform.meta.range(range.clone(), deadline()).await.map_err(AwsError::unavailable)?;
        let found = page.entries.iter().filter(|entry| has_id(&entry.key) || has_id(&entry.value));
        keys.extend(found.map(|entry| String::from_utf8_lossy(&entry.key).into_owned()));
        match page.entries.last() {
            Some(last) if page.more && keys.len() < KEYS_MAX => range.start = [&last.key[..], &[0]].concat(),
            _ => return Ok(json!({"keys": keys, "is_truncated": page.more})),
        }
    }
}

async fn respond(ctx: &Arc<Context>, action: &str, body: &[u8]) -> Result<Value, AwsError> {
    match action {
        "/accounts/create" => create(ctx, decode(body)?).await,
        "/accounts/reset" => empty(ctx, decode(body)?, Phase::Resetting).await,
        "/accounts/delete" => empty(ctx, decode(body)?, Phase::Deleting).await,
        "/accounts/mentions" => mentions(ctx, &decode::<AccountRequest>(body)?.account).await,
        _ => list(ctx).await,
    }
}

/// The command prints this after its own name, so it isn't a sentence.
fn reason(error: &AwsError) -> String {
    let mut reason = error.cause.as_deref().unwrap_or(&error.message).trim_end_matches('.').to_owned();
    if let Some(first) = reason.get_mut(..1) {
        first.make_ascii_lowercase();
    }
    reason
}

pub fn serve_admin(ctx: &Arc<Context>, pages: &Pages) {
    for action in ["/accounts/create", "/accounts/list", "/accounts/reset", "/accounts/delete", "/accounts/mentions"] {
        let ctx = ctx.clone();
        pages.action(action, move |body| {
            let ctx = ctx.clone();
            async move { respond(&ctx, action, &body).await.map_err(|error| reason(&error)) }
        });
    }
}
