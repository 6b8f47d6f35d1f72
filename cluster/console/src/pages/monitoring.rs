//! CloudWatch alarms, dashboards and metrics.

use super::charts::{self, DEFAULT_RANGE_S, MetricChart, Threshold};
use super::*;
use breakwater_metrics_charts::{hours, marks, queries};
use layout::{or_dash, part, scrolled};
use maud::Render;
use std::collections::{BTreeMap, BTreeSet};

const SECTION: &str = "monitoring";
/// As at AWS, for a dashboard without a `start`.
const DASHBOARD_HOURS: f64 = 3.0;
const CHARTS_MAX: usize = 100;
const PAGES_MAX: usize = 8;
/// Widgets of a dashboard that are rendered at the same time.
const CONCURRENCY_MAX: usize = 8;
/// When a dashboard's rendered widgets exceed this size, its remaining widgets are left out.
const DRAWN_BYTES_MAX: usize = 16 << 20;
/// Name suffixes of counters, which are charted as sums because their average is meaningless.
const COUNTER_SUFFIXES: [&str; 9] =
    ["Units", "Requests", "Hits", "Misses", "Evictions", "NewConnections", "NetworkIn", "NetworkOut", "Reclaimed"];

fn tag(state: &str) -> Markup {
    let class = match state {
        "OK" => "tag on",
        "ALARM" => "tag bad",
        _ => "tag off",
    };
    html! { span class=(class) { (state) } }
}

async fn namespaces(visitor: &Visitor<'_>) -> Result<BTreeSet<String>, AwsError> {
    let (mut found, mut request) = (BTreeSet::new(), json!({}));
    for _ in 0..PAGES_MAX {
        let response = visitor.call("monitoring", "ListMetrics", request.clone()).await?;
        found.extend(list(&response, "Metrics").iter().map(|metric| text(metric, "Namespace").to_owned()));
        match response["NextToken"].as_str() {
            Some(next) => request["NextToken"] = next.into(),
            None => break,
        }
    }
    Ok(found)
}

pub async fn show_all(visitor: &Visitor<'_>) -> Reply {
    let types = json!({"AlarmTypes": ["MetricAlarm", "CompositeAlarm"], "MaxRecords": 100});
    let (alarms, dashboards, namespaces) = futures::join!(
        visitor.call("monitoring", "DescribeAlarms", types),
        visitor.call("monitoring", "ListDashboards", json!({})),
        namespaces(visitor)
    );
    let alarms = alarms.map(|response| {
        let all: Vec<&Value> = list(&response, "MetricAlarms").iter().chain(list(&response, "CompositeAlarms")).collect();
        let rows = html! {
            table #alarms {
                thead { tr { th scope="col" { "Alarm" } th scope="col" { "State" } th scope="col" { "Since" } th scope="col" { "Reason" } } }
                tbody {
                    @for one in &all {
                        tr {
                            td.name { (layout::link("alarm", "name", text(one, "AlarmName"))) }
                            td { (tag(text(one, "StateValue"))) }
                            td { (second(one, "StateTransitionedTimestamp")) }
                            td { (text(one, "StateReason")) }
                        }
                    }
                }
            }
        };
        html! { @if all.is_empty() { p.faint { "There are no alarms." } } @else { (scrolled("Alarms", &rows)) } }
    });
    let dashboards = dashboards.map(|response| {
        let all = list(&response, "DashboardEntries");
        html! {
            @if all.is_empty() { p.faint { "There are no dashboards." } }
            ul.names { @for one in all { li { (layout::link("dashboard", "name", text(one, "DashboardName"))) } } }
        }
    });
    let services = namespaces.map(|all| {
        html! {
            @if all.is_empty() { p.faint { "There are no metrics yet: nodes report at the end of each minute." } }
            ul.names { @for one in &all { li { (layout::link("metrics", "name", one)) } } }
        }
    });
    let content = html! {
        (part("Alarms", alarms)) (part("Dashboards", dashboards)) (part("Metrics", services))
    };
    page(visitor, "Monitoring", SECTION, &content).again()
}

/// Shows a namespace: one chart per metric name, with one line per set of dimensions.
pub async fn metrics(visitor: &Visitor<'_>) -> Reply {
    let namespace = visitor.asked.query.get("name").unwrap_or_default();
    let response = match visitor.call("monitoring", "ListMetrics", json!({"Namespace": namespace})).await {
        Ok(response) => response,
        Err(e) => return failed(visitor, namespace, SECTION, &e),
    };
    let by_name: BTreeMap<&str, &Value> =
        list(&response, "Metrics").iter().map(|metric| (text(metric, "MetricName"), metric)).collect();
    let chart = |(name, sample): (&&str, &&Value)| {
        let statistic = if COUNTER_SUFFIXES.iter().any(|ending| name.ends_with(ending)) { "Sum" } else { "Average" };
        let search = format!("SEARCH('Namespace=\"{namespace}\" MetricName=\"{name}\"', '{statistic}', 60)");
        let queries = vec![json!({"Id": "search", "Expression": search})];
        MetricChart { title: (*name).to_owned(), queries, sample: Some((*sample).clone()), ..MetricChart::default() }
    };
    let shown: Vec<MetricChart> =
        by_name.iter().filter(|(name, _)| !name.contains('"')).take(CHARTS_MAX).map(chart).collect();
    let content = html! {
        (charts::toolbar(visitor, DEFAULT_RANGE_S)) (charts::updates_cards())
        @if by_name.is_empty() { p.faint { "This namespace has no metrics." } }
        div.widgets { @for chart in &shown { div.card.half { (chart) } } }
        @if shown.len() < by_name.len() { p.more.faint { (by_name.len() - shown.len()) " more metrics are left out." } }
    };
    page(visitor, namespace, SECTION, &content)
}

/// Returns the queries that an alarm evaluates.
fn watched(alarm: &Value) -> Vec<Value> {
    let queries = list(alarm, "Metrics");
    if !queries.is_empty() {
        return queries.to_vec();
    }
    let statistic = alarm["Statistic"].as_str().or(alarm["ExtendedStatistic"].as_str()).unwrap_or("Average");
    let metric =
        json!({"Namespace": alarm["Namespace"], "MetricName": alarm["MetricName"], "Dimensions": alarm["Dimensions"]});
    vec![json!({"Id": "m", "MetricStat": {"Metric": metric, "Period": alarm["Period"], "Stat": statistic}})]
}

fn alarm_chart(visitor: &Visitor<'_>, alarm: &Value) -> Markup {
    let queries = watched(alarm);
    let periods =
        queries.iter().filter_map(|query| query["MetricStat"]["Period"].as_i64().or(query["Period"].as_i64()));
    let range_s = match periods.max().unwrap_or(60) {
        ..60 => 900,
        60 => DEFAULT_RANGE_S,
        61..=600 => 10_800,
        601..=3_600 => 86_400,
        _ => 604_800,
    };
    let threshold = alarm["Threshold"].as_f64().map(|value| Threshold { label: "Threshold".to_owned(), value });
    let title = text(alarm, "MetricName").to_owned();
    let chart = MetricChart { title, queries, thresholds: threshold.into_iter().collect(), ..MetricChart::default() };
    html! { (charts::toolbar(visitor, range_s)) (charts::updates_cards()) (chart) }
}

pub async fn alarm(visitor: &Visitor<'_>) -> Reply {
    let name = visitor.asked.query.get("name").unwrap_or_default();
    let types = ["MetricAlarm", "CompositeAlarm"];
    let (found, history) = futures::join!(
        visitor.call("monitoring", "DescribeAlarms", json!({"AlarmNames": [name], "AlarmTypes": types})),
        visitor.call("monitoring", "DescribeAlarmHistory", json!({"AlarmName": name, "MaxRecords": 50}))
    );
    let found = match found {
        Ok(found) => found,
        Err(e) => return failed(visitor, name, SECTION, &e),
    };
    let mut all = list(&found, "MetricAlarms").iter().chain(list(&found, "CompositeAlarms"));
    let Some(alarm) = all.next() else {
        let e = AwsError::new("ResourceNotFound", 404, format!("There is no alarm {name}."));
        return failed(visitor, name, SECTION, &e);
    };
    let rule = alarm["AlarmRule"].as_str();
    let actions = ["AlarmActions", "OKActions", "InsufficientDataActions"];
    let history = history.map(|response| {
        html! {
            table #history {
                thead { tr { th scope="col" { "Time" } th scope="col" { "Event" } } }
                tbody {
                    @for item in list(&response, "AlarmHistoryItems") {
                        tr { td { (second(item, "Timestamp")) } td { (text(item, "HistorySummary")) } }
                    }
                }
            }
        }
    });
    let content = html! {
        section.card {
            dl {
                dt { "State" } dd #state { (tag(text(alarm, "StateValue"))) }
                dt { "Since" } dd { (second(alarm, "StateTransitionedTimestamp")) }
                dt { "Reason" } dd { (text(alarm, "StateReason")) }
                dt { "Description" } dd { (or_dash(text(alarm, "AlarmDescription"))) }
                dt { "Actions" }
                dd {
                    @if alarm["ActionsEnabled"] == false { "Off. " }
                    @for action in actions.iter().flat_map(|member| list(alarm, member)).filter_map(Value::as_str) { code { (action) } " " }
                }
            }
        }
        @match rule {
            Some(rule) => (part("Rule", Ok(html! { p { code { (rule) } } }))),
            None => (part("Recent data", Ok(alarm_chart(visitor, alarm)))),
        }
        (part("History", history))
    };
    let reply = page(visitor, name, SECTION, &content);
    if rule.is_some() { reply.again() } else { reply }
}

fn widget_chart(properties: &Value) -> MetricChart {
    let axis = &properties["yAxis"]["left"];
    MetricChart {
        title: text(properties, "title").to_owned(),
        queries: queries(properties),
        thresholds: marks(properties).into_iter().map(|(value, label)| Threshold { label, value }).collect(),
        stacked: properties["stacked"] == true,
        min: axis["min"].as_f64(),
        max: axis["max"].as_f64(),
        ..MetricChart::default()
    }
}

async fn widget(visitor: &Visitor<'_>, widget: &Value) -> Result<Markup, AwsError> {
    let properties = &widget["properties"];
    let title = text(properties, "title");
    match text(widget, "type") {
        "text" => Ok(html! { p.prose { (text(properties, "markdown")) } }),
        "metric" => Ok(widget_chart(properties).render()),
        "alarm" => {
            let names: Vec<&str> =
                list(properties, "alarms").iter().filter_map(|arn| arn.as_str()?.split(":alarm:").nth(1)).collect();
            if names.is_empty() {
                return Ok(html! { p.faint { "No alarms." } });
            }
            let types = ["MetricAlarm", "CompositeAlarm"];
            let found =
                visitor.call("monitoring", "DescribeAlarms", json!({"AlarmNames": names, "AlarmTypes": types})).await?;
            let all = list(&found, "MetricAlarms").iter().chain(list(&found, "CompositeAlarms"));
            Ok(html! {
                h2 { (title) }
                ul.names { @for one in all { li { (layout::link("alarm", "name", text(one, "AlarmName"))) " " (tag(text(one, "StateValue"))) } } }
            })
        }
        other => Ok(html! { p.faint { "Widgets of the type " (other) " aren't supported by this console." } }),
    }
}

pub async fn dashboard(visitor: &Visitor<'_>) -> Reply {
    let name = visitor.asked.query.get("name").unwrap_or_default();
    let response = match visitor.call("monitoring", "GetDashboard", json!({"DashboardName": name})).await {
        Ok(response) => response,
        Err(e) => return failed(visitor, name, SECTION, &e),
    };
    let body: Value = serde_json::from_str(text(&response, "DashboardBody")).unwrap_or_default();
    let hours = body["start"].as_str().and_then(hours).unwrap_or(DASHBOARD_HOURS);
    let mut all: Vec<&Value> = list(&body, "widgets").iter().collect();
    all.sort_by_key(|widget| (widget["y"].as_i64(), widget["x"].as_i64()));
    let (mut drawn, mut bytes) = (Vec::new(), 0);
    for batch in all.chunks(CONCURRENCY_MAX) {
        if bytes > DRAWN_BYTES_MAX {
            break;
        }
        let batch = futures::future::join_all(batch.iter().map(|one| widget(visitor, one))).await;
        bytes += batch.iter().flatten().map(|markup| markup.0.len()).sum::<usize>();
        drawn.extend(batch);
    }
    let content = html! {
        (charts::toolbar(visitor, (hours * 3_600.0).round() as i64)) (charts::updates_cards())
        div.widgets {
            @for (widget, drawn) in all.iter().zip(&drawn) {
                // AWS's grid has 24 columns, which are mapped to three widths.
                @let width = match widget["width"].as_i64().unwrap_or(6) { ..=8 => "third", 9..=16 => "half", _ => "whole" };
                div class={"card " (width)} {
                    @match drawn { Ok(drawn) => (drawn), Err(e) => p.notice.failed { (layout::words(e)) } }
                }
            }
        }
        @if drawn.len() < all.len() {
            p.notice.failed { "This dashboard is too large for one page: " (all.len() - drawn.len()) " widgets are left out." }
        }
    };
    Reply::page(StatusCode::OK, layout::wide_page(visitor, name, SECTION, None, &content))
}
