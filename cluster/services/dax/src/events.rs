//! What has happened to clusters, for DescribeEvents.

use crate::prelude::*;
use breakwater_resources::{EventRecord, Period, event, seconds};

/// All events are those of clusters.
pub const SOURCE: &str = "CLUSTER";

/// To write with a change of a cluster.
pub fn told(ctx: &Context, call: &Call, cluster: &str, what: impl Into<String>) -> Result<Op, AwsError> {
    event("dax", &call.scope, ctx.clock.unix_ms(), cluster, (SOURCE, what.into()))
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

impl Operation for DescribeEvents {
    on_anything!(DescribeEvents, DescribeRequest, Access::List);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let mut all = ctx.store().events(call, "dax", &request.period, ctx.clock.unix_ms()).await?;
        all.retain(|(_, event)| {
            request.source_type.as_ref().is_none_or(|wished| *wished == event.category)
                && request.source_name.as_ref().is_none_or(|wished| wished.to_lowercase() == event.source)
        });
        let shown = |EventRecord { at_unix_ms, source, category, message }| json!({"SourceName": source, "SourceType": category, "Message": message, "Date": seconds(at_unix_ms)});
        let shown = all.into_iter().map(|(at, event)| (at, shown(event))).collect();
        page("Events", shown, request.max_results, request.next_token.as_deref())
    }
}
