//! A principal as it is stored, for work that continues with its permissions after its call has returned.

use breakwater_aws::{Identity, Principal, Session, SessionMore};
use breakwater_types::AccountId;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

const SECRET_PLACEHOLDER: &str = "(not stored)";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredCaller {
    access_key_id: String,
    account: AccountId,
    arn: String,
    session: Option<(Session, SessionMore)>,
}

impl From<&Principal> for StoredCaller {
    /// The secret access key of a session isn't stored.
    fn from(principal: &Principal) -> StoredCaller {
        let session = principal.session.as_ref().map(|session| {
            // A session without a secret counts as a console sign-in, which has more permissions.
            let secret = if session.is_signed_in() { "" } else { SECRET_PLACEHOLDER }.to_owned();
            let plain = Session { secret, more: SessionMore::default(), ..(**session).clone() };
            (plain, session.more.clone())
        });
        StoredCaller {
            access_key_id: principal.access_key_id.clone(),
            account: principal.account.clone(),
            arn: principal.arn.clone(),
            session,
        }
    }
}

impl StoredCaller {
    pub fn principal(&self) -> Arc<Principal> {
        let session = self.session.clone().map(|(session, more)| Session { more, ..session });
        let role =
            session.as_ref().and_then(|session| session.role.as_ref()).map(|(name, _)| Identity::Role(name.clone()));
        Arc::new(Principal {
            access_key_id: self.access_key_id.clone(),
            account: self.account.clone(),
            arn: self.arn.clone(),
            identity: role.or_else(|| Identity::of_arn(&self.arn)).unwrap_or(Identity::Anonymous),
            session: session.map(Arc::new),
        })
    }
}
