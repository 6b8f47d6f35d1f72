//! GetMetricStatistics.

use crate::context::missing;
use crate::metric::{Dimension, metric_name, unit};
use crate::period::{Window, check};
use crate::prelude::*;
use crate::statistic::Statistic;

const POINTS_MAX: i64 = 1_440;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Request {
    namespace: String,
    metric_name: String,
    #[serde(default)]
    dimensions: Vec<Dimension>,
    start_time: f64,
    end_time: f64,
    period: i64,
    #[serde(default)]
    statistics: Vec<String>,
    #[serde(default)]
    extended_statistics: Vec<String>,
    unit: Option<String>,
}

pub struct GetMetricStatistics;

impl ResourceOperation for GetMetricStatistics {
    operation!(GetMetricStatistics, Request, Access::Read);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
        let (start_s, end_s) = (request.start_time.floor() as i64, request.end_time.floor() as i64);
        if start_s >= end_s {
            return Err(invalid("The parameter StartTime must be less than the parameter EndTime."));
        }
        check(request.period)?;
        let points = (end_s - start_s) / request.period;
        if points > POINTS_MAX {
            return Err(combination(format!(
                "You have requested up to {points} datapoints, which exceeds the limit of {POINTS_MAX}. You may reduce the datapoints requested by increasing Period, or decreasing the time range."
            )));
        }
        let names = request.statistics.iter().chain(&request.extended_statistics);
        let read = |name: &String| {
            let statistic = Statistic::parse(name);
            statistic
                .map(|read| (name.clone(), read))
                .ok_or_else(|| invalid(format!("The value {name} for parameter ExtendedStatistics is not supported.")))
        };
        let statistics: Vec<(String, Statistic)> = names.map(read).collect::<Result<_, _>>()?;
        if statistics.is_empty() {
            return Err(missing("Statistics"));
        }
        let unit = unit(request.unit.as_ref())?;
        let metric = metric_name(&call.scope.account, &request.namespace, &request.metric_name, &request.dimensions);
        let label = request.metric_name;
        ctx.query(call, move |reader| {
            let window = Window::new(start_s, end_s, request.period, reader.now_s);
            let periods = window.read(reader, &[metric])?.pop().unwrap_or_default();
            let mut points = Vec::new();
            for (of, periods) in periods.iter().filter(|(of, _)| unit.is_none_or(|unit| unit == **of)) {
                for (at, stats) in periods {
                    let mut point = json!({"Timestamp": at, "Unit": of.name()});
                    for (name, statistic) in &statistics {
                        let value = statistic.of(stats);
                        if statistic.is_extended() {
                            if let Some(value) = value {
                                point["ExtendedStatistics"][name] = json!(value);
                            }
                        } else {
                            point[name] = json!(value);
                        }
                    }
                    points.push(point);
                }
            }
            Ok(json!({"Label": label, "Datapoints": points}))
        })
        .await
    }
}
