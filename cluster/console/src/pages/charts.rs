//! Charts of CloudWatch metrics. A page only describes them: `metrics.js` reads their data from
//! [`super::metric_data`] and draws it.

use super::*;
use crate::assets;
use maud::Render;
use serde::Serialize;

pub const DEFAULT_RANGE_S: i64 = 3_600;
const PERIOD_S: u32 = 60;
const RANGES: [(i64, &str, &str); 6] = [
    (900, "15m", "15 minutes"),
    (3_600, "1h", "1 hour"),
    (10_800, "3h", "3 hours"),
    (43_200, "12h", "12 hours"),
    (86_400, "1d", "1 day"),
    (604_800, "1w", "1 week"),
];

#[derive(Serialize)]
pub struct Threshold {
    pub label: String,
    pub value: f64,
}

#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct MetricChart {
    pub title: String,
    /// As `MetricDataQueries` of GetMetricData.
    pub queries: Vec<Value>,
    /// If there is none, the unit that the metrics were published with is looked up.
    pub unit: Option<&'static str>,
    /// A metric to look the unit up with, for queries that name none, such as searches.
    pub sample: Option<Value>,
    pub thresholds: Vec<Threshold>,
    /// Whether to add the thresholds of the alarms on the charted metrics.
    pub shows_alarms: bool,
    pub stacked: bool,
    pub min: Option<f64>,
    pub max: Option<f64>,
}

impl Render for MetricChart {
    fn render(&self) -> Markup {
        html! { div data-chart=(json!(self)) {} }
    }
}

/// The resources whose metrics a page shows: their namespace, their dimension, and its values.
pub struct Subject<'a> {
    pub namespace: &'static str,
    pub dimension: &'static str,
    pub values: &'a [&'a str],
}

impl Subject<'_> {
    pub fn metric_stat(&self, value: &str, name: &str, statistic: &str) -> Value {
        let dimensions = json!([{"Name": self.dimension, "Value": value}]);
        let metric = json!({"Namespace": self.namespace, "MetricName": name, "Dimensions": dimensions});
        json!({"Metric": metric, "Period": PERIOD_S, "Stat": statistic})
    }

    /// Returns a chart with a line for each resource and metric.
    pub fn chart(&self, title: &str, unit: &'static str, statistic: &str, names: &[&str]) -> MetricChart {
        let lines = self.values.iter().flat_map(|value| names.iter().map(move |name| (*value, *name)));
        let query = |(n, (value, name)): (usize, (&str, &str))| {
            let label = if self.values.len() > 1 { value } else { name };
            json!({"Id": format!("m{n}"), "Label": label, "MetricStat": self.metric_stat(value, name, statistic)})
        };
        let queries = lines.enumerate().map(query).collect();
        MetricChart { title: title.to_owned(), queries, unit: Some(unit), shows_alarms: true, ..MetricChart::default() }
    }
}

/// The scripts and the choice of time range, which a page with charts needs once.
pub fn toolbar(visitor: &Visitor<'_>, range_s: i64) -> Markup {
    window_toolbar(visitor, &Window { range_s, to_s: None, marks: Vec::new() })
}

/// The times that a page's charts begin with.
pub struct Window {
    pub range_s: i64,
    /// Unix seconds. None follows the present.
    pub to_s: Option<i64>,
    /// Periods that are marked as faults are, each with `start`, `end` and `label`.
    pub marks: Vec<Value>,
}

pub fn window_toolbar(visitor: &Visitor<'_>, window: &Window) -> Markup {
    html! {
        (assets::charts()) (assets::script("metrics.js"))
        div #time-range data-range=(window.range_s) data-to=[window.to_s] data-marks=(json!(window.marks)) data-token=(visitor.session.token()) {
            div role="group" aria-label="Time range" {
                @for (seconds, name, words) in RANGES {
                    button type="button" value=(seconds) title={"The last " (words)} { (name) }
                }
            }
            div {
                button type="button" data-shift="-1" aria-label="Earlier" title="Earlier" { "‹" }
                button type="button" data-shift="1" aria-label="Later" title="Later" { "›" }
            }
            span.faint { noscript { "Charts need JavaScript." } }
        }
    }
}

/// Has `metrics.js` update the page's other cards too. A reload by the browser would reset the charts.
pub fn updates_cards() -> Markup {
    html! { span #updates-cards hidden {} }
}

/// The same every few seconds, for a page that shows work in progress.
pub fn updates_cards_often() -> Markup {
    html! { span #updates-cards data-often hidden {} }
}

/// The card with the charts of a resource.
pub fn card(visitor: &Visitor<'_>, charts: &[MetricChart]) -> Markup {
    html! {
        section.card #metrics {
            h2 { "Metrics" }
            (toolbar(visitor, DEFAULT_RANGE_S))
            div.charts { @for chart in charts { (chart) } }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_cannot_leave_their_attribute() {
        let subject = Subject { namespace: "AWS/RDS", dimension: "Id", values: &["\"><script>", "b"] };
        let markup = subject.chart("<b>", "Count", "Sum", &["Commits"]).render().into_string();
        assert_eq!((markup.matches('<').count(), markup.matches('"').count()), (2, 2), "{markup}");
    }
}
