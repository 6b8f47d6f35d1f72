//! DescribeScalingActivities.

use crate::context::{API, ListFilter};
use crate::prelude::*;
use crate::record::{ACTIVITY, Activity};
use breakwater_resources::SortedQuery;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Request {
    service_namespace: String,
    resource_id: Option<String>,
    scalable_dimension: Option<String>,
    max_results: Option<usize>,
    next_token: Option<String>,
}

fn describe(activity: Activity) -> Value {
    let mut description = json!(activity.resource);
    description["ActivityId"] = activity.id.into();
    description["Description"] = activity.description.into();
    description["Cause"] = activity.cause.into();
    description["StartTime"] = seconds(activity.unix_ms);
    description["EndTime"] = seconds(activity.unix_ms);
    description["StatusCode"] = if activity.error.is_some() { "Failed" } else { "Successful" }.into();
    description["StatusMessage"] = activity.error.as_deref().unwrap_or("Successfully changed the capacity.").into();
    description
}

pub struct DescribeScalingActivities;

impl ResourceOperation for DescribeScalingActivities {
    operation!(DescribeScalingActivities, Request, Access::Read);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
        let filter = ListFilter {
            service_namespace: &request.service_namespace,
            resource_id: request.resource_id.as_deref(),
            scalable_dimension: request.scalable_dimension.as_deref(),
            max_results: request.max_results,
            next_token: request.next_token.as_deref(),
        };
        let prefixes = &[&ACTIVITY.key(&call.scope, &filter.name_prefix())[..]];
        let query = SortedQuery { prefixes, token: filter.next_token, limit: filter.page_size(), is_descending: false };
        let newest_first = |activity: &Activity, _: &[u8]| {
            filter.matches(&activity.resource).then(|| format!("{:020}{}", i64::MAX - activity.unix_ms, activity.id))
        };
        let page = ctx.listings.page(ctx.store(), call, query, newest_first).await?;
        Ok(API.page_response("ScalingActivities", page.ok_or_else(|| API.invalid_token())?, describe))
    }
}
