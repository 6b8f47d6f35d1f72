//! Tags of alarms and dashboards.

use crate::alarms::record::{ALARM, Alarm};
use crate::dashboards::{DASHBOARD, Dashboard};
use crate::prelude::*;
use breakwater_resources::name_in;

/// Only the tagging operations take ARNs. Elsewhere a name is literal, because an alarm's name may look like an ARN.
const fn by_arn(kind: ResourceKind) -> ResourceKind {
    ResourceKind { canonical_name: |arn| name_in(arn).to_owned(), not_found, ..kind }
}

pub const ALARM_BY_ARN: ResourceKind = by_arn(ALARM);
pub const DASHBOARD_BY_ARN: ResourceKind = by_arn(DASHBOARD);

pub fn not_found(arn: &str) -> AwsError {
    AwsError::new("ResourceNotFoundException", 404, format!("{arn} does not exist"))
}

#[derive(Deserialize)]
pub struct ListRequest {
    #[serde(rename = "ResourceARN")]
    resource_arn: String,
}

/// Unlike the kit's operation, it succeeds for a resource that doesn't exist.
pub struct ListTagsForResource;

impl ResourceOperation for ListTagsForResource {
    operation!(ListTagsForResource, ListRequest, Access::Read, ALARM_BY_ARN);

    fn resources(request: &ListRequest) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        Ok(Context::kind_of(&request.resource_arn)
            .map(|kind| (kind, request.resource_arn.as_str()))
            .into_iter()
            .collect())
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ListRequest) -> Result<Value, AwsError> {
        let Ok(kind) = Context::kind_of(&request.resource_arn) else { return Ok(json!({"Tags": []})) };
        let key = ctx.locate(call, kind, &request.resource_arn).await?.key;
        let tags = match kind == DASHBOARD {
            true => ctx.store().find::<Dashboard>(call, key).await?.map(|stored| stored.record.tags),
            false => ctx.store().find::<Alarm>(call, key).await?.map(|stored| stored.record.tags),
        };
        Ok(json!({"Tags": API.describe_tags(&tags.unwrap_or_default())}))
    }
}
