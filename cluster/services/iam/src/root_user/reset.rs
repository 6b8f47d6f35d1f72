//! The admin action with which the region's operator resets a root user's credentials.
//!
//! One transaction makes all changes and stores their CloudTrail events, so a stolen credential can't create another one
//! while the reset runs.

use super::{NAME, RootUser};
use crate::passwords::guesses::Place;
use crate::passwords::login::{self, Login};
use crate::passwords::{hash, root};
use crate::prelude::*;
use crate::{credentials, last_use, secrets};
use breakwater_audit::outbox;
use breakwater_aws::audit::{self, Pending};
use breakwater_aws::{HeaderValue, Principal, RequestId};
use breakwater_meta::MetaClient;
use breakwater_node::Pages;
use breakwater_resources::{Platform, Store};
use breakwater_signatures::GLOBAL_REGION;
use breakwater_types::formats::TRAILS;
use breakwater_types::{AccountId, Scope, SharedClock};
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;
use tokio::time::Instant;

/// This is shorter than the launcher's timeout for the request.
const RESET_TIMEOUT: Duration = Duration::from_secs(10);
const USER_AGENT: &str = "breakwater account reset-root";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ResetRequest {
    account: AccountId,
    password: bool,
    mfa: bool,
    access_keys: bool,
}

/// Registers `/accounts/reset-root`.
pub fn serve(pages: &Pages, platform: &Platform) {
    let Platform { meta, clock, formats, region, .. } = platform;
    let shared = (meta.clone(), clock.clone(), formats.clone(), region.clone());
    pages.action("/accounts/reset-root", move |body| {
        let (meta, clock, formats, region) = shared.clone();
        async move {
            let request: ResetRequest = serde_json::from_slice(&body).map_err(|e| e.to_string())?;
            if formats.active() < TRAILS {
                return Err("the region still has nodes of an older build: finish the upgrade first".to_owned());
            }
            let call = operator_call(Scope::new(request.account.clone(), region), clock);
            reset(&meta, &call, &request).await.map_err(|e| e.message.to_string())
        }
    });
}

/// The operator is no principal of the account, so events have the identity type `Unknown`.
fn operator_call(scope: Scope, clock: SharedClock) -> Call {
    Call {
        request_id: RequestId::random(),
        principal: Arc::new(Principal::anonymous(scope.account.clone())),
        scope: Arc::new(scope),
        deadline: Instant::now() + RESET_TIMEOUT,
        source: SocketAddr::from((Ipv4Addr::LOCALHOST, 0)),
        secure: false,
        user_agent: Some(HeaderValue::from_static(USER_AGENT)),
        provenance: Default::default(),
        received_unix_ms: clock.unix_ms(),
        clock,
        span: tracing::Span::none(),
        audit: None,
        content: None,
    }
}

/// Returns the writes that store the event of an operation with the same effect.
fn event(call: &Call, service: &'static str, operation: &'static str, request: Value) -> Result<Vec<Op>, AwsError> {
    let pending = Pending {
        modelled: None,
        id: audit::new_id(),
        service,
        operation,
        read_only: false,
        logs_response: false,
        query: true,
        region: GLOBAL_REGION.to_owned(),
        principal_id: String::new(),
        host: None,
        tls: None,
        request,
        more: Default::default(),
        data: None,
        resources: vec![super::arn(&call.principal.account)].into(),
        owner: Default::default(),
        federated: Default::default(),
        written: Default::default(),
    };
    outbox::ops(&Call { audit: Some(Arc::new(pending)), ..call.clone() }, &Value::Null)
}

async fn reset(meta: &MetaClient, call: &Call, request: &ResetRequest) -> Result<Value, AwsError> {
    let password = request.password.then(root::new_password);
    let hash = match &password {
        Some(password) => Some(hash::hash(password.clone()).await?),
        None => None,
    };
    let store = Store { meta, conflict: errors::conflict };
    let (mut response, _) = store.note(call, || plan(store, call, request, hash.clone())).await?;
    response["root_password"] = password.as_ref().map(|password| password.as_str()).into();
    Ok(response)
}

async fn plan(
    store: Store<'_>,
    call: &Call,
    request: &ResetRequest,
    hash: Option<hash::Hash>,
) -> Result<Change<Value>, AwsError> {
    let account = &request.account;
    let exists = credentials::is_account(store.meta, account, call.deadline).await;
    if !exists.map_err(|e| errors::unavailable(&e.to_string()))? {
        return Err(errors::invalid_input(format!("there is no account {account}")));
    }
    // This is read before the devices: enabling one changes its revision.
    let mut root = RootUser::or_empty(account, store.find(call, super::key(account)).await?);
    let mut compares = vec![Compare::Exists(credentials::mark(account)), root.unchanged()];
    let mut ops = Vec::new();

    let keys = if request.access_keys { std::mem::take(&mut root.record.access_keys) } else { Vec::new() };
    for key in &keys {
        ops.extend(secrets::delete(&key.id));
        ops.push(Op::Delete { key: last_use::access_key(account, &key.id) });
        ops.extend(event(call, "iam", "DeleteAccessKey", json!({"UserName": NAME, "AccessKeyId": key.id}))?);
    }
    if !keys.is_empty() {
        ops.push(root.put()?);
    }

    let names: Vec<String> = match request.mfa {
        true => store.all(call, &store::user_mfa_prefix(account, NAME)).await?,
        false => Vec::new(),
    };
    let mut devices = 0;
    for name in &names {
        let device = store.find::<MfaDevice>(call, records::key(account, Kind::Mfa, name)).await?;
        let Some(device) = device.filter(|device| super::has_device(&device.record)) else { continue };
        let serial = mfa::arn(account, &device.record);
        compares.push(device.unchanged());
        ops.push(device.delete());
        ops.extend(
            [store::user_mfa_key(account, NAME, name), mfa::seed_key(account, name)].map(|key| Op::Delete { key }),
        );
        ops.extend(event(call, "iam", "DeactivateMFADevice", json!({"UserName": NAME, "SerialNumber": serial}))?);
        ops.extend(event(call, "iam", "DeleteVirtualMFADevice", json!({"SerialNumber": serial}))?);
        devices += 1;
    }

    let (key, now) = (login::key(account, login::ROOT), call.clock.unix_s());
    let stored = store.find::<Login>(call, key.clone()).await?;
    compares.push(Compare::ModRevision(key.clone(), stored.as_ref().map_or(0, |stored| stored.revision)));
    if hash.is_some() {
        ops.extend(event(call, "signin", "PasswordRecoveryCompleted", Value::Null)?);
    }
    let login = match (stored.map(|stored| stored.record), hash) {
        (Some(mut login), Some(hash)) => {
            login.change(hash, now);
            Some(login)
        }
        (Some(login), None) => Some(Login { generation: rand::random(), ..login }),
        (None, hash) => hash.map(|hash| Login::new(account.as_str(), hash, false, now)),
    };
    ops.extend(login.map(|login| put(key, &login)).transpose()?);
    ops.push(Place::known(account, login::ROOT).remove());
    Ok(Change { compares, ops, response: json!({"mfa_devices": devices, "access_keys": keys.len()}) })
}
