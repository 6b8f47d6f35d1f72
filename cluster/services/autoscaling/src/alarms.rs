//! The alarms of a target tracking policy. Their thresholds depend on the capacity, so each change of the capacity
//! updates them.

use crate::capacity::{Scaled, explain};
use crate::prelude::*;
use crate::record::Policy;
use serde::de::IgnoredAny;

/// Parts of the alarms' names.
const HIGH: &str = "AlarmHigh";
const LOW: &str = "AlarmLow";

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Tracking {
    pub target_value: f64,
    pub predefined_metric_specification: Option<Predefined>,
    pub customized_metric_specification: Option<Value>,
    pub scale_out_cooldown: Option<i64>,
    pub scale_in_cooldown: Option<i64>,
    pub disable_scale_in: Option<bool>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Predefined {
    pub predefined_metric_type: String,
}

impl Policy {
    pub fn tracking(&self) -> Result<Tracking, AwsError> {
        serde_json::from_str(&self.configuration).map_err(AwsError::internal)
    }

    /// The names of the alarms that trigger scaling out and scaling in.
    pub fn trigger_names(&self) -> [String; 2] {
        [HIGH, LOW].map(|kind| self.alarm_name(kind))
    }

    fn alarm_name(&self, kind: &str) -> String {
        format!("TargetTracking-{}-{kind}-{}", self.resource.resource_id, self.id)
    }
}

/// The PutMetricAlarm request for one alarm, without the members that all alarms of a policy share.
struct DesiredAlarm {
    kind: &'static str,
    request: Value,
}

fn desired(policy: &Policy) -> Result<Vec<DesiredAlarm>, AwsError> {
    let (target, capacity) = (policy.tracking()?.target_value, policy.capacity);
    let threshold_alarm = |name: &str, above: bool, threshold: f64, periods: i64, period_s: i64, statistic: &str| {
        let comparison = if above { "GreaterThanThreshold" } else { "LessThanThreshold" };
        json!({"MetricName": name, "ComparisonOperator": comparison, "Threshold": threshold, "EvaluationPeriods": periods,
            "Period": period_s, "Statistic": statistic})
    };
    Ok(match policy.resource.scaled()? {
        Scaled::Table { table, index, writes } => {
            let mut dimensions = vec![json!({"Name": "TableName", "Value": table})];
            dimensions.extend(index.map(|index| json!({"Name": "GlobalSecondaryIndexName", "Value": index})));
            let kind = if writes { "Write" } else { "Read" };
            let (consumed, provisioned) =
                (format!("Consumed{kind}CapacityUnits"), format!("Provisioned{kind}CapacityUnits"));
            // The alarms compare the sum of one minute.
            let full = capacity as f64 * 60.0;
            let units = capacity as f64;
            let mut alarms = vec![
                DesiredAlarm {
                    kind: HIGH,
                    request: threshold_alarm(&consumed, true, full * target / 100.0, 2, 60, "Sum"),
                },
                DesiredAlarm {
                    kind: LOW,
                    request: threshold_alarm(&consumed, false, full * (target - 20.0).max(1.0) / 100.0, 15, 60, "Sum"),
                },
                DesiredAlarm {
                    kind: "ProvisionedCapacityHigh",
                    request: threshold_alarm(&provisioned, true, units, 3, 300, "Average"),
                },
                DesiredAlarm {
                    kind: "ProvisionedCapacityLow",
                    request: threshold_alarm(&provisioned, false, units, 3, 300, "Average"),
                },
            ];
            for alarm in &mut alarms {
                alarm.request["Namespace"] = "AWS/DynamoDB".into();
                alarm.request["Dimensions"] = dimensions.clone().into();
            }
            alarms
        }
        Scaled::Replicas(source) => {
            let mut alarms = vec![
                DesiredAlarm { kind: HIGH, request: threshold_alarm("CPUUtilization", true, target, 3, 60, "Average") },
                DesiredAlarm {
                    kind: LOW,
                    request: threshold_alarm("CPUUtilization", false, target * 0.9, 15, 60, "Average"),
                },
            ];
            for alarm in &mut alarms {
                alarm.request["Namespace"] = "AWS/RDS".into();
                alarm.request["Dimensions"] = json!([{"Name": "DBInstanceIdentifier", "Value": source}]);
            }
            alarms
        }
    })
}

/// Creates or updates a policy's alarms for its capacity.
pub async fn write(client: &Client, policy: &Policy) -> Result<(), AwsError> {
    for DesiredAlarm { kind, mut request } in desired(policy)? {
        request["AlarmName"] = policy.alarm_name(kind).into();
        request["AlarmDescription"] =
            format!("DO NOT EDIT OR DELETE. For TargetTrackingScaling policy {}.", policy.arn()).into();
        request["AlarmActions"] = json!([format!("{}:createdBy/{}", policy.arn(), policy.id)]);
        let response = client.call::<IgnoredAny>("monitoring", "PutMetricAlarm", request).await;
        response.map_err(|e| explain(e, "cloudwatch:PutMetricAlarm", None))?;
    }
    Ok(())
}

pub fn names(policy: &Policy) -> Result<Vec<String>, AwsError> {
    Ok(desired(policy)?.iter().map(|alarm| policy.alarm_name(alarm.kind)).collect())
}

/// Deletes the alarms of a policy that no longer exists. A failure is only logged, because the policy is gone.
pub async fn delete(ctx: &Context, target: &Target, policy: &Policy) {
    let request = json!({"AlarmNames": policy.alarms});
    let deletion =
        async { ctx.as_linked_role(target).await?.call::<IgnoredAny>("monitoring", "DeleteAlarms", request).await };
    if let Err(e) = deletion.await {
        tracing::warn!(policy = policy.arn(), error = %e, "failed to delete alarms of scaling policy, they remain");
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct DescribeAlarmsResponse {
    metric_alarms: Vec<Alarm>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Alarm {
    alarm_name: String,
    state_reason_data: Option<String>,
}

/// Returns the newest value of the policy's high and low alarm, each only if it is in the state ALARM.
pub async fn firing_values(client: &Client, policy: &Policy) -> Result<[Option<f64>; 2], AwsError> {
    let names = policy.trigger_names();
    let request = json!({"AlarmNames": names, "StateValue": "ALARM"});
    let response: DescribeAlarmsResponse = client.call("monitoring", "DescribeAlarms", request).await?;
    Ok(names.map(|name| {
        let alarm = response.metric_alarms.iter().find(|alarm| alarm.alarm_name == name)?;
        let data: Value = serde_json::from_str(alarm.state_reason_data.as_ref()?).ok()?;
        data["evaluatedDatapoints"][0]["value"].as_f64()
    }))
}
