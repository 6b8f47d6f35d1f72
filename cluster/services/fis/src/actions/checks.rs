//! The action that checks alarms.

use super::{ActionRun, failed};
use crate::parameters::alarm_name;
use crate::prelude::*;
use crate::targets::values_at;

pub async fn assert_alarm_state(run: &ActionRun<'_>) -> Result<(), AwsError> {
    let (arns, allowed) = (run.parameters.list("alarmArns"), run.parameters.list("alarmStates"));
    let names: Vec<&str> = arns.iter().filter_map(|arn| alarm_name(run.scope, arn)).collect();
    let input = json!({"AlarmNames": names, "AlarmTypes": ["MetricAlarm", "CompositeAlarm"]});
    let response: Value = run.role().await?.call("monitoring", "DescribeAlarms", input).await?;
    let alarms = [values_at(&response, "MetricAlarms"), values_at(&response, "CompositeAlarms")].concat();
    for name in names {
        let alarm = alarms.iter().find(|alarm| alarm["AlarmName"] == name);
        let state = alarm.and_then(|alarm| alarm["StateValue"].as_str());
        let state = state.ok_or_else(|| failed(format!("The alarm {name} does not exist.")))?;
        if !allowed.iter().any(|allowed| allowed == state) {
            return Err(failed(format!("The alarm {name} is in the state {state}, not in {}.", allowed.join(" or "))));
        }
    }
    Ok(())
}
