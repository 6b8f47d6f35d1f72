//! Moves the services' events from the outbox of the control store to the internal queue.

use crate::context::Context;
use crate::event::Event;
use breakwater_aws::AwsError;
use breakwater_event_targets::deadline;
use breakwater_resources::bus_events::{BusEvent, OUTBOX};
use breakwater_resources::{Delivered, Delivery, Envelope, Versioned};
use std::sync::Arc;

const RECORDS_PER_BATCH: usize = 64;

pub struct DrainOutbox(pub Arc<Context>);

impl Delivery for DrainOutbox {
    const TASK: &'static str = "events.drain_outbox";
    const FAULT_POINT: &'static str = "task.outbox";
    const SERVICE: &'static str = "events";
    const PREFIX: &'static [u8] = OUTBOX.as_bytes();
    type Record = Vec<BusEvent>;

    fn envelope(&self, stored: &Versioned<Vec<BusEvent>>) -> Option<Envelope> {
        let first = stored.record.first()?;
        Some(Envelope { account: first.account.clone(), lane: "default".to_owned(), created_unix_ms: first.unix_ms })
    }

    fn batch_max(&self, _: &Vec<BusEvent>) -> usize {
        RECORDS_PER_BATCH
    }

    async fn deliver(&self, batch: &[Versioned<Vec<BusEvent>>]) -> Result<Delivered, AwsError> {
        let events =
            batch.iter().flat_map(|stored| &stored.record).map(|event| Event::of_service(event, &self.0.region));
        let events = Vec::from_iter(events);
        self.0.enqueue(&events, true, deadline()).await.map(|()| Delivered::first(batch.len()))
    }
}
