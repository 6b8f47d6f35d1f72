//! CloudWatch alarms, dashboards and metrics.

use super::*;
use breakwater_metrics_charts::{Chart, Line, hours, marks, period_s, queries};
use layout::{or_dash, part, scrolled};
use std::collections::BTreeSet;

const SECTION: &str = "monitoring";
const HOUR_S: f64 = 3_600.0;
const CHARTS_MAX: usize = 24;
const PAGES_MAX: usize = 8;
/// Widgets of a dashboard that are read and drawn at the same time.
const CONCURRENCY_MAX: usize = 8;
/// When a dashboard's drawings exceed this size, its remaining widgets are left out.
const DRAWN_BYTES_MAX: usize = 16 << 20;
/// Name suffixes of counters, which are charted as sums because their average is meaningless.
const COUNTER_SUFFIXES: [&str; 9] =
    ["Units", "Requests", "Hits", "Misses", "Evictions", "NewConnections", "NetworkIn", "NetworkOut", "Reclaimed"];

fn now_s() -> f64 {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    now.map_or(0.0, |now| now.as_secs_f64().floor())
}

fn tag(state: &str) -> Markup {
    let class = match state {
        "OK" => "tag on",
        "ALARM" => "tag bad",
        _ => "tag off",
    };
    html! { span class=(class) { (state) } }
}

/// Calls GetMetricData for the last `hours`, and returns each series with the id of its query.
pub(super) async fn read(
    visitor: &Visitor<'_>,
    queries: Vec<Value>,
    hours: f64,
) -> Result<Vec<(String, Line)>, AwsError> {
    if queries.is_empty() {
        return Ok(vec![]);
    }
    let now = now_s();
    let request = json!({"StartTime": now - hours * HOUR_S, "EndTime": now, "ScanBy": "TimestampAscending", "MetricDataQueries": queries});
    let response = visitor.call("monitoring", "GetMetricData", request).await?;
    let line = |result: &Value| {
        let numbers = |member: &str| list(result, member).iter().filter_map(Value::as_f64).collect::<Vec<_>>();
        let points = numbers("Timestamps").into_iter().zip(numbers("Values")).collect();
        (text(result, "Id").to_owned(), Line { label: text(result, "Label").to_owned(), points })
    };
    Ok(list(&response, "MetricDataResults").iter().map(line).collect())
}

pub(super) fn chart(title: &str, lines: Vec<Line>, hours: f64, period_s: f64, marks: Vec<(f64, String)>) -> Markup {
    let now = now_s();
    Chart { title: title.to_owned(), from_s: now - hours * HOUR_S, to_s: now, lines, marks, period_s }.to_html()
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
            ul { @for one in all { li { (layout::link("dashboard", "name", text(one, "DashboardName"))) } } }
        }
    });
    let services = namespaces.map(|all| {
        html! {
            @if all.is_empty() { p.faint { "There are no metrics yet: nodes report at the end of each minute." } }
            ul { @for one in &all { li { (layout::link("metrics", "name", one)) } } }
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
    let names: BTreeSet<&str> = list(&response, "Metrics").iter().map(|metric| text(metric, "MetricName")).collect();
    let names: Vec<&str> = names.into_iter().filter(|name| !name.contains('"')).take(CHARTS_MAX).collect();
    let query = |(n, name): (usize, &&str)| {
        let statistic = if COUNTER_SUFFIXES.iter().any(|ending| name.ends_with(ending)) { "Sum" } else { "Average" };
        let search = format!("SEARCH('Namespace=\"{namespace}\" MetricName=\"{name}\"', '{statistic}', 60)");
        json!({"Id": format!("q{n}"), "Expression": search})
    };
    let found = match read(visitor, names.iter().enumerate().map(query).collect(), 3.0).await {
        Ok(found) => found,
        Err(e) => return failed(visitor, namespace, SECTION, &e),
    };
    let mut found: Vec<(String, Line)> = found;
    let mut charts = Vec::new();
    for (n, name) in names.iter().enumerate() {
        let (of_name, others) = found.into_iter().partition(|(id, _)| *id == format!("q{n}"));
        found = others;
        let lines = Vec::from_iter(of_name).into_iter().map(|(_, line)| line).collect();
        charts.push(chart(name, lines, 3.0, 60.0, vec![]));
    }
    let content = html! {
        @if charts.is_empty() { p.faint { "This namespace has no metrics." } }
        div.widgets { @for one in &charts { div.card.half { (one) } } }
    };
    page(visitor, namespace, SECTION, &content).again()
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

async fn alarm_chart(visitor: &Visitor<'_>, alarm: &Value) -> Result<Markup, AwsError> {
    if alarm["AlarmRule"].is_string() {
        return Ok(html! { p { "Rule: " code { (text(alarm, "AlarmRule")) } } });
    }
    let queries = watched(alarm);
    let periods =
        queries.iter().map(|query| query["MetricStat"]["Period"].as_f64().or(query["Period"].as_f64()).unwrap_or(60.0));
    let period_s = periods.fold(1.0, f64::max);
    let hours = if period_s < 60.0 { 0.5 } else { 3.0 };
    let lines = read(visitor, queries, hours).await?.into_iter().map(|(_, line)| line).collect();
    let threshold = alarm["Threshold"].as_f64();
    let marks = threshold.map(|threshold| (threshold, format!("Threshold: {threshold}"))).into_iter().collect();
    Ok(chart(text(alarm, "AlarmName"), lines, hours, period_s, marks))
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
        (part("Recent data", alarm_chart(visitor, alarm).await))
        (part("History", history))
    };
    page(visitor, name, SECTION, &content).again()
}

async fn widget(visitor: &Visitor<'_>, widget: &Value, hours: f64) -> Result<Markup, AwsError> {
    let properties = &widget["properties"];
    let title = text(properties, "title");
    match text(widget, "type") {
        "text" => Ok(html! { p.prose { (text(properties, "markdown")) } }),
        "metric" => {
            let queries = queries(properties);
            let period_s = period_s(&queries);
            let lines = read(visitor, queries, hours).await?.into_iter().map(|(_, line)| line).collect();
            Ok(chart(title, lines, hours, period_s, marks(properties)))
        }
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
                ul { @for one in all { li { (layout::link("alarm", "name", text(one, "AlarmName"))) " " (tag(text(one, "StateValue"))) } } }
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
    let hours = body["start"].as_str().and_then(hours).unwrap_or(3.0);
    let mut all: Vec<&Value> = list(&body, "widgets").iter().collect();
    all.sort_by_key(|widget| (widget["y"].as_i64(), widget["x"].as_i64()));
    let (mut drawn, mut bytes) = (Vec::new(), 0);
    for batch in all.chunks(CONCURRENCY_MAX) {
        if bytes > DRAWN_BYTES_MAX {
            break;
        }
        let batch = futures::future::join_all(batch.iter().map(|one| widget(visitor, one, hours))).await;
        bytes += batch.iter().flatten().map(|markup| markup.0.len()).sum::<usize>();
        drawn.extend(batch);
    }
    let content = html! {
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
    page(visitor, name, SECTION, &content).again()
}
