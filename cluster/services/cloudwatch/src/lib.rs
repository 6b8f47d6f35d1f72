//! CloudWatch: metrics, alarms, dashboards.
//!
//! Values lie in the group of metrics (`breakwater-series`), alarms and dashboards in the control store. The control node that leads the
//! control store evaluates alarms; a change of an alarm's state, its history and its messages to SNS are one transaction.
//!
//! Start reading at [`put_metric_data`], then [`period`], [`math`], [`alarms`].

mod alarms;
mod context;
mod dashboards;
mod get_metric_data;
mod get_metric_statistics;
mod list_metrics;
pub mod math;
mod metric;
mod period;
mod prelude;
mod put_metric_data;
mod search;
mod start;
mod statistic;
mod widget_image;

pub use alarms::record::{ALARMS, State};
pub use alarms::rule::Rule;
pub use context::{COMPUTATIONS_MAX, Context};
pub use search::Search;
pub use start::start;

use breakwater_aws::{OperationEntry, Protocol, Service, entry};

pub static SERVICE: Service<Context> = Service {
    name: "monitoring",
    global: false,
    target_prefix: "",
    model_namespace: "",
    protocol: Protocol::Model("cloudwatch"),
    operations: OPERATIONS,
    missing: &[],
};

static OPERATIONS: &[OperationEntry<Context>] = &[
    entry::<alarms::change::DeleteAlarms>(),
    entry::<dashboards::DeleteDashboards>(),
    entry::<alarms::history::DescribeAlarmHistory>(),
    entry::<alarms::describe::DescribeAlarms>(),
    entry::<alarms::describe::DescribeAlarmsForMetric>(),
    entry::<alarms::change::DisableAlarmActions>(),
    entry::<alarms::change::EnableAlarmActions>(),
    entry::<dashboards::GetDashboard>(),
    entry::<get_metric_data::GetMetricData>(),
    entry::<get_metric_statistics::GetMetricStatistics>(),
    entry::<widget_image::GetMetricWidgetImage>(),
    entry::<dashboards::ListDashboards>(),
    entry::<list_metrics::ListMetrics>(),
    entry::<alarms::tags::ListTagsForResource>(),
    entry::<alarms::put::PutCompositeAlarm>(),
    entry::<dashboards::PutDashboard>(),
    entry::<alarms::put::PutMetricAlarm>(),
    entry::<put_metric_data::PutMetricData>(),
    entry::<alarms::change::SetAlarmState>(),
    entry::<alarms::tags::TagResource>(),
    entry::<alarms::tags::UntagResource>(),
];
