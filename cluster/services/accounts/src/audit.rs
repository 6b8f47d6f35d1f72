//! The audit events of resets and deletions.

use breakwater_aws::audit::{self, Pending};
use breakwater_aws::{Call, HeaderValue, Principal, RequestId};
use breakwater_region_api::NAME;
use breakwater_resources::Platform;
use breakwater_types::{AccountId, Scope};
use serde_json::json;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use tokio::time::Instant;

const USER_AGENT: &str = "breakwater account";

fn arn(call: &Call, account: &AccountId) -> String {
    format!("arn:aws:{NAME}:{}:{account}:account/{account}", call.scope.region)
}

/// Gives a copy of the call's event to that one of the accounts which isn't the caller's. So both the emptied account and
/// the region's first account have the event.
pub fn share_event(call: &Call, accounts: [&AccountId; 2]) {
    let Some(pending) = &call.audit else { return };
    let mut resources = pending.resources.lock();
    for other in accounts.into_iter().filter(|account| **account != call.principal.account) {
        let arn = arn(call, other);
        if !resources.contains(&arn) {
            resources.push(arn);
        }
    }
}

/// Returns a call of the region's API for a request on the admin socket. The operator is no principal of any account, so
/// the event has the identity type `Unknown`.
pub fn operator_call(platform: &Platform, account: &AccountId, operation: &'static str, deadline: Instant) -> Call {
    let call = Call {
        request_id: RequestId::random(),
        principal: Arc::new(Principal::anonymous(account.clone())),
        scope: Arc::new(Scope::new(account.clone(), platform.region.clone())),
        deadline,
        source: SocketAddr::from((Ipv4Addr::LOCALHOST, 0)),
        secure: false,
        user_agent: Some(HeaderValue::from_static(USER_AGENT)),
        provenance: Default::default(),
        received_unix_ms: platform.clock.unix_ms(),
        clock: platform.clock.clone(),
        span: tracing::Span::none(),
        audit: None,
        content: None,
    };
    let pending = Pending {
        modelled: None,
        id: audit::new_id(),
        service: NAME,
        operation,
        read_only: false,
        logs_response: true,
        query: false,
        region: platform.region.to_string(),
        principal_id: String::new(),
        host: None,
        tls: None,
        request: json!({"Account": account}),
        more: Default::default(),
        data: None,
        resources: vec![arn(&call, account)].into(),
        owner: Default::default(),
        federated: Default::default(),
        written: Default::default(),
    };
    Call { audit: Some(Arc::new(pending)), ..call }
}
