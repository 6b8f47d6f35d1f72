//! DescribeAlarms and DescribeAlarmsForMetric.

use super::composite;
use super::record::{Alarm, State, key, prefix};
use crate::metric::{Dimension, named};
use crate::prelude::*;
use breakwater_resources::{ListQuery, list};

const PAGE: usize = 50;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Request {
    #[serde(default)]
    alarm_names: Vec<String>,
    alarm_name_prefix: Option<String>,
    #[serde(default)]
    alarm_types: Vec<String>,
    children_of_alarm_name: Option<String>,
    parents_of_alarm_name: Option<String>,
    state_value: Option<State>,
    action_prefix: Option<String>,
    max_records: Option<usize>,
    next_token: Option<String>,
}

impl Request {
    fn accepts(&self, alarm: &Alarm) -> bool {
        let has_action = |prefix: &String| {
            let definition = alarm.read().unwrap_or_default();
            let states = [State::Ok, State::Alarm, State::InsufficientData];
            states.iter().flat_map(|state| definition.actions(*state)).any(|action| action.starts_with(prefix.as_str()))
        };
        let is_type = match self.alarm_types.is_empty() {
            true => {
                !alarm.is_composite || self.children_of_alarm_name.is_some() || self.parents_of_alarm_name.is_some()
            }
            false => self.alarm_types.iter().any(|kind| kind == alarm.kind()),
        };
        is_type
            && (self.alarm_names.is_empty() || self.alarm_names.contains(&alarm.name))
            && self.state_value.is_none_or(|state| state == alarm.state)
            && self.action_prefix.as_ref().is_none_or(has_action)
    }
}

pub struct DescribeAlarms;

impl Operation for DescribeAlarms {
    about!(DescribeAlarms, Request, Access::Read, "alarm");
    const PLANE: Plane = Plane::Control;

    fn resources(_ctx: &Context, call: &Call, _request: &Request) -> Vec<Arn> {
        vec![Arn::new(&call.scope, "cloudwatch", "alarm:*")]
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
        let children = match &request.children_of_alarm_name {
            Some(name) => {
                let parent = ctx.store().find::<Alarm>(call, key(&call.scope, name)).await?;
                Some(parent.map(|parent| composite::children(&parent.record)).unwrap_or_default())
            }
            None => None,
        };
        let accepts = |alarm: &Alarm| {
            request.accepts(alarm)
                && children.as_ref().is_none_or(|names| names.contains(&alarm.name))
                && request.parents_of_alarm_name.as_ref().is_none_or(|name| composite::children(alarm).contains(name))
        };
        let query = ListQuery {
            prefix: &prefix(&call.scope),
            name_prefix: request.alarm_name_prefix.as_deref().unwrap_or_default(),
            token: request.next_token.as_deref(),
            limit: request.max_records.unwrap_or(PAGE),
        };
        let page = list(ctx.store(), call, query, accepts).await?;
        let page = page.ok_or_else(|| AwsError::client("InvalidNextToken", "The next token specified is invalid."))?;
        let of = |is_composite: bool| {
            page.items.iter().filter(|alarm| alarm.is_composite == is_composite).map(Alarm::shown).collect::<Vec<_>>()
        };
        Ok(json!({"MetricAlarms": of(false), "CompositeAlarms": of(true), "NextToken": page.next}))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ForMetric {
    metric_name: String,
    namespace: String,
    statistic: Option<String>,
    extended_statistic: Option<String>,
    #[serde(default)]
    dimensions: Vec<Dimension>,
    period: Option<i64>,
    unit: Option<String>,
}

pub struct DescribeAlarmsForMetric;

impl Operation for DescribeAlarmsForMetric {
    about!(DescribeAlarmsForMetric, ForMetric, Access::Read, "alarm");
    const PLANE: Plane = Plane::Control;

    fn resources(_ctx: &Context, call: &Call, _request: &ForMetric) -> Vec<Arn> {
        vec![Arn::new(&call.scope, "cloudwatch", "alarm:*")]
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ForMetric) -> Result<Value, AwsError> {
        let account = &call.scope.account;
        let wanted = named(account, &request.namespace, &request.metric_name, &request.dimensions);
        let fits = |alarm: &Alarm| {
            let Ok(definition) = alarm.read() else { return false };
            let (Some(namespace), Some(name)) = (&definition.namespace, &definition.metric_name) else { return false };
            let same = |asked: &Option<String>, has: &Option<String>| asked.is_none() || asked == has;
            named(account, namespace, name, &definition.dimensions) == wanted
                && same(&request.statistic, &definition.statistic)
                && same(&request.extended_statistic, &definition.extended_statistic)
                && same(&request.unit, &definition.unit)
                && (request.period.is_none() || request.period == definition.period)
        };
        let all: Vec<Alarm> = ctx.store().all(call, &prefix(&call.scope)).await?;
        let found: Vec<Value> = all.iter().filter(|alarm| fits(alarm)).map(Alarm::shown).collect();
        Ok(json!({"MetricAlarms": found}))
    }
}
