//! DescribeAlarms and DescribeAlarmsForMetric.

use super::composite;
use super::record::{ALARM, Alarm, State};
use crate::context::resources;
use crate::metric::{Dimension, metric_name};
use crate::prelude::*;
use breakwater_resources::{ListQuery, Page, list};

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
            let definition = alarm.definition().unwrap_or_default();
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
            && self.state_value.is_none_or(|state| state == alarm.state)
            && self.action_prefix.as_ref().is_none_or(has_action)
    }
}

pub struct DescribeAlarms;

impl ResourceOperation for DescribeAlarms {
    operation!(DescribeAlarms, Request, Access::Read, ALARM);

    fn resources(request: &Request) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        Ok(resources(ALARM, &request.alarm_names))
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
        let children = match &request.children_of_alarm_name {
            Some(name) => {
                let parent = ctx.find::<Alarm>(call, name).await?;
                Some(parent.map(|parent| composite::children(&parent.record)).unwrap_or_default())
            }
            None => None,
        };
        let accepts = |alarm: &Alarm| {
            request.accepts(alarm)
                && children.as_ref().is_none_or(|names| names.contains(&alarm.name))
                && request.parents_of_alarm_name.as_ref().is_none_or(|name| composite::children(alarm).contains(name))
        };
        let name_prefix = request.alarm_name_prefix.as_deref().unwrap_or_default();
        let (token, limit) = (request.next_token.as_deref(), request.max_records.unwrap_or(PAGE));
        let page = if request.alarm_names.is_empty() {
            let query = ListQuery { prefix: &ALARM.prefix(&call.scope), name_prefix, token, limit };
            list(ctx.store(), call, query, accepts).await?
        } else {
            let mut alarms = BTreeMap::new();
            for name in request.alarm_names.iter().filter(|name| name.starts_with(name_prefix)) {
                let alarm = ctx.find::<Alarm>(call, name).await?.map(|stored| stored.record);
                alarms.extend(alarm.filter(accepts).map(|alarm| (name.clone(), alarm)));
            }
            Page::of(alarms.into_iter().collect(), token, limit)
        };
        let page = page.ok_or_else(|| AwsError::client("InvalidNextToken", "The next token specified is invalid."))?;
        let describe = |is_composite: bool| {
            page.items
                .iter()
                .filter(|alarm| alarm.is_composite == is_composite)
                .map(Alarm::describe)
                .collect::<Vec<_>>()
        };
        Ok(json!({"MetricAlarms": describe(false), "CompositeAlarms": describe(true), "NextToken": page.next}))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ForMetricRequest {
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

impl ResourceOperation for DescribeAlarmsForMetric {
    operation!(DescribeAlarmsForMetric, ForMetricRequest, Access::Read, ResourceKind { tag_access: None, ..ALARM });

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ForMetricRequest) -> Result<Value, AwsError> {
        let account = &call.scope.account;
        let expected = metric_name(account, &request.namespace, &request.metric_name, &request.dimensions);
        let matches = |alarm: &Alarm| {
            let Ok(definition) = alarm.definition() else { return false };
            let (Some(namespace), Some(name)) = (&definition.namespace, &definition.metric_name) else { return false };
            let same = |requested: &Option<String>, actual: &Option<String>| requested.is_none() || requested == actual;
            metric_name(account, namespace, name, &definition.dimensions) == expected
                && same(&request.statistic, &definition.statistic)
                && same(&request.extended_statistic, &definition.extended_statistic)
                && same(&request.unit, &definition.unit)
                && (request.period.is_none() || request.period == definition.period)
        };
        let all: Vec<Alarm> = ctx.all(call).await?;
        let alarms: Vec<Value> = all.iter().filter(|alarm| matches(alarm)).map(Alarm::describe).collect();
        Ok(json!({"MetricAlarms": alarms}))
    }
}
