//! SendMessage and SendMessageBatch, and the messages of the region's own services.

use super::attributes::{self, SentAttributes, checksum, is_text, md5_of};
use super::batch::{self, BatchRequest};
use super::envelope::{Contents, Envelope, MessageKey, Payload};
use super::{check_token, hash_of, receipts};
use crate::context::Context;
use crate::errors::{in_range, invalid, invalid_value, missing, no_queue, shortened, unexpected_response};
use crate::record::{Address, QUEUE, Queue};
use crate::settings::{DELAY_S, MESSAGE_BYTES_MAX};
use aws_lc_rs::digest::{SHA256, digest};
use breakwater_aws::{Access, AwsError, Call, Plane};
use breakwater_meta::records::to_stored;
use breakwater_metrics::Unit;
use breakwater_rehearsal::Behaviour;
use breakwater_resources::queues::{Hold, QueueSender, Source};
use breakwater_resources::resource_policies::allows_service;
use breakwater_resources::{ResourceOperation, operation};
use breakwater_service_keys::{Actor, Authority, ServiceCall};
use breakwater_sqs_store::{Action, NewMessage, Outcome};
use breakwater_types::Scope;
use futures::future::BoxFuture;
use serde::Deserialize;
use serde_json::{Value, json};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use uuid::Uuid;

const TRACE_HEADER: &str = "AWSTraceHeader";
const TRACE_HEADER_BYTES_MAX: usize = 1_024;
/// In rehearsal mode each message waits this long, so later ones overtake it.
const REORDER_DELAYS: RangeInclusive<Duration> = Duration::ZERO..=Duration::from_secs(1);
const REPEAT_DELAYS: RangeInclusive<Duration> = Duration::ZERO..=Duration::from_secs(2);
const REPEAT_CHANCE: f64 = 0.2;

/// A request of SendMessage, or an entry of a batch.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct SendRequest {
    queue_url: String,
    id: String,
    message_body: String,
    delay_seconds: Option<i64>,
    message_attributes: SentAttributes,
    message_system_attributes: SentAttributes,
    message_deduplication_id: Option<String>,
    message_group_id: Option<String>,
}

struct Sender<'s> {
    id: String,
    actor: Actor<'s>,
    /// For the messages that have none of their own.
    trace_header: Option<&'s str>,
}

/// A message that is valid.
struct Prepared {
    message: NewMessage,
    bytes: usize,
    response: Value,
}

pub fn sequence_number(sequence: u64) -> String {
    format!("1{sequence:019}")
}

impl SendRequest {
    fn bytes(&self) -> usize {
        self.message_body.len() + attributes::bytes(&self.message_attributes)
    }

    /// These errors fail a whole batch.
    fn check_ids(&self, queue: &Queue) -> Result<(), AwsError> {
        match (&self.message_group_id, &self.message_deduplication_id) {
            (None, _) if queue.is_fifo() => Err(missing("MessageGroupId")),
            (_, None) if queue.is_fifo() && !queue.settings.deduplicates_by_content => Err(invalid(
                "The queue should either have ContentBasedDeduplication enabled or MessageDeduplicationId provided explicitly",
            )),
            _ => Ok(()),
        }
    }

    fn check(&self, queue: &Queue) -> Result<(), AwsError> {
        let wrong_type = "The request include parameter that is not valid for this queue type.";
        if self.message_body.is_empty() {
            return Err(missing("MessageBody"));
        }
        let bytes_max = queue.settings.message_bytes_max;
        if self.bytes() > bytes_max as usize {
            return Err(invalid(format!(
                "One or more parameters are invalid. Reason: Message must be shorter than {bytes_max} bytes."
            )));
        }
        if !is_text(&self.message_body) {
            return Err(AwsError::client(
                "InvalidMessageContents",
                "The message contains characters outside the allowed set.",
            ));
        }
        if let Some(delay_s) = self.delay_seconds.filter(|delay_s| queue.is_fifo() && *delay_s != 0) {
            return Err(invalid_value("DelaySeconds", delay_s, wrong_type));
        }
        if let Some(id) = self.message_deduplication_id.as_ref().filter(|_| !queue.is_fifo()) {
            return Err(invalid_value("MessageDeduplicationId", shortened(id), wrong_type));
        }
        if self.message_system_attributes.keys().any(|name| name != TRACE_HEADER)
            || attributes::bytes(&self.message_system_attributes) > TRACE_HEADER_BYTES_MAX
        {
            return Err(invalid("The only message system attribute is AWSTraceHeader, of up to 1,024 bytes."));
        }
        self.message_group_id.iter().try_for_each(|id| check_token("MessageGroupId", id))?;
        self.message_deduplication_id.iter().try_for_each(|id| check_token("MessageDeduplicationId", id))
    }

    fn prepare(self, queue: &Queue, sender: &Sender<'_>, key: Option<&MessageKey>) -> Result<Prepared, AwsError> {
        self.check(queue)?;
        let bytes = self.bytes();
        let delay_s = match self.delay_seconds.filter(|_| !queue.is_fifo()) {
            Some(delay_s) => in_range("DelaySeconds", delay_s, DELAY_S)?,
            None => queue.settings.delay_s,
        };
        let attributes = attributes::parse(self.message_attributes)?;
        let system_attributes = attributes::parse(self.message_system_attributes)?;
        let response = json!({
            "MD5OfMessageBody": md5_of(self.message_body.as_bytes()),
            "MD5OfMessageAttributes": checksum(&attributes),
            "MD5OfMessageSystemAttributes": checksum(&system_attributes),
        });
        let of_content = || queue.is_fifo().then(|| hex::encode(digest(&SHA256, self.message_body.as_bytes())));
        let deduplication_id = self.message_deduplication_id.or_else(of_content);
        let group_id = self.message_group_id.as_deref().unwrap_or_default().as_bytes();
        let scope = if queue.settings.deduplicates_by_group { group_id } else { b"" };
        let deduplication = deduplication_id.as_ref().map(|id| hash_of(&[&queue.secret, scope, id.as_bytes()]));
        let group = if queue.is_fifo() { hash_of(&[&queue.secret, group_id]) as u64 } else { 0 };
        let id = Uuid::new_v4().as_u128();
        let envelope = Envelope {
            id,
            sender_id: sender.id.clone(),
            group_id: self.message_group_id,
            trace_header: system_attributes
                .get(TRACE_HEADER)
                .map(|header| String::from_utf8_lossy(&header.value).into())
                .or_else(|| sender.trace_header.map(str::to_owned)),
            payload: Payload::new(id, Contents { body: self.message_body, attributes, deduplication_id }, key)?,
        };
        let body = to_stored(&envelope).map_err(AwsError::internal)?.into();
        Ok(Prepared {
            message: NewMessage { id, body, delay_ms: delay_s * 1_000, group, deduplication },
            bytes,
            response,
        })
    }
}

/// Rehearsal mode's `duplicates`: delays the messages of a standard queue, and appends copies of some.
fn reorder_and_repeat(ctx: &Context, queue: &Queue, messages: &mut Vec<NewMessage>) {
    let account = &queue.scope.account;
    let Some(rehearsal) = ctx.rehearsals.active(account, Behaviour::Duplicates).filter(|_| !queue.is_fifo()) else {
        return;
    };
    let Some(mut draw) = ctx.rehearsals.next_draw(account, Behaviour::Duplicates, &queue.name) else { return };
    let scaled_ms = |delay| u32::try_from(rehearsal.scaled(delay).as_millis()).unwrap_or(0);
    for position in 0..messages.len() {
        messages[position].delay_ms += scaled_ms(draw.duration(&REORDER_DELAYS));
        if draw.chance(REPEAT_CHANCE) {
            let delay_ms = messages[position].delay_ms + scaled_ms(draw.duration(&REPEAT_DELAYS));
            messages.push(NewMessage { delay_ms, ..messages[position].clone() });
        }
    }
}

/// Sends the valid messages in one command, and returns a result for each request.
async fn send(
    ctx: &Context,
    queue: &Queue,
    sender: Sender<'_>,
    requests: Vec<SendRequest>,
    deadline: Instant,
) -> Result<Vec<Result<Value, AwsError>>, AwsError> {
    requests.iter().try_for_each(|request| request.check_ids(queue))?;
    let key = ctx.sender_key(queue, sender.actor, deadline).await?;
    let prepared = Vec::from_iter(requests.into_iter().map(|request| request.prepare(queue, &sender, key.as_ref())));
    let mut messages = Vec::from_iter(prepared.iter().flatten().map(|prepared| prepared.message.clone()));
    let mut sent = Vec::new().into_iter();
    if !messages.is_empty() {
        reorder_and_repeat(ctx, queue, &mut messages);
        let Outcome::Sent(results) = ctx.change(queue.reference(), Action::Send(messages), deadline).await? else {
            return Err(unexpected_response());
        };
        sent = results.into_iter();
    }
    let respond = |prepared: Result<Prepared, AwsError>| {
        let Prepared { bytes, mut response, message } = prepared?;
        let sent = sent.next().ok_or_else(unexpected_response)?;
        let metric = if sent.id == message.id { "NumberOfMessagesSent" } else { "NumberOfDeduplicatedSentMessages" };
        ctx.measure(queue, metric, Unit::COUNT, 1);
        ctx.measure(queue, "SentMessageSize", Unit::BYTES, bytes);
        response["MessageId"] = Uuid::from_u128(sent.id).to_string().into();
        response["SequenceNumber"] = queue.is_fifo().then(|| sequence_number(sent.sequence)).into();
        Ok(response)
    };
    Ok(prepared.into_iter().map(respond).collect())
}

fn caller<'c>(ctx: &Context, call: &'c Call) -> Sender<'c> {
    let id = Some(ctx.authorizer.unique_id(&call.principal)).filter(|id| !id.is_empty());
    Sender {
        id: id.unwrap_or_else(|| call.principal.account.to_string()),
        actor: Actor::Caller(call),
        trace_header: call.trace_header(),
    }
}

pub struct SendMessage;

impl ResourceOperation for SendMessage {
    operation!(SendMessage, SendRequest, Access::Write, QUEUE);
    const PLANE: Plane = Plane::Data;

    fn name(request: &SendRequest) -> &str {
        &request.queue_url
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: SendRequest) -> Result<Value, AwsError> {
        let queue = ctx.cached(call, &request.queue_url).await?;
        batch::only(send(ctx, &queue, caller(ctx, call), vec![request], call.deadline).await?)
    }
}

pub struct SendMessageBatch;

impl ResourceOperation for SendMessageBatch {
    operation!(SendMessageBatch, BatchRequest<SendRequest>, Access::Write, QUEUE);
    const ACTION: &'static str = "SendMessage";
    const PLANE: Plane = Plane::Data;

    fn name(request: &Self::Request) -> &str {
        &request.queue_url
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Self::Request) -> Result<Value, AwsError> {
        let queue = ctx.cached(call, &request.queue_url).await?;
        let ids = Vec::from_iter(request.entries.iter().map(|entry| entry.id.clone()));
        batch::check_ids(&ids)?;
        let bytes: usize = request.entries.iter().map(SendRequest::bytes).sum();
        if bytes > MESSAGE_BYTES_MAX as usize {
            let message =
                format!("Batch requests cannot be longer than {MESSAGE_BYTES_MAX} bytes. You have sent {bytes} bytes.");
            return Err(AwsError::client("BatchRequestTooLong", message));
        }
        Ok(batch::response(ids, send(ctx, &queue, caller(ctx, call), request.entries, call.deadline).await?))
    }
}

impl QueueSender for Context {
    fn send<'s>(
        &'s self,
        source: Source<'s>,
        queue_arn: &'s str,
        messages: Vec<Value>,
        deadline: Instant,
    ) -> BoxFuture<'s, Result<(), AwsError>> {
        Box::pin(async move {
            let address = Address::parse(&Scope::new(source.account.clone(), self.region.clone()), queue_arn)?;
            let queue = self.find_cached(&address, deadline).await?.ok_or_else(no_queue)?;
            let allows =
                |policy: &String| allows_service(policy, source, "sqs:SendMessage", queue_arn, &address.account);
            if !queue.settings.policy.as_ref().is_some_and(allows) {
                let message = format!(
                    "{} is not authorized to perform: sqs:SendMessage on resource: {queue_arn}",
                    source.service
                );
                return Err(AwsError::access_denied(message));
            }
            let requests =
                Vec::<SendRequest>::deserialize(Value::from(messages)).map_err(|e| invalid(e.to_string()))?;
            let authority = Authority::KeyPolicy { principal: source.service, source_arn: source.arn };
            let actor = Actor::Service(ServiceCall { authority, account: source.account, deadline });
            let results = send(
                self,
                &queue,
                Sender { id: source.service.to_owned(), actor, trace_header: None },
                requests,
                deadline,
            )
            .await?;
            results.into_iter().try_for_each(|result| result.map(drop))
        })
    }

    fn hold<'s>(&'s self, hold: Hold<'s>, deadline: Instant) -> BoxFuture<'s, Result<bool, AwsError>> {
        Box::pin(receipts::hold(self, hold, deadline))
    }
}
