//! What signing in and out leaves in CloudTrail, as AWS records it, and the events of the map's buttons.

use super::Console;
use super::asked::Asked;
use super::session::Person;
use super::visitor::Visitor;
use breakwater_aws::AwsError;
use breakwater_aws::audit::{self, Event};
use breakwater_types::{AccountId, rfc3339};
use serde_json::{Value, json};

/// AWS's words where the name isn't anybody's: it may well be a password that went into the wrong field.
const HIDDEN: &str = "HIDDEN_DUE_TO_SECURITY_REASONS";
const AGENT_CHARACTERS_MAX: usize = 1_024;

pub enum Whom<'a> {
    Known(&'a Person),
    Unknown(&'a AccountId),
}

pub struct SignIn<'a> {
    /// As `ConsoleLogin`.
    pub name: &'static str,
    pub whom: Whom<'a>,
    /// None where it succeeded.
    pub failure: Option<&'static str>,
    pub mfa: Option<&'a str>,
}

/// Something that a visitor does in the console without calling an operation.
pub struct Action {
    pub name: &'static str,
    pub parameters: Value,
    /// ARNs.
    pub resources: Vec<String>,
}

fn identity(whom: &Whom<'_>) -> Value {
    match whom {
        Whom::Unknown(account) => {
            json!({"type": "IAMUser", "accountId": account, "accessKeyId": "", "userName": HIDDEN})
        }
        Whom::Known(person) => {
            let mut who = json!({
                "type": if person.user.is_some() { "IAMUser" } else { "Root" },
                "principalId": person.id,
                "arn": person.arn,
                "accountId": person.account,
            });
            match &person.user {
                Some(name) => who["userName"] = name.as_str().into(),
                None => who["accessKeyId"] = "".into(),
            }
            who
        }
    }
}

fn event(region: &str, asked: &Asked, unix_ms: i64, of: &SignIn<'_>) -> Event {
    let id = audit::new_id();
    let account = match &of.whom {
        Whom::Known(person) => &person.account,
        Whom::Unknown(account) => account,
    };
    let outcome = if of.failure.is_none() { "Success" } else { "Failure" };
    let host = asked.host.as_deref().unwrap_or_default();
    let scheme = if asked.tls.is_some() { "https" } else { "http" };
    let agent = asked.user_agent().map(|agent| agent.chars().take(AGENT_CHARACTERS_MAX).collect::<String>());
    let mut record = json!({
        "eventVersion": "1.08",
        "userIdentity": identity(&of.whom),
        "eventTime": rfc3339(unix_ms.div_euclid(1_000)),
        "eventSource": "signin.amazonaws.com",
        "eventName": of.name,
        "awsRegion": region,
        "sourceIPAddress": asked.source.ip().to_canonical().to_string(),
        "userAgent": agent,
    });
    if let Some(why) = of.failure {
        record["errorMessage"] = why.into();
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
    // This event isn't about a sign-in.
    if of.name != "PasswordUpdated" {
        record["additionalEventData"] = more;
    }
    record["eventID"] = audit::uuid(id).into();
    record["readOnly"] = false.into();
    record["eventType"] = "AwsConsoleSignIn".into();
    record["managementEvent"] = true.into();
    record["recipientAccountId"] = account.as_str().into();
    record["eventCategory"] = "Management".into();
    if let Some(tls) = &asked.tls {
        record["tlsDetails"] =
            json!({"tlsVersion": tls.version, "cipherSuite": tls.cipher, "clientProvidedHostHeader": host});
    }
    Event {
        account: account.clone(),
        unix_ms,
        id,
        done: of.failure.is_none(),
        access_key_id: String::new(),
        user_name: match &of.whom {
            Whom::Known(person) => person.name().to_owned(),
            Whom::Unknown(_) => HIDDEN.to_owned(),
        },
        resources: Vec::new(),
        record: record.to_string(),
    }
}

impl Console {
    /// Nobody is answered before it is kept.
    pub async fn record(&self, asked: &Asked, of: SignIn<'_>) -> Result<(), AwsError> {
        if !self.recorder.is_active() {
            return Ok(());
        }
        let event = event(self.region.as_str(), asked, self.iam.clock.unix_ms(), &of);
        self.recorder.record(vec![event], self.deadline()).await
    }

    /// Returns once the event is on this node's disk, which needs no quorum.
    pub async fn record_action(
        &self,
        visitor: &Visitor<'_>,
        action: &Action,
        error: Option<&AwsError>,
    ) -> Result<(), AwsError> {
        if !self.recorder.is_active() {
            return Ok(());
        }
        let (id, unix_ms, session) = (audit::new_id(), self.iam.clock.unix_ms(), &visitor.session);
        let (person, asked) = (&session.person, visitor.asked);
        let mut user = identity(&Whom::Known(person));
        user["accessKeyId"] = session.id.as_str().into();
        let mut record = json!({
            "eventVersion": "1.08",
            "userIdentity": user,
            "eventTime": rfc3339(unix_ms.div_euclid(1_000)),
            "eventSource": "breakwater.amazonaws.com",
            "eventName": action.name,
            "awsRegion": self.region.as_str(),
            "sourceIPAddress": asked.source.ip().to_canonical().to_string(),
            "userAgent": asked.user_agent().map(|agent| agent.chars().take(AGENT_CHARACTERS_MAX).collect::<String>()),
            "requestParameters": action.parameters,
            "responseElements": null,
            "eventID": audit::uuid(id),
            "readOnly": false,
            "resources": action.resources.iter().map(|arn| json!({"accountId": person.account, "ARN": arn})).collect::<Vec<_>>(),
            "eventType": "AwsConsoleAction",
            "managementEvent": true,
            "recipientAccountId": person.account,
            "eventCategory": "Management",
            "sessionCredentialFromConsole": "true",
        });
        if let Some(error) = error {
            (record["errorCode"], record["errorMessage"]) = (json!(error.code), json!(error.message));
        }
        let event = Event {
            account: person.account.clone(),
            unix_ms,
            id,
            done: error.is_none(),
            access_key_id: session.id.clone(),
            user_name: person.name().to_owned(),
            resources: action.resources.clone(),
            record: record.to_string(),
        };
        self.recorder.record(vec![event], self.deadline()).await
    }
}
