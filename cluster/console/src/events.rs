//! Records sign-in and sign-out events in CloudTrail, in AWS's format.

use super::Console;
use super::request::PageRequest;
use super::session::Person;
use breakwater_aws::AwsError;
use breakwater_aws::audit::{self, Event};
use breakwater_types::{AccountId, rfc3339};
use serde_json::{Value, json};

/// AWS's placeholder for an unknown user name, which may be a password typed into the wrong field.
const HIDDEN: &str = "HIDDEN_DUE_TO_SECURITY_REASONS";
const AGENT_CHARACTERS_MAX: usize = 1_024;

pub enum Subject<'a> {
    Existing(&'a Person),
    Unknown(&'a AccountId),
}

pub struct SignIn<'a> {
    /// The event name, such as `ConsoleLogin`.
    pub name: &'static str,
    pub subject: Subject<'a>,
    /// None on success.
    pub failure: Option<&'static str>,
    pub mfa: Option<&'a str>,
}

fn identity(subject: &Subject<'_>) -> Value {
    match subject {
        Subject::Unknown(account) => {
            json!({"type": "IAMUser", "accountId": account, "accessKeyId": "", "userName": HIDDEN})
        }
        Subject::Existing(person) => {
            let mut identity = json!({
                "type": if person.user.is_some() { "IAMUser" } else { "Root" },
                "principalId": person.id,
                "arn": person.arn,
                "accountId": person.account,
            });
            match &person.user {
                Some(name) => identity["userName"] = name.as_str().into(),
                None => identity["accessKeyId"] = "".into(),
            }
            identity
        }
    }
}

fn event(region: &str, request: &PageRequest, unix_ms: i64, of: &SignIn<'_>) -> Event {
    let id = audit::new_id();
    let account = match &of.subject {
        Subject::Existing(person) => &person.account,
        Subject::Unknown(account) => account,
    };
    let outcome = if of.failure.is_none() { "Success" } else { "Failure" };
    let host = request.host.as_deref().unwrap_or_default();
    let scheme = if request.tls.is_some() { "https" } else { "http" };
    let agent = request.user_agent().map(|agent| agent.chars().take(AGENT_CHARACTERS_MAX).collect::<String>());
    let mut record = json!({
        "eventVersion": "1.08",
        "userIdentity": identity(&of.subject),
        "eventTime": rfc3339(unix_ms.div_euclid(1_000)),
        "eventSource": "signin.amazonaws.com",
        "eventName": of.name,
        "awsRegion": region,
        "sourceIPAddress": request.source.ip().to_canonical().to_string(),
        "userAgent": agent,
    });
    if let Some(reason) = of.failure {
        record["errorMessage"] = reason.into();
    }
    record["requestParameters"] = Value::Null;
    record["responseElements"] = json!({ of.name: outcome });
    let mut more = json!({
        "LoginTo": format!("{scheme}://{host}{}", super::PATH),
        "MobileVersion": "No",
        "MFAUsed": if of.mfa.is_some() { "Yes" } else { "No" },
    });
    if let Some(device) = of.mfa {
        more["MFAIdentifier"] = device.into();
    }
    record["additionalEventData"] = more;
    record["eventID"] = audit::uuid(id).into();
    record["readOnly"] = false.into();
    record["eventType"] = "AwsConsoleSignIn".into();
    record["managementEvent"] = true.into();
    record["recipientAccountId"] = account.as_str().into();
    record["eventCategory"] = "Management".into();
    if let Some(tls) = &request.tls {
        record["tlsDetails"] =
            json!({"tlsVersion": tls.version, "cipherSuite": tls.cipher, "clientProvidedHostHeader": host});
    }
    Event {
        account: account.clone(),
        unix_ms,
        id,
        done: of.failure.is_none(),
        access_key_id: String::new(),
        user_name: match &of.subject {
            Subject::Existing(person) => person.name().to_owned(),
            Subject::Unknown(_) => HIDDEN.to_owned(),
        },
        resources: Vec::new(),
        record: record.to_string(),
    }
}

impl Console {
    /// Returns once the event is stored. Callers must not respond before that.
    pub async fn record(&self, request: &PageRequest, of: SignIn<'_>) -> Result<(), AwsError> {
        if !self.recorder.is_active() {
            return Ok(());
        }
        let event = event(self.region.as_str(), request, self.iam.clock.unix_ms(), &of);
        self.recorder.record(vec![event], self.deadline()).await
    }
}
