//! GetMetricWidgetImage, which renders a metric widget as an image.

use crate::get_metric_data::{Queries, Query};
use crate::prelude::*;
use breakwater_metrics_charts::{
    Chart, Line, METRICS_MAX, Theme, hours_before, marks, period_s, png, queries as widget_queries,
};
use breakwater_resources::Blob;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

const WIDTH: u64 = 600;
const HEIGHT: u64 = 400;
const PIXELS_MAX: u64 = 2_000;
const WIDGET_BYTES_MAX: usize = 1 << 20;
const HOURS: f64 = 3.0;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ImageRequest {
    metric_widget: String,
    output_format: Option<String>,
}

/// Parses the start or the end: a duration before now, such as `-PT3H` or `P0D`, or a timestamp.
fn parse_time(widget: &Value, member: &str, now_s: i64) -> Result<Option<i64>, AwsError> {
    let Some(text) = widget[member].as_str() else { return Ok(None) };
    let before = hours_before(text).map(|hours| now_s - (hours * 3_600.0) as i64);
    let at = before.or_else(|| Some(OffsetDateTime::parse(text, &Rfc3339).ok()?.unix_timestamp()));
    at.map(Some)
        .ok_or_else(|| invalid_widget(&format!("{member} is neither a time nor a duration before now, as -PT3H")))
}

fn invalid_widget(reason: &str) -> AwsError {
    AwsError::validation(format!("Invalid MetricWidget: {reason}"))
}

fn pixels(widget: &Value, member: &str, default: u64) -> Result<u32, AwsError> {
    let pixels = if widget[member].is_null() { Some(default) } else { widget[member].as_u64() };
    let valid = pixels.filter(|pixels| (1..=PIXELS_MAX).contains(pixels)).and_then(|pixels| u32::try_from(pixels).ok());
    valid.ok_or_else(|| invalid_widget(&format!("{member} must be a number from 1 to {PIXELS_MAX}")))
}

pub struct GetMetricWidgetImage;

impl ResourceOperation for GetMetricWidgetImage {
    operation!(GetMetricWidgetImage, ImageRequest, Access::Read);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ImageRequest) -> Result<Value, AwsError> {
        if request.output_format.as_deref().is_some_and(|format| format != "png") {
            return Err(AwsError::validation("OutputFormat must be png: image/png is not supported in this Region"));
        }
        if request.metric_widget.len() > WIDGET_BYTES_MAX {
            return Err(invalid_widget(&format!("it has more than {WIDGET_BYTES_MAX} bytes")));
        }
        let widget: Value = serde_json::from_str(&request.metric_widget).map_err(|e| invalid_widget(&e.to_string()))?;
        let size = (pixels(&widget, "width", WIDTH)?, pixels(&widget, "height", HEIGHT)?);
        let now = ctx.now_s();
        let end = parse_time(&widget, "end", now)?.unwrap_or(now);
        let start = parse_time(&widget, "start", now)?.unwrap_or(end - (HOURS * 3_600.0) as i64);
        if start >= end {
            return Err(invalid_widget("start must be before end"));
        }
        let queries = widget_queries(&widget);
        if queries.is_empty() || queries.len() > METRICS_MAX {
            return Err(invalid_widget(&format!("metrics must have 1 to {METRICS_MAX} entries")));
        }
        let period_s = period_s(&queries);
        let queries: Vec<Query> = serde_json::from_value(queries.into()).map_err(|e| invalid_widget(&e.to_string()))?;
        let theme = if widget["theme"] == "dark" { Theme::Dark } else { Theme::Light };
        let image = ctx.compute(call, move |reader, budget| {
            let queries = Queries::parse(&reader.account, queries, start, end)?;
            let lines = queries.run(reader, budget)?.into_iter().map(|found| Line {
                label: found.line.label,
                points: found.line.points.into_iter().map(|(at, value)| (at as f64, value)).collect(),
            });
            let chart = Chart {
                title: widget["title"].as_str().unwrap_or_default().to_owned(),
                from_s: start as f64,
                to_s: end as f64,
                lines: lines.collect(),
                marks: marks(&widget),
                period_s,
            };
            if chart.is_too_dense(size) {
                return Err(invalid_widget(
                    "its lines are too dense to draw. Use fewer metrics, a longer period or a smaller height",
                ));
            }
            png(&chart, size, theme).map_err(AwsError::internal)
        });
        Ok(json!({"MetricWidgetImage": Blob::text(&image.await?)}))
    }
}
