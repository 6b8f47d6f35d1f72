//! Serves the requests of all control nodes on the group's leader.

use crate::commands::{Action, Change, Command, Counts, Delivery, Outcome, QueueRef};
use crate::keys::{self, BODY};
use crate::machine::QueueMachine;
use breakwater_resources::internal_queues::Checkpoint;
use breakwater_resources::service_group::{AttemptError, GroupService, Leader, StateMachine};
use breakwater_transport::Kind;
use breakwater_types::formats::{self, Formats};
use breakwater_types::{AccountId, GroupId, SharedClock};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

#[derive(Debug, Serialize, Deserialize)]
pub enum Request {
    Change(Change),
    Counts { queue: u64 },
    Checkpoints { account: AccountId, prefix: String },
    InternalQueues { account: AccountId },
}

#[derive(Debug, Serialize, Deserialize)]
pub enum Response {
    /// The outcome of any change but a successful receive.
    Changed(Outcome),
    /// Each with its body.
    Messages(Vec<(Delivery, Bytes)>),
    Counts(Counts),
    /// Nothing was sent, because the account or the region has reached its quota.
    Full,
    Checkpoints(Vec<Checkpoint>),
    Queues(Vec<QueueRef>),
}

pub struct QueueService {
    pub machine: Arc<QueueMachine>,
    pub clock: SharedClock,
    pub formats: Arc<Formats>,
    /// The region's quota. An account may use half of it. Internal queues have further quotas.
    pub bytes_max: u64,
}

impl QueueService {
    /// Returns the response to a change that needs no entry in the log.
    fn decline(&self, change: &Change, unix_ms: i64) -> Option<Response> {
        let state = self.machine.state.read();
        if state.results.get(change.request).is_some() {
            return None;
        }
        match &change.action {
            Action::Send(_) => state.is_full(&change.queue.account, self.bytes_max).then_some(Response::Full),
            Action::Enqueue { replaces, messages } => {
                let source = change.queue.channel().filter(|_| replaces.is_some());
                (!state.admits(source, messages, self.bytes_max)).then_some(Response::Full)
            }
            Action::Receive(_) if !state.header.is_far_ahead_of(unix_ms) => {
                let receivable_ms = state.queues.get(&change.queue.id).and_then(|queue| queue.receivable_ms());
                let is_empty =
                    receivable_ms.is_none_or(|receivable_ms| receivable_ms > unix_ms.max(state.header.now_ms));
                is_empty.then(|| Response::Messages(Vec::new()))
            }
            _ => None,
        }
    }
}

impl GroupService for QueueService {
    const GROUP: GroupId = GroupId::QUEUES;
    const KIND: Kind = Kind::Queues;
    const FIRST_FORMAT: u32 = formats::SERVICE_GROUPS;
    type Request = Request;
    type Response = Response;

    fn machine(&self) -> Arc<dyn StateMachine> {
        self.machine.clone()
    }

    async fn serve(&self, leader: Leader<'_>, request: &Request) -> Result<Response, AttemptError> {
        let unix_ms = self.clock.unix_ms();
        let change = match request {
            Request::Counts { queue } => return Ok(Response::Counts(self.machine.counts(*queue, unix_ms))),
            Request::Checkpoints { account, prefix } => {
                return Ok(Response::Checkpoints(self.machine.state.read().checkpoints_of(account, prefix)));
            }
            Request::InternalQueues { account } => {
                let mut queues = self.machine.queues();
                queues.retain(|queue| queue.account == *account && queue.channel().is_some());
                return Ok(Response::Queues(queues));
            }
            Request::Change(change) => change,
        };
        if let Some(response) = self.decline(change, unix_ms) {
            return Ok(response);
        }
        let command = Command { unix_ms, change, format: self.formats.active() };
        let deliveries = match leader.propose(&command).await? {
            Outcome::Received(deliveries) => deliveries,
            outcome => return Ok(Response::Changed(outcome)),
        };
        let mut messages = Vec::with_capacity(deliveries.len());
        for delivery in deliveries {
            // A message without a body has just been deleted.
            let body = leader.group.store().get(&keys::key(&leader.group.prefix(), BODY, &[delivery.body]))?;
            messages.extend(body.map(|body| (delivery, body)));
        }
        Ok(Response::Messages(messages))
    }
}
