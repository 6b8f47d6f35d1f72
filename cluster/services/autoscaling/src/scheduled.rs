//! PutScheduledAction, DescribeScheduledActions, DeleteScheduledAction.

use crate::context::listed;
use crate::prelude::*;
use crate::record::{Kind, Scheduled, key, prefix};
use crate::schedule::Schedule;
use uuid::Uuid;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Action {
    min_capacity: Option<i64>,
    max_capacity: Option<i64>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PutRequest {
    service_namespace: String,
    scheduled_action_name: String,
    resource_id: String,
    scalable_dimension: String,
    schedule: Option<String>,
    timezone: Option<String>,
    start_time: Option<f64>,
    end_time: Option<f64>,
    scalable_target_action: Option<Action>,
}

async fn put_action(ctx: &Arc<Context>, call: &Call, request: PutRequest) -> Result<Value, AwsError> {
    let place = Place {
        service_namespace: request.service_namespace,
        resource_id: request.resource_id,
        scalable_dimension: request.scalable_dimension,
    };
    if request.timezone.as_deref().is_some_and(|zone| !["UTC", "Etc/UTC", "GMT"].contains(&zone)) {
        return Err(invalid("Schedules of this region are in UTC."));
    }
    if request.schedule.as_deref().is_some_and(|schedule| Schedule::parse(schedule).is_none()) {
        return Err(invalid("Schedule must be at(yyyy-mm-ddThh:mm:ss), rate(value unit) or cron(fields)."));
    }
    let name = &request.scheduled_action_name;
    ctx.commit(call, || async {
        let target = ctx.store().find::<Target>(call, key(&Kind::Target, &call.scope, &place, "")).await?;
        target.ok_or_else(|| no_object("scalable target", &place))?;
        let (at, now) = (key(&Kind::Scheduled, &call.scope, &place, name), ctx.clock.unix_ms());
        let found = ctx.store().find::<Scheduled>(call, at.clone()).await?;
        let (compare, mut action) = match found {
            Some(found) => (found.unchanged(), found.record),
            None => {
                let schedule = request.schedule.clone().ok_or_else(|| invalid("Schedule is required."))?;
                let action = Scheduled {
                    scope: (*call.scope).clone(),
                    place: place.clone(),
                    name: name.clone(),
                    id: Uuid::new_v4().to_string(),
                    schedule,
                    start_unix_s: None,
                    end_unix_s: None,
                    min: None,
                    max: None,
                    created_unix_ms: now,
                    seen_minute: now.div_euclid(60_000),
                };
                (Compare::Absent(at.clone()), action)
            }
        };
        action.schedule = request.schedule.clone().unwrap_or(action.schedule);
        action.start_unix_s = request.start_time.map(|at| at as i64).or(action.start_unix_s);
        action.end_unix_s = request.end_time.map(|at| at as i64).or(action.end_unix_s);
        if let Some(wanted) = &request.scalable_target_action {
            (action.min, action.max) = (wanted.min_capacity, wanted.max_capacity);
        }
        if action.min.is_none() && action.max.is_none() {
            return Err(invalid("A scheduled action needs a MinCapacity or a MaxCapacity."));
        }
        Ok(Change { compares: vec![compare], ops: vec![put(at, &action)?], response: json!({}) })
    })
    .await
}

operation!(PutScheduledAction, PutRequest, Access::Write, put_action);

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeRequest {
    #[serde(default)]
    scheduled_action_names: Vec<String>,
    service_namespace: String,
    resource_id: Option<String>,
    scalable_dimension: Option<String>,
    max_results: Option<usize>,
    next_token: Option<String>,
}

async fn describe(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
    let all: Vec<Scheduled> = ctx.store().all(call, &prefix(&Kind::Scheduled, &call.scope)).await?;
    let fits = |action: &Scheduled| {
        request.service_namespace == action.place.service_namespace
            && (request.scheduled_action_names.is_empty() || request.scheduled_action_names.contains(&action.name))
            && request.resource_id.as_ref().is_none_or(|id| *id == action.place.resource_id)
            && request.scalable_dimension.as_ref().is_none_or(|dimension| *dimension == action.place.scalable_dimension)
    };
    let shown = |action: Scheduled| {
        let Place { service_namespace, resource_id, .. } = &action.place;
        let rest = format!(
            "scheduledAction:{}:resource/{service_namespace}/{resource_id}:scheduledActionName/{}",
            action.id, action.name
        );
        let mut shown = action.place.shown();
        shown["ScheduledActionARN"] = action.scope.arn("autoscaling", &rest).into();
        shown["ScheduledActionName"] = action.name.as_str().into();
        shown["Schedule"] = action.schedule.as_str().into();
        shown["Timezone"] = "UTC".into();
        shown["StartTime"] = json!(action.start_unix_s);
        shown["EndTime"] = json!(action.end_unix_s);
        shown["ScalableTargetAction"] = json!({"MinCapacity": action.min, "MaxCapacity": action.max});
        shown["CreationTime"] = seconds(action.created_unix_ms);
        (format!("{}|{}", action.place.text(), action.name), shown)
    };
    let all = all.into_iter().filter(fits).map(shown).collect();
    listed("ScheduledActions", all, request.next_token.as_deref(), request.max_results)
}

operation!(DescribeScheduledActions, DescribeRequest, Access::Read, describe);

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeleteRequest {
    service_namespace: String,
    scheduled_action_name: String,
    resource_id: String,
    scalable_dimension: String,
}

async fn delete(ctx: &Arc<Context>, call: &Call, request: DeleteRequest) -> Result<Value, AwsError> {
    let place = Place {
        service_namespace: request.service_namespace,
        resource_id: request.resource_id,
        scalable_dimension: request.scalable_dimension,
    };
    ctx.commit(call, || async {
        let at = key(&Kind::Scheduled, &call.scope, &place, &request.scheduled_action_name);
        let found = ctx.store().find::<Scheduled>(call, at).await?;
        let found = found.ok_or_else(|| no_object("scheduled action", &place))?;
        Ok(Change { compares: vec![found.unchanged()], ops: vec![found.delete()], response: json!({}) })
    })
    .await
}

operation!(DeleteScheduledAction, DeleteRequest, Access::Write, delete);
