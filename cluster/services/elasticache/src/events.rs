//! DescribeEvents, and writing events.

use crate::prelude::*;
use breakwater_resources::{EventRecord, Period, event, seconds};
use breakwater_types::Scope;

/// Returns the write of an event about a group or a cluster.
pub fn cache_event(
    ctx: &Context,
    (scope, kind, name): (&Scope, ResourceKind, &str),
    message: &str,
) -> Result<Op, AwsError> {
    let source_type = if kind == GROUP { "replication-group" } else { "cache-cluster" };
    event(API.name, scope, ctx.clock.unix_ms(), name, (source_type, message.to_owned()))
}

/// Parses the key of a group or a cluster.
pub fn owner_of(key: &[u8]) -> Option<(Scope, ResourceKind, &str)> {
    let mut parts = std::str::from_utf8(key).ok()?.splitn(6, '/').skip(1);
    let scope = Scope::new(parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
    let kind = if parts.nth(1)? == GROUP.word { GROUP } else { CLUSTER };
    Some((scope, kind, parts.next()?))
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeRequest {
    source_identifier: Option<String>,
    source_type: Option<String>,
    #[serde(flatten)]
    period: Period,
    max_records: Option<usize>,
    marker: Option<String>,
}

pub struct DescribeEvents;

impl ResourceOperation for DescribeEvents {
    operation!(DescribeEvents, DescribeRequest, Access::List, CLUSTER);

    fn name(request: &DescribeRequest) -> &str {
        request.source_identifier.as_deref().unwrap_or("*")
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let matches = |event: &EventRecord| {
            request.source_type.as_ref().is_none_or(|requested| *requested == event.category)
                && request.source_identifier.as_ref().is_none_or(|requested| canonical_name(requested) == event.source)
        };
        let paging = (request.marker.as_deref(), request.max_records);
        let page = ctx.store().events((call, &API), (&request.period, ctx.clock.unix_ms()), paging, matches).await?;
        Ok(API.page_response("Events", page, |event| {
            json!({
                "SourceIdentifier": event.source,
                "SourceType": event.category,
                "Message": event.message,
                "Date": seconds(event.at_unix_ms),
            })
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_owner_is_parsed_from_its_key() {
        let scope = Scope::new("111122223333".parse().unwrap(), "us-east-1".parse().unwrap());
        for kind in [GROUP, CLUSTER] {
            let key = kind.key(&scope, "pages");
            let (_, parsed_kind, name) = owner_of(&key).unwrap();
            assert_eq!((parsed_kind, name), (kind, "pages"));
        }
        assert!(owner_of(b"aws/x").is_none());
    }
}
