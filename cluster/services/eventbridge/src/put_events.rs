//! PutEvents. Each entry is authorized by itself, because it has its own bus, source and detail type.

use crate::context::Context;
use crate::event::{EVENT_BYTES_MAX, Event};
use crate::record::{Bus, BusName, DEFAULT_BUS};
use breakwater_aws::{Access, Arn, AwsError, Call, ConditionKeys, Operation, Part, Plane};
use breakwater_event_targets::invalid;
use breakwater_resources::bus_events::BusEvent;
use breakwater_resources::resource_policies::for_authorization;
use breakwater_resources::resource_tags;
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;
use uuid::Uuid;

/// What a time adds to the size of an entry.
const TIME_BYTES: usize = 14;
const SOURCE_CHARS_MAX: usize = 256;
const DETAIL_TYPE_CHARS_MAX: usize = 128;
/// The end of the year 9999.
const UNIX_S_MAX: f64 = 253_402_300_799.0;

/// What a sender needs to put an event on a bus.
pub fn permission<'p>(
    name: &BusName,
    bus: Option<&'p Bus>,
    source: &'p str,
    detail_type: &'p str,
    is_forwarded: bool,
) -> Part<'p> {
    let conditions = Box::new(move |keys: &mut ConditionKeys| {
        keys.set("events:source", source);
        keys.set("events:detail-type", detail_type);
        keys.set("events:eventBusInvocation", is_forwarded.to_string());
        if let Some(bus) = bus {
            resource_tags(keys, &bus.tags, None);
        }
    });
    let policy = bus.and_then(|bus| for_authorization(bus.policy.as_ref()?, &bus.principal_ids));
    Part { action: PutEvents::ACTION, resource: name.arn(), conditions, policy, owner: None }
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Entry {
    time: Option<f64>,
    source: String,
    resources: Vec<String>,
    detail_type: String,
    detail: String,
    event_bus_name: Option<String>,
    trace_header: Option<String>,
}

impl Entry {
    fn bytes(&self) -> usize {
        let texts = [&self.source, &self.detail_type, &self.detail].into_iter().chain(&self.resources);
        texts.map(String::len).sum::<usize>() + self.time.map_or(0, |_| TIME_BYTES)
    }

    fn to_event(&self, call: &Call, bus: &BusName) -> Result<Event, AwsError> {
        let invalid_argument = |name: &str, reason: &str| {
            AwsError::client("InvalidArgument", format!("Parameter {name} is not valid. Reason: {name} {reason}."))
        };
        for (name, text, chars_max) in [
            ("Source", &self.source, SOURCE_CHARS_MAX),
            ("DetailType", &self.detail_type, DETAIL_TYPE_CHARS_MAX),
            ("Detail", &self.detail, EVENT_BYTES_MAX),
        ] {
            match text.chars().count() {
                0 => return Err(invalid_argument(name, "is a required argument")),
                chars if chars > chars_max => return Err(invalid_argument(name, "is too long")),
                _ => {}
            }
        }
        if self.source.starts_with("aws.") {
            return Err(AwsError::client("NotAuthorizedForSourceException", "Not authorized for the source."));
        }
        if self.time.is_some_and(|time| !(0.0..=UNIX_S_MAX).contains(&time)) {
            return Err(invalid_argument("Time", "is out of range"));
        }
        // The brackets take the place of the envelope, which counts for the parser's limit of depth.
        let Ok([detail @ Value::Object(_)]) = serde_json::from_str::<[Value; 1]>(&format!("[{}]", self.detail)) else {
            return Err(AwsError::client("MalformedDetail", "Detail is malformed."));
        };
        let unix_ms = self.time.map_or(call.received_unix_ms, |time| (time * 1_000.0) as i64);
        let event = BusEvent::new(
            &call.scope.account,
            unix_ms,
            &self.source,
            &self.detail_type,
            self.resources.clone(),
            &detail,
        );
        // The call's header has the count that stops recursion, so an entry can't replace it.
        let header = self.trace_header.as_deref().filter(|header| header.bytes().all(|byte| byte.is_ascii_graphic()));
        let event = Event::of_service(&event.with_trace_header(call.trace_header().or(header)), &call.scope.region);
        // An entry's size counts neither the envelope nor escapes, but functions, queues and dead-letter queues do.
        if event.json.len() > EVENT_BYTES_MAX {
            return Err(invalid_argument("Detail", "is too long: the event with its envelope exceeds 1 MiB"));
        }
        Ok(Event { bus: bus.clone(), ingested_unix_ms: call.received_unix_ms, ..event })
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PutRequest {
    entries: Vec<Entry>,
    /// The bus of each entry.
    #[serde(skip)]
    buses: Vec<Arc<(BusName, Option<Bus>)>>,
}

pub struct PutEvents;

impl Operation for PutEvents {
    type Context = Context;
    type Request = PutRequest;
    type Response = Value;
    const NAME: &'static str = "PutEvents";
    const ACTION: &'static str = "events:PutEvents";
    const ACCESS: Access = Access::Write;
    const PLANE: Plane = Plane::Data;
    const RESOURCE_TYPE: &'static str = "event-bus";
    const CONDITION_KEYS: &'static [&'static str] =
        &["aws:ResourceTag/${TagKey}", "events:detail-type", "events:eventBusInvocation", "events:source"];

    fn validate(_: &Call, request: &PutRequest) -> Result<(), AwsError> {
        match request.entries.iter().map(Entry::bytes).sum::<usize>() > EVENT_BYTES_MAX {
            true => Err(invalid("Total size of the entries in the request is over the limit.")),
            false => Ok(()),
        }
    }

    async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut PutRequest) -> Result<(), AwsError> {
        for entry in &request.entries {
            let name = BusName::parse(&call.scope, entry.event_bus_name.as_deref().unwrap_or(DEFAULT_BUS))?;
            let bus = match request.buses.iter().find(|bus| bus.0 == name) {
                Some(bus) => bus.clone(),
                None => Arc::new((name.clone(), ctx.find_bus(&name, call.deadline).await?)),
            };
            request.buses.push(bus);
        }
        Ok(())
    }

    fn resources(_: &Context, _: &Call, _: &PutRequest) -> Vec<Arn> {
        Vec::new()
    }

    fn parts<'r>(_: &Context, _: &Call, request: &'r PutRequest) -> Vec<Part<'r>> {
        let entries = request.entries.iter().zip(&request.buses);
        entries
            .map(|(entry, bus)| permission(&bus.0, bus.1.as_ref(), &entry.source, &entry.detail_type, false))
            .collect()
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: PutRequest) -> Result<Value, AwsError> {
        let mut results = Vec::new();
        let mut events = Vec::new();
        for (entry, bus) in request.entries.iter().zip(&request.buses) {
            match entry.to_event(call, &bus.0) {
                Ok(event) => {
                    results.push(json!({"EventId": Uuid::from_u128(event.id)}));
                    events.push(event);
                }
                Err(error) => results.push(json!({"ErrorCode": error.code, "ErrorMessage": error.message})),
            }
        }
        let failed = results.len() - events.len();
        // As at AWS, an event for a bus that doesn't exist is accepted too.
        events.retain(|event| ctx.bus_has_rules(&event.bus));
        ctx.enqueue(&events, false, call.deadline).await?;
        ctx.measure(&call.scope.account, "PutEventsEntriesCount", &[], results.len());
        ctx.measure(&call.scope.account, "PutEventsFailedEntriesCount", &[], failed);
        Ok(json!({"FailedEntryCount": failed, "Entries": results}))
    }
}
