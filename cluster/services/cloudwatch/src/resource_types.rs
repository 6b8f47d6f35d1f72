//! Alarms and dashboards.

use breakwater_descriptions::config::ConfigType;
use breakwater_descriptions::stack::{Calls, Drift, Naming, Rules, StackType, full_definition};
use breakwater_descriptions::{ArnForm, Find, Listing, ResourceType, ServiceDescription, Tagging, query};
use serde_json::json;

pub static DESCRIPTION: ServiceDescription = ServiceDescription {
    types: &[&ALARM, &DASHBOARD, &COMPOSITE_ALARM],
    schemas: &[include_str!("../schemas.json")],
    ..ServiceDescription::new("cloudwatch", "Amazon CloudWatch")
};

const BASE: ResourceType = ResourceType::of_service("monitoring", "cloudwatch");

const ALARM: ResourceType = ResourceType {
    name: "AWS::CloudWatch::Alarm",
    arn: Some(ArnForm::new("alarm")),
    find: Some(Find::new("DescribeAlarms", "/MetricAlarms/0", |id| json!({"AlarmNames": [id]}))),
    listing: Some(Listing {
        id: "/AlarmName",
        arn: "/AlarmArn",
        columns: &[("State", "/StateValue"), ("Namespace", "/Namespace"), ("Metric", "/MetricName")],
        ..Listing::new("Alarms", query("monitoring", "DescribeAlarms", "/MetricAlarms/*"))
    }),
    tagging: Some(
        Tagging::new(|_, alarm| json!({"ResourceARN": alarm["AlarmArn"]})).read_by("ListTagsForResource", "/Tags/*"),
    ),
    stack: Some(&ALARM_STACK),
    config: Some(&ALARM_ITEM),
    ..BASE
};

const ALARM_STACK: StackType = StackType {
    naming: Some(Naming { property: "AlarmName", chars_max: 255, is_lowercase: false }),
    calls: Calls {
        create: |properties| Some(("PutMetricAlarm", properties.clone().into())),
        update: |update| vec![("PutMetricAlarm", full_definition(update, "AlarmName").into())],
        delete: |id, _, _| vec![("DeleteAlarms", json!({"AlarmNames": [id]}))],
        ..Calls::NONE
    },
    attributes: |_, description| json!({"Arn": description["AlarmArn"]}),
    rules: Rules {
        defaults: |properties| {
            json!({"DatapointsToAlarm": properties.get("EvaluationPeriods"),
                "EvaluateLowSampleCountPercentile": "evaluate",
                "Metrics/ReturnData": true, "TreatMissingData": "missing"})
        },
        unordered: &["AlarmActions", "InsufficientDataActions", "OKActions"],
        ignored: &["ActionConfiguration", "EvaluationWindow", "WarmUpConfiguration"],
        ..Rules::NONE
    },
    drift: Drift {
        optional: &["AlarmActions", "AlarmDescription", "Dimensions", "InsufficientDataActions", "OKActions", "Unit"],
        ..Drift::DEFAULT
    },
    ..StackType::DEFAULT
};

const ALARM_ITEM: ConfigType = ConfigType {
    volatile: &["StateReason", "StateReasonData", "StateUpdatedTimestamp", "StateValue", "StateTransitionedTimestamp"],
    is_original: true,
    synonyms: &[("oKActions", "okactions")],
    propose: Some(crate::proposals::alarm),
    ..ConfigType::DEFAULT
};

const DASHBOARD: ResourceType = ResourceType {
    name: "AWS::CloudWatch::Dashboard",
    arn: Some(ArnForm::new("dashboard")),
    find: Some(Find::new("GetDashboard", "", |id| json!({"DashboardName": id}))),
    listing: Some(Listing {
        id: "/DashboardName",
        arn: "/DashboardArn",
        columns: &[("Bytes", "/Size")],
        ..Listing::new("Dashboards", query("monitoring", "ListDashboards", "/DashboardEntries/*"))
    }),
    tagging: Some(
        Tagging::new(|_, dashboard| json!({"ResourceARN": dashboard["DashboardArn"]}))
            .read_by("ListTagsForResource", "/Tags/*"),
    ),
    stack: Some(&DASHBOARD_STACK),
    ..BASE
};

const DASHBOARD_STACK: StackType = StackType {
    naming: Some(Naming { property: "DashboardName", chars_max: 255, is_lowercase: false }),
    calls: Calls {
        create: |properties| Some(("PutDashboard", properties.clone().into())),
        update: |update| vec![("PutDashboard", full_definition(update, "DashboardName").into())],
        delete: |id, _, _| vec![("DeleteDashboards", json!({"DashboardNames": [id]}))],
        ..Calls::NONE
    },
    ..StackType::DEFAULT
};

const COMPOSITE_ALARM: ResourceType = ResourceType {
    name: "AWS::CloudWatch::CompositeAlarm",
    arn: Some(ArnForm { trail_name: Some("AWS::CloudWatch::Alarm"), ..ArnForm::new("alarm") }),
    find: Some(Find::new(
        "DescribeAlarms",
        "/CompositeAlarms/0",
        |id| json!({"AlarmNames": [id], "AlarmTypes": ["CompositeAlarm"]}),
    )),
    listing: Some(Listing {
        id: "/AlarmName",
        arn: "/AlarmArn",
        columns: &[("State", "/StateValue"), ("Rule", "/AlarmRule")],
        ..Listing::new(
            "Composite alarms",
            query("monitoring", "DescribeAlarms", "/CompositeAlarms/*")
                .with(|_| json!({"AlarmTypes": ["CompositeAlarm"]})),
        )
    }),
    tagging: ALARM.tagging,
    stack: Some(&COMPOSITE_ALARM_STACK),
    ..BASE
};

const COMPOSITE_ALARM_STACK: StackType = StackType {
    calls: Calls {
        create: |properties| Some(("PutCompositeAlarm", properties.clone().into())),
        update: |update| vec![("PutCompositeAlarm", full_definition(update, "AlarmName").into())],
        ..ALARM_STACK.calls
    },
    rules: Rules {
        defaults: |_| json!({"ActionsEnabled": true}),
        ignored: &["ActionConfiguration"],
        ..ALARM_STACK.rules
    },
    drift: Drift::DEFAULT,
    ..ALARM_STACK
};
