//! Scheduled actions. The planner runs them.

use super::groups::check_name;
use crate::context::{given, limit_exceeded};
use crate::prelude::*;
use crate::recurrence::Recurrence;

const ACTIONS_MAX: usize = 125;
/// A start time that is at most this old still counts as now.
const LATE_S_MAX: i64 = 60;

pub const OPERATIONS: Operations = &[
    resource_entry::<PutScheduledUpdateGroupAction>(),
    resource_entry::<BatchPutScheduledUpdateGroupAction>(),
    resource_entry::<DeleteScheduledAction>(),
    resource_entry::<BatchDeleteScheduledAction>(),
    resource_entry::<DescribeScheduledActions>(),
];

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct ActionRequest {
    auto_scaling_group_name: String,
    scheduled_action_name: String,
    time: Option<f64>,
    start_time: Option<f64>,
    end_time: Option<f64>,
    recurrence: Option<String>,
    time_zone: Option<String>,
    min_size: Option<i64>,
    max_size: Option<i64>,
    desired_capacity: Option<i64>,
}

impl ActionRequest {
    /// As at AWS, a recurring action also runs at its start time.
    fn first_time(&self, start: Option<i64>, end: Option<i64>, now_s: i64) -> Result<i64, AwsError> {
        let recurrence = given(&self.recurrence).map(|text| Recurrence::parse(text, given(&self.time_zone)));
        let first = match (start, recurrence.transpose().map_err(invalid)?) {
            (Some(start), Some(_)) if start > now_s => Some(start),
            (_, Some(recurrence)) => recurrence.next_after(now_s),
            (Some(start), None) if start >= now_s - LATE_S_MAX => Some(start),
            (Some(_), None) => return Err(invalid("Given start time is in the past")),
            (None, None) => {
                return Err(invalid("Scheduled start time must be specified for non-recurrent future actions"));
            }
        };
        first
            .filter(|first| end.is_none_or(|end| *first <= end))
            .ok_or_else(|| invalid("The scheduled action would never run."))
    }

    /// Replaces an action of the same name. A failure leaves the group unchanged.
    fn put_into(&self, group: &mut Group, now: i64) -> Result<(), AwsError> {
        let (name, min, max, desired) =
            (&self.scheduled_action_name, self.min_size, self.max_size, self.desired_capacity);
        check_name("ScheduledActionName", name)?;
        let sizes: Vec<i64> = [min, desired, max].into_iter().flatten().collect();
        if sizes.first().is_none_or(|least| *least < 0) || !sizes.is_sorted() || desired.or(min) > Some(CAPACITY_MAX) {
            return Err(invalid(
                "A scheduled action needs a MinSize, DesiredCapacity or MaxSize, in that order of size.",
            ));
        }
        let unix_s = |time: Option<f64>| time.map(|time| time.clamp(0.0, 7e9) as i64);
        let (start_unix_s, end_unix_s) = (unix_s(self.start_time.or(self.time)), unix_s(self.end_time));
        let next_unix_s = self.first_time(start_unix_s, end_unix_s, now / 1_000)?;
        let others = group.scheduled_actions.iter().filter(|action| action.name != *name);
        if others.count() >= ACTIONS_MAX {
            return Err(limit_exceeded("scheduled actions for each Auto Scaling group", ACTIONS_MAX));
        }
        let id = remove(group, name).map_or_else(|_| group.next_id(), |action| action.id);
        let (recurrence, time_zone) = (given(&self.recurrence).map(str::to_owned), self.time_zone.clone());
        let name = name.clone();
        let action = ScheduledAction {
            name,
            id,
            recurrence,
            time_zone,
            start_unix_s,
            end_unix_s,
            min,
            max,
            desired,
            next_unix_s,
        };
        group.scheduled_actions.push(action);
        Ok(())
    }
}

fn remove(group: &mut Group, name: &str) -> Result<ScheduledAction, AwsError> {
    let index = group.scheduled_actions.iter().position(|action| action.name == name);
    let index =
        index.ok_or_else(|| invalid(format!("Scheduled Update Group Action name not found - {name} not found")))?;
    Ok(group.scheduled_actions.remove(index))
}

fn failure<T>(name: &str, result: Result<T, AwsError>) -> Option<Value> {
    result
        .err()
        .map(|error| json!({"ScheduledActionName": name, "ErrorCode": error.code, "ErrorMessage": error.message}))
}

struct PutScheduledUpdateGroupAction;

impl ResourceOperation for PutScheduledUpdateGroupAction {
    group_operation!(PutScheduledUpdateGroupAction, ActionRequest);
    const CONDITION_KEYS: &'static [&'static str] = &["autoscaling:MaxSize", "autoscaling:MinSize"];

    fn conditions(request: &ActionRequest, keys: &mut ConditionKeys) {
        for (key, size) in [("autoscaling:MaxSize", request.max_size), ("autoscaling:MinSize", request.min_size)] {
            size.into_iter().for_each(|size| keys.set(key, size.to_string().as_str()));
        }
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ActionRequest) -> Result<Value, AwsError> {
        ctx.change(call, &request.auto_scaling_group_name, &|group, now| {
            request.put_into(group, now).map(|()| json!({}))
        })
        .await
    }
}

struct DeleteScheduledAction;

impl ResourceOperation for DeleteScheduledAction {
    group_operation!(DeleteScheduledAction, ActionRequest);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ActionRequest) -> Result<Value, AwsError> {
        let (group_name, name) = (&request.auto_scaling_group_name, &request.scheduled_action_name);
        ctx.change_even_if_deleting(call, group_name, &|group, _| remove(group, name).map(|_| json!({}))).await
    }
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct BatchRequest {
    auto_scaling_group_name: String,
    scheduled_update_group_actions: Vec<ActionRequest>,
    scheduled_action_names: Vec<String>,
}

struct BatchPutScheduledUpdateGroupAction;

impl ResourceOperation for BatchPutScheduledUpdateGroupAction {
    group_operation!(BatchPutScheduledUpdateGroupAction, BatchRequest);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: BatchRequest) -> Result<Value, AwsError> {
        if request.scheduled_update_group_actions.len() > ACTIONS_MAX {
            return Err(limit_exceeded("scheduled actions for each Auto Scaling group", ACTIONS_MAX));
        }
        ctx.change(call, &request.auto_scaling_group_name, &|group, now| {
            let actions = request.scheduled_update_group_actions.iter();
            let failures =
                actions.filter_map(|action| failure(&action.scheduled_action_name, action.put_into(group, now)));
            Ok(json!({"FailedScheduledUpdateGroupActions": failures.collect::<Value>()}))
        })
        .await
    }
}

struct BatchDeleteScheduledAction;

impl ResourceOperation for BatchDeleteScheduledAction {
    group_operation!(BatchDeleteScheduledAction, BatchRequest);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: BatchRequest) -> Result<Value, AwsError> {
        ctx.change_even_if_deleting(call, &request.auto_scaling_group_name, &|group, _| {
            let failures = request.scheduled_action_names.iter().filter_map(|name| failure(name, remove(group, name)));
            Ok(json!({"FailedScheduledActions": failures.collect::<Value>()}))
        })
        .await
    }
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct DescribeRequest {
    auto_scaling_group_name: Option<String>,
    scheduled_action_names: Vec<String>,
    start_time: Option<f64>,
    end_time: Option<f64>,
    next_token: Option<String>,
    max_records: Option<usize>,
}

struct DescribeScheduledActions;

impl ResourceOperation for DescribeScheduledActions {
    operation!(DescribeScheduledActions, DescribeRequest, Access::List);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let (names, mut all) = (&request.scheduled_action_names, Vec::new());
        let period = request.start_time.unwrap_or(f64::MIN)..=request.end_time.unwrap_or(f64::MAX);
        let is_listed = |action: &&ScheduledAction| match names.is_empty() {
            true => period.contains(&(action.next_unix_s as f64)),
            false => names.contains(&action.name),
        };
        for group in ctx.named_or_all(call, given(&request.auto_scaling_group_name)).await? {
            for action in group.scheduled_actions.iter().filter(is_listed) {
                let start_unix_s = action.start_unix_s.unwrap_or(action.next_unix_s);
                let arn = group.arn_of_part(
                    "scheduledUpdateGroupAction",
                    &action.id,
                    &format!("scheduledActionName/{}", action.name),
                );
                let description = json!({
                    "AutoScalingGroupName": group.name,
                    "ScheduledActionName": action.name,
                    "ScheduledActionARN": arn,
                    "Time": start_unix_s,
                    "StartTime": start_unix_s,
                    "EndTime": action.end_unix_s,
                    "Recurrence": action.recurrence,
                    "TimeZone": action.time_zone,
                    "MinSize": action.min,
                    "MaxSize": action.max,
                    "DesiredCapacity": action.desired,
                });
                all.push((format!("{}:{}", group.name, action.name), description));
            }
        }
        PageRequest(request.next_token, request.max_records).respond("ScheduledUpdateGroupActions", all)
    }
}
