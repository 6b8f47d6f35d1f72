//! PutMetricData.

use crate::context::missing;
use crate::metric::{Dimension, metric_name, unit};
use crate::prelude::*;
use breakwater_metrics::{Datum, Stats, Unit};

const DATA_MAX: usize = 1_000;
const VALUES_MAX: usize = 150;
/// This is more than 1,000 data with 150 values each, and much less than one log entry can hold.
const BYTES_MAX: usize = 4 << 20;
const DIMENSIONS_MAX: usize = 30;
const PAST_S: i64 = 14 * 86_400;
const FUTURE_S: i64 = 2 * 3_600;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct StatisticValues {
    sample_count: f64,
    sum: f64,
    minimum: f64,
    maximum: f64,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct MetricDatum {
    metric_name: String,
    #[serde(default)]
    dimensions: Vec<Dimension>,
    timestamp: Option<f64>,
    value: Option<Double>,
    statistic_values: Option<StatisticValues>,
    #[serde(default)]
    values: Vec<Double>,
    #[serde(default)]
    counts: Vec<Double>,
    unit: Option<String>,
    storage_resolution: Option<i64>,
}

/// A number, or the name of a double that JSON lacks.
#[derive(Deserialize)]
#[serde(transparent)]
struct Double(Value);

impl Double {
    fn read(&self, parameter: &str) -> Result<f64, AwsError> {
        match self.0.as_f64() {
            Some(value) => checked(value, parameter),
            None => Err(invalid(format!("The value {} for parameter {parameter} is invalid.", self.0))),
        }
    }
}

fn checked(value: f64, parameter: &str) -> Result<f64, AwsError> {
    // This is AWS's limit.
    match value.is_finite() && value.abs() <= 2f64.powi(360) {
        true => Ok(value),
        false => Err(invalid(format!("The value {value} for parameter {parameter} is invalid."))),
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct EntityData {
    #[serde(default)]
    metric_data: Vec<MetricDatum>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Request {
    namespace: String,
    #[serde(default)]
    metric_data: Vec<MetricDatum>,
    #[serde(default)]
    entity_metric_data: Vec<EntityData>,
}

impl MetricDatum {
    /// `path` is the datum's position in the request, for errors.
    fn stats(&self, path: &str) -> Result<Stats, AwsError> {
        let both = |one: &str, other: &str| {
            combination(format!(
                "The parameters {path}.{one} and {path}.{other} are mutually exclusive and you have specified both."
            ))
        };
        match (&self.value, &self.statistic_values, self.values.is_empty()) {
            (Some(_), _, false) => Err(both("Value", "Values")),
            (Some(_), Some(_), true) => Err(both("Value", "StatisticValues")),
            (None, Some(_), false) => Err(both("StatisticValues", "Values")),
            (None, None, true) => Err(missing(&format!("{path}.Value"))),
            (Some(value), None, true) => value.read(&format!("{path}.Value")).map(Stats::of),
            (None, Some(set), true) => {
                let part = |value, name: &str| checked(value, &format!("{path}.StatisticValues.{name}"));
                let stats = Stats {
                    count: part(set.sample_count, "SampleCount")?,
                    sum: part(set.sum, "Sum")?,
                    minimum: part(set.minimum, "Minimum")?,
                    maximum: part(set.maximum, "Maximum")?,
                    values: vec![],
                };
                if stats.minimum > stats.maximum {
                    return Err(invalid(format!(
                        "The parameter {path}.StatisticValues.Maximum must be greater than {path}.StatisticValues.Minimum."
                    )));
                }
                if stats.count < 0.0 {
                    return Err(invalid(format!(
                        "The parameter {path}.StatisticValues.SampleCount must be greater than 0."
                    )));
                }
                Ok(stats)
            }
            (None, None, false) => {
                if self.values.len() > VALUES_MAX {
                    return Err(invalid(format!(
                        "The collection {path}.Values must not have a size greater than {VALUES_MAX}."
                    )));
                }
                if !self.counts.is_empty() && self.counts.len() != self.values.len() {
                    return Err(invalid(format!(
                        "The parameters {path}.Values and {path}.Counts must be of the same size."
                    )));
                }
                let mut stats = Stats::default();
                for (n, value) in self.values.iter().enumerate() {
                    let count = self.counts.get(n).map(|count| count.read(&format!("{path}.Counts.member.{}", n + 1)));
                    let count = count.transpose()?.unwrap_or(1.0);
                    if count < 0.0 {
                        return Err(invalid(format!(
                            "The parameter {path}.Counts.member.{} must be greater than 0.",
                            n + 1
                        )));
                    }
                    stats.add(&Stats::counted(value.read(&format!("{path}.Values.member.{}", n + 1))?, count));
                }
                Ok(stats)
            }
        }
    }

    fn time(&self, path: &str, now_s: i64) -> Result<i64, AwsError> {
        let Some(unix_s) = self.timestamp.map(|seconds| seconds.floor() as i64) else { return Ok(now_s) };
        let refused = |what| Err(invalid(format!("The parameter {path}.Timestamp must specify a time {what}.")));
        if unix_s < now_s - PAST_S {
            return refused("within the past two weeks");
        }
        if unix_s > now_s + FUTURE_S {
            return refused("no more than two hours in the future");
        }
        Ok(unix_s)
    }
}

/// Control characters are invalid, because names become parts of keys and of the console's pages.
fn is_text(text: &str) -> bool {
    !text.chars().any(char::is_control)
}

fn datum(call: &Call, namespace: &str, datum: &MetricDatum, path: &str, now_s: i64) -> Result<Datum, AwsError> {
    let dimensions = &datum.dimensions;
    if dimensions.len() > DIMENSIONS_MAX {
        return Err(invalid(format!(
            "The collection {path}.Dimensions must not have a size greater than {DIMENSIONS_MAX}."
        )));
    }
    let names: std::collections::BTreeSet<&str> = dimensions.iter().map(|dimension| dimension.name.as_str()).collect();
    if names.len() < dimensions.len() {
        return Err(invalid(format!("No two dimensions of {path}.Dimensions may have the same name.")));
    }
    let mut texts = dimensions.iter().flat_map(|dimension| [&dimension.name, &dimension.value]);
    if !is_text(&datum.metric_name) || texts.any(|text| !is_text(text) || text.trim().is_empty()) {
        return Err(invalid(format!("Names and values of {path} must not be empty or contain control characters.")));
    }
    let by_second = match datum.storage_resolution {
        None | Some(60) => false,
        Some(1) => true,
        Some(_) => return Err(invalid(format!("The parameter {path}.StorageResolution must be 1 or 60."))),
    };
    Ok(Datum {
        metric: metric_name(&call.scope.account, namespace, &datum.metric_name, dimensions),
        unit: unit(datum.unit.as_ref())?.unwrap_or(Unit::NONE),
        unix_s: datum.time(path, now_s)?,
        by_second,
        stats: datum.stats(path)?,
    })
}

pub struct PutMetricData;

impl ResourceOperation for PutMetricData {
    operation!(PutMetricData, Request, Access::Write);
    const PLANE: Plane = Plane::Data;
    const CONDITION_KEYS: &'static [&'static str] = &["cloudwatch:namespace"];

    fn conditions(request: &Request, keys: &mut ConditionKeys) {
        keys.set("cloudwatch:namespace", request.namespace.as_str());
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
        if request.namespace.starts_with("AWS/") {
            return Err(invalid("The value AWS/ for parameter Namespace is invalid."));
        }
        if !is_text(&request.namespace) {
            return Err(invalid("The parameter Namespace must not contain control characters."));
        }
        let of_entities = request.entity_metric_data.iter().flat_map(|entity| &entity.metric_data);
        let all: Vec<&MetricDatum> = request.metric_data.iter().chain(of_entities).collect();
        if all.is_empty() {
            return Err(missing("MetricData"));
        }
        if all.len() > DATA_MAX {
            return Err(invalid(format!("The collection MetricData must not have a size greater than {DATA_MAX}.")));
        }
        let now_s = ctx.now_s();
        // One invalid datum fails the whole request.
        let data = all
            .iter()
            .enumerate()
            .map(|(n, one)| datum(call, &request.namespace, one, &format!("MetricData.member.{}", n + 1), now_s));
        let mut data = data.collect::<Result<Vec<Datum>, AwsError>>()?;
        data.retain(|datum| datum.stats.count > 0.0);
        if data.iter().map(Datum::bytes).sum::<usize>() > BYTES_MAX {
            let message = format!("The metric data are longer than {BYTES_MAX} bytes.");
            return Err(AwsError::new("RequestEntityTooLarge", 413, message));
        }
        if !data.is_empty() {
            ctx.submit(data).await?;
        }
        Ok(json!({}))
    }
}
