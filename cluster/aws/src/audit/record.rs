//! A call's events, with CloudTrail's record of it. Records are written member by member, since each management call has one.

use super::elements::{ELEMENTS_BYTES_MAX, Members, elements, omitted, shortened, told_text};
use super::{DataCall, Event, Pending, ROLE_DELIVERY, typed_resources, uuid};
use crate::call::{Call, Federated, Identity};
use crate::error::AwsError;
use breakwater_policy::CallerKind;
use breakwater_protocols::Side;
use breakwater_types::{AccountId, rfc3339};
use serde::Serialize;
use serde_json::{Map, Value, json};

/// Of CloudTrail's records.
const EVENT_VERSION: &str = "1.11";
/// Limits of the request parameters of calls that failed, and of calls without valid credentials: anybody can send those, and they
/// must not use up the space for events of changes.
const FAILED_BYTES_MAX: usize = 16 * 1024;
const UNPROVED_BYTES_MAX: usize = 2 * 1024;
/// Resources of one call that are told.
const RESOURCES_MAX: usize = 20;
/// Most records are shorter.
const USUAL_BYTES: usize = 1_536;

/// A JSON object that is being written.
struct Object(Vec<u8>);

impl Object {
    fn with_room(bytes: usize) -> Self {
        Object(Vec::with_capacity(bytes))
    }

    /// Names are ours: nothing in them needs an escape.
    fn name(&mut self, name: &'static str) {
        self.0.push(if self.0.is_empty() { b'{' } else { b',' });
        self.0.push(b'"');
        self.0.extend_from_slice(name.as_bytes());
        self.0.extend_from_slice(b"\":");
    }

    fn set(&mut self, name: &'static str, value: impl Serialize) {
        self.name(name);
        // Writing texts and numbers to memory doesn't fail.
        let _ = serde_json::to_writer(&mut self.0, &value);
    }

    /// A value that is JSON already.
    fn set_json(&mut self, name: &'static str, json: &str) {
        self.name(name);
        self.0.extend_from_slice(json.as_bytes());
    }

    fn end(mut self) -> String {
        self.0.push(b'}');
        String::from_utf8(self.0).unwrap_or_default()
    }
}

#[derive(Serialize)]
struct Resource<'a> {
    #[serde(rename = "accountId")]
    account: &'a str,
    #[serde(rename = "type")]
    kind: &'static str,
    #[serde(rename = "ARN")]
    arn: &'a str,
}

/// Of whom and to whom a record tells.
struct Told<'a> {
    /// The caller, as JSON.
    who: &'a str,
    account: &'a AccountId,
    id: u128,
    /// Where two accounts have an event of the call.
    shared: Option<u128>,
}

fn error_code(pending: &Pending, e: &AwsError) -> String {
    match &*e.code {
        "AccessDenied" | "AccessDeniedException" => "AccessDenied".to_owned(),
        code if pending.query && !code.ends_with("Exception") && !code.ends_with("Error") => format!("{code}Exception"),
        code => code.to_owned(),
    }
}

impl Call {
    /// What a call that changes something writes together with the change: none where there are no events yet.
    pub fn event(&self, response: &Value) -> Option<Event> {
        self.events(Ok(response)).into_iter().next()
    }

    /// The caller's event; and that of the account whose resource was used, if it is another one's.
    pub fn events(&self, outcome: Result<&Value, &AwsError>) -> Vec<Event> {
        self.audit.as_ref().map_or_else(Vec::new, |pending| self.events_of(pending, outcome, None))
    }

    /// Those of a data call.
    pub fn data_events(&self, told: DataCall, outcome: Result<(), &AwsError>) -> Vec<Event> {
        let outcome = outcome.map(|()| &Value::Null);
        self.audit.as_ref().map_or_else(Vec::new, |pending| self.events_of(pending, outcome, Some(&told)))
    }

    fn events_of(&self, pending: &Pending, outcome: Result<&Value, &AwsError>, data: Option<&DataCall>) -> Vec<Event> {
        let resources = pending.resources.lock().clone();
        let account_of = |arn: &String| AccountId::new(arn.split(':').nth(4)?).ok();
        // A caller without credentials has no account: the event goes to that of the role that it wants to assume.
        let asked = match self.principal.identity {
            Identity::Anonymous => resources.iter().find_map(account_of),
            _ => None,
        };
        let own = asked.as_ref().unwrap_or(&self.principal.account);
        let done = outcome.is_ok();
        let other =
            resources.iter().filter_map(|arn| arn.split(':').nth(4)).find(|a| !a.is_empty() && *a != own.as_str());
        let other = other.filter(|_| done).and_then(|account| AccountId::new(account).ok());
        let shared = other.is_some().then_some(pending.id ^ 2);
        let who = self.user_identity(pending);
        let told = Told { who: &who, account: own, id: pending.id, shared };
        let mut events = vec![Event {
            account: own.clone(),
            unix_ms: self.received_unix_ms,
            id: pending.id,
            done,
            access_key_id: self.principal.access_key_id.clone(),
            user_name: self.user_name(pending),
            record: self.record(pending, outcome, data, &resources, &told),
            resources,
        }];
        if let Some(other) = other {
            // As AWS has it: the account and the caller's unique id (which ends with a session's name), and no more.
            let who = json!({"type": "AWSAccount", "principalId": pending.principal_id, "accountId": own}).to_string();
            let told = Told { who: &who, account: &other, id: pending.id ^ 1, shared };
            let resources = events[0].resources.clone();
            let record = self.record(pending, outcome, data, &resources, &told);
            let (access_key_id, user_name, id) = (String::new(), String::new(), told.id);
            let unix_ms = self.received_unix_ms;
            events.push(Event { account: other, unix_ms, id, done, access_key_id, user_name, resources, record });
        }
        events
    }

    fn record(
        &self,
        pending: &Pending,
        outcome: Result<&Value, &AwsError>,
        data: Option<&DataCall>,
        resources: &[String],
        told: &Told<'_>,
    ) -> String {
        let mut record = Object::with_room(USUAL_BYTES);
        record.set("eventVersion", EVENT_VERSION);
        record.set_json("userIdentity", told.who);
        record.set("eventTime", rfc3339(self.received_unix_ms.div_euclid(1_000)));
        record.set("eventSource", format_args!("{}.amazonaws.com", pending.service));
        record.set("eventName", pending.operation);
        record.set("awsRegion", &pending.region);
        record.set("sourceIPAddress", self.source.ip().to_canonical());
        let agent = self.user_agent.as_ref().map(|agent| shortened(&String::from_utf8_lossy(agent.as_bytes())));
        record.set("userAgent", agent);
        if let Err(e) = outcome {
            record.set("errorCode", error_code(pending, e));
            if !e.message.is_empty() {
                record.set("errorMessage", told_text(&e.message));
            }
        }
        record.set_json("requestParameters", &self.parameters(pending, outcome.is_ok(), data));
        record.set_json("responseElements", &answered(pending, outcome.ok().filter(|_| pending.logs_response)));
        record.set("requestID", self.request_id.as_str());
        record.set("readOnly", pending.read_only);
        let typed = typed_resources(resources);
        let known = typed.iter().take(RESOURCES_MAX).filter_map(|(kind, arn)| {
            let account = arn.split(':').nth(4).filter(|account| !account.is_empty())?;
            Some(Resource { account, kind, arn })
        });
        let known: Vec<Resource<'_>> = known.collect();
        if !known.is_empty() {
            record.set("resources", known);
        }
        if self.is_from_console() {
            record.set("sessionCredentialFromConsole", "true");
        }
        record.set("eventType", "AwsApiCall");
        record.set("managementEvent", pending.data.is_none());
        record.set("eventCategory", if pending.data.is_none() { "Management" } else { "Data" });
        if let Some(tls) = &pending.tls {
            let mut details = Object::with_room(128);
            details.set("tlsVersion", &tls.version);
            details.set("cipherSuite", &tls.cipher);
            if let Some(host) = &pending.host {
                details.set("clientProvidedHostHeader", shortened(host));
            }
            record.set_json("tlsDetails", &details.end());
        }
        if let Some(data) = data {
            record.set("apiVersion", data.api_version);
        }
        record.set("eventID", uuid(told.id));
        record.set("recipientAccountId", told.account);
        if let Some(shared) = told.shared {
            record.set("sharedEventID", uuid(shared));
        }
        record.end()
    }

    /// As JSON.
    fn parameters(&self, pending: &Pending, done: bool, data: Option<&DataCall>) -> String {
        if let Some(data) = data {
            let told = data.parameters.to_string();
            return if told.len() > ELEMENTS_BYTES_MAX { omitted(told.len()).to_string() } else { told };
        }
        let unproved = self.principal.identity == Identity::Anonymous && pending.federated.get().is_none();
        let bytes_max = match done {
            _ if unproved => UNPROVED_BYTES_MAX,
            true => ELEMENTS_BYTES_MAX,
            false => FAILED_BYTES_MAX,
        };
        let members = if pending.query { Members::Form } else { Members::Json };
        elements(members, &pending.request, &pending.more.lock(), bytes_max)
    }

    /// As records and trails' selectors have it.
    pub fn is_from_console(&self) -> bool {
        self.principal.session.as_ref().is_some_and(|session| session.is_signed_in())
    }

    fn user_name(&self, pending: &Pending) -> String {
        match (&self.principal.identity, self.principal.session.as_deref()) {
            (Identity::Root, _) => "root".to_owned(),
            (Identity::User(name), _) => name.clone(),
            // As LookupEvents has it: the session's name.
            (Identity::Role(_), Some(session)) => session.arn.rsplit('/').next().unwrap_or_default().to_owned(),
            (Identity::Role(name) | Identity::Federated(name), _) => name.clone(),
            (Identity::Anonymous, _) => pending.federated.get().map(|f| f.user_name.clone()).unwrap_or_default(),
        }
    }

    /// As JSON.
    fn user_identity(&self, pending: &Pending) -> String {
        let principal = &self.principal;
        if principal.identity == Identity::Anonymous {
            let who = pending.federated.get().map_or_else(|| json!({"type": "Unknown"}), federated_identity);
            return who.to_string();
        }
        let mut who = Object::with_room(256);
        let kind = match &principal.identity {
            Identity::Root => "Root",
            Identity::User(_) => "IAMUser",
            Identity::Role(_) => "AssumedRole",
            Identity::Federated(_) => "FederatedUser",
            Identity::Anonymous => "Unknown",
        };
        who.set("type", kind);
        who.set("principalId", &pending.principal_id);
        who.set("arn", &principal.arn);
        who.set("accountId", &principal.account);
        who.set("accessKeyId", &principal.access_key_id);
        if let Identity::User(name) = &principal.identity {
            who.set("userName", name);
        }
        let Some(session) = &principal.session else { return who.end() };
        let mut context = json!({
            "attributes": {
                "creationDate": rfc3339(session.issued_unix_s),
                "mfaAuthenticated": session.mfa_unix_s.is_some().to_string(),
            }
        });
        if let Some((role, arn)) = &session.role {
            context["sessionIssuer"] = json!({
                "type": "Role",
                "principalId": session.user_id.split(':').next().unwrap_or_default(),
                "arn": arn,
                "accountId": principal.account,
                "userName": role,
            });
        }
        if let Some((arn, id)) = &session.more.issuer {
            let user = arn.rsplit('/').next().filter(|_| arn.contains(":user/"));
            context["sessionIssuer"] = json!({
                "type": if user.is_some() { "IAMUser" } else { "Root" },
                "principalId": id,
                "arn": arn,
                "accountId": principal.account,
                "userName": user,
            });
        }
        if let Some(provider) = session.more.provider.as_deref().filter(|arn| arn.contains(":oidc-provider/")) {
            context["webIdFederationData"] = json!({"federatedProvider": provider, "attributes": {}});
        }
        if let Some(source) = &session.source_identity {
            context["sourceIdentity"] = source.as_str().into();
        }
        let key = |name| session.more.keys.iter().find(|(key, _)| key == name);
        if let Some((_, version)) = key(ROLE_DELIVERY) {
            context["ec2RoleDelivery"] = version.as_str().into();
        }
        who.set("sessionContext", context);
        who.end()
    }
}

/// What a call's answer says, as JSON.
fn answered(pending: &Pending, response: Option<&Value>) -> String {
    let Some(response) = response else { return "null".to_owned() };
    let members = if pending.query { Members::FormAnswer } else { Members::Json };
    match pending.modelled {
        Some(modelled) => {
            let response = modelled.without_secrets(Side::Output, response.clone());
            elements(members, &response, &Map::new(), ELEMENTS_BYTES_MAX)
        }
        None => elements(members, response, &Map::new(), ELEMENTS_BYTES_MAX),
    }
}

/// CloudTrail's `userIdentity` of a caller that a SAML or OIDC provider has identified.
fn federated_identity(who: &Federated) -> Value {
    let kind = match who.caller.kind {
        CallerKind::Saml { .. } => "SAMLUser",
        _ => "WebIdentityUser",
    };
    json!({
        "type": kind,
        "principalId": shortened(&who.principal_id),
        "userName": shortened(&who.user_name),
        "identityProvider": who.identity_provider,
    })
}
