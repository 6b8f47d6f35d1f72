//! The login profile of a user or of the root user. Only control nodes may read it.

use super::hash::Hash;
use super::policy::PasswordPolicy;
use crate::prelude::*;
use crate::store::Versioned;
use breakwater_types::AccountId;

/// The number of previous passwords retained, which is the most that a policy can require.
pub const HISTORY_MAX: usize = 24;

/// The number of signed-out sessions that are tracked individually.
const SIGNED_OUT_MAX: usize = 50;

/// Replaces the user id in the key of the root user's record.
pub const ROOT: &str = "root";

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Login {
    pub user_id: String,
    pub created_unix_s: i64,
    /// When the password was last changed.
    pub changed_unix_s: i64,
    pub reset_required: bool,
    /// When the password was last used to sign in.
    pub used_unix_s: Option<i64>,
    pub hash: Hash,
    /// The hashes of previous passwords, newest last.
    pub history: Vec<Hash>,
    /// Changes with each password, which invalidates the sessions that began with an earlier one.
    pub generation: u64,
    /// The ids of signed-out sessions, each with its expiry in Unix seconds.
    pub signed_out: Vec<(String, i64)>,
}

pub fn prefix(account: &AccountId) -> Vec<u8> {
    format!("control/login/{account}/").into_bytes()
}

/// The key of a user's login profile, by user id.
pub fn key(account: &AccountId, user_id: &str) -> Vec<u8> {
    [&prefix(account)[..], user_id.as_bytes()].concat()
}

/// The action required before a user with the correct password may proceed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Due {
    Nothing,
    /// The user must change the password first.
    Change,
    /// The password has expired, and only an administrator can reset it.
    Administrator,
}

impl Login {
    pub fn new(user_id: &str, hash: Hash, reset_required: bool, now_unix_s: i64) -> Login {
        Login {
            user_id: user_id.to_owned(),
            created_unix_s: now_unix_s,
            changed_unix_s: now_unix_s,
            reset_required,
            used_unix_s: None,
            hash,
            history: Vec::new(),
            generation: rand::random(),
            signed_out: Vec::new(),
        }
    }

    pub fn change(&mut self, hash: Hash, now_unix_s: i64) {
        self.history.push(std::mem::replace(&mut self.hash, hash));
        let over = self.history.len().saturating_sub(HISTORY_MAX);
        self.history.drain(..over);
        self.changed_unix_s = now_unix_s;
        self.generation = rand::random();
        self.signed_out.clear();
    }

    /// Revokes a session, so that no copy of its cookie works.
    pub fn sign_out(&mut self, session: &str, expires_unix_s: i64, now_unix_s: i64) {
        self.signed_out.retain(|(_, expires)| *expires > now_unix_s);
        if self.signed_out.len() >= SIGNED_OUT_MAX {
            // The list is full, so revoke all sessions rather than leave this one valid.
            self.generation = rand::random();
            self.signed_out.clear();
        } else if !self.has_signed_out(session) {
            self.signed_out.push((session.to_owned(), expires_unix_s));
        }
    }

    pub fn has_signed_out(&self, session: &str) -> bool {
        self.signed_out.iter().any(|(id, _)| id == session)
    }

    /// The hashes of the `count` newest passwords, including the current one.
    pub fn newest(&self, count: usize) -> Vec<Hash> {
        std::iter::once(&self.hash).chain(self.history.iter().rev()).take(count).cloned().collect()
    }

    pub fn due(&self, policy: Option<&PasswordPolicy>, now_unix_s: i64) -> Due {
        let expired = policy.is_some_and(|policy| policy.is_expired(self.changed_unix_s, now_unix_s));
        match policy {
            // As at AWS, a password that must be changed at the next sign-in does not expire before then.
            Some(policy) if expired && !self.reset_required && policy.hard_expiry == Some(true) => Due::Administrator,
            _ if expired || self.reset_required => Due::Change,
            _ => Due::Nothing,
        }
    }

    pub fn shape(&self, user: &str) -> Value {
        json!({
            "UserName": user,
            "CreateDate": shapes::time(self.created_unix_s),
            "PasswordResetRequired": self.reset_required,
        })
    }
}

pub fn no_such(user: &str) -> AwsError {
    AwsError::new("NoSuchEntity", 404, format!("Login Profile for User {user} cannot be found."))
}

/// Reads a user of the caller's account and its login profile. The reads are linearizable.
pub async fn of(ctx: &Context, call: &Call, name: &str) -> Result<(Versioned<User>, Versioned<Login>), AwsError> {
    let user = ctx.named::<User>(call, Kind::User, name).await?;
    let found = ctx.find::<Login>(call, key(&call.principal.account, &user.record.id)).await?;
    let login = found.ok_or_else(|| no_such(&user.record.name))?;
    Ok((user, login))
}

/// The time of each user's last sign-in, by user id.
pub async fn last_used(ctx: &Context, call: &Call) -> Result<BTreeMap<String, i64>, AwsError> {
    let all: Vec<Login> = ctx.all(call, &prefix(&call.principal.account)).await?;
    Ok(all.into_iter().filter_map(|login| Some((login.user_id, login.used_unix_s?))).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: i64 = 1_790_000_000;

    #[test]
    fn password_history_is_bounded() {
        let mut login = Login::new("AIDA", Hash::decoy(), true, NOW);
        let first = login.generation;
        for at in 1..=30 {
            login.change(Hash::decoy(), NOW + at);
        }
        assert_eq!((login.history.len(), login.newest(3).len(), login.newest(99).len()), (24, 3, 25));
        assert_ne!(login.generation, first);
    }

    #[test]
    fn revoked_sessions_are_tracked_until_they_expire_and_are_bounded() {
        let mut login = Login::new("AIDA", Hash::decoy(), false, NOW);
        let first = login.generation;
        login.sign_out("one", NOW + 10, NOW);
        login.sign_out("one", NOW + 10, NOW);
        assert!(login.has_signed_out("one") && login.signed_out.len() == 1);
        login.sign_out("two", NOW + 20, NOW + 11);
        assert!(!login.has_signed_out("one") && login.has_signed_out("two"));
        assert_eq!(login.generation, first);
        for at in 0..60 {
            login.sign_out(&at.to_string(), NOW + 100, NOW + 11);
        }
        assert_ne!(login.generation, first);
        assert!(login.signed_out.len() <= SIGNED_OUT_MAX);
    }

    #[test]
    fn what_has_expired_is_changed_by_the_user_or_else_by_an_administrator() {
        let mut login = Login::new("AIDA", Hash::decoy(), false, NOW);
        let days = 86_400;
        let mut policy = PasswordPolicy { max_age_days: Some(2), ..PasswordPolicy::default() };
        assert_eq!(login.due(None, NOW + 1_000 * days), Due::Nothing);
        assert_eq!(login.due(Some(&policy), NOW + 2 * days), Due::Nothing);
        assert_eq!(login.due(Some(&policy), NOW + 2 * days + 1), Due::Change);
        policy.hard_expiry = Some(true);
        assert_eq!(login.due(Some(&policy), NOW + 2 * days + 1), Due::Administrator);
        assert_eq!(login.due(Some(&policy), NOW), Due::Nothing);
        login.reset_required = true;
        assert_eq!(login.due(None, NOW), Due::Change);
        assert_eq!(login.due(Some(&policy), NOW + 9 * days), Due::Change);
    }
}
