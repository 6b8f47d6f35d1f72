//! The alarm that a stack would create from CloudFormation's properties, for AWS Config's proactive rules.

use breakwater_aws::Proposed;
use breakwater_descriptions::proposal::{Overlay, name, number};
use breakwater_types::Scope;
use serde_json::{Value, json};

pub fn alarm(scope: &Scope, properties: &Value) -> Proposed {
    let name = name(&properties["AlarmName"]);
    let mut alarm = json!({"AlarmName": name, "AlarmArn": scope.arn("cloudwatch", &format!("alarm:{name}")),
        "ActionsEnabled": true, "AlarmActions": [], "InsufficientDataActions": [], "OKActions": []});
    alarm.copy(properties, &["ActionsEnabled", "AlarmActions", "InsufficientDataActions", "OKActions"]);
    alarm.copy(properties, &["ComparisonOperator", "Dimensions", "MetricName", "Namespace", "Statistic", "Threshold"]);
    for member in ["EvaluationPeriods", "Period"] {
        alarm.set(member, &number(&properties[member]).into());
    }
    Proposed::new("AWS::CloudWatch::Alarm", alarm)
}
