//! The messages that an alarm's actions publish to SNS.

use super::reason::long_time;
use super::record::{Alarm, Definition, State};
use crate::prelude::*;

const SUBJECT_CHARS_MAX: usize = 100;

/// Returns AWS's display name of a Region, or else its code.
fn region_name(region: &str) -> &str {
    match region {
        "us-east-1" => "US East (N. Virginia)",
        "us-east-2" => "US East (Ohio)",
        "us-west-1" => "US West (N. California)",
        "us-west-2" => "US West (Oregon)",
        "ca-central-1" => "Canada (Central)",
        "eu-central-1" => "EU (Frankfurt)",
        "eu-west-1" => "EU (Ireland)",
        "eu-west-2" => "EU (London)",
        "eu-west-3" => "EU (Paris)",
        "eu-north-1" => "EU (Stockholm)",
        "ap-northeast-1" => "Asia Pacific (Tokyo)",
        "ap-southeast-1" => "Asia Pacific (Singapore)",
        "ap-southeast-2" => "Asia Pacific (Sydney)",
        "ap-south-1" => "Asia Pacific (Mumbai)",
        "sa-east-1" => "South America (Sao Paulo)",
        other => other,
    }
}

pub fn subject(alarm: &Alarm) -> String {
    let with_name =
        |name: &str| format!("{}: \"{name}\" in {}", alarm.state.name(), region_name(alarm.scope.region.as_str()));
    let excess = with_name(&alarm.name).chars().count().saturating_sub(SUBJECT_CHARS_MAX);
    if excess == 0 {
        return with_name(&alarm.name);
    }
    let length = alarm.name.chars().count().saturating_sub(excess + 3);
    with_name(&format!("{}...", alarm.name.chars().take(length).collect::<String>()))
}

fn trigger(definition: &Definition) -> Value {
    let mut trigger = json!({});
    if definition.metrics.is_empty() {
        trigger["MetricName"] = json!(definition.metric_name);
        trigger["Namespace"] = json!(definition.namespace);
        match &definition.extended_statistic {
            Some(extended) => {
                trigger["StatisticType"] = "ExtendedStatistic".into();
                trigger["ExtendedStatistic"] = extended.as_str().into();
            }
            None => {
                trigger["StatisticType"] = "Statistic".into();
                trigger["Statistic"] = match definition.statistic.as_deref() {
                    Some("SampleCount") => "SAMPLE_COUNT".into(),
                    other => other.unwrap_or_default().to_uppercase().into(),
                };
            }
        }
        trigger["Unit"] = json!(definition.unit);
        let mut dimensions: Vec<_> = definition.dimensions.iter().collect();
        dimensions.sort_by(|a, b| a.name.cmp(&b.name));
        trigger["Dimensions"] =
            dimensions.iter().map(|dimension| json!({"value": dimension.value, "name": dimension.name})).collect();
    }
    trigger["Period"] = json!(definition.period_s());
    trigger["EvaluationPeriods"] = json!(definition.evaluation_periods);
    if let Some(count) = definition.datapoints_to_alarm {
        trigger["DatapointsToAlarm"] = count.into();
    }
    trigger["ComparisonOperator"] = json!(definition.comparison_operator);
    trigger["Threshold"] = json!(definition.threshold);
    trigger["TreatMissingData"] = definition.treat_missing_data.as_deref().unwrap_or_default().into();
    let low = definition.evaluate_low_sample_count_percentile.as_deref();
    trigger["EvaluateLowSampleCountPercentile"] = low.unwrap_or_default().into();
    if !definition.metrics.is_empty() {
        let describe_query = |query: &crate::get_metric_data::Query| match &query.metric_stat {
            Some(stat) => json!({"Id": query.id, "MetricStat": {"Metric": {
                    "Dimensions": stat.metric.dimensions.iter()
                        .map(|dimension| json!({"value": dimension.value, "name": dimension.name})).collect::<Vec<_>>(),
                    "MetricName": stat.metric.metric_name, "Namespace": stat.metric.namespace},
                "Period": stat.period, "Stat": stat.stat}, "ReturnData": query.is_returned()}),
            None => {
                json!({"Expression": query.expression, "Id": query.id, "Label": query.label, "ReturnData": query.is_returned()})
            }
        };
        trigger["Metrics"] = definition.metrics.iter().map(describe_query).collect();
    }
    trigger
}

/// Returns the message, with its members in AWS's order.
pub fn text(alarm: &Alarm, definition: &Definition, old: State) -> String {
    let mut message = json!({
        "AlarmName": alarm.name,
        "AlarmDescription": definition.alarm_description,
        "AWSAccountId": alarm.scope.account,
        "AlarmConfigurationUpdatedTimestamp": long_time(alarm.configured_unix_ms),
        "NewStateValue": alarm.state.name(),
        "NewStateReason": alarm.reason,
        "StateChangeTime": long_time(alarm.transitioned_unix_ms),
        "Region": region_name(alarm.scope.region.as_str()),
        "AlarmArn": alarm.arn(),
        "OldStateValue": old.name(),
        "ActionExecutedAfterMuteWindow": false,
        "OKActions": definition.ok_actions,
        "AlarmActions": definition.alarm_actions,
        "InsufficientDataActions": definition.insufficient_data_actions,
    });
    match &definition.alarm_rule {
        Some(rule) => {
            message["AlarmRule"] = rule.as_str().into();
            let data: Value = serde_json::from_str(&alarm.reason_data).unwrap_or_default();
            let child = |child: &Value| json!({"Arn": child["arn"], "State": {"Value": child["state"]["value"], "Timestamp": child["state"]["timestamp"]}});
            message["TriggeringChildren"] =
                data["triggeringAlarms"].as_array().into_iter().flatten().map(child).collect();
        }
        None => message["Trigger"] = trigger(definition),
    }
    message.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use breakwater_types::Scope;

    #[test]
    fn a_long_name_is_shortened_in_the_subject() {
        let scope = Scope::new("111122223333".parse().unwrap(), "us-east-2".parse().unwrap());
        let alarm = |name: &str| Alarm {
            state: State::Alarm,
            ..Alarm::new(&scope, &Definition { alarm_name: name.to_owned(), ..Definition::default() }, 0)
        };
        assert_eq!(subject(&alarm("cpu")), "ALARM: \"cpu\" in US East (Ohio)");
        let long = subject(&alarm(&"ü".repeat(255)));
        assert_eq!((long.chars().count(), long.ends_with("ü...\" in US East (Ohio)")), (100, true));
    }

    #[test]
    fn the_message_has_the_recorded_members_in_their_order() {
        let scope = Scope::new("111122223333".parse().unwrap(), "us-east-1".parse().unwrap());
        let definition = Definition {
            alarm_name: "cpu".to_owned(),
            metric_name: Some("m".to_owned()),
            statistic: Some("Average".to_owned()),
            threshold: Some(21.0),
            ..Definition::default()
        };
        let alarm = Alarm::new(&scope, &definition, 0);
        let text = text(&alarm, &definition, State::Ok);
        let message: Value = serde_json::from_str(&text).unwrap();
        let names: Vec<&str> = message.as_object().unwrap().keys().map(String::as_str).collect();
        assert_eq!(
            names,
            [
                "AlarmName",
                "AlarmDescription",
                "AWSAccountId",
                "AlarmConfigurationUpdatedTimestamp",
                "NewStateValue",
                "NewStateReason",
                "StateChangeTime",
                "Region",
                "AlarmArn",
                "OldStateValue",
                "ActionExecutedAfterMuteWindow",
                "OKActions",
                "AlarmActions",
                "InsufficientDataActions",
                "Trigger",
            ]
        );
        assert!(text.contains("\"Threshold\":21.0") && text.contains("\"Statistic\":\"AVERAGE\""), "{text}");
    }
}
