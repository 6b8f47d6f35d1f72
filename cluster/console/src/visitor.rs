//! A request from a signed-in user.

use super::Console;
use super::request::PageRequest;
use super::sealing::Purpose;
use super::session::{Person, Session};
use breakwater_aws::authorize::About;
use breakwater_aws::{Arn, AwsError, Principal, query};
use breakwater_guard::records::{self, Kind, User};
use breakwater_iam::errors;
use breakwater_iam::passwords::login::{self, Due, Login};
use breakwater_iam::passwords::policy;
use data_encoding::HEXLOWER;
use serde_json::Value;
use std::sync::Arc;
use subtle::ConstantTimeEq;

/// The services that pages call and that use the Query protocol.
const QUERY: [&str; 2] = ["iam", "sts"];
const MARK_BYTES: usize = 16;

pub struct Visitor<'a> {
    pub console: &'a Console,
    pub request: &'a PageRequest,
    pub session: Session,
    principal: Arc<Principal>,
    due: Due,
}

/// Returns None if the request has no valid session.
pub async fn of<'a>(console: &'a Console, request: &'a PageRequest) -> Result<Option<Visitor<'a>>, AwsError> {
    let cookie = request.cookie(&console.session_cookie());
    let Some(session) = cookie.and_then(|cookie| console.sealer.open::<Session>(Purpose::Session, cookie)) else {
        return Ok(None);
    };
    let (now, person) = (console.now(), &session.person);
    // Setting the clock back must not extend a session.
    if !(session.issued_unix_s - 60..session.expires_unix_s).contains(&now) {
        return Ok(None);
    }
    // The reads are linearizable, so a password change or sign-out takes effect on all nodes at once.
    let key = login::key(&person.account, person.login_id());
    let (login, is_same) = futures::join!(console.login(&key), console.is_unchanged(person));
    let (Some(login), true) = (login?, is_same?) else { return Ok(None) };
    if login.generation != session.generation || login.has_signed_out(&session.id) {
        return Ok(None);
    }
    let policy = policy::cached(&console.iam, &person.account).filter(|_| person.user.is_some());
    let due = match login.due(policy.as_ref(), now) {
        // The user signed in before the password expired.
        Due::Administrator => Due::Nothing,
        due => due,
    };
    let principal = session.principal();
    Ok(Some(Visitor { console, request, session, principal, due }))
}

impl Visitor<'_> {
    pub fn must_change_password(&self) -> bool {
        self.due == Due::Change
    }

    /// Calls an operation as if the user had sent a signed request.
    pub async fn call(&self, service: &str, operation: &str, request: Value) -> Result<Value, AwsError> {
        let front = self.console.front.get().and_then(std::sync::Weak::upgrade);
        let front = front.ok_or_else(|| AwsError::unavailable("the front door is still starting"))?;
        let body = request.to_string().into();
        let response = front.call(service, operation, self.principal.clone(), body, self.request.origin()).await;
        let response = response.map_err(|e| if QUERY.contains(&service) { to_query_error(e) } else { e })?;
        serde_json::from_slice(&response).map_err(AwsError::internal)
    }

    /// Whether the visitor is allowed an action, for data that a page reads without calling an operation.
    pub fn may(&self, action: &'static str, resource: &str, about: &About<'_>) -> bool {
        let front = self.console.front.get().and_then(std::sync::Weak::upgrade);
        front.is_some_and(|front| {
            front.may(&self.principal, &self.request.origin(), action, &Arn::raw(resource.to_owned()), about)
        })
    }

    /// Returns the action that was completed before the redirect to this page, if its signature is valid.
    pub fn done(&self) -> Option<&str> {
        let [done, mark] = ["done", "mark"].map(|name| self.request.query.get(name));
        let (done, mark) = (done?, mark?);
        let is_ours: bool = mark.as_bytes().ct_eq(self.console.mark(&self.session, done).as_bytes()).into();
        is_ours.then_some(done)
    }
}

/// Converts an error to the code and status that Query clients get.
fn to_query_error(e: AwsError) -> AwsError {
    let (code, status) = query::spelled(&e);
    let code = code.to_owned().into();
    AwsError { code, status, ..e }
}

impl Console {
    /// Signs the confirmation in a redirect's address for this session, so that a forged link can't show a
    /// confirmation.
    pub fn mark(&self, session: &Session, done: &str) -> String {
        HEXLOWER.encode(&self.sealer.digest([&session.token(), done])[..MARK_BYTES])
    }

    /// Whether the user's id and ARN are unchanged. A session ends when its user is renamed, moved to another path or
    /// recreated.
    async fn is_unchanged(&self, person: &Person) -> Result<bool, AwsError> {
        let Some(name) = &person.user else { return Ok(true) };
        let key = records::key(&person.account, Kind::User, name);
        let entry = self.iam.meta.get(&key, self.deadline()).await;
        let Some(entry) = entry.map_err(|e| errors::unavailable(&e.to_string()))? else { return Ok(false) };
        let user: User = records::read(&entry.value).map_err(AwsError::internal)?;
        let arn = records::arn(&person.account, Kind::User, &user.path, &user.name);
        Ok(user.id == person.id && arn == person.arn)
    }

    /// Reads a login record linearizably.
    pub async fn login(&self, key: &[u8]) -> Result<Option<Login>, AwsError> {
        let entry = self.iam.meta.get(key, self.deadline()).await;
        let entry = entry.map_err(|e| errors::unavailable(&e.to_string()))?;
        entry.map(|entry| records::read(&entry.value)).transpose().map_err(AwsError::internal)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_are_those_of_the_protocol() {
        let code = |e| to_query_error(e).code.into_owned();
        assert_eq!(code(AwsError::access_denied("no")), "AccessDenied");
        assert_eq!(code(AwsError::client("NoSuchEntity", "<none>")), "NoSuchEntity");
        assert_eq!(to_query_error(AwsError::access_denied("<no>")).message, "<no>");
    }
}
