//! Receipt handles, and the operations that take them: deleting messages and changing their visibility.

use super::batch::{self, BatchRequest};
use crate::context::Context;
use crate::errors::{in_range, invalid_value, no_queue, shortened, unexpected_response};
use crate::record::{Address, QUEUE, Queue};
use crate::settings::VISIBILITY_S;
use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::hmac;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use breakwater_aws::{Access, AwsError, Call, Plane};
use breakwater_metrics::Unit;
use breakwater_resources::queues::Hold;
use breakwater_resources::{ResourceOperation, operation};
use breakwater_sqs_store::{Action, Outcome, Receipt, ReceiptError};
use breakwater_types::formats::DURABILITY;
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

type Results = Vec<Result<Value, AwsError>>;

/// The receipt, and a code that only its queue's secret gives. Without that, any consumer could delete every message.
pub fn handle_of(queue: &Queue, receipt: Receipt) -> String {
    let fields = [&receipt.sequence.to_be_bytes()[..], &receipt.receives.to_be_bytes()].concat();
    let code = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &queue.secret), &fields);
    BASE64_STANDARD.encode([code.as_ref(), &fields].concat())
}

fn parse_handle(queue: &Queue, handle: &str) -> Result<Receipt, AwsError> {
    let parse = || {
        let bytes = BASE64_STANDARD.decode(shortened(handle)).ok()?;
        let (rest, receives) = bytes.split_last_chunk()?;
        let receipt =
            Receipt { sequence: u64::from_be_bytes(*rest.last_chunk()?), receives: u32::from_be_bytes(*receives) };
        verify_slices_are_equal(handle_of(queue, receipt).as_bytes(), handle.as_bytes()).ok().map(|()| receipt)
    };
    parse().ok_or_else(|| {
        let message = format!("The input receipt handle \"{}\" is not a valid receipt handle.", shortened(handle));
        AwsError::new("ReceiptHandleIsInvalid", 404, message)
    })
}

/// A request for one message, or an entry of a batch.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ReceiptRequest {
    queue_url: String,
    id: String,
    receipt_handle: String,
    visibility_timeout: Option<i64>,
}

impl ReceiptRequest {
    fn error(&self, queue: &Queue, error: ReceiptError) -> AwsError {
        let of_handle = |reason| invalid_value("ReceiptHandle", &self.receipt_handle, reason);
        match error {
            ReceiptError::Outdated | ReceiptError::NotInFlight if queue.is_fifo() => {
                of_handle("The receipt handle has expired.")
            }
            ReceiptError::Outdated => {
                of_handle("Message does not exist or is not available for visibility timeout change.")
            }
            ReceiptError::NotInFlight => AwsError::client("MessageNotInflight", "The message is not in flight."),
            ReceiptError::TooLong => invalid_value(
                "VisibilityTimeout",
                self.visibility_timeout.unwrap_or_default(),
                "Total VisibilityTimeout for the message is beyond the limit [43200 seconds]",
            ),
        }
    }
}

/// Applies the valid entries in one command, and returns a result for each entry.
async fn apply<T: Copy>(
    ctx: &Context,
    call: &Call,
    queue: &Queue,
    entries: &[ReceiptRequest],
    parse: impl Fn(&ReceiptRequest) -> Result<T, AwsError>,
    action: fn(Vec<T>) -> Action,
) -> Result<Results, AwsError> {
    let parsed = Vec::from_iter(entries.iter().map(parse));
    let valid = Vec::from_iter(parsed.iter().flatten().copied());
    let mut outcomes = Vec::new().into_iter();
    if !valid.is_empty() {
        let Outcome::Receipts(results) = ctx.change(queue.reference(), action(valid), call.deadline).await? else {
            return Err(unexpected_response());
        };
        outcomes = results.into_iter();
    }
    let result = |(entry, parsed): (&ReceiptRequest, Result<T, AwsError>)| {
        parsed?;
        outcomes.next().ok_or_else(unexpected_response)?.map(|()| json!({})).map_err(|error| entry.error(queue, error))
    };
    Ok(entries.iter().zip(parsed).map(result).collect())
}

async fn delete(ctx: &Context, call: &Call, url: &str, entries: &[ReceiptRequest]) -> Result<Results, AwsError> {
    let queue = ctx.cached(call, url).await?;
    let results =
        apply(ctx, call, &queue, entries, |entry| parse_handle(&queue, &entry.receipt_handle), Action::Delete).await?;
    ctx.measure(&queue, "NumberOfMessagesDeleted", Unit::COUNT, results.iter().flatten().count());
    Ok(results)
}

async fn change_visibility(
    ctx: &Context,
    call: &Call,
    url: &str,
    entries: &[ReceiptRequest],
) -> Result<Results, AwsError> {
    let queue = ctx.cached(call, url).await?;
    let parse = |entry: &ReceiptRequest| {
        let timeout_s = entry.visibility_timeout.unwrap_or(0);
        Ok((
            parse_handle(&queue, &entry.receipt_handle)?,
            in_range("VisibilityTimeout", timeout_s, VISIBILITY_S)? * 1_000,
        ))
    };
    apply(ctx, call, &queue, entries, parse, Action::ChangeVisibility).await
}

/// Implements [`breakwater_resources::queues::QueueSender::hold`].
pub async fn hold(ctx: &Context, hold: Hold<'_>, deadline: Instant) -> Result<bool, AwsError> {
    let address = Address::parse(hold.scope, hold.queue_arn)?;
    let queue = ctx.find_cached(&address, deadline).await?.ok_or_else(no_queue)?;
    let remaining = Duration::from_secs(queue.settings.visibility_s.into()).saturating_sub(hold.elapsed);
    let timeout_ms = u32::try_from(remaining.max(hold.duration_min).as_millis()).unwrap_or(u32::MAX);
    let mut changes = Vec::new();
    for handle in hold.receipt_handles {
        changes.push((parse_handle(&queue, handle)?, timeout_ms));
    }
    let action =
        if ctx.formats.active() >= DURABILITY { Action::Hold(changes) } else { Action::ChangeVisibility(changes) };
    match ctx.change(queue.reference(), action, deadline).await? {
        // A timeout of twelve hours can't be extended, but its message is still in flight.
        Outcome::Receipts(results) => Ok(results.iter().all(|it| matches!(it, Ok(()) | Err(ReceiptError::TooLong)))),
        _ => Err(unexpected_response()),
    }
}

fn ids_of(request: &BatchRequest<ReceiptRequest>) -> Result<Vec<String>, AwsError> {
    let ids = Vec::from_iter(request.entries.iter().map(|entry| entry.id.clone()));
    batch::check_ids(&ids).map(|()| ids)
}

pub struct DeleteMessage;

impl ResourceOperation for DeleteMessage {
    operation!(DeleteMessage, ReceiptRequest, Access::Write, QUEUE);
    const PLANE: Plane = Plane::Data;

    fn name(request: &ReceiptRequest) -> &str {
        &request.queue_url
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ReceiptRequest) -> Result<Value, AwsError> {
        batch::only(delete(ctx, call, &request.queue_url, std::slice::from_ref(&request)).await?)
    }
}

pub struct DeleteMessageBatch;

impl ResourceOperation for DeleteMessageBatch {
    operation!(DeleteMessageBatch, BatchRequest<ReceiptRequest>, Access::Write, QUEUE);
    const ACTION: &'static str = "DeleteMessage";
    const PLANE: Plane = Plane::Data;

    fn name(request: &Self::Request) -> &str {
        &request.queue_url
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Self::Request) -> Result<Value, AwsError> {
        Ok(batch::response(ids_of(&request)?, delete(ctx, call, &request.queue_url, &request.entries).await?))
    }
}

pub struct ChangeMessageVisibility;

impl ResourceOperation for ChangeMessageVisibility {
    operation!(ChangeMessageVisibility, ReceiptRequest, Access::Write, QUEUE);
    const PLANE: Plane = Plane::Data;

    fn name(request: &ReceiptRequest) -> &str {
        &request.queue_url
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ReceiptRequest) -> Result<Value, AwsError> {
        batch::only(change_visibility(ctx, call, &request.queue_url, std::slice::from_ref(&request)).await?)
    }
}

pub struct ChangeMessageVisibilityBatch;

impl ResourceOperation for ChangeMessageVisibilityBatch {
    operation!(ChangeMessageVisibilityBatch, BatchRequest<ReceiptRequest>, Access::Write, QUEUE);
    const ACTION: &'static str = "ChangeMessageVisibility";
    const PLANE: Plane = Plane::Data;

    fn name(request: &Self::Request) -> &str {
        &request.queue_url
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Self::Request) -> Result<Value, AwsError> {
        Ok(batch::response(
            ids_of(&request)?,
            change_visibility(ctx, call, &request.queue_url, &request.entries).await?,
        ))
    }
}
