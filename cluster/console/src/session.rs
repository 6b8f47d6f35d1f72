//! The session of a signed-in user, which is stored in an encrypted cookie.

use super::Console;
use super::sealing::Purpose;
use breakwater_aws::{Identity, Principal};
use breakwater_iam::shapes::temporary_id;
use breakwater_types::AccountId;
use data_encoding::HEXLOWER;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use subtle::ConstantTimeEq;

/// The session lifetime, which is the same as in AWS.
pub const LIFETIME_S: i64 = 12 * 3_600;
/// The time that a user has to enter the MFA code.
pub const MFA_TIMEOUT_S: i64 = 300;
const TOKEN_BYTES: usize = 16;

/// The IAM user or root user of a session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Person {
    pub account: AccountId,
    /// None for the root user.
    pub user: Option<String>,
    /// The user id (`AIDA…`), or the account id for the root user.
    pub id: String,
    pub arn: String,
}

impl Person {
    pub fn root(account: AccountId) -> Person {
        let (id, arn) = (account.to_string(), format!("arn:aws:iam::{account}:root"));
        Person { account, user: None, id, arn }
    }

    pub fn name(&self) -> &str {
        self.user.as_deref().unwrap_or("root")
    }

    /// Returns the id under which the user's password is stored.
    pub fn login_id(&self) -> &str {
        if self.user.is_some() { &self.id } else { breakwater_iam::passwords::login::ROOT }
    }

    pub fn identity(&self) -> Identity {
        self.user.clone().map_or(Identity::Root, Identity::User)
    }
}

/// A sign-in whose password is verified and whose MFA code is still required.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PendingMfa {
    pub person: Person,
    /// The generation of the password.
    pub generation: u64,
    pub expires_unix_s: i64,
    /// The page to continue to, validated by [`super::next`].
    pub next: Option<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Session {
    /// The access key id (`ASIA…`) that the session's calls report. It has no secret key.
    pub id: String,
    pub person: Person,
    pub issued_unix_s: i64,
    pub expires_unix_s: i64,
    pub mfa_unix_s: Option<i64>,
    /// The generation of the password at sign-in. The session ends when it changes.
    pub generation: u64,
    /// The CSRF token in the session's forms, which other sites can't read.
    token: [u8; TOKEN_BYTES],
}

impl Session {
    pub fn begin(person: Person, generation: u64, mfa_unix_s: Option<i64>, now_unix_s: i64) -> Session {
        Session {
            id: temporary_id(&person.account),
            person,
            issued_unix_s: now_unix_s,
            expires_unix_s: now_unix_s + LIFETIME_S,
            mfa_unix_s,
            generation,
            token: rand::random(),
        }
    }

    pub fn token(&self) -> String {
        HEXLOWER.encode(&self.token)
    }

    /// Whether a form's CSRF token belongs to this session.
    pub fn has_csrf_token(&self, token: Option<&str>) -> bool {
        let given = token.unwrap_or_default().as_bytes();
        given.ct_eq(self.token().as_bytes()).into()
    }

    /// Returns the principal of the session's calls: as in AWS, a temporary session of the user.
    pub fn principal(&self) -> Arc<Principal> {
        let person = &self.person;
        let session = breakwater_aws::Session {
            access_key_id: self.id.clone(),
            secret: String::new(),
            account: person.account.clone(),
            arn: person.arn.clone(),
            role: None,
            user_id: person.id.clone(),
            issued_unix_s: self.issued_unix_s,
            expires_unix_s: self.expires_unix_s,
            mfa_unix_s: self.mfa_unix_s,
            policies: Vec::new(),
            policy_arns: Vec::new(),
            tags: Vec::new(),
            source_identity: None,
            more: Default::default(),
        };
        Arc::new(Principal {
            access_key_id: self.id.clone(),
            account: person.account.clone(),
            arn: person.arn.clone(),
            identity: person.identity(),
            session: Some(Arc::new(session)),
        })
    }
}

impl Console {
    pub fn session_cookie(&self) -> String {
        self.sealer.cookie("session")
    }

    pub fn pending_mfa_cookie(&self) -> String {
        self.sealer.cookie("half-way")
    }

    /// Returns the name, value and lifetime in seconds of the session cookie.
    pub fn sealed(&self, session: &Session) -> Option<(String, String, i64)> {
        let lifetime_s = session.expires_unix_s - self.now();
        Some((self.session_cookie(), self.sealer.seal(Purpose::Session, session)?, lifetime_s))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_csrf_token_is_valid_only_for_its_session() {
        let person = Person::root(AccountId::new("111122223333").unwrap());
        let begin = || Session::begin(person.clone(), 1, None, 5);
        let (one, other) = (begin(), begin());
        assert!(one.has_csrf_token(Some(&one.token())));
        for wrong in [None, Some(""), Some(other.token().as_str()), Some(&one.token()[1..])] {
            assert!(!one.has_csrf_token(wrong), "{wrong:?}");
        }
        assert!(one.principal().session.as_ref().unwrap().is_signed_in());
        assert_eq!(one.expires_unix_s - one.issued_unix_s, LIFETIME_S);
    }
}
