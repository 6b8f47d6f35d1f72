//! GetShardIterator, and the format of iterators. An iterator holds all the state needed to continue reading, and no
//! secret: each call is authorized for the stream that it names.

use super::shard::{Stream, position_of, resource, shard_not_found, trimmed};
use crate::node::Context;
use crate::operations::conditions::until_known_by_arn;
use crate::operations::errors::invalid;
use crate::operations::validate::Constraints;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use breakwater_aws::{Access, Arn, AwsError, Call, Operation, Plane};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::sync::Arc;

pub struct GetShardIterator;

const TYPES: &[&str] = &["AFTER_SEQUENCE_NUMBER", "LATEST", "AT_SEQUENCE_NUMBER", "TRIM_HORIZON"];
const ITERATOR_TTL_MS: i64 = 15 * 60 * 1_000;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct ShardIterator {
    pub shard: String,
    /// The position of the last record that the reader has received.
    pub after: u64,
    pub issued_unix_ms: i64,
}

impl ShardIterator {
    /// Encodes the iterator as AWS does: the stream's ARN, a number, and an opaque part.
    pub fn text(&self, arn: &str) -> Result<String, AwsError> {
        let bytes = postcard::to_allocvec(self).map_err(AwsError::internal)?;
        Ok(format!("{arn}|1|{}", STANDARD.encode(bytes)))
    }

    /// Returns the stream's ARN and the iterator.
    pub fn read(text: &str) -> Option<(&str, ShardIterator)> {
        let (arn, rest) = text.split_once('|')?;
        let bytes = STANDARD.decode(rest.strip_prefix("1|")?).ok()?;
        Some((arn, postcard::from_bytes(&bytes).ok()?))
    }

    pub fn is_expired(&self, now_unix_ms: i64) -> bool {
        now_unix_ms > self.issued_unix_ms + ITERATOR_TTL_MS
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Request {
    stream_arn: Option<String>,
    shard_id: Option<String>,
    shard_iterator_type: Option<String>,
    sequence_number: Option<String>,
}

impl Operation for GetShardIterator {
    type Context = Context;
    type Request = Request;
    type Response = Value;
    const NAME: &'static str = "GetShardIterator";
    const ACTION: &'static str = "dynamodb:GetShardIterator";
    const ACCESS: Access = Access::Read;
    const PLANE: Plane = Plane::Data;
    const RESOURCE_TYPE: &'static str = "stream";

    fn validate(_call: &Call, request: &Request) -> Result<(), AwsError> {
        let mut constraints = Constraints::default();
        for (value, at) in [
            (&request.stream_arn, "streamArn"),
            (&request.shard_id, "shardId"),
            (&request.shard_iterator_type, "shardIteratorType"),
        ] {
            if value.is_none() {
                constraints.null(at);
            }
        }
        constraints.one_of(request.shard_iterator_type.as_deref(), "shardIteratorType", TYPES);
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
        let shard = request.shard_id.unwrap_or_default();
        let stream = Stream::find(ctx, call, &arn).await?;
        let missing = || shard_not_found(&arn, &shard);
        let group = stream.group_of(&shard).ok_or_else(missing)?;
        let partition = stream.shard(ctx, call, group).await?.ok_or_else(missing)?.partition;
        let given = request.sequence_number.as_deref();
        let kind = request.shard_iterator_type.unwrap_or_default();
        let span = stream.span(ctx, call, &partition).await?;
        let (first, last, dropped) = span.map_or((0, 0, 0), |span| (span.after, span.end, span.dropped));
        let after = match (&*kind, given) {
            ("TRIM_HORIZON", None) => first,
            ("LATEST", None) => last,
            ("TRIM_HORIZON" | "LATEST", Some(_)) => {
                return Err(invalid(format!("SequenceNumber can't be specified with ShardIteratorType {kind}")));
            }
            (_, None) => {
                return Err(invalid(format!("SequenceNumber must be specified with ShardIteratorType {kind}")));
            }
            (_, Some(given)) => {
                // DescribeStream reports a starting number for a shard without records too, such as a new child.
                let is_closed = span.is_some_and(|span| span.is_closed);
                let last = if kind == "AT_SEQUENCE_NUMBER" || is_closed { last.max(first + 1) } else { last };
                let at = position_of(given).filter(|at| (first + 1..=last).contains(at));
                let at = at.ok_or_else(|| {
                    invalid("Invalid SequenceNumber: it doesn't belong to the shard, or comes after its last record")
                })?;
                let after = if kind == "AT_SEQUENCE_NUMBER" { at - 1 } else { at };
                if after < dropped {
                    return Err(trimmed());
                }
                after
            }
        };
        let iterator = ShardIterator { shard, after, issued_unix_ms: call.clock.unix_ms() };
        Ok(json!({"ShardIterator": iterator.text(&arn)?}))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn an_iterator_reads_back_and_expires() {
        let iterator = ShardIterator { shard: "shardId-1".to_owned(), after: 7, issued_unix_ms: 1_000 };
        let text = iterator.text("arn:aws:x").unwrap();
        assert!(!iterator.is_expired(1_000 + ITERATOR_TTL_MS) && iterator.is_expired(1_001 + ITERATOR_TTL_MS));
        assert_eq!(ShardIterator::read(&text), Some(("arn:aws:x", iterator)));
    }

    proptest! {
        #[test]
        fn any_text_is_an_iterator_or_none(text in "[a-z|1=]{0,40}") {
            let _ = ShardIterator::read(&text);
            let _ = ShardIterator::read(&format!("arn|1|{text}"));
        }
    }
}
