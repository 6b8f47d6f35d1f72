//! DescribeEvents, and writing events.

use crate::prelude::*;
use breakwater_resources::{EventRecord, Period, event, seconds};
use breakwater_types::Scope;

/// Returns the write of an event. All events are about clusters.
pub fn cluster_event(ctx: &Context, scope: &Scope, cluster: &str, message: String) -> Result<Op, AwsError> {
    event(API.name, scope, ctx.clock.unix_ms(), cluster, ("CLUSTER", message))
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeRequest {
    source_name: Option<String>,
    source_type: Option<String>,
    #[serde(flatten)]
    period: Period,
    max_results: Option<usize>,
    next_token: Option<String>,
}

pub struct DescribeEvents;

impl ResourceOperation for DescribeEvents {
    operation!(DescribeEvents, DescribeRequest, Access::List);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let matches = |event: &EventRecord| {
            request.source_type.as_ref().is_none_or(|requested| *requested == event.category)
                && request.source_name.as_ref().is_none_or(|requested| requested.to_lowercase() == event.source)
        };
        let paging = (request.next_token.as_deref(), request.max_results);
        let page = ctx.store().events((call, &API), (&request.period, ctx.clock.unix_ms()), paging, matches).await?;
        Ok(API.page_response("Events", page, |EventRecord { at_unix_ms, source, category, message }| {
            json!({"SourceName": source, "SourceType": category, "Message": message, "Date": seconds(at_unix_ms)})
        }))
    }
}
