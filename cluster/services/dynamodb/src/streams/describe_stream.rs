//! DescribeStream.

use super::lineage::{self, ListedShard};
use super::shard::{Stream, not_found, resource, sequence_number, shard_not_found, table_of};
use crate::node::Context;
use crate::operations::conditions::until_known_by_arn;
use crate::operations::errors::from_meta;
use crate::operations::shapes::{key_schema, seconds};
use crate::operations::stream_specification::stream_label;
use crate::operations::validate::Constraints;
use breakwater_aws::{Access, Arn, AwsError, Call, Operation, Plane};
use breakwater_types::GroupId;
use futures::future::try_join_all;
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
    #[serde(rename = "ShardId")]
    shard_id: Option<String>,
}

impl ShardFilter {
    fn validate(&self, constraints: &mut Constraints) {
        constraints.one_of(self.kind.as_deref(), "shardFilter.type", &["CHILD_SHARDS"]);
        if self.kind.is_none() {
            constraints.null("shardFilter.type");
        }
        let at = "shardFilter.shardId";
        match self.shard_id.as_deref() {
            None => constraints.null(at),
            Some(id) if id.len() < 28 => {
                constraints.fail(id, at, "Member must have length greater than or equal to 28")
            }
            Some(id) if id.len() > 65 => constraints.fail(id, at, "Member must have length less than or equal to 65"),
            Some(_) => {}
        }
    }
}

/// Returns the stream's shards in the order of their ids, or only the children of `parent`.
async fn list_shards(
    ctx: &Context,
    call: &Call,
    stream: &Stream,
    parent: Option<GroupId>,
) -> Result<Vec<ListedShard>, AwsError> {
    let shards = stream.shards(ctx, call).await?;
    let spans = try_join_all(shards.iter().map(|shard| stream.span(ctx, call, &shard.partition))).await?;
    let partitions: Vec<_> = shards.into_iter().zip(spans).collect();
    let listed = lineage::list(&partitions, stream.record.closed_unix_ms);
    if parent.is_none() {
        return Ok(listed);
    }
    // The parent itself may no longer be listed, if it ended without a record.
    let children = partitions.iter().filter(|(shard, _)| shard.parent == parent);
    let children: Vec<_> = children.map(|(shard, _)| shard.partition.group).collect();
    let listed = listed.into_iter().filter(|shard| children.contains(&shard.group));
    Ok(listed.map(|shard| ListedShard { parent, ..shard }).collect())
}

fn describe_shard(stream: &Stream, shard: &ListedShard) -> Value {
    let mut range = json!({"StartingSequenceNumber": sequence_number(shard.first)});
    if let Some(last) = shard.last {
        range["EndingSequenceNumber"] = sequence_number(last).into();
    }
    let mut description = json!({"ShardId": stream.shard_id(shard.group), "SequenceNumberRange": range});
    if let Some(parent) = shard.parent {
        description["ParentShardId"] = stream.shard_id(parent).into();
    }
    description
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
        if let Some(filter) = &request.shard_filter {
            filter.validate(&mut constraints);
        }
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
        let name = table_of(call, &arn).ok_or_else(|| not_found(&arn))?;
        let stream = Stream::of(call, &arn, ctx.table_to_describe(&call.scope, name).await.map_err(from_meta)?)?;
        let limit = request.limit.and_then(|limit| usize::try_from(limit).ok()).unwrap_or(PAGE);
        let start = request.exclusive_start_shard_id.unwrap_or_default();
        let parent_id = request.shard_filter.and_then(|filter| filter.shard_id);
        let parent = parent_id.map(|id| stream.group_of(&id).ok_or_else(|| shard_not_found(&arn, &id))).transpose()?;
        // A partition that hasn't started the stream would look like a shard that has ended.
        let listed = match stream.status() {
            "ENABLING" => Vec::new(),
            _ => list_shards(ctx, call, &stream, parent).await?,
        };
        let mut rest = listed.iter().filter(|shard| stream.shard_id(shard.group) > start);
        let page: Vec<_> = rest.by_ref().take(limit).collect();
        let last = page.last().map(|shard| stream.shard_id(shard.group)).filter(|_| rest.next().is_some());
        let shards: Vec<_> = page.into_iter().map(|shard| describe_shard(&stream, shard)).collect();
        let key = &stream.table.schema.key;
        let mut description = json!({
            "StreamArn": arn,
            "StreamLabel": stream_label(&stream.record),
            "StreamStatus": stream.status(),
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
