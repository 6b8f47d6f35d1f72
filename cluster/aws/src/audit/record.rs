//! Builds the events of a call, each with its CloudTrail record. Every management call has a record, so records are
//! serialized member by member, which is cheaper than building a tree of values.

use super::elements::{ELEMENTS_BYTES_MAX, Members, elements, omitted, shortened, told_text};
use super::{DataCall, Event, Pending, ROLE_DELIVERY, record_resources, uuid};
use crate::call::{Call, Federated, Identity};
use crate::error::AwsError;
use breakwater_policy::CallerKind;
use breakwater_protocols::Side;
use breakwater_types::{AccountId, rfc3339};
use serde::Serialize;
use serde_json::{Map, Value, json};

/// The version of CloudTrail's record format.
const EVENT_VERSION: &str = "1.11";
/// Size limits for the request parameters of failed calls and of calls without valid credentials. Any client can send
/// such calls, and they must not use up the space for events that record changes.
const FAILED_BYTES_MAX: usize = 16 * 1024;
const UNAUTHENTICATED_BYTES_MAX: usize = 2 * 1024;
/// The initial capacity of a record. Most records are shorter.
const TYPICAL_BYTES: usize = 1_536;

/// A JSON object that is being written.
struct Object(Vec<u8>);

impl Object {
    fn with_capacity(bytes: usize) -> Self {
        Object(Vec::with_capacity(bytes))
    }

    /// Member names are constants, so they need no escaping.
    fn name(&mut self, name: &'static str) {
        self.0.push(if self.0.is_empty() { b'{' } else { b',' });
        self.0.push(b'"');
        self.0.extend_from_slice(name.as_bytes());
        self.0.extend_from_slice(b"\":");
    }

    fn set(&mut self, name: &'static str, value: impl Serialize) {
        self.name(name);
        // Serializing strings and numbers to memory can't fail.
        let _ = serde_json::to_writer(&mut self.0, &value);
    }

    /// Sets a member to a value that is already serialized.
    fn set_json(&mut self, name: &'static str, json: &str) {
        self.name(name);
        self.0.extend_from_slice(json.as_bytes());
    }

    fn end(mut self) -> String {
        self.0.push(b'}');
        String::from_utf8(self.0).unwrap_or_default()
    }
}

/// The parts of a record that depend on which account receives it.
struct Recipient<'a> {
    /// The caller, as JSON.
    identity: &'a str,
    account: &'a AccountId,
    id: u128,
    /// The `sharedEventID`, which is set if two accounts receive an event for the call.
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
    /// Returns the event that a mutating call commits together with its change, or None if the call is not audited.
    pub fn event(&self, response: &Value) -> Option<Event> {
        self.events(Ok(response)).into_iter().next()
    }

    /// Returns the caller's event, and one for the resource's owner if that is a different account.
    pub fn events(&self, outcome: Result<&Value, &AwsError>) -> Vec<Event> {
        self.audit.as_ref().map_or_else(Vec::new, |pending| self.events_of(pending, outcome, None))
    }

    /// Returns the events of a data-plane call.
    pub fn data_events(&self, data: DataCall, outcome: Result<(), &AwsError>) -> Vec<Event> {
        let outcome = outcome.map(|()| &Value::Null);
        self.audit.as_ref().map_or_else(Vec::new, |pending| self.events_of(pending, outcome, Some(&data)))
    }

    fn events_of(&self, pending: &Pending, outcome: Result<&Value, &AwsError>, data: Option<&DataCall>) -> Vec<Event> {
        let resources = pending.resources.lock().clone();
        let account_of = |arn: &String| AccountId::new(arn.split(':').nth(4)?).ok();
        // A caller without credentials has no account, so the event goes to the account of the role it assumes.
        let role_account = match self.principal.identity {
            Identity::Anonymous => resources.iter().find_map(account_of),
            _ => None,
        };
        let own = role_account.as_ref().unwrap_or(&self.principal.account);
        let done = outcome.is_ok();
        let named = resources.iter().filter_map(|arn| arn.split(':').nth(4));
        let mut owners = pending.owner.get().map(AccountId::as_str).into_iter().chain(named);
        let other = owners.find(|a| !a.is_empty() && *a != own.as_str());
        let other = other.filter(|_| done).and_then(|account| AccountId::new(account).ok());
        let shared = other.is_some().then_some(pending.id ^ 2);
        let identity = self.user_identity(pending);
        let recipient = Recipient { identity: &identity, account: own, id: pending.id, shared };
        let mut events = vec![Event {
            account: own.clone(),
            unix_ms: self.received_unix_ms,
            id: pending.id,
            done,
            access_key_id: self.principal.access_key_id.clone(),
            user_name: self.user_name(pending),
            record: self.record(pending, outcome, data, &resources, &recipient),
            resources,
        }];
        if let Some(other) = other {
            // As in AWS, the owner sees only the caller's account and unique id, which ends with the session name.
            let identity =
                json!({"type": "AWSAccount", "principalId": pending.principal_id, "accountId": own}).to_string();
            let recipient = Recipient { identity: &identity, account: &other, id: pending.id ^ 1, shared };
            let resources = events[0].resources.clone();
            let record = self.record(pending, outcome, data, &resources, &recipient);
            let (access_key_id, user_name, id) = (String::new(), String::new(), recipient.id);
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
        recipient: &Recipient<'_>,
    ) -> String {
        let mut record = Object::with_capacity(TYPICAL_BYTES);
        record.set("eventVersion", EVENT_VERSION);
        record.set_json("userIdentity", recipient.identity);
        record.set("eventTime", rfc3339(self.received_unix_ms.div_euclid(1_000)));
        record.set("eventSource", format_args!("{}.amazonaws.com", pending.service));
        record.set("eventName", pending.operation);
        record.set("awsRegion", &pending.region);
        let endpoint = self.provenance.vpc_endpoint.as_deref();
        record.set("sourceIPAddress", endpoint.map_or(self.source.ip().to_canonical(), |used| used.source.into()));
        if let Some(endpoint) = endpoint {
            record.set("vpcEndpointId", &endpoint.id);
        }
        let agent = self.user_agent.as_ref().map(|agent| shortened(&String::from_utf8_lossy(agent.as_bytes())));
        record.set("userAgent", agent);
        if let Err(e) = outcome {
            record.set("errorCode", error_code(pending, e));
            if !e.message.is_empty() {
                record.set("errorMessage", told_text(&e.message));
            }
        }
        record.set_json("requestParameters", &self.parameters(pending, outcome.is_ok(), data));
        record
            .set_json("responseElements", &response_elements(pending, outcome.ok().filter(|_| pending.logs_response)));
        // Loops that lead through this record are detected by the header's count.
        if let Some(header) = self.trace_header().filter(|header| header.contains("Lineage=")) {
            record.set("additionalEventData", json!({"traceHeader": header}));
        }
        record.set("requestID", self.request_id.as_str());
        record.set("readOnly", pending.read_only);
        let listed = record_resources::list(resources, pending.owner.get());
        if !listed.is_empty() {
            record.set("resources", listed);
        }
        if self.is_from_console() {
            record.set("sessionCredentialFromConsole", "true");
        }
        record.set("eventType", "AwsApiCall");
        record.set("managementEvent", pending.data.is_none());
        record.set("eventCategory", if pending.data.is_none() { "Management" } else { "Data" });
        if let Some(tls) = &pending.tls {
            let mut details = Object::with_capacity(128);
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
        record.set("eventID", uuid(recipient.id));
        record.set("recipientAccountId", recipient.account);
        if let Some(shared) = recipient.shared {
            record.set("sharedEventID", uuid(shared));
        }
        record.end()
    }

    /// Returns `requestParameters` as JSON.
    fn parameters(&self, pending: &Pending, done: bool, data: Option<&DataCall>) -> String {
        if let Some(data) = data {
            let json = data.parameters.to_string();
            return if json.len() > ELEMENTS_BYTES_MAX { omitted(json.len()).to_string() } else { json };
        }
        let unauthenticated = self.principal.identity == Identity::Anonymous && pending.federated.get().is_none();
        let bytes_max = match done {
            _ if unauthenticated => UNAUTHENTICATED_BYTES_MAX,
            true => ELEMENTS_BYTES_MAX,
            false => FAILED_BYTES_MAX,
        };
        let members = if pending.query { Members::Form } else { Members::Json };
        elements(members, &pending.request, &pending.more.lock(), bytes_max)
    }

    /// The value of `sessionCredentialFromConsole` in records and in the event selectors of trails.
    pub fn is_from_console(&self) -> bool {
        self.principal.session.as_ref().is_some_and(|session| session.is_signed_in())
    }

    fn user_name(&self, pending: &Pending) -> String {
        match (&self.principal.identity, self.principal.session.as_deref()) {
            (Identity::Root, _) => "root".to_owned(),
            (Identity::User(name), _) => name.clone(),
            // LookupEvents reports the session name as the user name.
            (Identity::Role(_), Some(session)) => session.arn.rsplit('/').next().unwrap_or_default().to_owned(),
            (Identity::Role(name) | Identity::Federated(name), _) => name.clone(),
            (Identity::Anonymous, _) => pending.federated.get().map(|f| f.user_name.clone()).unwrap_or_default(),
        }
    }

    /// Returns `userIdentity` as JSON.
    fn user_identity(&self, pending: &Pending) -> String {
        let principal = &self.principal;
        if principal.identity == Identity::Anonymous {
            if let Some(service) = self.provenance.called_via {
                return json!({"type": "AWSService", "invokedBy": service}).to_string();
            }
            // S3's unsigned requests. The deliveries of services are recorded without a host.
            if pending.service == "s3" && pending.host.is_some() {
                return json!({"type": "AWSAccount", "principalId": "", "accountId": "anonymous"}).to_string();
            }
            let identity = pending.federated.get().map_or_else(|| json!({"type": "Unknown"}), federated_identity);
            return identity.to_string();
        }
        let mut identity = Object::with_capacity(256);
        let kind = match &principal.identity {
            Identity::Root => "Root",
            Identity::User(_) => "IAMUser",
            Identity::Role(_) => "AssumedRole",
            Identity::Federated(_) => "FederatedUser",
            Identity::Anonymous => "Unknown",
        };
        identity.set("type", kind);
        identity.set("principalId", &pending.principal_id);
        identity.set("arn", &principal.arn);
        identity.set("accountId", &principal.account);
        identity.set("accessKeyId", &principal.access_key_id);
        if let Identity::User(name) = &principal.identity {
            identity.set("userName", name);
        }
        let Some(session) = &principal.session else { return identity.end() };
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
        identity.set("sessionContext", context);
        identity.end()
    }
}

/// Returns `responseElements` as JSON.
fn response_elements(pending: &Pending, response: Option<&Value>) -> String {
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
fn federated_identity(identity: &Federated) -> Value {
    let kind = match identity.caller.kind {
        CallerKind::Saml { .. } => "SAMLUser",
        _ => "WebIdentityUser",
    };
    json!({
        "type": kind,
        "principalId": shortened(&identity.principal_id),
        "userName": shortened(&identity.user_name),
        "identityProvider": identity.identity_provider,
    })
}
