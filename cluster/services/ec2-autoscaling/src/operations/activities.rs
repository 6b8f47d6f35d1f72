//! DescribeScalingActivities.

use crate::context::given;
use crate::prelude::*;
use breakwater_resources::SortedQuery;
use std::collections::BTreeSet;

pub const OPERATIONS: Operations = &[resource_entry::<DescribeScalingActivities>().refuses(&["Filters"], API.invalid)];

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct DescribeRequest {
    activity_ids: BTreeSet<String>,
    auto_scaling_group_name: Option<String>,
    include_deleted_groups: bool,
    next_token: Option<String>,
    max_records: Option<usize>,
}

struct DescribeScalingActivities;

impl ResourceOperation for DescribeScalingActivities {
    operation!(DescribeScalingActivities, DescribeRequest, Access::List);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let (name, ids) = (given(&request.auto_scaling_group_name), &request.activity_ids);
        let of_one_group = name.filter(|_| !request.include_deleted_groups);
        let groups = ctx.named_or_all(call, of_one_group).await?;
        let prefix = match groups.first().filter(|_| of_one_group.is_some()) {
            Some(group) => group.activity_prefix(),
            None => format!("{}/{ACTIVITIES}", call.scope.key_prefix()),
        };
        let existing: BTreeSet<String> = groups.iter().map(Group::id).collect();
        let newest_first = |activity: &Activity, _: &[u8]| {
            let is_requested = (request.include_deleted_groups || existing.contains(&activity.group_id))
                && name.is_none_or(|name| name == activity.group_name)
                && (ids.is_empty() || ids.contains(&activity.id));
            let age = i64::MAX - activity.started_unix_ms.max(0);
            is_requested.then(|| format!("{age:016x}{:016x}{}", u64::MAX - activity.number, activity.group_id))
        };
        let limit = API.page_size(request.max_records)?;
        let token = given(&request.next_token);
        let query = SortedQuery { prefixes: &[prefix.as_bytes()], token, limit, is_descending: false };
        let page = ctx.listings.page(ctx.store(), call, query, newest_first).await?;
        Ok(API.page_response("Activities", page.ok_or_else(|| API.invalid_token())?, |activity| {
            let mut description = activity.describe(&call.scope);
            if !existing.contains(&activity.group_id) {
                description["AutoScalingGroupState"] = "Deleted".into();
            }
            description
        }))
    }
}
