//! Calls targets, as a role or as a service principal.

use crate::{ArnParts, Failure, invalid};
use breakwater_aws::AwsError;
use breakwater_build::boxed;
use breakwater_descriptions::json::without_nulls;
use breakwater_rehearsal::{Behaviour, Rehearsals};
use breakwater_resources::functions::{Functions, Invocation, InvocationType, Invoker};
use breakwater_resources::queues::{Queues, Source, dead_letter_attributes, trace_attributes};
use breakwater_resources::{Client, Clients, Platform, RoleRequest};
use breakwater_types::{AccountId, Scope, stable_hash};
use serde_json::{Value, json};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const TIMEOUT: Duration = Duration::from_secs(10);
const REPEAT_CHANCE: f64 = 0.2;
const REPEAT_DELAYS: RangeInclusive<Duration> = Duration::ZERO..=Duration::from_secs(2);

/// The deadline for one step of background work.
pub fn deadline() -> Instant {
    Instant::now() + TIMEOUT
}

/// Calls an operation with users' input. Calls between services skip the model's checks, so it makes them.
#[boxed]
pub async fn call(client: &Client, model: &str, operation: &str, input: Value) -> Result<Value, AwsError> {
    let operation = breakwater_models::get(model)
        .and_then(|model| model.operation(operation))
        .ok_or_else(AwsError::unknown_operation)?;
    let input = without_nulls(input);
    operation.check(&input).map_err(|violations| invalid(violations.to_string()))?;
    client.call(operation.model().metadata().signing_name(), operation.name(), input).await
}

#[derive(Clone, Copy)]
pub enum Identity<'i> {
    Role(&'i Client),
    /// The endpoint's policy must allow it.
    Service(Source<'i>),
}

/// A function or a queue, and the identity that sends to it.
#[derive(Clone, Copy)]
pub struct Endpoint<'e> {
    pub arn: &'e str,
    pub identity: Identity<'e>,
    pub trace_header: Option<&'e str>,
}

pub struct Sender {
    clients: Clients,
    pub functions: Arc<Functions>,
    queues: Arc<Queues>,
    rehearsals: Arc<Rehearsals>,
}

impl Sender {
    pub fn new(platform: &Platform, principal: &'static str) -> Sender {
        Sender {
            clients: platform.clients(principal),
            functions: platform.functions.clone(),
            queues: platform.queues.clone(),
            rehearsals: platform.rehearsals.clone(),
        }
    }

    #[boxed]
    pub async fn assume(&self, scope: &Scope, role_arn: &str, source_arn: &str) -> Result<Client, Failure> {
        let role = RoleRequest {
            scope: scope.clone(),
            role_arn: role_arn.to_owned(),
            session_name: format!("{:016x}", stable_hash(source_arn.as_bytes())),
            source_arn: source_arn.to_owned(),
            is_service_linked: false,
        };
        self.clients.as_role(role).await.map_err(|error| Failure { code: "FAILED_TO_ASSUME_ROLE", ..error.into() })
    }

    /// Invokes a function asynchronously.
    pub async fn invoke(&self, to: Endpoint<'_>, payload: String) -> Result<(), AwsError> {
        let invoker = match to.identity {
            Identity::Role(role) => Invoker::Principal(role.principal()),
            Identity::Service(source) => Invoker::Service(source),
        };
        let invocation = Invocation::new(invoker, to.arn, InvocationType::Event, payload);
        self.functions.invoke(Invocation { trace_header: to.trace_header, ..invocation }, deadline()).await.map(drop)
    }

    /// `message` has the members of SendMessage, without the queue.
    pub async fn send_message(&self, to: Endpoint<'_>, mut message: Value) -> Result<(), AwsError> {
        message["MessageSystemAttributes"] = trace_attributes(to.trace_header);
        let role = match to.identity {
            Identity::Role(role) => role,
            Identity::Service(source) => {
                return self.queues.sender()?.send(source, to.arn, vec![without_nulls(message)], deadline()).await;
            }
        };
        let queue = ArnParts::parse(to.arn)?;
        message["QueueUrl"] = format!("/{}/{}", queue.account, queue.resource).into();
        call(role, "sqs", "SendMessage", message).await.map(drop)
    }

    pub async fn send_dead_letter(
        &self,
        to: Endpoint<'_>,
        body: &str,
        attributes: Vec<(&'static str, String)>,
    ) -> Result<(), AwsError> {
        let attributes = Vec::from_iter(attributes.into_iter().map(|(name, value)| (name, "String", value)));
        let attributes = dead_letter_attributes(body, attributes);
        self.send_message(to, json!({"MessageBody": body, "MessageAttributes": attributes})).await
    }

    /// In rehearsal mode, some successful deliveries are repeated after this delay.
    pub fn repeat_delay(&self, account: &AccountId, source_arn: &str) -> Option<Duration> {
        let rehearsal = self.rehearsals.active(account, Behaviour::Duplicates)?;
        let name = source_arn.rsplit(':').next()?;
        let mut draw = self.rehearsals.next_draw(account, Behaviour::Duplicates, name)?;
        draw.chance(REPEAT_CHANCE).then(|| rehearsal.scaled(draw.duration(&REPEAT_DELAYS)))
    }
}
