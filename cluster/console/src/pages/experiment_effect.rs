//! What an experiment did to the account: its requests, errors and latency, and the timeline's events meanwhile.

use super::charts::{self, MetricChart, Window};
use super::instances::table;
use crate::layout;
use crate::map;
use crate::visitor::Visitor;
use maud::{Markup, html};
use serde_json::{Value, json};

/// The charts also show the healthy state before, and the recovery.
const MARGIN_S: i64 = 180;
/// The recovery's events are listed for this long after the end.
const EVENTS_AFTER_S: i64 = 60;
const EVENTS_MAX: usize = 100;
const BALANCERS: &str = "AWS/ApplicationELB,LoadBalancer";

fn chart(title: &str, unit: &'static str, statistic: &str, schema: &str, metrics: &[&str]) -> MetricChart {
    let query = |(n, metric): (usize, &&str)| {
        let search = format!("SEARCH('{{{schema}}} MetricName=\"{metric}\"', '{statistic}', 60)");
        json!({"Id": format!("m{n}"), "Expression": search})
    };
    let queries = metrics.iter().enumerate().map(query).collect();
    MetricChart { title: title.to_owned(), queries, unit: Some(unit), ..MetricChart::default() }
}

fn all_charts() -> [MetricChart; 5] {
    let errors = ["HTTPCode_ELB_5XX_Count", "HTTPCode_Target_5XX_Count"];
    [
        chart("Requests of load balancers", "Count", "Sum", BALANCERS, &["RequestCount"]),
        chart("Errors of load balancers and targets (5xx)", "Count", "Sum", BALANCERS, &errors),
        chart("Mean latency of targets", "Seconds", "Average", BALANCERS, &["TargetResponseTime"]),
        chart("Database connections", "Count", "Average", "AWS/RDS,DBInstanceIdentifier", &["DatabaseConnections"]),
        chart("Consumed writes of tables", "Count", "Sum", "AWS/DynamoDB,TableName", &["ConsumedWriteCapacityUnits"]),
    ]
}

pub fn cards(visitor: &Visitor<'_>, experiment: &Value) -> Markup {
    let Some(start_s) = experiment["startTime"].as_f64().or(experiment["creationTime"].as_f64()) else {
        return html! {};
    };
    let (start_s, now_s) = (start_s as i64, visitor.console.now());
    let end_s = experiment["endTime"].as_f64().map(|end| end as i64);
    let to_s = end_s.map(|end| end + MARGIN_S).filter(|to| *to < now_s);
    let actions = experiment["actions"].as_object().into_iter().flatten();
    let marks = actions.filter(|(_, action)| action["startTime"].is_number());
    let marks =
        marks.map(|(name, action)| json!({"start": action["startTime"], "end": action["endTime"], "label": name}));
    let window =
        Window { range_s: to_s.unwrap_or(now_s + MARGIN_S) - start_s + MARGIN_S, to_s, marks: marks.collect() };
    let events = map::visible_events(visitor, start_s * 1_000..=(end_s.unwrap_or(now_s) + EVENTS_AFTER_S) * 1_000);
    let rows = events.iter().take(EVENTS_MAX).map(|event| {
        html! { td { (layout::moment(event.at_unix_ms / 1_000)) } td { (event.text) } }
    });
    html! {
        section.card #effect {
            h2 { "Effect" }
            (charts::window_toolbar(visitor, &window))
            div.charts { @for chart in &all_charts() { (chart) } }
        }
        section.card {
            h2 { "Events" }
            (table("effect-events", "Events", &["Time", "Event"], rows.collect()))
            @if events.len() > EVENTS_MAX { p.faint { "There are more. GetTimeline returns them." } }
        }
    }
}
