//! An event on a bus, as the internal queues store it.

use crate::record::BusName;
use breakwater_aws::AwsError;
use breakwater_meta::records::to_stored;
use breakwater_resources::bus_events::BusEvent;
use breakwater_resources::internal_queues::{Channel, NewMessage};
use breakwater_resources::queues::escape_noncharacters;
use breakwater_types::{Region, Scope, rfc3339};
use serde::{Deserialize, Serialize};
use serde_json::json;
use uuid::Uuid;

pub const EVENT_BYTES_MAX: usize = 1 << 20;

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub enum Origin {
    /// A client or a service.
    Put,
    /// The schedule of this rule.
    Schedule(String),
    /// The audit log. Only some rules get the management calls that change nothing.
    ApiCall { is_management_read: bool },
    /// A rule of a bus. It isn't forwarded again, so buses can't form a loop.
    Forwarded,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Event {
    pub id: u128,
    pub bus: BusName,
    pub origin: Origin,
    /// The complete event, as targets get it.
    pub json: String,
    pub ingested_unix_ms: i64,
    pub trace_header: Option<String>,
    /// The rule's name and the target's id at which matching continues, if the deliveries didn't fit into one batch.
    pub resumes_at: Option<(String, String)>,
}

impl Event {
    /// Wraps a detail, which must be valid JSON, for the default bus.
    pub fn of_service(event: &BusEvent, region: &Region) -> Event {
        let envelope = json!({
            "version": "0",
            "id": Uuid::from_u128(event.id),
            "detail-type": event.detail_type,
            "source": event.source,
            "account": event.account.as_str(),
            "time": rfc3339(event.unix_ms.div_euclid(1_000)),
            "region": region.as_str(),
            "resources": event.resources,
        });
        let mut json = envelope.to_string();
        json.pop();
        json.extend([",\"detail\":", &event.detail, "}"]);
        Event {
            id: event.id,
            bus: BusName::default_of(&Scope::new(event.account.clone(), region.clone())),
            origin: Origin::Put,
            json: escape_noncharacters(json),
            ingested_unix_ms: event.unix_ms,
            trace_header: event.trace_header.clone(),
            resumes_at: None,
        }
    }

    pub fn message(&self) -> Result<NewMessage, AwsError> {
        Ok(NewMessage::new(Channel::Events, &self.bus.name, to_stored(self).map_err(AwsError::internal)?))
    }
}
