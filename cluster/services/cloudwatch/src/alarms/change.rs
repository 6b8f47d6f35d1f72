//! DeleteAlarms, EnableAlarmActions, DisableAlarmActions, SetAlarmState.

use super::composite;
use super::history::configured;
use super::record::{ALARMS, Alarm, State, arn, key, prefix};
use super::transition::{New, Stored, transit};
use crate::prelude::*;
use serde::de::IgnoredAny;
use std::collections::BTreeSet;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Names {
    alarm_names: Vec<String>,
}

fn resources(call: &Call, request: &Names) -> Vec<Arn> {
    request.alarm_names.iter().map(|name| Arn::raw(arn(&call.scope, name))).collect()
}

fn not_found(names: &[&str]) -> AwsError {
    AwsError::new("ResourceNotFound", 404, format!("Alarms with the names [{}] don't exist.", names.join(", ")))
}

pub struct DeleteAlarms;

impl Operation for DeleteAlarms {
    about!(DeleteAlarms, Names, Access::Write, "alarm");
    const PLANE: Plane = Plane::Control;

    fn resources(_ctx: &Context, call: &Call, request: &Names) -> Vec<Arn> {
        resources(call, request)
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Names) -> Result<Value, AwsError> {
        let names = &request.alarm_names;
        ctx.commit(call, || async {
            let all: Vec<Alarm> = ctx.store().all(call, &prefix(&call.scope)).await?;
            let doomed: Vec<&Alarm> = all.iter().filter(|alarm| names.contains(&alarm.name)).collect();
            if doomed.iter().filter(|alarm| alarm.is_composite).count() > 1 {
                return Err(AwsError::validation("You can't delete more than one composite alarm at a time."));
            }
            let now = ctx.clock.unix_ms();
            let mut change = Change { compares: vec![], ops: vec![], response: json!({}) };
            let remaining = all.iter().filter(|alarm| !names.contains(&alarm.name));
            let in_use: BTreeSet<String> = remaining.flat_map(composite::children).collect();
            for alarm in doomed {
                if in_use.contains(&alarm.name) {
                    let why = format!("Cannot delete {} as there are composite alarm(s) depending on it.", alarm.name);
                    return Err(AwsError::validation(why));
                }
                let Some(found) = ctx.store().find::<Alarm>(call, alarm.key()).await? else { continue };
                change.compares.push(found.unchanged());
                change.ops.push(found.delete());
                change.ops.push(configured(&found.record, now, "deleted").op(&call.scope).map_err(AwsError::internal)?);
            }
            Ok(change)
        })
        .await
    }
}

/// What isn't there is left out, as CloudWatch does it.
async fn enable(ctx: &Arc<Context>, call: &Call, names: &[String], is_enabled: bool) -> Result<Value, AwsError> {
    ctx.commit(call, || async {
        let mut change = Change { compares: vec![], ops: vec![], response: json!({}) };
        for name in names {
            let Some(mut found) = ctx.store().find::<Alarm>(call, key(&call.scope, name)).await? else { continue };
            let mut definition = found.record.read().map_err(AwsError::internal)?;
            if definition.actions_enabled == is_enabled {
                continue;
            }
            definition.actions_enabled = is_enabled;
            found.record.definition = json!(definition).to_string();
            found.record.configured_unix_ms = ctx.clock.unix_ms();
            change.compares.push(found.unchanged());
            change.ops.push(found.put()?);
        }
        Ok(change)
    })
    .await
}

macro_rules! enables {
    ($name:ident, $is_enabled:literal) => {
        pub struct $name;

        impl Operation for $name {
            about!($name, Names, Access::Write, "alarm");
            const PLANE: Plane = Plane::Control;

            fn resources(_ctx: &Context, call: &Call, request: &Names) -> Vec<Arn> {
                resources(call, request)
            }

            async fn handle(ctx: &Arc<Context>, call: &Call, request: Names) -> Result<Value, AwsError> {
                enable(ctx, call, &request.alarm_names, $is_enabled).await
            }
        }
    };
}

enables!(EnableAlarmActions, true);
enables!(DisableAlarmActions, false);

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct SetRequest {
    alarm_name: String,
    state_value: State,
    state_reason: String,
    state_reason_data: Option<String>,
}

pub struct SetAlarmState;

impl Operation for SetAlarmState {
    about!(SetAlarmState, SetRequest, Access::Write, "alarm");
    const PLANE: Plane = Plane::Control;

    fn resources(_ctx: &Context, call: &Call, request: &SetRequest) -> Vec<Arn> {
        vec![Arn::raw(arn(&call.scope, &request.alarm_name))]
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: SetRequest) -> Result<Value, AwsError> {
        let reason_data = request.state_reason_data.unwrap_or_default();
        if !reason_data.is_empty() && serde_json::from_str::<IgnoredAny>(&reason_data).is_err() {
            return Err(AwsError::client("InvalidFormatFault", "StateReasonData was not valid JSON"));
        }
        loop {
            let found = ctx.store().find::<Alarm>(call, key(&call.scope, &request.alarm_name)).await?;
            let found = found.ok_or_else(|| not_found(&[&request.alarm_name]))?;
            if found.record.state == request.state_value {
                return Ok(json!({}));
            }
            let all = ctx.alarms.scan_prefix(ALARMS);
            let all = all.iter().filter_map(|entry| Some((entry.key.to_vec(), Stored::read(entry)?))).collect();
            let is_suppressed = composite::is_suppressed(&all, &found.record);
            let stored = Stored { alarm: found.record, revision: found.revision };
            let new = New {
                state: request.state_value,
                reason: request.state_reason.clone(),
                reason_data: reason_data.clone(),
            };
            match transit(ctx, &stored, new, is_suppressed).await {
                Ok(true) => return Ok(json!({})),
                // Changed meanwhile: again, until the call's time is over.
                Ok(false) => {}
                Err(e) => return Err(AwsError::unavailable(e)),
            }
        }
    }
}
