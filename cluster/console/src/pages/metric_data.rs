//! Reads the data of one chart, with the visitor's permissions.

use super::*;
use serde::Deserialize;

const REQUEST_BYTES_MAX: usize = 1 << 20;
/// How many of a chart's metrics have their unit and their alarms looked up.
const LOOKUPS_MAX: usize = 6;
const POINTS_MAX: i64 = 1_500;
const HOUR_S: i64 = 3_600;
const DAY_S: i64 = 24 * HOUR_S;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Request {
    queries: Vec<Value>,
    /// Unix seconds. Without `to`, the range ends now: the browser's clock may differ from the region's.
    to: Option<u32>,
    range: u32,
    sample: Option<Value>,
    #[serde(default)]
    needs_unit: bool,
    #[serde(default)]
    needs_alarms: bool,
}

/// Returns what all periods must be a multiple of, so that the data is still retained and a line isn't too long.
fn step_s(range_s: i64, age_s: i64) -> i64 {
    let retained_s = match age_s {
        _ if age_s > 63 * DAY_S => HOUR_S,
        _ if age_s > 15 * DAY_S => 300,
        _ if age_s > 3 * HOUR_S => 60,
        _ => return 1,
    };
    let mut steps = [60, 300, 600, HOUR_S, 6 * HOUR_S].into_iter();
    steps.find(|step| *step >= retained_s && range_s / step <= POINTS_MAX).unwrap_or(DAY_S)
}

/// Rounds the period of a query up to a multiple of `step_s`, and returns it. An expression need not have one.
fn coarsen(query: &mut Value, step_s: i64) -> Option<i64> {
    let rounded = |period_s: i64| (period_s.clamp(1, 1 << 32) + step_s - 1) / step_s * step_s;
    if let Some((search, period_s)) = split_search(text(query, "Expression")) {
        let period_s = rounded(period_s);
        query["Expression"] = format!("{search}, {period_s})").into();
        return Some(period_s);
    }
    let path = if query["MetricStat"].is_object() { "/MetricStat/Period" } else { "/Period" };
    let period = query.pointer_mut(path)?;
    let period_s = rounded(period.as_i64()?);
    *period = period_s.into();
    Some(period_s)
}

/// Splits an expression that is a single search into its period and what precedes it.
fn split_search(expression: &str) -> Option<(&str, i64)> {
    let (search, period) = expression.trim().strip_suffix(')')?.rsplit_once(',')?;
    let is_search = search.starts_with("SEARCH(") && search.trim_end().ends_with(['\'', '"']);
    Some((search, period.trim().parse().ok().filter(|_| is_search)?))
}

pub async fn read(visitor: &Visitor<'_>) -> Reply {
    match chart_data(visitor).await {
        Ok(data) => Reply::json(StatusCode::OK, &data),
        Err(e) => failed_json(&e),
    }
}

async fn chart_data(visitor: &Visitor<'_>) -> Result<Value, AwsError> {
    let body = visitor.asked.body(REQUEST_BYTES_MAX).await?;
    let mut request: Request = serde_json::from_slice(&body).map_err(|e| AwsError::validation(e.to_string()))?;
    let now = visitor.console.now();
    let to = request.to.map_or(now, i64::from);
    let from = to - i64::from(request.range);
    let step_s = step_s(to - from, now - from);
    let periods: Vec<Option<i64>> = request.queries.iter_mut().map(|query| coarsen(query, step_s)).collect();
    let longest_s = periods.iter().flatten().copied().max().unwrap_or(step_s.max(60));
    // Periods are counted from the start. If it moved with every refresh, so would all points.
    let start = from - from.rem_euclid(longest_s);
    let call = json!({
        "StartTime": start, "EndTime": to + 1, "ScanBy": "TimestampAscending", "MetricDataQueries": request.queries,
    });
    let response = visitor.call("monitoring", "GetMetricData", call).await?;
    let results = list(&response, "MetricDataResults");
    let series = results.iter().map(|result| {
        let own = request.queries.iter().zip(&periods).find(|(query, _)| query["Id"] == result["Id"]);
        let period_s = own.filter(|(query, _)| query["MetricStat"].is_object()).and_then(|(_, period_s)| *period_s);
        json!({
            "label": result["Label"], "times": result["Timestamps"], "values": result["Values"],
            "period": period_s.unwrap_or(longest_s),
        })
    });
    let mut data = json!({
        "now": now, "from": from, "to": to, "series": series.collect::<Vec<_>>(),
        "partial": response["NextToken"].is_string(),
    });
    let drawn: Vec<&Value> = request.queries.iter().filter(|query| query["ReturnData"] != false).collect();
    if request.needs_unit && results.iter().any(|result| !list(result, "Values").is_empty()) {
        data["unit"] = common_unit(visitor, &drawn, request.sample.as_ref(), (start, to)).await.into();
    }
    if request.needs_alarms {
        let lookups = drawn.iter().take(LOOKUPS_MAX).map(|query| thresholds(visitor, &query["MetricStat"]));
        data["thresholds"] = futures::future::join_all(lookups).await.concat().into();
    }
    Ok(data)
}

/// Returns the unit that all lines have, or `None` in CloudWatch's sense. GetMetricData returns no units.
async fn common_unit(visitor: &Visitor<'_>, drawn: &[&Value], sample: Option<&Value>, range: (i64, i64)) -> String {
    let mut metrics: Vec<&Value> = sample.into_iter().collect();
    for stat in drawn.iter().map(|query| &query["MetricStat"]).filter(|_| sample.is_none()) {
        let metric = &stat["Metric"];
        let is_same = |other: &&Value| ["Namespace", "MetricName"].iter().all(|member| other[member] == metric[member]);
        if metric.is_null() || stat["Stat"] == "SampleCount" || metrics.len() > LOOKUPS_MAX {
            return "None".to_owned();
        }
        if !metrics.iter().any(is_same) {
            metrics.push(metric);
        }
    }
    let lookups = metrics.iter().map(|metric| unit(visitor, metric, range));
    let units: Vec<String> = futures::future::join_all(lookups).await.into_iter().flatten().collect();
    units.first().filter(|first| units.iter().all(|unit| unit == *first)).map_or("None", String::as_str).to_owned()
}

/// A visitor who may not call GetMetricStatistics gets the chart without a unit.
async fn unit(visitor: &Visitor<'_>, metric: &Value, (from, to): (i64, i64)) -> Option<String> {
    let request = json!({
        "Namespace": metric["Namespace"], "MetricName": metric["MetricName"], "Dimensions": list(metric, "Dimensions"),
        "StartTime": from, "EndTime": to + 1, "Period": ((to - from) / HOUR_S + 1) * HOUR_S, "Statistics": ["Sum"],
    });
    let response = visitor.call("monitoring", "GetMetricStatistics", request).await.ok()?;
    response["Datapoints"][0]["Unit"].as_str().map(str::to_owned)
}

/// Returns the thresholds of the alarms that watch a line. A visitor who may not read alarms gets none.
async fn thresholds(visitor: &Visitor<'_>, stat: &Value) -> Vec<Value> {
    let metric = &stat["Metric"];
    if metric.is_null() {
        return Vec::new();
    }
    let request = json!({
        "Namespace": metric["Namespace"], "MetricName": metric["MetricName"], "Dimensions": list(metric, "Dimensions"),
    });
    let response = visitor.call("monitoring", "DescribeAlarmsForMetric", request).await.unwrap_or_default();
    // A total is comparable only with the same total over the same period.
    let is_total = |statistic: &Value| matches!(statistic.as_str(), Some("Sum" | "SampleCount"));
    let is_comparable = |alarm: &&Value| {
        let is_same = alarm["Statistic"] == stat["Stat"] && alarm["Period"] == stat["Period"];
        alarm["Threshold"].is_number() && (is_same || !is_total(&alarm["Statistic"]) && !is_total(&stat["Stat"]))
    };
    let alarms = list(&response, "MetricAlarms").iter().filter(is_comparable);
    alarms.map(|alarm| json!({"label": alarm["AlarmName"], "value": alarm["Threshold"]})).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_and_old_ranges_get_periods_that_are_retained() {
        for (range_s, age_s, expected_s) in [
            (3 * HOUR_S, 3 * HOUR_S, 1),
            (600, 4 * HOUR_S, 60),
            (DAY_S, DAY_S, 60),
            (7 * DAY_S, 7 * DAY_S, 600),
            (600, 20 * DAY_S, 300),
            (600, 70 * DAY_S, HOUR_S),
            (455 * DAY_S, 455 * DAY_S, DAY_S),
        ] {
            assert_eq!(step_s(range_s, age_s), expected_s, "{range_s} {age_s}");
        }
    }

    #[test]
    fn only_periods_are_changed() {
        let coarsened = |mut query: Value| (coarsen(&mut query, 600), query);
        let stat = |period_s: i64| json!({"MetricStat": {"Period": period_s}});
        assert_eq!(coarsened(stat(900)), (Some(1_200), stat(1_200)));
        let expression = |text: &str| json!({"Expression": text});
        let search = coarsened(expression("SEARCH('a, b', 'Sum',60)"));
        assert_eq!(search, (Some(600), expression("SEARCH('a, b', 'Sum', 600)")));
        for other in [expression("FILL(m, 0)"), expression("SEARCH('a', 'Sum') + FILL(m, 5)"), json!(7), json!([])] {
            assert_eq!(coarsened(other.clone()), (None, other));
        }
    }
}
