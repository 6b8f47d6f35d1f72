//! CloudWatch.

use super::*;

pub const ALARM: Kind = Kind {
    name: "AWS::CloudWatch::Alarm",
    service: "monitoring",
    model: "cloudwatch",
    naming: Some(Naming { property: "AlarmName", chars_max: 255, is_lower: false }),
    create: |properties| Some(("PutMetricAlarm", properties.clone().into())),
    find: |id| Some(("DescribeAlarms", json!({"AlarmNames": [id]}))),
    found: "/MetricAlarms/0",
    attributes: |_, found| json!({"Arn": found["AlarmArn"]}),
    defaults: |properties| {
        json!({"DatapointsToAlarm": properties.get("EvaluationPeriods"), "EvaluateLowSampleCountPercentile": "evaluate",
            "Metrics/ReturnData": true, "TreatMissingData": "missing"})
    },
    unordered: &["AlarmActions", "InsufficientDataActions", "OKActions"],
    ignored: &["ActionConfiguration", "EvaluationWindow", "WarmUpConfiguration"],
    fixed: &["Tags"],
    update: |update| vec![("PutMetricAlarm", whole(update, "AlarmName").into())],
    delete: |id, _, _| vec![("DeleteAlarms", json!({"AlarmNames": [id]}))],
    ..NOTHING
};

pub const DASHBOARD: Kind = Kind {
    name: "AWS::CloudWatch::Dashboard",
    service: "monitoring",
    model: "cloudwatch",
    naming: Some(Naming { property: "DashboardName", chars_max: 255, is_lower: false }),
    create: |properties| Some(("PutDashboard", properties.clone().into())),
    find: |id| Some(("GetDashboard", json!({"DashboardName": id}))),
    fixed: &["Tags"],
    update: |update| vec![("PutDashboard", whole(update, "DashboardName").into())],
    delete: |id, _, _| vec![("DeleteDashboards", json!({"DashboardNames": [id]}))],
    ..NOTHING
};
