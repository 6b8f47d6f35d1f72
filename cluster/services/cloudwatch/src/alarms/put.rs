//! PutMetricAlarm and PutCompositeAlarm.

use super::evaluate::{Comparison, Missing};
use super::history::configured;
use super::record::{Alarm, Definition, State, arn, key, name_of, prefix};
use super::rule::Rule;
use crate::get_metric_data::Queries;
use crate::period::check;
use crate::prelude::*;
use crate::statistic::Statistic;
use breakwater_aws::ConditionKeys;
use breakwater_resources::add_tags;
use breakwater_resources::{request_tags, tagging};
use serde::de::{Deserializer, Error as _};

const ALARMS_MAX: usize = 5_000;
const METRICS_MAX: usize = 10;
const DAY_S: i64 = 86_400;
/// Members of newer kinds of alarms, which would be wrong alarms if they were left out.
const UNKNOWN: [&str; 3] = ["EvaluationCriteria", "EvaluationInterval", "ThresholdMetricId"];

/// A definition with what isn't part of it.
pub struct Request {
    definition: Definition,
    tags: Vec<Tag>,
    unknown: Option<&'static str>,
}

impl<'de> Deserialize<'de> for Request {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let value = Value::deserialize(deserializer)?;
        let unknown = UNKNOWN.into_iter().find(|name| value.get(name).is_some_and(|member| !member.is_null()));
        let tags = value.get("Tags").filter(|tags| !tags.is_null()).map(Vec::deserialize).transpose();
        Ok(Request {
            unknown,
            tags: tags.map_err(D::Error::custom)?.unwrap_or_default(),
            definition: Definition::deserialize(&value).map_err(D::Error::custom)?,
        })
    }
}

fn refused(message: impl Into<String>) -> AwsError {
    AwsError::validation(message.into())
}

fn check_actions(definition: &Definition) -> Result<(), AwsError> {
    let states = [State::Ok, State::Alarm, State::InsufficientData];
    match states.iter().flat_map(|state| definition.actions(*state)).find(|action| !is_action(action)) {
        None => Ok(()),
        Some(action) => Err(refused(format!("Invalid arn syntax: {action}"))),
    }
}

fn is_action(action: &str) -> bool {
    action.starts_with("arn:") && action.split(':').count() >= 6 && !action.contains(char::is_whitespace)
}

fn check_metric(call: &Call, definition: &Definition) -> Result<(), AwsError> {
    let required = |name: &str| refused(format!("The parameter {name} is required."));
    let periods = definition.evaluation_periods.ok_or_else(|| required("EvaluationPeriods"))?;
    let comparison = definition.comparison_operator.as_deref().ok_or_else(|| required("ComparisonOperator"))?;
    if Comparison::read(comparison).is_none() {
        return Err(refused(format!(
            "ComparisonOperator {comparison} needs a model for anomaly detection, which this region doesn't have."
        )));
    }
    if !definition.threshold.ok_or_else(|| required("Threshold"))?.is_finite() {
        return Err(refused("The parameter Threshold must be a finite number."));
    }
    if definition.datapoints_to_alarm.is_some_and(|count| count > periods) {
        return Err(refused("DatapointsToAlarm must be less than or equal to EvaluationPeriods."));
    }
    if Missing::read(definition.treat_missing_data.as_deref()).is_none() {
        return Err(refused("Option for TreatMissingData must be one of [breaching, notBreaching, ignore, missing]."));
    }
    let low = definition.evaluate_low_sample_count_percentile.as_deref();
    if low.is_some_and(|low| !["evaluate", "ignore"].contains(&low)) {
        return Err(refused("Option for EvaluateLowSampleCountPercentile must be one of [evaluate, ignore]."));
    }
    let period_s = if definition.metrics.is_empty() {
        if definition.metric_name.is_none() || definition.namespace.is_none() {
            return Err(required(if definition.metric_name.is_none() { "MetricName" } else { "Namespace" }));
        }
        match (&definition.statistic, &definition.extended_statistic) {
            (Some(_), None) => {}
            (None, Some(extended)) => {
                if !Statistic::read(extended).is_some_and(Statistic::is_extended) {
                    return Err(refused(format!(
                        "The value {extended} for parameter ExtendedStatistic is not supported."
                    )));
                }
            }
            _ => return Err(refused("Exactly one of Statistic and ExtendedStatistic must be specified.")),
        }
        definition.period.ok_or_else(|| required("Period"))?
    } else {
        let named =
            [&definition.metric_name, &definition.namespace, &definition.statistic, &definition.extended_statistic];
        if named.iter().any(|name| name.is_some()) || definition.period.is_some() || !definition.dimensions.is_empty() {
            return Err(refused(
                "Metrics list can't be specified together with MetricName, Namespace, Dimensions, Period, Unit, Statistic or ExtendedStatistic.",
            ));
        }
        if definition.metrics.iter().filter(|query| query.is_returned()).count() != 1 {
            return Err(refused("Exactly one element of the metrics list should return data."));
        }
        if definition.metrics.iter().filter(|query| query.metric_stat.is_some()).count() > METRICS_MAX {
            return Err(refused(format!("An alarm has at most {METRICS_MAX} metrics.")));
        }
        if definition.metrics.iter().filter_map(|query| query.expression.as_ref()).any(|text| text.contains("SEARCH")) {
            return Err(refused("SEARCH isn't supported in the expressions of alarms."));
        }
        let periods: std::collections::BTreeSet<i64> =
            definition.metrics.iter().filter_map(|query| query.metric_stat.as_ref()).map(|stat| stat.period).collect();
        if periods.len() != 1 {
            return Err(refused("All metrics of an alarm must have the same period."));
        }
        Queries::read(&call.scope.account, definition.metrics.clone(), 0, 1)?;
        periods.into_iter().next().unwrap_or(60)
    };
    check(period_s).map_err(|e| refused(e.message.into_owned()))?;
    let longest_s = if period_s >= 3_600 { 7 * DAY_S } else { DAY_S };
    match periods.saturating_mul(period_s) > longest_s {
        true => Err(refused(format!(
            "Metrics cannot be checked across more than {longest_s} seconds (EvaluationPeriods * Period must be <= {longest_s})."
        ))),
        false => Ok(()),
    }
}

async fn put_alarm(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
    if let Some(name) = request.unknown {
        return Err(refused(format!("{name} isn't available in this region.")));
    }
    let definition = &request.definition;
    if definition.alarm_name.chars().any(char::is_control) {
        return Err(refused("AlarmName must not contain control characters."));
    }
    check_actions(definition)?;
    ctx.commit(call, || async {
        let (at, now) = (key(&call.scope, &definition.alarm_name), ctx.clock.unix_ms());
        let found = ctx.store().find::<Alarm>(call, at.clone()).await?;
        let mut alarm = Alarm::new(&call.scope, definition, now);
        let (compare, what) = match found {
            Some(found) if found.record.is_composite != alarm.is_composite => {
                return Err(refused(format!("An alarm of another type has the name {} already.", alarm.name)));
            }
            // It keeps its state and its tags.
            Some(found) => {
                let compare = found.unchanged();
                alarm = Alarm { definition: alarm.definition, configured_unix_ms: now, ..found.record };
                (compare, "updated")
            }
            None => {
                if ctx.alarms.count_prefix(&prefix(&call.scope)) >= ALARMS_MAX {
                    return Err(AwsError::client(
                        "LimitExceededFault",
                        "The quota for alarms for this customer has already been reached.",
                    ));
                }
                add_tags(&mut alarm.tags, &request.tags)?;
                (breakwater_meta::Compare::Absent(at.clone()), "created")
            }
        };
        let history = configured(&alarm, now, what).op(&call.scope).map_err(AwsError::internal)?;
        Ok(Change { compares: vec![compare], ops: vec![put(at, &alarm)?, history], response: json!({}) })
    })
    .await
}

macro_rules! puts {
    ($name:ident) => {
        pub struct $name;

        impl Operation for $name {
            about!($name, Request, Access::Write, "alarm");
            const PLANE: Plane = Plane::Control;
            const CONDITION_KEYS: &'static [&'static str] =
                &["aws:RequestTag/${TagKey}", "aws:TagKeys", "cloudwatch:AlarmActions"];
            const FURTHER_ACTIONS: &'static [&'static str] = &["cloudwatch:TagResource"];

            fn resources(_ctx: &Context, call: &Call, request: &Request) -> Vec<Arn> {
                vec![Arn::raw(arn(&call.scope, &request.definition.alarm_name))]
            }

            fn conditions(_ctx: &Context, _call: &Call, request: &Request, keys: &mut ConditionKeys) {
                request_tags(keys, Some(&request.tags));
                keys.set_many("cloudwatch:AlarmActions", request.definition.alarm_actions.clone());
            }

            fn further_actions(request: &Request) -> Vec<&'static str> {
                tagging("cloudwatch:TagResource", Some(&request.tags))
            }

            async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
                $name::check(ctx, call, &request.definition).await?;
                put_alarm(ctx, call, request).await
            }
        }
    };
}

puts!(PutMetricAlarm);
puts!(PutCompositeAlarm);

impl PutMetricAlarm {
    async fn check(_ctx: &Context, call: &Call, definition: &Definition) -> Result<(), AwsError> {
        check_metric(call, definition)
    }
}

impl PutCompositeAlarm {
    async fn check(ctx: &Context, call: &Call, definition: &Definition) -> Result<(), AwsError> {
        let rule = Rule::parse(definition.alarm_rule.as_deref().unwrap_or_default());
        let rule = rule.map_err(|why| refused(format!("{why}.")))?;
        let mut named: Vec<&str> = rule.children().into_iter().collect();
        named.extend(definition.actions_suppressor.as_deref());
        if definition.actions_suppressor.is_some()
            && (definition.actions_suppressor_wait_period.is_none()
                || definition.actions_suppressor_extension_period.is_none())
        {
            return Err(refused(
                "ActionsSuppressorWaitPeriod and ActionsSuppressorExtensionPeriod are required with ActionsSuppressor.",
            ));
        }
        for child in named {
            let name = name_of(&call.scope, child).unwrap_or_default();
            if ctx.store().find::<Alarm>(call, key(&call.scope, name)).await?.is_none() {
                return Err(refused(format!(
                    "Could not save the composite alarm as alarms [{child}] in the alarm rule do not exist"
                )));
            }
        }
        Ok(())
    }
}
