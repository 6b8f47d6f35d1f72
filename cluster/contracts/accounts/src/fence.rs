//! Refuses the calls of an account that is being reset or deleted, and tracks the calls that are still running.

use crate::records::{self, Epoch, Phase, REQUESTS, Request, TOMBSTONES};
use breakwater_aws::audit::Pending;
use breakwater_aws::{About, Arn, Authorizer, AwsError, Call, Identity, Principal};
use breakwater_meta::Mirror;
use breakwater_meta::records::from_stored;
use breakwater_types::AccountId;
use parking_lot::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

/// An account can follow its own reset with the region's API, whose actions have these prefixes.
const EXEMPT_ACTIONS: [&str; 2] = ["breakwater:", "organizations:"];

/// Wraps a front door's authorizer.
pub struct AccountFence {
    authorizer: Arc<dyn Authorizer>,
    pub(crate) identities: Arc<Mirror>,
    /// A revision of the mirror that had no requests. It spares most calls the lookups.
    open_at: AtomicU64,
    /// The management calls that may change something. A call's pending audit event lives as long as the call.
    changes: Mutex<Vec<(AccountId, Weak<Pending>)>>,
}

impl AccountFence {
    /// `identities` is a mirror of IAM's records.
    pub fn new(authorizer: Arc<dyn Authorizer>, identities: Arc<Mirror>) -> Arc<AccountFence> {
        Arc::new(AccountFence { authorizer, identities, open_at: AtomicU64::new(u64::MAX), changes: Mutex::default() })
    }

    /// Whether a management call of the account, which may still change something, is running.
    pub(crate) fn has_running_changes(&self, account: &AccountId) -> bool {
        self.changes.lock().iter().any(|(caller, call)| caller == account && call.strong_count() > 0)
    }

    fn track(&self, call: &Call) {
        let Some(pending) = call.audit.as_ref().filter(|pending| !pending.read_only && pending.data.is_none()) else {
            return;
        };
        let tracked = Arc::downgrade(pending);
        let mut changes = self.changes.lock();
        // A call is authorized once for each of its resources.
        changes.retain(|(_, other)| other.strong_count() > 0 && !other.ptr_eq(&tracked));
        changes.push((call.principal.account.clone(), tracked));
    }

    fn has_requests(&self) -> bool {
        let revision = self.identities.revision();
        if self.open_at.load(Ordering::Relaxed) == revision {
            return false;
        }
        let first = self.identities.next_key(REQUESTS.as_bytes());
        let has_requests = first.is_some_and(|key| key.starts_with(REQUESTS.as_bytes()));
        if !has_requests {
            self.open_at.store(revision, Ordering::Relaxed);
        }
        has_requests
    }

    /// The error is one that clients don't retry. A retry would otherwise add its resource to the emptied account.
    fn check(&self, account: &AccountId) -> Result<(), AwsError> {
        let Some(entry) = self.identities.get(&records::key(REQUESTS, account)) else { return Ok(()) };
        let activity = match from_stored::<Request>(&entry.value).map_err(AwsError::internal)?.phase {
            Phase::Resetting => "reset",
            Phase::Deleting => "deleted",
            Phase::Reopening => return Ok(()),
        };
        Err(AwsError::access_denied(format!("The account {account} is being {activity}.")))
    }

    /// Other sessions end with their user or role. Those that a root user has issued depend on no record. The console checks
    /// its own sessions.
    fn check_root_session(&self, principal: &Principal) -> Result<(), AwsError> {
        let is_of_root = matches!(principal.identity, Identity::Root | Identity::Federated(_));
        let Some(session) = principal.session.as_ref().filter(|session| is_of_root && !session.is_signed_in()) else {
            return Ok(());
        };
        let (_, epoch) = Epoch::of(&self.identities, &principal.account);
        let is_deleted = self.identities.get(&records::key(TOMBSTONES, &principal.account)).is_some();
        if is_deleted || session.issued_unix_s < epoch.emptied_unix_ms.div_euclid(1_000) {
            return Err(AwsError::invalid_token());
        }
        Ok(())
    }

    fn admit(&self, call: &Call, resource: &Arn, about: &About<'_>) -> Result<(), AwsError> {
        // This comes first, so that a call is either seen running or sees the request.
        self.track(call);
        if !self.has_requests() {
            return Ok(());
        }
        // An anonymous caller has the region's first account as a placeholder.
        if call.principal.identity != Identity::Anonymous {
            self.check(&call.principal.account)?;
        }
        let owner = about.owner.cloned().or_else(|| AccountId::new(resource.as_str().split(':').nth(4)?).ok());
        owner.map_or(Ok(()), |owner| self.check(&owner))
    }
}

impl Authorizer for AccountFence {
    fn authorize(&self, call: &Call, action: &'static str, resource: &Arn, about: &About<'_>) -> Result<(), AwsError> {
        self.check_root_session(&call.principal)?;
        if !EXEMPT_ACTIONS.iter().any(|prefix| action.starts_with(prefix)) {
            self.admit(call, resource, about)?;
        }
        self.authorizer.authorize(call, action, resource, about)
    }

    fn unique_id(&self, principal: &Principal) -> String {
        self.authorizer.unique_id(principal)
    }
}
