//! DescribeScalingActivities.

use crate::context::given;
use crate::prelude::*;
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
        let mut activities = ctx.store().all::<Activity>(call, prefix.as_bytes()).await?;
        activities.retain(|activity| {
            (request.include_deleted_groups || existing.contains(&activity.group_id))
                && name.is_none_or(|name| name == activity.group_name)
                && (ids.is_empty() || ids.contains(&activity.id))
        });
        let describe = |activity: Activity| {
            let mut description = activity.describe(&call.scope);
            if !existing.contains(&activity.group_id) {
                description["AutoScalingGroupState"] = "Deleted".into();
            }
            // The newest comes first.
            let (age, position) = (i64::MAX - activity.started_unix_ms.max(0), u64::MAX - activity.number);
            (format!("{age:016x}{position:016x}{}", activity.group_id), description)
        };
        PageRequest(request.next_token, request.max_records).respond("Activities", activities.into_iter().map(describe))
    }
}
