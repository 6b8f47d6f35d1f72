//! GetRecords.

use super::get_shard_iterator::ShardIterator;
use super::shard::{Shard, Stream, resource, sequence_number, trimmed};
use crate::node::{Context, event_name};
use crate::operations::conditions::until_known_by_arn;
use crate::operations::errors::{from_route, invalid};
use crate::operations::validate::Constraints;
use crate::operations::write::deadline;
use crate::rpc::{PartitionRequest, PartitionResponse, StreamRead, StreamRecord, StreamRecords};
use breakwater_aws::{Access, Arn, AwsError, Call, Operation, Plane};
use breakwater_items::Item;
use breakwater_items::json::WireItemRef;
use breakwater_items::size::item_size;
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;

pub struct GetRecords;

const LIMIT_MAX: u32 = 1_000;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Request {
    shard_iterator: Option<String>,
    limit: Option<i64>,
}

fn wire(item: &Item) -> Value {
    serde_json::to_value(WireItemRef(item)).unwrap_or_default()
}

/// Returns a `Record`. Its event id is the same for every reader.
fn describe_record(stream: &Stream, call: &Call, group: u64, record: &StreamRecord) -> Value {
    let keys = record.key.to_item(&stream.table.schema.key);
    let bytes = [Some(&keys), record.new.as_ref(), record.old.as_ref()].into_iter().flatten().map(item_size);
    let mut change = json!({
        // AWS reports whole seconds.
        "ApproximateCreationDateTime": record.unix_ms / 1_000,
        "Keys": wire(&keys),
        "SequenceNumber": sequence_number(record.position),
        "SizeBytes": bytes.sum::<usize>(),
        "StreamViewType": stream.record.view.word(),
    });
    for (name, image) in [("NewImage", &record.new), ("OldImage", &record.old)] {
        if let Some(image) = image {
            change[name] = wire(image);
        }
    }
    let mut event = json!({
        "eventID": format!("{:016x}{:016x}", group, record.position),
        "eventName": event_name(record.kind),
        "eventVersion": "1.1",
        "eventSource": "aws:dynamodb",
        "awsRegion": call.scope.region.as_str(),
        "dynamodb": change,
    });
    if record.by_service {
        event["userIdentity"] = json!({"Type": "Service", "PrincipalId": "dynamodb.amazonaws.com"});
    }
    event
}

/// Reads records. In the result, `is_over` means that the shard has ended. A partition also reports that for a stream
/// that it hasn't activated yet, so it counts only if the stream was disabled or the partition split before the read.
async fn read_shard(
    ctx: &Context,
    call: &Call,
    stream: &Stream,
    shard: &Shard,
    read: StreamRead,
) -> Result<StreamRecords, AwsError> {
    let mut is_closed = shard.is_split() || stream.record.closed_unix_ms.is_some();
    loop {
        let request = PartitionRequest::Records(read);
        let response = ctx.router.any(stream.table.id, &shard.partition, request, deadline(call)).await;
        let PartitionResponse::Records(found) = response.map_err(from_route)? else {
            return Err(AwsError::internal("unexpected response type"));
        };
        if is_closed || !found.is_over {
            return Ok(found);
        }
        if stream.children(ctx, call, &shard.partition).await?.is_empty() {
            return Ok(StreamRecords { is_over: false, ..found });
        }
        is_closed = true;
    }
}

impl Operation for GetRecords {
    type Context = Context;
    type Request = Request;
    type Response = Value;
    const NAME: &'static str = "GetRecords";
    const ACTION: &'static str = "dynamodb:GetRecords";
    const ACCESS: Access = Access::Read;
    const PLANE: Plane = Plane::Data;
    const RESOURCE_TYPE: &'static str = "stream";

    fn validate(_call: &Call, request: &Request) -> Result<(), AwsError> {
        let mut constraints = Constraints::default();
        if request.shard_iterator.is_none() {
            constraints.null("shardIterator");
        }
        constraints.at_least(request.limit, "limit", 1);
        constraints.at_most(request.limit, "limit", LIMIT_MAX.into());
        constraints.finish()?;
        match ShardIterator::read(request.shard_iterator.as_deref().unwrap_or_default()) {
            Some(_) => Ok(()),
            None => Err(invalid("Invalid ShardIterator")),
        }
    }

    async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut Request) -> Result<(), AwsError> {
        let iterator = request.shard_iterator.as_deref().and_then(ShardIterator::read);
        until_known_by_arn(ctx, call, iterator.map(|(arn, _)| arn)).await
    }

    fn resources(_ctx: &Context, _call: &Call, request: &Request) -> Vec<Arn> {
        let text = request.shard_iterator.as_deref().unwrap_or_default();
        resource(ShardIterator::read(text).map(|(arn, _)| arn))
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
        let text = request.shard_iterator.unwrap_or_default();
        let (arn, mut iterator) = ShardIterator::read(&text).ok_or_else(|| invalid("Invalid ShardIterator"))?;
        let now = call.clock.unix_ms();
        if iterator.is_expired(now) {
            return Err(AwsError::client("ExpiredIteratorException", "Shard iterator has expired"));
        }
        let stream = Stream::find(ctx, call, arn).await?;
        let group = stream.group_of(&iterator.shard).ok_or_else(|| invalid("Invalid ShardIterator"))?;
        // A partition that was split is deleted when its records have expired.
        let shard = stream.shard(ctx, call, group).await?.ok_or_else(trimmed)?;
        let limit = request.limit.and_then(|limit| u32::try_from(limit).ok()).unwrap_or(LIMIT_MAX);
        let read = StreamRead { stream: stream.record.number, after: iterator.after, limit };
        let found = read_shard(ctx, call, &stream, &shard, read).await?;
        let records = found.records.iter().map(|record| describe_record(&stream, call, group.0, record));
        let mut response = json!({"Records": records.collect::<Vec<Value>>()});
        if !found.is_over {
            (iterator.after, iterator.issued_unix_ms) = (found.upto, now);
            response["NextShardIterator"] = iterator.text(arn)?.into();
        }
        Ok(response)
    }
}
