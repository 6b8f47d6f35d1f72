//! The second step of sign-in, which checks the MFA code after a correct password.

use super::*;
use crate::events::{SignIn, Subject};
use crate::sealing::Purpose;
use crate::session::{PendingMfa, Person};
use breakwater_aws::{Call, Principal, RequestId};
use breakwater_iam::{mfa, passwords::login};
use breakwater_types::Scope;
use std::sync::Arc;
use tokio::time::Instant;

const WRONG: &str =
    "The code is wrong, was used already, or came after too many wrong ones. Please wait for the next one.";

/// Returns the sign-in whose password was recently verified in this browser.
async fn pending_mfa(console: &Console, request: &PageRequest) -> Result<Option<PendingMfa>, AwsError> {
    let cookie = request.cookie(&console.pending_mfa_cookie());
    let pending = cookie.and_then(|cookie| console.sealer.open::<PendingMfa>(Purpose::PendingMfa, cookie));
    let Some(pending) = pending.filter(|pending| pending.expires_unix_s > console.now()) else { return Ok(None) };
    let login = console.login(&login::key(&pending.person.account, pending.person.login_id())).await?;
    Ok(login.filter(|login| login.generation == pending.generation).map(|_| pending))
}

async fn devices(console: &Console, person: &Person) -> Result<Vec<String>, AwsError> {
    mfa::enabled(&console.iam, &person.account, person.user.as_deref(), console.deadline()).await
}

fn form(devices: &[String], notice: Option<&Notice>) -> Markup {
    let content = html! {
        p { "Your account is protected with multi-factor authentication. Enter the code from your authenticator app." }
        form method="post" action={(PATH) "/second-factor"} {
            @if devices.len() > 1 {
                label { "MFA device"
                    select name="device" { @for device in devices { option value=(device) { (device) } } } }
            } @else {
                @for device in devices { input type="hidden" name="device" value=(device); }
            }
            label { "MFA code"
                input name="code" required inputmode="numeric" pattern="[0-9]{6}" maxlength="6" autocomplete="one-time-code" autofocus; }
            button { "Submit" }
        }
        p.more { a href={(PATH) "/sign-in"} { "Sign in as a different user" } }
    };
    layout::plain("Multi-factor authentication", notice, &content)
}

pub async fn show(console: &Console, request: &PageRequest) -> Reply {
    let found: Result<_, AwsError> = async {
        let Some(pending) = pending_mfa(console, request).await? else { return Ok(None) };
        Ok(Some(devices(console, &pending.person).await?))
    }
    .await;
    match found {
        Ok(Some(devices)) => Reply::page(StatusCode::OK, form(&devices, None)),
        Ok(None) => Reply::redirect("sign-in"),
        Err(e) => super::refused::unavailable(&e),
    }
}

pub async fn check(console: &Console, request: &PageRequest) -> Reply {
    attempt(console, request).await.unwrap_or_else(|e| super::refused::unavailable(&e))
}

/// No CSRF token is needed: forms of other sites don't carry the cookie, and a code is valid only once.
async fn attempt(console: &Console, request: &PageRequest) -> Result<Reply, AwsError> {
    let Some(pending) = pending_mfa(console, request).await? else { return Ok(Reply::redirect("sign-in?ended=1")) };
    let devices = devices(console, &pending.person).await?;
    let Some(device) = devices.iter().find(|device| *device == request.field("device")) else {
        // The device was deactivated or replaced in the meantime.
        return Ok(Reply::redirect("sign-in?ended=1").without_cookie(console.pending_mfa_cookie()));
    };
    let (call, address) = (console.call_of(&pending.person, request), request.source.ip());
    if !console.addresses.take(address, Instant::now()) {
        return Err(AwsError::throttling());
    }
    let verified = mfa::verify(&console.iam, &call, Some(device), Some(request.field("code"))).await;
    if verified.as_ref().is_ok() || verified.as_ref().is_err_and(|e| e.status >= 500) {
        console.addresses.give_back(address);
    }
    match verified {
        Ok(Some(when)) => {
            let next = pending.next.as_deref();
            super::sign_in::enter(console, request, pending.person, pending.generation, Some((device, when)), next)
                .await
        }
        Ok(None) => Ok(Reply::redirect("second-factor")),
        Err(e) if e.status >= 500 => Err(e),
        Err(_) => {
            let (subject, failure) = (Subject::Existing(&pending.person), Some(super::sign_in::FAILED));
            console.record(request, SignIn { name: "ConsoleLogin", subject, failure, mfa: Some(device) }).await?;
            let page = form(&devices, Some(&Notice::Failed(WRONG.to_owned())));
            Ok(Reply::page(StatusCode::FORBIDDEN, page))
        }
    }
}

impl Console {
    /// Builds the call context for IAM lookups on behalf of a user who is not signed in yet.
    fn call_of(&self, person: &Person, request: &PageRequest) -> Call {
        let principal = Principal {
            access_key_id: String::new(),
            account: person.account.clone(),
            arn: person.arn.clone(),
            identity: person.identity(),
            session: None,
        };
        Call {
            request_id: RequestId::random(),
            scope: Arc::new(Scope::new(person.account.clone(), self.region.clone())),
            principal: Arc::new(principal),
            deadline: self.deadline(),
            source: request.source,
            secure: request.tls.is_some(),
            user_agent: None,
            provenance: Default::default(),
            received_unix_ms: self.iam.clock.unix_ms(),
            clock: self.iam.clock.clone(),
            span: tracing::Span::none(),
            audit: None,
            content: None,
        }
    }
}
