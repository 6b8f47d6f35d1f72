//! Allows a client's call only if both the current records and the delayed view allow it.

use crate::changes::{self, EarlierState};
use breakwater_aws::{About, Arn, Authorizer, AwsError, Call, Identity, Principal, ResourcePolicy};
use breakwater_guard::Guard;
use breakwater_guard::records::{self, Kind, Role, User};
use breakwater_policy::{Policy, Use};
use breakwater_rehearsal::{Behaviour, Rehearsals};
use breakwater_types::AccountId;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::collections::HashMap;
use std::sync::Arc;

/// The region's API switches the mode off, so it is never delayed.
const REGION_API: &str = "breakwater";
/// At this number of accounts, the cache is cleared.
const CACHED_VIEWS_MAX: usize = 1_000;

/// An account before the oldest change that is still propagating.
struct View {
    guard: Guard,
    started_unix_ms: i64,
    ends_unix_ms: i64,
}

struct CachedView {
    /// The mirror's revision, and the start of the rehearsal.
    version: (u64, i64),
    view: Option<Arc<View>>,
}

pub struct DelayedAuthorizer {
    guard: Arc<Guard>,
    rehearsals: Arc<Rehearsals>,
    views: Mutex<HashMap<AccountId, CachedView>>,
}

fn read<T: DeserializeOwned>(guard: &Guard, key: &[u8]) -> Option<T> {
    records::read(&guard.entry(key)?.value).ok()
}

fn trusts_a_service(role: &Role) -> bool {
    let document: Value = serde_json::from_str(&role.trust).unwrap_or(Value::Null);
    let statements = &document["Statement"];
    let statements = statements.as_array().map_or(std::slice::from_ref(statements), Vec::as_slice);
    statements.iter().any(|statement| !statement["Principal"]["Service"].is_null())
}

impl DelayedAuthorizer {
    pub fn new(guard: Arc<Guard>, rehearsals: Arc<Rehearsals>) -> Arc<DelayedAuthorizer> {
        Arc::new(DelayedAuthorizer { guard, rehearsals, views: Mutex::default() })
    }

    /// None unless one of the account's changes is propagating.
    fn view(&self, account: &AccountId, now_unix_ms: i64) -> Option<Arc<View>> {
        let rehearsal = self.rehearsals.active(account, Behaviour::IamPropagation)?;
        let mirror = self.guard.mirror();
        let version = (mirror.revision(), rehearsal.started_unix_ms);
        if let Some(cached) = self.views.lock().get(account)
            && cached.version == version
            && cached.view.as_ref().is_none_or(|view| now_unix_ms < view.ends_unix_ms)
        {
            return cached.view.clone();
        }
        let entries = mirror.scan_prefix(&changes::prefix(account));
        let state = changes::earlier_state(entries.iter().map(|entry| &**entry), &rehearsal, now_unix_ms);
        let view = state.map(|EarlierState { overlay, started_unix_ms, ends_unix_ms }| {
            Arc::new(View { guard: self.guard.with_overlay(overlay), started_unix_ms, ends_unix_ms })
        });
        let mut views = self.views.lock();
        if views.len() >= CACHED_VIEWS_MAX {
            views.clear();
        }
        views.insert(account.clone(), CachedView { version, view: view.clone() });
        view
    }

    /// Rejects an access key that hasn't propagated. The front door calls this, because some operations need no
    /// permission.
    pub fn check_access_key(&self, call: &Call, service: &str) -> Result<(), AwsError> {
        let Principal { account, access_key_id, identity: Identity::User(name), session: None, .. } = &*call.principal
        else {
            return Ok(());
        };
        let Some(view) = self.view(account, call.received_unix_ms).filter(|_| service != REGION_API) else {
            return Ok(());
        };
        let key = records::key(account, Kind::User, name);
        let has_key = |guard: &Guard| {
            let user = read::<User>(guard, &key);
            user.is_some_and(|user| user.access_keys.iter().any(|key| key.active && key.id == *access_key_id))
        };
        if has_key(&view.guard) || !has_key(&self.guard) { Ok(()) } else { Err(AwsError::invalid_token()) }
    }

    /// At AWS, an instance or a DAX cluster takes longer to start than IAM's changes take to propagate. Here it doesn't,
    /// so the credentials that a service obtained after a change aren't affected by that change's delay.
    fn is_new_service_session(&self, principal: &Principal, view: &View) -> bool {
        let (Identity::Role(name), Some(session)) = (&principal.identity, &principal.session) else { return false };
        let role = || read::<Role>(&self.guard, &records::key(&principal.account, Kind::Role, name));
        session.issued_unix_s >= view.started_unix_ms.div_euclid(1_000)
            && role().is_some_and(|role| trusts_a_service(&role))
    }

    /// IAM sees the tags of its own resources at once, so the view can't decide a call that may depend on new ones.
    fn has_new_tags(&self, action: &str, resource: &Arn, view: &View) -> bool {
        let tags = |guard: &Guard| {
            records::tags_of(resource.as_str(), |key| guard.entry(key).map(|entry| entry.value.to_vec()))
                .unwrap_or_default()
        };
        action.starts_with("iam:") && tags(&self.guard) != tags(&view.guard)
    }

    /// The trust policy of the role that a call assumes, if it differs in the view of the role's account.
    fn earlier_trust(&self, action: &str, resource: &Arn, now_unix_ms: i64) -> Option<ResourcePolicy> {
        let arn = Some(resource.as_str()).filter(|_| action.starts_with("sts:"))?;
        let (account, path) = arn.strip_prefix("arn:aws:iam::")?.split_once(":role/")?;
        let account = AccountId::new(account).ok()?;
        let view = self.view(&account, now_unix_ms)?;
        let key = records::key(&account, Kind::Role, path.rsplit('/').next()?);
        let current: Role = read(&self.guard, &key)?;
        let policy = match read::<Role>(&view.guard, &key).filter(|earlier| earlier.id == current.id) {
            Some(earlier) if earlier.trust == current.trust => return None,
            earlier => earlier.and_then(|earlier| Policy::parse(&earlier.trust, Use::Trust).ok()),
        };
        let policy = policy.unwrap_or(Policy { id: None, statements: Vec::new() });
        Some(ResourcePolicy { policy: Arc::new(policy), must_allow: true })
    }
}

impl Authorizer for DelayedAuthorizer {
    fn authorize(&self, call: &Call, action: &'static str, resource: &Arn, about: &About<'_>) -> Result<(), AwsError> {
        self.guard.authorize(call, action, resource, about)?;
        if !self.rehearsals.is_on_anywhere(Behaviour::IamPropagation)
            || !call.provenance.is_from_client
            || action.split(':').next() == Some(REGION_API)
        {
            return Ok(());
        }
        let view = self.view(&call.principal.account, call.received_unix_ms).filter(|view| {
            !self.is_new_service_session(&call.principal, view) && !self.has_new_tags(action, resource, view)
        });
        let trust = self.earlier_trust(action, resource, call.received_unix_ms);
        if view.is_none() && trust.is_none() {
            return Ok(());
        }
        let about = About { policy: trust.or_else(|| about.policy.clone()), ..*about };
        view.as_ref().map_or(&*self.guard, |view| &view.guard).authorize(call, action, resource, &about)
    }

    fn unique_id(&self, principal: &Principal) -> String {
        self.guard.unique_id(principal)
    }
}
