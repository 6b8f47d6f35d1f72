//! Looks up streams and shards. A stream has one shard for each partition that its table had while it was enabled.

use crate::node::Context;
use crate::operations::errors::{from_meta, from_route};
use crate::operations::stream_specification::{is_readable, stream_arn};
use crate::operations::write::deadline;
use crate::router::RouteError;
use crate::rpc::{PartitionError, PartitionRequest, PartitionResponse, StreamSpan};
use crate::tables::{PartitionRecord, Role, StreamRecord, TableRecord};
use breakwater_aws::{Arn, AwsError, Call};
use breakwater_types::{GroupId, formats};
use futures::future::try_join_all;
use std::sync::Arc;

/// A stream's record with its table.
pub struct Stream {
    pub table: Arc<TableRecord>,
    pub record: StreamRecord,
}

/// A partition of the table, with its place among the splits.
pub struct Shard {
    pub partition: PartitionRecord,
    pub parent: Option<GroupId>,
    pub split_unix_ms: Option<i64>,
}

impl Shard {
    pub fn is_split(&self) -> bool {
        self.split_unix_ms.is_some()
    }
}

pub fn trimmed() -> AwsError {
    from_route(RouteError::Partition(PartitionError::Trimmed))
}

pub fn shard_not_found(arn: &str, shard_id: &str) -> AwsError {
    let message = format!("Requested resource not found: Shard: {shard_id} in Stream: {arn} not found");
    AwsError::client("ResourceNotFoundException", message)
}

pub fn not_found(arn: &str) -> AwsError {
    let message = format!("Requested resource not found: Stream: {arn} not found");
    AwsError::client("ResourceNotFoundException", message)
}

/// Returns the table name in a stream's ARN, if the ARN belongs to this account and region.
pub fn table_of<'a>(call: &Call, arn: &'a str) -> Option<&'a str> {
    let prefix = call.scope.arn("dynamodb", "table/");
    arn.strip_prefix(&prefix)?.split_once("/stream/").map(|(table, _)| table)
}

/// Returns the resource to authorize.
pub fn resource(arn: Option<&str>) -> Vec<Arn> {
    vec![Arn::raw(arn.unwrap_or("*").to_owned())]
}

impl Stream {
    pub async fn find(ctx: &Context, call: &Call, arn: &str) -> Result<Stream, AwsError> {
        let name = table_of(call, arn).ok_or_else(|| not_found(arn))?;
        Stream::of(call, arn, ctx.table(&call.scope, name).await.map_err(from_meta)?)
    }

    /// Finds a stream in its table's record.
    pub fn of(call: &Call, arn: &str, table: Option<Arc<TableRecord>>) -> Result<Stream, AwsError> {
        let table = table.ok_or_else(|| not_found(arn))?;
        crate::operations::encryption::must_be_accessible(&table)?;
        let now = call.clock.unix_ms();
        let mut streams = table.streams.iter().filter(|stream| is_readable(stream, now));
        let record = streams.find(|stream| stream_arn(&table, stream) == arn).cloned();
        Ok(Stream { record: record.ok_or_else(|| not_found(arn))?, table })
    }

    /// AWS's `StreamStatus`.
    pub fn status(&self) -> &'static str {
        let is_latest = self.table.streams.last().is_some_and(|latest| latest.number == self.record.number);
        match (self.record.closed_unix_ms, is_latest && self.table.pending.stream) {
            (None, true) => "ENABLING",
            (None, false) => "ENABLED",
            (Some(_), true) => "DISABLING",
            (Some(_), false) => "DISABLED",
        }
    }

    /// Shard ids sort as their groups do, so parents come before their children.
    pub fn shard_id(&self, group: GroupId) -> String {
        format!("shardId-{:020}-{:08x}", group.0, self.record.number)
    }

    /// Returns the group in a shard id, if the id has the form of this stream's.
    pub fn group_of(&self, shard_id: &str) -> Option<GroupId> {
        let (digits, _) = shard_id.strip_prefix("shardId-")?.split_once('-')?;
        digits.parse().ok().map(GroupId).filter(|group| self.shard_id(*group) == shard_id)
    }

    fn recorded_shard(&self, partition: &PartitionRecord) -> Shard {
        Shard {
            partition: partition.clone(),
            parent: self.table.parent_of(partition.group).map(|parent| parent.partition.group),
            split_unix_ms: self.table.retired_partition(partition.group).map(|retired| retired.retired_unix_ms),
        }
    }

    /// Finds a shard's partition, also if this node's copy of the table's record doesn't have it yet.
    pub async fn shard(&self, ctx: &Context, call: &Call, group: GroupId) -> Result<Option<Shard>, AwsError> {
        match self.table.find(group) {
            Some((place, _)) if place.index.is_some() => Ok(None),
            Some((place, partition)) if place.role != Role::Child => Ok(Some(self.recorded_shard(partition))),
            _ => Ok(self.shards(ctx, call).await?.into_iter().find(|shard| shard.partition.group == group)),
        }
    }

    /// Returns the table's retired and serving partitions in the order of their groups. The partitions themselves are
    /// queried for children, because a split ends a shard before it is published in the table's record.
    pub async fn shards(&self, ctx: &Context, call: &Call) -> Result<Vec<Shard>, AwsError> {
        let retired = self.table.retired.iter().filter(|retired| retired.index.is_none());
        let mut shards: Vec<_> = retired.map(|retired| self.recorded_shard(&retired.partition)).collect();
        let mut leaves: Vec<_> = self.table.partitions.iter().map(|partition| self.recorded_shard(partition)).collect();
        while !leaves.is_empty() {
            let children = try_join_all(leaves.iter().map(|leaf| self.children(ctx, call, &leaf.partition))).await?;
            for (mut leaf, children) in std::mem::take(&mut leaves).into_iter().zip(children) {
                let parent = Some(leaf.partition.group);
                leaf.split_unix_ms = (!children.is_empty()).then(|| call.clock.unix_ms());
                leaves.extend(children.into_iter().map(|partition| Shard { partition, parent, split_unix_ms: None }));
                shards.push(leaf);
            }
        }
        shards.sort_by_key(|shard| shard.partition.group);
        Ok(shards)
    }

    /// Returns the partitions that have taken over from one, according to its leader.
    pub async fn children(
        &self,
        ctx: &Context,
        call: &Call,
        partition: &PartitionRecord,
    ) -> Result<Vec<PartitionRecord>, AwsError> {
        if ctx.settings.formats.active() < formats::SPLITS {
            return Ok(Vec::new());
        }
        match ctx.router.leader_by_id(self.table.id, partition, PartitionRequest::Children, deadline(call)).await {
            Ok(PartitionResponse::Children(children)) => Ok(children),
            Ok(_) => Err(AwsError::internal("unexpected response type")),
            Err(e) => Err(from_route(e)),
        }
    }

    /// Reads the shard's span from the partition's leader. Returns `None` if all its records are trimmed, or it never
    /// had any.
    pub async fn span(
        &self,
        ctx: &Context,
        call: &Call,
        partition: &PartitionRecord,
    ) -> Result<Option<StreamSpan>, AwsError> {
        let request = PartitionRequest::Stream(self.record.number);
        match ctx.router.leader(&self.table, partition, request, deadline(call)).await {
            Ok(PartitionResponse::Stream(span)) => Ok(Some(span)),
            Ok(_) => Err(AwsError::internal("unexpected response type")),
            Err(RouteError::Partition(PartitionError::Trimmed)) => Ok(None),
            Err(e) => Err(from_route(e)),
        }
    }
}

/// Sequence numbers have a fixed width, so they sort in the same order as numbers and as strings.
pub fn sequence_number(position: u64) -> String {
    format!("1{position:020}")
}

pub fn position_of(sequence_number: &str) -> Option<u64> {
    let digits = sequence_number.strip_prefix('1').filter(|rest| rest.len() == 20)?;
    digits.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sequence_numbers_read_back() {
        for position in [0, 1, 300, u64::MAX] {
            assert_eq!(position_of(&sequence_number(position)), Some(position));
        }
        for other in ["", "1", "200000000000000000001", "1999999999999999999999", "x"] {
            assert_eq!(position_of(other), None, "{other}");
        }
    }
}
