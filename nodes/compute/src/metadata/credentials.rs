//! The credentials of instances' roles. They stay in memory, and are served until they expire if the control nodes are
//! unreachable.

use crate::host::Host;
use breakwater_compute_contract::credentials::{
    CredentialsRequest, Outcome, REHEARSAL_VALIDITY_S_MIN, RoleCredentials,
};
use breakwater_compute_contract::instances::Instance;
use breakwater_compute_contract::{ControlRequest, Failure};
use breakwater_rehearsal::Behaviour;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How long a role that was removed from its profile, or no longer trusts EC2, may still be served.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// SDKs give the metadata service one second, so a request with usable credentials doesn't wait longer than this.
const CHECK_TIMEOUT: Duration = Duration::from_millis(300);
const CALL_TIMEOUT: Duration = Duration::from_secs(2);
const RENEW_BEFORE_S: i64 = 3 * 3_600;
/// botocore may use credentials for five minutes before it requests others.
const USABLE_S_MIN: i64 = 330;

#[derive(Default)]
struct Entry {
    association_id: String,
    /// The last response of a control node. It is never `Outcome::Unchanged`.
    role: Option<Option<RoleCredentials>>,
    checked: Option<Instant>,
}

/// An instance's id, and whether its request has a token. Each version of the service has its own credentials.
type Key = (String, bool);

/// The asynchronous lock is held during a call, so that concurrent requests cause only one.
#[derive(Default)]
pub struct Cache(Mutex<BTreeMap<Key, Arc<tokio::sync::Mutex<Entry>>>>);

fn remaining_s(role: &RoleCredentials, now_unix_s: i64) -> Option<i64> {
    match &role.outcome {
        Outcome::Issued(session) => Some(session.expires_unix_s - now_unix_s),
        Outcome::Unchanged | Outcome::Untrusted => None,
    }
}

/// Credentials whose lifetime doesn't fit the state of rehearsal mode are renewed at once.
fn needs_renewal(role: &RoleCredentials, now_unix_s: i64, is_rehearsal: bool) -> bool {
    let valid = if is_rehearsal { REHEARSAL_VALIDITY_S_MIN..RENEW_BEFORE_S } else { RENEW_BEFORE_S + 1..i64::MAX };
    !remaining_s(role, now_unix_s).is_some_and(|seconds| valid.contains(&seconds))
}

pub async fn current(
    host: &Arc<Host>,
    instance: &Instance,
    has_token: bool,
) -> Result<Option<RoleCredentials>, Failure> {
    let Some(association) = &instance.profile else { return Ok(None) };
    let entry = {
        let (mut entries, running) = (host.metadata.credentials.0.lock(), host.running.borrow());
        entries.retain(|(id, _), _| running.contains_key(id));
        entries.entry((instance.id.clone(), has_token)).or_default().clone()
    };
    let mut entry = entry.lock().await;
    if entry.association_id != association.association_id {
        *entry = Entry { association_id: association.association_id.clone(), ..Entry::default() };
    }
    let now_unix_s = host.clock.unix_s();
    let is_expired = |role: &RoleCredentials| remaining_s(role, now_unix_s).is_some_and(|seconds| seconds <= 0);
    let cached = entry.role.clone().filter(|role| !role.as_ref().is_some_and(is_expired));
    if let Some(cached) = cached.as_ref().filter(|_| entry.checked.is_some_and(|at| at.elapsed() < CHECK_INTERVAL)) {
        return Ok(cached.clone());
    }
    let is_rehearsal = host.rehearsals.active(&instance.account, Behaviour::Credentials).is_some();
    let held = cached.clone().flatten().filter(|role| !needs_renewal(role, now_unix_s, is_rehearsal));
    let request = ControlRequest::Credentials(CredentialsRequest {
        account: instance.account.clone(),
        instance_id: instance.id.clone(),
        held_role_id: held.as_ref().map(|role| role.role_id.clone()),
        has_token,
    });
    let ends_soon =
        |role: &RoleCredentials| remaining_s(role, now_unix_s).is_some_and(|seconds| seconds < USABLE_S_MIN);
    let is_usable = cached.as_ref().is_some_and(|role| !(is_rehearsal && role.as_ref().is_some_and(ends_soon)));
    let timeout = if is_usable { CHECK_TIMEOUT } else { CALL_TIMEOUT };
    let response = host.control.call::<Option<RoleCredentials>>(&request, timeout).await;
    entry.checked = Some(Instant::now());
    let role = match response {
        Ok(Some(RoleCredentials { outcome: Outcome::Unchanged, .. })) => held,
        Ok(role) => role,
        Err(failure) => cached.filter(|_| failure.is_retryable).ok_or(failure)?,
    };
    entry.role = Some(role.clone());
    Ok(role)
}
