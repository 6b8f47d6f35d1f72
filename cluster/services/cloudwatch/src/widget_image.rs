//! GetMetricWidgetImage: a metric widget of a dashboard as a picture.

use crate::get_metric_data::{Queries, Query};
use crate::math::Budget;
use crate::prelude::*;
use breakwater_metrics_charts::{Chart, Line, METRICS_MAX, Theme, hours, marks, period_s, png, queries};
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

/// Of a start or an end: hours before now, as `-PT3H`, or a time.
fn moment(widget: &Value, member: &str, now_s: i64) -> Result<Option<i64>, AwsError> {
    let Some(text) = widget[member].as_str() else { return Ok(None) };
    let before = hours(text).map(|hours| now_s - (hours * 3_600.0) as i64);
    let at = before.or_else(|| Some(OffsetDateTime::parse(text, &Rfc3339).ok()?.unix_timestamp()));
    at.map(Some).ok_or_else(|| refused(&format!("{member} is neither a time nor a duration before now, as -PT3H")))
}

fn refused(why: &str) -> AwsError {
    AwsError::validation(format!("Invalid MetricWidget: {why}"))
}

fn pixels(widget: &Value, member: &str, usual: u64) -> Result<u32, AwsError> {
    let pixels = if widget[member].is_null() { Some(usual) } else { widget[member].as_u64() };
    let fits = pixels.filter(|pixels| (1..=PIXELS_MAX).contains(pixels)).and_then(|pixels| u32::try_from(pixels).ok());
    fits.ok_or_else(|| refused(&format!("{member} must be a number from 1 to {PIXELS_MAX}")))
}

pub struct GetMetricWidgetImage;

impl Operation for GetMetricWidgetImage {
    about!(GetMetricWidgetImage, ImageRequest, Access::Read, "*");
    const PLANE: Plane = Plane::Control;

    fn resources(_ctx: &Context, _call: &Call, _request: &ImageRequest) -> Vec<Arn> {
        vec![Arn::any()]
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ImageRequest) -> Result<Value, AwsError> {
        if request.output_format.as_deref().is_some_and(|format| format != "png") {
            return Err(AwsError::validation(
                "OutputFormat must be png: the bare image/png isn't available in this region yet",
            ));
        }
        if request.metric_widget.len() > WIDGET_BYTES_MAX {
            return Err(refused(&format!("it has more than {WIDGET_BYTES_MAX} bytes")));
        }
        let widget: Value = serde_json::from_str(&request.metric_widget).map_err(|e| refused(&e.to_string()))?;
        let size = (pixels(&widget, "width", WIDTH)?, pixels(&widget, "height", HEIGHT)?);
        let now = ctx.now_s();
        let end = moment(&widget, "end", now)?.unwrap_or(now);
        let start = moment(&widget, "start", now)?.unwrap_or(end - (HOURS * 3_600.0) as i64);
        if start >= end {
            return Err(refused("start must be before end"));
        }
        let asked = queries(&widget);
        if asked.is_empty() || asked.len() > METRICS_MAX {
            return Err(refused(&format!("metrics must have 1 to {METRICS_MAX} entries")));
        }
        let period_s = period_s(&asked);
        let asked: Vec<Query> = serde_json::from_value(asked.into()).map_err(|e| refused(&e.to_string()))?;
        let asked = Queries::read(&call.scope.account, asked, start, end)?;
        let theme = if widget["theme"] == "dark" { Theme::Dark } else { Theme::Light };
        let image = ctx.compute(call, move |reader| {
            let lines = asked.run(reader, &Budget::for_request())?.into_iter().map(|found| Line {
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
                return Err(refused(
                    "its lines are too dense to draw. Use fewer metrics, a longer period or a smaller height",
                ));
            }
            png(&chart, size, theme).map_err(AwsError::internal)
        });
        Ok(json!({"MetricWidgetImage": Blob::text(&image.await?)}))
    }
}
