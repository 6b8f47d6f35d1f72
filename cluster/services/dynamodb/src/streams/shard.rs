//! Looks up streams and shards. A stream has one shard for each partition of its table.

use crate::node::Context;
use crate::operations::stream_specification::{is_readable, stream_arn};
use crate::rpc::{PartitionRequest, PartitionResponse, StreamSpan};
use crate::tables::{PartitionRecord, StreamRecord, TableRecord};
use breakwater_aws::{Arn, AwsError, Call};
use std::sync::Arc;

/// A stream's record with its table.
pub struct Stream {
    pub table: Arc<TableRecord>,
    pub record: StreamRecord,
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
        let table = ctx.table(&call.scope, name).await.map_err(crate::operations::errors::from_meta)?;
        let table = table.ok_or_else(|| not_found(arn))?;
        crate::operations::encryption::must_be_accessible(&table)?;
        let now = call.clock.unix_ms();
        let mut streams = table.streams.iter().filter(|stream| is_readable(stream, now));
        let record = streams.find(|stream| stream_arn(&table, stream) == arn).cloned();
        Ok(Stream { record: record.ok_or_else(|| not_found(arn))?, table })
    }

    pub fn shard_id(&self, partition: &PartitionRecord) -> String {
        format!("shardId-{:020}-{:08x}", partition.group.0, self.record.number)
    }

    pub fn partition(&self, shard: &str) -> Option<&PartitionRecord> {
        self.table.partitions.iter().find(|partition| self.shard_id(partition) == shard)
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
        let deadline = crate::operations::write::deadline(call);
        match ctx.router.leader(&self.table, partition, request, deadline).await {
            Ok(PartitionResponse::Stream(span)) => Ok(Some(span)),
            Ok(_) => Err(AwsError::internal("unexpected response type")),
            Err(crate::router::RouteError::Partition(crate::rpc::PartitionError::Trimmed)) => Ok(None),
            Err(e) => Err(crate::operations::errors::from_route(e)),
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
