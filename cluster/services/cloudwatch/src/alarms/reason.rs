//! `StateReason` and `StateReasonData`, in AWS's wording.

use super::condition::{Condition, Missing};
use super::record::State;
use crate::prelude::*;
use time::OffsetDateTime;
use time::macros::format_description;

const CHARS_MAX: usize = 1_023;
const VALUES_MAX: usize = 30;

/// Formats a double as Java does: `21.0`, `1.23456789E7`, `5.0E-4`.
pub fn double(value: f64) -> String {
    let size = value.abs();
    if value == 0.0 || (1e-3..1e7).contains(&size) {
        let text = value.to_string();
        return if text.contains('.') { text } else { format!("{text}.0") };
    }
    let text = format!("{value:E}");
    match text.split_once('E') {
        Some((digits, exponent)) if !digits.contains('.') => format!("{digits}.0E{exponent}"),
        _ => text,
    }
}

/// Formats a time as `2026-12-17T12:02:03.145+0000`.
pub fn long_time(unix_ms: i64) -> String {
    let format = format_description!("[year]-[month]-[day]T[hour]:[minute]:[second].[subsecond digits:3]+0000");
    let at = OffsetDateTime::from_unix_timestamp_nanos(i128::from(unix_ms) * 1_000_000);
    at.ok().and_then(|at| at.format(&format).ok()).unwrap_or_default()
}

fn short_time(unix_s: i64) -> String {
    let format = format_description!("[day]/[month]/[year repr:last_two] [hour]:[minute]:[second]");
    let at = OffsetDateTime::from_unix_timestamp(unix_s);
    at.ok().and_then(|at| at.format(&format).ok()).unwrap_or_default()
}

/// The input of an evaluation: for each period, the newest first, its start, its value and its sample count.
pub struct Observation {
    pub period_s: i64,
    pub periods: Vec<(i64, Option<(f64, f64)>)>,
}

impl Observation {
    pub fn values(&self) -> Vec<Option<f64>> {
        self.periods.iter().map(|(_, found)| found.map(|(value, _)| value)).collect()
    }

    fn evaluated(&self, condition: &Condition) -> Vec<(i64, f64, f64)> {
        let real = self.periods.iter().filter_map(|(at, found)| found.map(|(value, samples)| (*at, value, samples)));
        real.take(condition.periods).collect()
    }
}

fn plural(count: usize, one: &str, many: &str) -> String {
    format!("{count} {}", if count == 1 { one } else { many })
}

pub fn reason(condition: &Condition, has_datapoints_to_alarm: bool, state: State, observed: &Observation) -> String {
    let evaluated = observed.evaluated(condition);
    if evaluated.is_empty() {
        let filled = match condition.missing {
            Missing::Breaching => "Breaching",
            Missing::NotBreaching => "NonBreaching",
            Missing::Unknown | Missing::Ignore => {
                let were = if condition.periods == 1 { "was" } else { "were" };
                return format!(
                    "Insufficient Data: {} {were} unknown.",
                    plural(condition.periods, "datapoint", "datapoints")
                );
            }
        };
        let periods = plural(condition.periods, "period", "periods");
        let missing = plural(condition.periods, "missing datapoint was", "missing datapoints were");
        return format!(
            "Threshold Crossed: no datapoints were received for {periods} and {missing} treated as [{filled}]."
        );
    }
    let is_alarm = state == State::Alarm;
    let describe = |all: &[&(i64, f64, f64)]| {
        let all = all.iter().take(VALUES_MAX).map(|(at, value, _)| format!("{} ({})", double(*value), short_time(*at)));
        all.collect::<Vec<_>>().join(", ")
    };
    let comparison = format!(
        "{}{} the threshold ({})",
        if is_alarm { "" } else { "not " },
        condition.comparison.words(),
        double(condition.threshold)
    );
    let breaching =
        |(_, value, _): &&(i64, f64, f64)| condition.comparison.holds(*value, condition.threshold) == is_alarm;
    let counted: Vec<&(i64, f64, f64)> = evaluated.iter().filter(breaching).collect();
    let counted = if counted.is_empty() { evaluated.iter().collect() } else { counted };
    let were = if counted.len() == 1 { "was" } else { "were" };
    let text = if has_datapoints_to_alarm {
        let (needed, transition) = match is_alarm {
            true => (condition.to_alarm, "OK -> ALARM"),
            false => (condition.periods + 1 - condition.to_alarm, "ALARM -> OK"),
        };
        format!(
            "Threshold Crossed: {} out of the last {} [{}] {were} {comparison} (minimum {} for {transition} transition).",
            counted.len(),
            plural(condition.periods, "datapoint", "datapoints"),
            describe(&counted),
            plural(needed, "datapoint", "datapoints"),
        )
    } else {
        let datapoints = plural(counted.len(), "datapoint", "datapoints");
        format!("Threshold Crossed: {datapoints} [{}] {were} {comparison}.", describe(&counted))
    };
    text.chars().take(CHARS_MAX).collect()
}

/// `StateReasonData`, which scaling policies read.
pub fn data(
    condition: &Condition,
    statistic: Option<&str>,
    unit: Option<&str>,
    observed: &Observation,
    now_unix_ms: i64,
) -> String {
    let evaluated = observed.evaluated(condition);
    let mut recent: Vec<Value> = observed
        .periods
        .iter()
        .take(condition.periods)
        .map(|(_, found)| json!(found.map(|(value, _)| value)))
        .collect();
    recent.reverse();
    while recent.first().is_some_and(Value::is_null) {
        recent.remove(0);
    }
    let mut data = json!({"version": "1.0", "queryDate": long_time(now_unix_ms)});
    if let Some((oldest, _, _)) = evaluated.last() {
        data["startDate"] = long_time(oldest * 1_000).into();
    }
    for (name, value) in [("unit", unit), ("statistic", statistic)] {
        if let Some(value) = value {
            data[name] = value.into();
        }
    }
    data["period"] = observed.period_s.into();
    data["recentDatapoints"] = recent.into();
    data["threshold"] = condition.threshold.into();
    let describe = |(at, value, samples): &(i64, f64, f64)| json!({"timestamp": long_time(at * 1_000), "sampleCount": samples, "value": value});
    data["evaluatedDatapoints"] = evaluated.iter().take(VALUES_MAX).map(describe).collect();
    data.to_string()
}

#[cfg(test)]
mod tests {
    use super::super::condition::Comparison;
    use super::*;

    #[test]
    fn doubles_are_written_as_java_does() {
        for (value, text) in [
            (21.0, "21.0"),
            (0.5, "0.5"),
            (0.0, "0.0"),
            (12_345_678.9, "1.23456789E7"),
            (5e-4, "5.0E-4"),
            (1e7, "1.0E7"),
            (-3.25, "-3.25"),
        ] {
            assert_eq!(double(value), text);
        }
    }

    #[test]
    fn reasons_are_those_of_cloudwatch() {
        let at = 1_797_508_860;
        let observed = |values: &[Option<f64>]| Observation {
            period_s: 60,
            periods: values.iter().enumerate().map(|(n, v)| (at - 60 * n as i64, v.map(|v| (v, 1.0)))).collect(),
        };
        let condition = |periods, to_alarm, threshold| Condition {
            periods,
            to_alarm,
            comparison: Comparison::Greater,
            threshold,
            missing: Missing::Unknown,
        };
        assert_eq!(
            reason(&condition(1, 1, 21.0), false, State::Alarm, &observed(&[Some(21.5)])),
            "Threshold Crossed: 1 datapoint [21.5 (17/12/26 12:01:00)] was greater than the threshold (21.0)."
        );
        assert_eq!(
            reason(&condition(3, 2, 3.0), true, State::Alarm, &observed(&[Some(6.0), Some(5.0), Some(1.0)])),
            "Threshold Crossed: 2 out of the last 3 datapoints [6.0 (17/12/26 12:01:00), 5.0 (17/12/26 12:00:00)] were greater than the threshold (3.0) (minimum 2 datapoints for OK -> ALARM transition)."
        );
        assert_eq!(
            reason(&condition(1, 1, 21.0), false, State::Ok, &observed(&[Some(2.0)])),
            "Threshold Crossed: 1 datapoint [2.0 (17/12/26 12:01:00)] was not greater than the threshold (21.0)."
        );
        assert_eq!(
            reason(&condition(1, 1, 1.0), false, State::InsufficientData, &observed(&[None])),
            "Insufficient Data: 1 datapoint was unknown."
        );
        let breaching = Condition { missing: Missing::Breaching, ..condition(2, 2, 1.0) };
        assert_eq!(
            reason(&breaching, false, State::Alarm, &observed(&[None, None])),
            "Threshold Crossed: no datapoints were received for 2 periods and 2 missing datapoints were treated as [Breaching]."
        );
        assert_eq!(long_time(1_797_508_923_145), "2026-12-17T12:02:03.145+0000");
    }
}
