//! CloudWatch.

use super::*;

pub const ALARM: Kind = Kind {
    name: "AWS::CloudWatch::Alarm",
    service: "monitoring",
    model: "cloudwatch",
    naming: Some(Naming { property: "AlarmName", chars_max: 255, is_lowercase: false }),
    create: |properties| Some(("PutMetricAlarm", properties.clone().into())),
    find: |id| Some(("DescribeAlarms", json!({"AlarmNames": [id]}))),
    description_pointer: "/MetricAlarms/0",
    attributes: |_, description| json!({"Arn": description["AlarmArn"]}),
    defaults: |properties| {
        json!({"DatapointsToAlarm": properties.get("EvaluationPeriods"), "EvaluateLowSampleCountPercentile": "evaluate",
            "Metrics/ReturnData": true, "TreatMissingData": "missing"})
    },
    unordered: &["AlarmActions", "InsufficientDataActions", "OKActions"],
    ignored: &["ActionConfiguration", "EvaluationWindow", "WarmUpConfiguration"],
    update: |update| vec![("PutMetricAlarm", full_definition(update, "AlarmName").into())],
    delete: |id, _, _| vec![("DeleteAlarms", json!({"AlarmNames": [id]}))],
    tagging: Some(Tagging::new(|_, alarm| json!({"ResourceARN": alarm["AlarmArn"]}))),
    ..DEFAULT
};

pub const DASHBOARD: Kind = Kind {
    name: "AWS::CloudWatch::Dashboard",
    service: "monitoring",
    model: "cloudwatch",
    naming: Some(Naming { property: "DashboardName", chars_max: 255, is_lowercase: false }),
    create: |properties| Some(("PutDashboard", properties.clone().into())),
    find: |id| Some(("GetDashboard", json!({"DashboardName": id}))),
    update: |update| vec![("PutDashboard", full_definition(update, "DashboardName").into())],
    delete: |id, _, _| vec![("DeleteDashboards", json!({"DashboardNames": [id]}))],
    tagging: Some(Tagging::new(|_, dashboard| json!({"ResourceARN": dashboard["DashboardArn"]}))),
    ..DEFAULT
};

pub const COMPOSITE_ALARM: Kind = Kind {
    name: "AWS::CloudWatch::CompositeAlarm",
    create: |properties| Some(("PutCompositeAlarm", properties.clone().into())),
    find: |id| Some(("DescribeAlarms", json!({"AlarmNames": [id], "AlarmTypes": ["CompositeAlarm"]}))),
    description_pointer: "/CompositeAlarms/0",
    defaults: |_| json!({"ActionsEnabled": true}),
    ignored: &["ActionConfiguration"],
    update: |update| vec![("PutCompositeAlarm", full_definition(update, "AlarmName").into())],
    ..ALARM
};
