//! DescribeStream.

use super::shard::{Stream, resource, sequence_number};
use crate::node::Context;
use crate::operations::conditions::until_known_by_arn;
use crate::operations::shapes::{key_schema, seconds};
use crate::operations::stream_specification::stream_label;
use crate::operations::validate::Constraints;
use breakwater_aws::{Access, Arn, AwsError, Call, Operation, Plane};
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;

pub struct DescribeStream;

const PAGE: usize = 100;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Request {
    stream_arn: Option<String>,
    limit: Option<i64>,
    exclusive_start_shard_id: Option<String>,
    shard_filter: Option<ShardFilter>,
}

#[derive(Deserialize)]
struct ShardFilter {
    #[serde(rename = "Type")]
    kind: Option<String>,
}

impl Operation for DescribeStream {
    type Context = Context;
    type Request = Request;
    type Response = Value;
    const NAME: &'static str = "DescribeStream";
    const ACTION: &'static str = "dynamodb:DescribeStream";
    const ACCESS: Access = Access::Read;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "stream";

    fn validate(_call: &Call, request: &Request) -> Result<(), AwsError> {
        let mut constraints = Constraints::default();
        if request.stream_arn.is_none() {
            constraints.null("streamArn");
        }
        constraints.at_least(request.limit, "limit", 1);
        constraints.at_most(request.limit, "limit", 100);
        constraints.finish()
    }

    async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut Request) -> Result<(), AwsError> {
        until_known_by_arn(ctx, call, request.stream_arn.as_deref()).await
    }

    fn resources(_ctx: &Context, _call: &Call, request: &Request) -> Vec<Arn> {
        resource(request.stream_arn.as_deref())
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
        let arn = request.stream_arn.unwrap_or_default();
        let stream = Stream::find(ctx, call, &arn).await?;
        let limit = request.limit.and_then(|limit| usize::try_from(limit).ok()).unwrap_or(PAGE);
        let start = request.exclusive_start_shard_id.unwrap_or_default();
        // Partitions never split, so no shard has children.
        let only_children = request.shard_filter.is_some_and(|filter| filter.kind.as_deref() == Some("CHILD_SHARDS"));
        let partitions = if only_children { &[][..] } else { &stream.table.partitions };
        let mut all = partitions.iter().map(|p| (stream.shard_id(p), p)).filter(|(id, _)| *id > start);
        let page: Vec<_> = all.by_ref().take(limit).collect();
        let last = page.last().map(|(id, _)| id.clone()).filter(|_| all.next().is_some());
        let shard = |(id, partition)| {
            let stream = &stream;
            async move {
                let span = stream.span(ctx, call, partition).await?;
                let first = span.map_or(0, |span| span.after.max(span.dropped)) + 1;
                let mut range = json!({"StartingSequenceNumber": sequence_number(first)});
                match span {
                    Some(span) if span.is_closed => range["EndingSequenceNumber"] = sequence_number(span.end).into(),
                    None if stream.record.closed_unix_ms.is_some() => {
                        range["EndingSequenceNumber"] = sequence_number(first).into();
                    }
                    _ => {}
                }
                Ok::<Value, AwsError>(json!({"ShardId": id, "SequenceNumberRange": range}))
            }
        };
        let shards = futures::future::try_join_all(page.into_iter().map(shard)).await?;
        let key = &stream.table.schema.key;
        let mut description = json!({
            "StreamArn": arn,
            "StreamLabel": stream_label(&stream.record),
            "StreamStatus": if stream.record.closed_unix_ms.is_some() { "DISABLED" } else { "ENABLED" },
            "StreamViewType": stream.record.view.word(),
            "CreationRequestDateTime": seconds(stream.record.created_unix_ms),
            "TableName": stream.table.name,
            "KeySchema": key_schema(&key.hash, &key.range),
            "Shards": shards,
        });
        if let Some(last) = last {
            description["LastEvaluatedShardId"] = last.into();
        }
        Ok(json!({ "StreamDescription": description }))
    }
}
