//! What is left of every management call: an event with CloudTrail's fields, done or denied.
//!
//! A call that changes the control plane writes its event in the same transaction ([`Call::event`], then
//! [`Pending::is_written`]); of all others the front door hands it to the [`Recorder`] before it answers. An event's id
//! is the call's own, so that the event of a transaction whose outcome nobody knew, and that of the error which was
//! answered, are one: the one that tells of success counts.

pub(crate) mod elements;
mod record;
mod record_resources;
mod resource_types;

pub use elements::{SECRETS, answer_time, omitted};
pub use record_resources::data_resources;
pub use resource_types::{NameInArn, TrailType, register_trail_types, resource_of};

use crate::arn::Arn;
use crate::call::{Call, Federated};
use crate::error::AwsError;
use breakwater_types::AccountId;
use bytes::Bytes;
use elements::shortened;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::future::Future;
use std::pin::Pin;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::time::Instant;

/// Longer bodies aren't even read for their event: nothing of them would be told.
pub const TOLD_BODY_BYTES_MAX: usize = 1 << 20;
/// A data call has no more resources, and selectors look at all of them.
const RESOURCES_KNOWN_MAX: usize = 100;
/// An event of this build has less: two lots of elements, and resources by their bounds.
const EVENT_BYTES_MAX: usize = 1 << 20;

/// An event as it is stored and sent: what it is found by, and CloudTrail's record. It may grow at its end only, behind
/// a new format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// In whose trail it stands.
    pub account: AccountId,
    pub unix_ms: i64,
    pub id: u128,
    /// Whether the call succeeded.
    pub done: bool,
    pub access_key_id: String,
    pub user_name: String,
    /// ARNs of what the call was about.
    pub resources: Vec<String>,
    /// CloudTrail's record, as JSON.
    pub record: String,
}

/// The condition key of sessions that the instance metadata service handed out: its version.
pub const ROLE_DELIVERY: &str = "ec2:RoleDelivery";

/// Keeps events. Nothing is answered before it has them durably.
pub trait Recorder: Send + Sync + 'static {
    /// False while the region still has nodes of a format without events.
    fn is_active(&self) -> bool;

    /// Whether any trail asks for data events. Asked of each data call: it costs a look at a flag.
    fn hears_data(&self) -> bool {
        false
    }

    /// Whether changes of the control plane may go on: what tells of them waits somewhere within a bound.
    fn has_room(&self) -> bool {
        true
    }

    /// Takes the event of a data call that is over, if a trail selects it. Never waits: data calls don't.
    fn offer(&self, _call: &Call, _outcome: Result<(), &AwsError>) {}

    fn record<'a>(
        &'a self,
        events: Vec<Event>,
        deadline: Instant,
    ) -> Pin<Box<dyn Future<Output = Result<(), AwsError>> + Send + 'a>>;
}

/// Keeps nothing: for tests of what isn't about events.
#[derive(Debug, Default)]
pub struct Unrecorded;

impl Recorder for Unrecorded {
    fn is_active(&self) -> bool {
        false
    }
    fn record<'a>(
        &'a self,
        _events: Vec<Event>,
        _deadline: Instant,
    ) -> Pin<Box<dyn Future<Output = Result<(), AwsError>> + Send + 'a>> {
        Box::pin(std::future::ready(Ok(())))
    }
}

/// What the event of a data call tells of its request: keys, and never what is stored under them.
#[derive(Clone, Debug, PartialEq)]
pub struct DataCall {
    /// With CloudTrail's spelling of members.
    pub parameters: Value,
    /// As `2012-08-10`.
    pub api_version: &'static str,
}

/// Of the connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tls {
    pub version: String,
    pub cipher: String,
}

/// What is known of a call's event before its outcome.
#[derive(Debug)]
pub struct Pending {
    /// Where the service has a model: it knows which members are secret.
    pub modelled: Option<breakwater_protocols::Operation<'static>>,
    pub id: u128,
    pub service: &'static str,
    pub operation: &'static str,
    pub read_only: bool,
    /// Whether the event has the call's answer.
    pub logs_response: bool,
    /// Codes of errors end with "Exception" in events, also where the protocol leaves it out.
    pub query: bool,
    pub region: String,
    /// The caller's unique id, as `AIDA…`.
    pub principal_id: String,
    pub host: Option<String>,
    pub tls: Option<Tls>,
    /// The request's body, as JSON; of a data call nothing, until somebody wants it.
    pub request: Value,
    /// Request parameters that aren't in the body, as CloudTrail spells them.
    pub more: Mutex<Map<String, Value>>,
    /// The body of a data call.
    pub data: Option<Bytes>,
    pub resources: Mutex<Vec<String>>,
    /// The account of the bucket that the call addresses. S3's ARNs name no account.
    pub owner: OnceLock<AccountId>,
    /// Who calls an operation that needs no signature, once that is proved.
    pub federated: OnceLock<Federated>,
    pub written: AtomicBool,
}

impl Pending {
    /// The event was committed together with what the call changed.
    pub fn is_written(&self) -> bool {
        self.written.load(Ordering::Acquire)
    }

    pub fn set_written(&self) {
        self.written.store(true, Ordering::Release);
    }

    pub fn proved(&self, caller: Federated) {
        // The first proof is the one that was decided by.
        let _ = self.federated.set(caller);
    }

    /// A request parameter that isn't in the request itself, as tags that the calling session hands on.
    pub fn adds(&self, name: &str, value: Value) {
        self.more.lock().insert(name.to_owned(), value);
    }

    pub fn concerns(&self, resource: &Arn) {
        let mut resources = self.resources.lock();
        if resource.as_str() != "*"
            && resources.len() < RESOURCES_KNOWN_MAX
            && !resources.iter().any(|r| r == resource.as_str())
        {
            resources.push(resource.as_str().to_owned());
        }
    }
}

impl Event {
    /// About what it takes where it is kept, but for its keys.
    pub fn bytes(&self) -> usize {
        let texts = [&self.access_key_id, &self.user_name, &self.record];
        texts.into_iter().chain(&self.resources).map(String::len).sum()
    }

    /// Itself, or what is left of one that is too long to be sent: a build of before had no bound.
    pub fn bounded(self) -> Event {
        let bytes = self.bytes();
        if bytes <= EVENT_BYTES_MAX {
            return self;
        }
        let mut record: Map<String, Value> = serde_json::from_str(&self.record).unwrap_or_default();
        record.remove("resources");
        for elements in ["requestParameters", "responseElements"] {
            if record.get(elements).is_some_and(|told| !told.is_null()) {
                record.insert(elements.to_owned(), omitted(bytes));
            }
        }
        let mut record = Value::Object(record).to_string();
        if record.len() > EVENT_BYTES_MAX / 2 {
            record = Value::Object(Map::from_iter([("requestParameters".to_owned(), omitted(bytes))])).to_string();
        }
        let (access_key_id, user_name) = (shortened(&self.access_key_id), shortened(&self.user_name));
        Event { resources: Vec::new(), record, access_key_id, user_name, ..self }
    }
}

/// As UUIDs are written.
pub fn uuid(id: u128) -> String {
    let mut text = String::with_capacity(36);
    for (at, byte) in id.to_be_bytes().into_iter().enumerate() {
        if let 4 | 6 | 8 | 10 = at {
            text.push('-');
        }
        for digit in [byte >> 4, byte & 0xf] {
            text.push(char::from(b"0123456789abcdef"[usize::from(digit)]));
        }
    }
    text
}

/// A random id, of version 4.
pub fn new_id() -> u128 {
    let random: u128 = rand::random();
    random & !(0xf << 76) & !(0b11 << 62) | (0x4 << 76) | (0b10 << 62)
}

/// Types and names of all that an event is looked up by: of its resources, and of access keys and sessions that its
/// record tells of.
pub fn resources_of<'a>(event: &'a Event, record: &'a Value) -> Vec<(&'static str, &'a str)> {
    let mut all: Vec<(&'static str, &str)> = Vec::new();
    let response = &record["responseElements"];
    let credentials = [&response["credentials"]["accessKeyId"], &response["accessKey"]["accessKeyId"]];
    // Of what was refused anybody could say so.
    let asked = Some(&record["requestParameters"]["accessKeyId"]).filter(|_| event.done);
    let keys = credentials.into_iter().chain(asked).filter_map(Value::as_str);
    all.extend(keys.map(|id| ("AWS::IAM::AccessKey", id)));
    let (id, arn) = (&response["assumedRoleUser"]["assumedRoleId"], &response["assumedRoleUser"]["arn"]);
    if let (Some(id), Some(arn)) = (id.as_str(), arn.as_str()) {
        let name = id.split_once(':').map_or(id, |(_, name)| name);
        all.extend([name, id, arn].map(|told| ("AWS::STS::AssumedRole", told)));
    }
    all.extend(event.resources.iter().filter_map(|arn| resource_of(arn)));
    all
}

/// Those of a call's resources whose type CloudTrail knows, with it; an index is told as its table.
pub fn typed_resources(arns: &[String]) -> Vec<(&'static str, String)> {
    let typed = arns.iter().filter_map(|arn| {
        let (kind, name) = resource_of(arn)?;
        let whole = match kind {
            "AWS::DynamoDB::Table" => {
                let end = arn.find("table/").map(|at| at + "table/".len() + name.len());
                end.and_then(|end| arn.get(..end)).unwrap_or(arn)
            }
            // Without its version or alias.
            "AWS::Lambda::Function" => arn.match_indices(':').nth(6).map_or(arn.as_str(), |(end, _)| &arn[..end]),
            _ => arn,
        };
        Some((kind, whole.to_owned()))
    });
    typed.collect()
}

/// Set once, when the handshake is over.
pub type TlsCell = OnceLock<Tls>;

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn an_event_of_any_size_is_one_that_can_be_sent() {
        let long = Event {
            account: AccountId::new("111122223333").unwrap(),
            unix_ms: 5,
            id: 7,
            done: false,
            access_key_id: "AKIAONE".to_owned(),
            user_name: "ann".to_owned(),
            resources: vec!["r".repeat(9 << 20)],
            record: json!({
                "eventName": "GetTrail", "requestParameters": {"name": "r".repeat(9 << 20)}, "responseElements": null,
            })
            .to_string(),
        };
        let bounded = long.clone().bounded();
        assert!(bounded.bytes() < 1_000 && (bounded.id, bounded.unix_ms) == (7, 5));
        let record: Value = serde_json::from_str(&bounded.record).unwrap();
        assert_eq!((&record["eventName"], &record["requestParameters"]["omitted"]), (&json!("GetTrail"), &json!(true)));
        assert_eq!(record["responseElements"], Value::Null);
        let strange = Event { record: format!("{{\"x\": \"{}\"}}", "r".repeat(2 << 20)), ..long };
        assert!(strange.bounded().bytes() < 1_000);
        let short = Event { resources: vec![], ..bounded.clone() };
        assert_eq!(short.clone().bounded(), short);
    }

    #[test]
    fn ids_are_uuids_of_version_4() {
        assert_eq!(uuid(0x0123_4567_89ab_4def_8123_4567_89ab_cdef), "01234567-89ab-4def-8123-456789abcdef");
        let id = uuid(new_id());
        assert_eq!((id.len(), &id[14..15]), (36, "4"));
        assert!(["8", "9", "a", "b"].contains(&&id[19..20]), "{id}");
        assert_ne!(new_id(), new_id());
    }
}
