//! PutScheduledAction, DescribeScheduledActions, DeleteScheduledAction.

use crate::capacity::check_permissions;
use crate::context::{API, ListFilter};
use crate::prelude::*;
use crate::record::{SCHEDULED_ACTION, ScheduledAction};
use breakwater_schedules::{Form, Schedule};
use breakwater_types::formats;
use uuid::Uuid;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CapacityRange {
    min_capacity: Option<i64>,
    max_capacity: Option<i64>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PutRequest {
    #[serde(flatten)]
    target: TargetName,
    scheduled_action_name: String,
    schedule: Option<String>,
    timezone: Option<String>,
    start_time: Option<f64>,
    end_time: Option<f64>,
    scalable_target_action: Option<CapacityRange>,
}

fn validate_schedule(ctx: &Context, action: &mut ScheduledAction) -> Result<(), AwsError> {
    let schedule = Schedule::parse(&action.schedule).ok();
    let schedule = schedule.filter(|schedule| schedule.form() != Form::Cron { has_seconds: true });
    let schedule = schedule
        .ok_or_else(|| invalid("Schedule must be at(yyyy-mm-ddThh:mm:ss), rate(value unit) or cron(fields)."))?;
    let Some(zone) = action.timezone.as_deref() else { return Ok(()) };
    schedule.in_zone(zone).map_err(|e| invalid(e.to_string()))?;
    // An earlier release would drop the time zone from the record.
    if ctx.formats.active() < formats::RECOVERY {
        if !["UTC", "Etc/UTC", "GMT"].contains(&zone) {
            return Err(AwsError::unavailable("time zones are available once all nodes have been upgraded"));
        }
        action.timezone = None;
    }
    Ok(())
}

pub struct PutScheduledAction;

impl ResourceOperation for PutScheduledAction {
    operation!(PutScheduledAction, PutRequest, Access::Write, TARGET);
    const CONDITION_KEYS: &'static [&'static str] = CONDITION_KEYS;

    fn name(request: &PutRequest) -> &str {
        &request.target.name
    }

    fn conditions(request: &PutRequest, keys: &mut ConditionKeys) {
        request.target.set_conditions(keys);
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: PutRequest) -> Result<Value, AwsError> {
        let (resource, name) = (&request.target.resource, &request.scheduled_action_name);
        ctx.target(call, &request.target).await?;
        check_permissions(&ctx.as_caller(call, resource), resource).await?;
        ctx.commit(call, || async {
            let target = ctx.target(call, &request.target).await?;
            let (key, now) = (SCHEDULED_ACTION.key(&call.scope, &resource.record_name(name)), ctx.clock.unix_ms());
            let (compare, mut action) = match ctx.store().find::<ScheduledAction>(call, key.clone()).await? {
                Some(stored) => (stored.unchanged(), stored.record),
                None => {
                    let action = ScheduledAction {
                        scope: (*call.scope).clone(),
                        resource: resource.clone(),
                        name: name.clone(),
                        id: Uuid::new_v4().to_string(),
                        schedule: request.schedule.clone().ok_or_else(|| invalid("Schedule is required."))?,
                        start_unix_s: None,
                        end_unix_s: None,
                        min: None,
                        max: None,
                        created_unix_ms: now,
                        checked_minute: now.div_euclid(60_000),
                        timezone: None,
                    };
                    (Compare::Absent(key.clone()), action)
                }
            };
            action.schedule = request.schedule.clone().unwrap_or(action.schedule);
            action.timezone = request.timezone.clone().or(action.timezone);
            validate_schedule(ctx, &mut action)?;
            action.start_unix_s = request.start_time.map(|time| time as i64).or(action.start_unix_s);
            action.end_unix_s = request.end_time.map(|time| time as i64).or(action.end_unix_s);
            if let Some(range) = &request.scalable_target_action {
                (action.min, action.max) = (range.min_capacity, range.max_capacity);
            }
            if action.min.is_none() && action.max.is_none() {
                return Err(invalid("A scheduled action needs a MinCapacity or a MaxCapacity."));
            }
            Ok(Change {
                compares: vec![target.unchanged(), compare],
                ops: vec![put(key, &action)?],
                response: json!({}),
            })
        })
        .await
    }
}

fn describe(action: ScheduledAction) -> Value {
    let ScalableResource { service_namespace, resource_id, .. } = &action.resource;
    let path = format!(
        "scheduledAction:{}:resource/{service_namespace}/{resource_id}:scheduledActionName/{}",
        action.id, action.name
    );
    let mut description = json!(action.resource);
    description["ScheduledActionARN"] = action.scope.arn("autoscaling", &path).into();
    description["ScheduledActionName"] = action.name.into();
    description["Schedule"] = action.schedule.into();
    description["Timezone"] = action.timezone.as_deref().unwrap_or("UTC").into();
    description["StartTime"] = json!(action.start_unix_s);
    description["EndTime"] = json!(action.end_unix_s);
    description["ScalableTargetAction"] = json!({"MinCapacity": action.min, "MaxCapacity": action.max});
    description["CreationTime"] = seconds(action.created_unix_ms);
    description
}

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

pub struct DescribeScheduledActions;

impl ResourceOperation for DescribeScheduledActions {
    operation!(DescribeScheduledActions, DescribeRequest, Access::Read);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let filter = ListFilter {
            service_namespace: &request.service_namespace,
            resource_id: request.resource_id.as_deref(),
            scalable_dimension: request.scalable_dimension.as_deref(),
            max_results: request.max_results,
            next_token: request.next_token.as_deref(),
        };
        let names = &request.scheduled_action_names;
        let accepts = |action: &ScheduledAction| {
            filter.matches(&action.resource) && (names.is_empty() || names.contains(&action.name))
        };
        Ok(API.page_response("ScheduledActions", ctx.list(call, &filter, accepts).await?, describe))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeleteRequest {
    #[serde(flatten)]
    target: TargetName,
    scheduled_action_name: String,
}

pub struct DeleteScheduledAction;

impl ResourceOperation for DeleteScheduledAction {
    operation!(DeleteScheduledAction, DeleteRequest, Access::Write, TARGET);
    const CONDITION_KEYS: &'static [&'static str] = CONDITION_KEYS;

    fn name(request: &DeleteRequest) -> &str {
        &request.target.name
    }

    fn conditions(request: &DeleteRequest, keys: &mut ConditionKeys) {
        request.target.set_conditions(keys);
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DeleteRequest) -> Result<Value, AwsError> {
        let resource = &request.target.resource;
        ctx.commit(call, || async {
            let stored =
                ctx.find::<ScheduledAction>(call, &resource.record_name(&request.scheduled_action_name)).await?;
            let stored = stored.ok_or_else(|| not_found("scheduled action", resource))?;
            Ok(Change { compares: vec![stored.unchanged()], ops: vec![stored.delete()], response: json!({}) })
        })
        .await
    }
}
