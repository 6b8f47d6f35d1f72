//! RegisterScalableTarget, DescribeScalableTargets, DeregisterScalableTarget, DescribeScalingActivities.

use crate::capacity;
use crate::context::listed;
use crate::prelude::*;
use crate::record::{Activity, Kind, Policy, Scheduled, Suspended, key, prefix};
use uuid::Uuid;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct RegisterRequest {
    service_namespace: String,
    resource_id: String,
    scalable_dimension: String,
    min_capacity: Option<i64>,
    max_capacity: Option<i64>,
    suspended_state: Option<Suspended>,
    #[serde(default)]
    tags: BTreeMap<String, String>,
}

async fn register(ctx: &Arc<Context>, call: &Call, request: RegisterRequest) -> Result<Value, AwsError> {
    let place = Place {
        service_namespace: request.service_namespace,
        resource_id: request.resource_id,
        scalable_dimension: request.scalable_dimension,
    };
    capacity::of(ctx, &call.scope, &place).await?;
    ctx.commit(call, || async {
        let at = key(&Kind::Target, &call.scope, &place, "");
        let found = ctx.store().find::<Target>(call, at.clone()).await?;
        let (compare, mut target) = match found {
            Some(found) => (found.unchanged(), found.record),
            None => {
                let (Some(min), Some(max)) = (request.min_capacity, request.max_capacity) else {
                    return Err(invalid("MinCapacity and MaxCapacity are required for a new scalable target."));
                };
                let target = Target {
                    scope: (*call.scope).clone(),
                    place: place.clone(),
                    id: Uuid::new_v4().simple().to_string(),
                    min,
                    max,
                    suspended: Suspended::default(),
                    tags: request.tags.clone(),
                    created_unix_ms: ctx.clock.unix_ms(),
                };
                (Compare::Absent(at.clone()), target)
            }
        };
        target.min = request.min_capacity.unwrap_or(target.min);
        target.max = request.max_capacity.unwrap_or(target.max);
        target.suspended = request.suspended_state.unwrap_or(target.suspended);
        if target.min < 0 || target.min > target.max {
            return Err(invalid("Maximum capacity cannot be less than minimum capacity"));
        }
        let response = json!({"ScalableTargetARN": target.arn()});
        Ok(Change { compares: vec![compare], ops: vec![put(at, &target)?], response })
    })
    .await
}

operation!(RegisterScalableTarget, RegisterRequest, Access::Write, register);

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeRequest {
    service_namespace: String,
    #[serde(default)]
    resource_ids: Vec<String>,
    resource_id: Option<String>,
    scalable_dimension: Option<String>,
    max_results: Option<usize>,
    next_token: Option<String>,
}

impl DescribeRequest {
    fn accepts(&self, place: &Place) -> bool {
        self.service_namespace == place.service_namespace
            && (self.resource_ids.is_empty() || self.resource_ids.contains(&place.resource_id))
            && self.resource_id.as_ref().is_none_or(|id| *id == place.resource_id)
            && self.scalable_dimension.as_ref().is_none_or(|dimension| *dimension == place.scalable_dimension)
    }
}

async fn describe(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
    let all: Vec<Target> = ctx.store().all(call, &prefix(&Kind::Target, &call.scope)).await?;
    let shown = |target: Target| {
        let mut shown = target.place.shown();
        shown["MinCapacity"] = target.min.into();
        shown["MaxCapacity"] = target.max.into();
        shown["RoleARN"] = capacity::role(&target.scope, &target.place).into();
        shown["CreationTime"] = seconds(target.created_unix_ms);
        shown["SuspendedState"] = json!(target.suspended);
        shown["ScalableTargetARN"] = target.arn().into();
        (target.place.text(), shown)
    };
    let all = all.into_iter().filter(|target| request.accepts(&target.place)).map(shown).collect();
    listed("ScalableTargets", all, request.next_token.as_deref(), request.max_results)
}

operation!(DescribeScalableTargets, DescribeRequest, Access::Read, describe);

/// With its policies, their alarms, and its schedules.
async fn deregister(ctx: &Arc<Context>, call: &Call, place: Place) -> Result<Value, AwsError> {
    let mut alarms = Vec::new();
    let policies: Vec<Policy> = ctx.store().all(call, &prefix(&Kind::Policy, &call.scope)).await?;
    for policy in policies.iter().filter(|policy| policy.place == place) {
        alarms.extend(policy.alarms.clone());
    }
    let response = ctx
        .commit(call, || async {
            let found = ctx.store().find::<Target>(call, key(&Kind::Target, &call.scope, &place, "")).await?;
            let found = found.ok_or_else(|| no_object("scalable target", &place))?;
            let mut change =
                Change { compares: vec![found.unchanged()], ops: vec![found.delete()], response: json!({}) };
            let policies: Vec<Policy> = ctx.store().all(call, &prefix(&Kind::Policy, &call.scope)).await?;
            let scheduled: Vec<Scheduled> = ctx.store().all(call, &prefix(&Kind::Scheduled, &call.scope)).await?;
            let of_policies = policies.iter().filter(|one| one.place == place).map(Policy::key);
            let of_schedules = scheduled.iter().filter(|one| one.place == place);
            let of_schedules = of_schedules.map(|one| key(&Kind::Scheduled, &one.scope, &one.place, &one.name));
            change.ops.extend(of_policies.chain(of_schedules).map(|key| breakwater_meta::Op::Delete { key }));
            Ok(change)
        })
        .await?;
    crate::alarms::delete(ctx, &call.scope, &alarms).await;
    Ok(response)
}

operation!(DeregisterScalableTarget, Place, Access::Write, deregister);

async fn activities(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
    let all: Vec<Activity> = ctx.store().all(call, &prefix(&Kind::Activity, &call.scope)).await?;
    let shown = |activity: Activity| {
        let mut shown = activity.place.shown();
        shown["ActivityId"] = activity.id.as_str().into();
        shown["Description"] = activity.description.into();
        shown["Cause"] = activity.cause.into();
        shown["StartTime"] = seconds(activity.unix_ms);
        shown["EndTime"] = seconds(activity.unix_ms);
        let (status, message) = match activity.error {
            None => ("Successful", "Successfully changed the capacity.".to_owned()),
            Some(why) => ("Failed", why),
        };
        shown["StatusCode"] = status.into();
        shown["StatusMessage"] = message.into();
        // The newest first.
        (format!("{:020}{}", i64::MAX - activity.unix_ms, activity.id), shown)
    };
    let all = all.into_iter().filter(|activity| request.accepts(&activity.place)).map(shown).collect();
    listed("ScalingActivities", all, request.next_token.as_deref(), request.max_results)
}

operation!(DescribeScalingActivities, DescribeRequest, Access::Read, activities);
