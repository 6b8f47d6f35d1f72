//! The CloudWatch alarms of a target tracking policy.

use crate::context::elements;
use crate::prelude::*;

/// The low alarm's share of the target value. The gap keeps a group from scaling in and out in turns.
const LOW_THRESHOLD_SHARE: f64 = 0.7;
const HIGH_PERIODS: i64 = 3;
const LOW_PERIODS: i64 = 15;

fn predefined(group_name: &str, specification: &Value) -> Result<Value, AwsError> {
    let of_instances = |name: &str| {
        let dimensions = json!([{"Name": "AutoScalingGroupName", "Value": group_name}]);
        json!({"Namespace": "AWS/EC2", "MetricName": name, "Dimensions": dimensions})
    };
    let with_statistic = |mut metric: Value, statistic: &str| {
        (metric["Statistic"], metric["Period"]) = (statistic.into(), 60.into());
        metric
    };
    // An instance reports its traffic every ten seconds, and the target value is for a minute.
    let per_minute = |name: &str| {
        let sampled = json!({"Metric": of_instances(name), "Stat": "Average", "Period": 60});
        json!({"Metrics": [
            {"Id": "sampled", "MetricStat": sampled, "ReturnData": false},
            {"Id": "minute", "Expression": "sampled * 6", "Label": name, "ReturnData": true},
        ]})
    };
    match specification["PredefinedMetricType"].as_str().unwrap_or_default() {
        "ASGAverageCPUUtilization" => Ok(with_statistic(of_instances("CPUUtilization"), "Average")),
        "ASGAverageNetworkIn" => Ok(per_minute("NetworkIn")),
        "ASGAverageNetworkOut" => Ok(per_minute("NetworkOut")),
        "ALBRequestCountPerTarget" => {
            let label = specification["ResourceLabel"].as_str().unwrap_or_default();
            let ["app", balancer, balancer_id, "targetgroup", group, group_id] =
                label.split('/').collect::<Vec<_>>()[..]
            else {
                return Err(invalid("ResourceLabel must have the form app/NAME/ID/targetgroup/NAME/ID."));
            };
            let dimensions = json!([
                {"Name": "LoadBalancer", "Value": format!("app/{balancer}/{balancer_id}")},
                {"Name": "TargetGroup", "Value": format!("targetgroup/{group}/{group_id}")},
            ]);
            let name = "RequestCountPerTarget";
            let metric = json!({"Namespace": "AWS/ApplicationELB", "MetricName": name, "Dimensions": dimensions});
            Ok(with_statistic(metric, "Sum"))
        }
        _ => Err(invalid("The PredefinedMetricType is not valid.")),
    }
}

/// The specification has the members of PutMetricAlarm, but may lack periods.
fn customized(specification: &Value) -> Value {
    let with_period = |object: &Value| {
        let mut object = object.as_object().cloned().unwrap_or_default();
        object.entry("Period").or_insert(60.into());
        Value::Object(object)
    };
    let query = |query: &Value| {
        let mut query = query.clone();
        if let Some(statistic) = query.get_mut("MetricStat") {
            *statistic = with_period(statistic);
        }
        query
    };
    match elements(&specification["Metrics"]) {
        [] => with_period(specification),
        queries => json!({"Metrics": queries.iter().map(query).collect::<Value>()}),
    }
}

/// Returns the requests of PutMetricAlarm for a policy. Other types than target tracking have none.
pub fn requests(group: &Group, policy: &Policy) -> Result<Vec<Value>, AwsError> {
    let Rule::Tracking { target, configuration, high_alarm, low_alarm } = &policy.rule else { return Ok(Vec::new()) };
    let configuration: Value = serde_json::from_str(configuration).map_err(AwsError::internal)?;
    let metric =
        match (&configuration["PredefinedMetricSpecification"], &configuration["CustomizedMetricSpecification"]) {
            (specification @ Value::Object(_), Value::Null) => predefined(&group.name, specification)?,
            (Value::Null, specification @ Value::Object(_)) => customized(specification),
            _ => {
                return Err(invalid(
                    "Specify either a PredefinedMetricSpecification or a CustomizedMetricSpecification.",
                ));
            }
        };
    let arn = policy.arn(group);
    let alarm = |name: &str, comparison: &str, threshold: f64, periods: i64| {
        let mut request = metric.clone();
        request["AlarmName"] = name.into();
        request["AlarmDescription"] = format!("DO NOT EDIT OR DELETE. For TargetTrackingScaling policy {arn}.").into();
        request["AlarmActions"] = json!([arn]);
        request["ComparisonOperator"] = comparison.into();
        request["Threshold"] = threshold.into();
        request["EvaluationPeriods"] = periods.into();
        request
    };
    let low = low_alarm.iter().map(|name| alarm(name, "LessThanThreshold", target * LOW_THRESHOLD_SHARE, LOW_PERIODS));
    Ok([alarm(high_alarm, "GreaterThanThreshold", *target, HIGH_PERIODS)].into_iter().chain(low).collect())
}
