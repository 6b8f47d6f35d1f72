//! Creating, describing, testing and deleting metric filters.

use crate::context::{API, Context, EVALUATOR};
use crate::errors::{invalid, invalid_token, limit_exceeded, not_found};
use crate::record::{FILTERS, GROUP, LogGroup, NO_GROUP, check_name, key};
use breakwater_aws::{Access, AwsError, Call};
use breakwater_logs_language::FilterPattern;
use breakwater_resources::{
    Budget, Change, Evaluator, Exceeded, Limits, Page, ResourceKind, ResourceOperation, ServiceContext, Versioned,
    evaluate, operation,
};
use breakwater_types::Scope;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;

const FILTERS_MAX: usize = 100;
const METRIC_NAME_CHARS_MAX: usize = 255;
const DIMENSIONS_MAX: usize = 3;
/// No log event is longer.
const TEST_MESSAGE_BYTES_MAX: usize = 1 << 20;
/// The memory of a match and of an extracted value in TestMetricFilter's response, without their text.
const MATCH_BYTES: usize = 2_048;
const EXTRACTED_VALUE_BYTES: usize = 256;
const TEST_EVALUATOR: Evaluator =
    Evaluator::new("logs.test_filter").with_limits(Limits { steps: 200_000_000, bytes: 32 << 20 });

/// It is stored, and has the members of the API.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Transformation {
    pub metric_name: String,
    pub metric_namespace: String,
    /// A number, or a selector of the pattern.
    pub metric_value: String,
    pub default_value: Option<f64>,
    /// Each has a selector.
    pub dimensions: Option<BTreeMap<String, String>>,
    pub unit: Option<String>,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct MetricFilter {
    pub pattern: String,
    pub transformation: Transformation,
    pub created_ms: i64,
}

/// A log group's filters by name. Without any, it has no such record.
pub type Filters = BTreeMap<String, MetricFilter>;

pub fn too_complex(_: Exceeded) -> AwsError {
    invalid("The filter pattern takes too long to evaluate.".to_owned())
}

pub async fn parse_pattern(scope: &Scope, text: &str) -> Result<Arc<FilterPattern>, AwsError> {
    let text = text.to_owned();
    let parsed = evaluate(&EVALUATOR, scope, move |budget| FilterPattern::parse(&text, budget)).await?;
    parsed.map(Arc::new).map_err(|error| invalid(error.to_string()))
}

/// CloudWatch takes no number beyond this.
pub fn parse_value(text: &str) -> Option<f64> {
    text.trim().parse::<f64>().ok().filter(|value| value.abs() <= 2_f64.powi(360))
}

impl Transformation {
    fn check(&self, pattern: &FilterPattern) -> Result<(), AwsError> {
        let dimensions = self.dimensions.iter().flatten();
        let is_name = |name: &str| (1..=METRIC_NAME_CHARS_MAX).contains(&name.chars().count());
        let problem = if !is_name(&self.metric_name) || !is_name(&self.metric_namespace) {
            "the metric needs a name and a namespace of up to 255 characters"
        } else if self.metric_namespace.starts_with("AWS/") {
            "namespaces that begin with AWS/ are reserved"
        } else if parse_value(&self.metric_value).is_none() && !pattern.has_selector(&self.metric_value) {
            "the metric's value must be a number or a selector of the pattern"
        } else if self.default_value.is_some_and(|value| parse_value(&value.to_string()).is_none()) {
            "the default value is out of range"
        } else if dimensions.clone().count() > DIMENSIONS_MAX {
            "a metric can have three dimensions at most"
        } else if dimensions.clone().any(|(name, selector)| !is_name(name) || !pattern.has_selector(selector)) {
            "each dimension needs a name, and a selector of a JSON or space-delimited pattern"
        } else if self.default_value.is_some() && dimensions.count() > 0 {
            "dimensions and default value are mutually exclusive properties"
        } else {
            return Ok(());
        };
        Err(invalid(format!("Invalid metric transformation: {problem}.")))
    }
}

/// Changes a log group's metric filters or subscription filters. `kind` is the prefix of their key.
pub async fn change<F: Serialize + DeserializeOwned + Send + Sync>(
    ctx: &Context,
    call: &Call,
    kind: &str,
    group: &str,
    edit: impl Fn(&LogGroup, &mut BTreeMap<String, F>) -> Result<(), AwsError> + Send + Sync,
) -> Result<Value, AwsError> {
    let plan = || async {
        let group = ctx.get::<LogGroup>(call, group).await?;
        let key = group.record.key(kind);
        let stored = ctx.store().find(call, key.clone()).await?;
        let mut filters = stored.unwrap_or_else(|| Versioned { key, revision: 0, record: BTreeMap::new() });
        edit(&group.record, &mut filters.record)?;
        let write = if filters.record.is_empty() { filters.delete() } else { filters.put()? };
        Ok(Change { compares: vec![group.unchanged(), filters.unchanged()], ops: vec![write], response: json!({}) })
    };
    ctx.commit_and_mirror(call, plan).await
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PutRequest {
    log_group_name: String,
    filter_name: String,
    filter_pattern: String,
    metric_transformations: Vec<Transformation>,
}

pub struct PutMetricFilter;

impl ResourceOperation for PutMetricFilter {
    operation!(PutMetricFilter, PutRequest, Access::Write, GROUP);

    fn name(request: &PutRequest) -> &str {
        &request.log_group_name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: PutRequest) -> Result<Value, AwsError> {
        let [transformation] = &request.metric_transformations[..] else {
            return Err(invalid("A metric filter has exactly one transformation.".to_owned()));
        };
        check_name(&request.filter_name)?;
        transformation.check(&*parse_pattern(&call.scope, &request.filter_pattern).await?)?;
        let put = |group: &LogGroup, filters: &mut Filters| {
            group.check_standard_class()?;
            let created_ms = filters.get(&request.filter_name).map_or(ctx.clock.unix_ms(), |filter| filter.created_ms);
            let filter = MetricFilter {
                pattern: request.filter_pattern.clone(),
                transformation: transformation.clone(),
                created_ms,
            };
            filters.insert(request.filter_name.clone(), filter);
            if filters.len() > FILTERS_MAX { Err(limit_exceeded("Resource limit exceeded.")) } else { Ok(()) }
        };
        change(ctx, call, FILTERS, &request.log_group_name, put).await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DeleteRequest {
    log_group_name: String,
    filter_name: String,
}

pub struct DeleteMetricFilter;

impl ResourceOperation for DeleteMetricFilter {
    operation!(DeleteMetricFilter, DeleteRequest, Access::Write, GROUP);

    fn name(request: &DeleteRequest) -> &str {
        &request.log_group_name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DeleteRequest) -> Result<Value, AwsError> {
        let remove = |_: &LogGroup, filters: &mut Filters| {
            filters.remove(&request.filter_name).map(drop).ok_or_else(|| not_found("metric filter"))
        };
        change(ctx, call, FILTERS, &request.log_group_name, remove).await
    }
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct DescribeRequest {
    log_group_name: Option<String>,
    filter_name_prefix: String,
    metric_name: Option<String>,
    metric_namespace: Option<String>,
    next_token: Option<String>,
    limit: Option<usize>,
}

pub struct DescribeMetricFilters;

impl ResourceOperation for DescribeMetricFilters {
    operation!(DescribeMetricFilters, DescribeRequest, Access::List, GROUP);

    fn resources(request: &DescribeRequest) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        Ok(vec![request.log_group_name.as_deref().map_or(NO_GROUP, |name| (GROUP, name))])
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let by_group: Vec<(String, Filters)> = match &request.log_group_name {
            Some(name) => {
                let group = ctx.log_group(call, name).await?;
                Vec::from_iter(
                    ctx.store().find(call, group.key(FILTERS)).await?.map(|stored| (group.name, stored.record)),
                )
            }
            None => ctx.store().all_with_names(call, &key(FILTERS, &call.scope.account, "")).await?,
        };
        let mut all = Vec::new();
        for (group, filters) in &by_group {
            let selected = filters.iter().filter(|(name, MetricFilter { transformation, .. })| {
                name.starts_with(&request.filter_name_prefix)
                    && request.metric_name.as_ref().is_none_or(|name| *name == transformation.metric_name)
                    && request.metric_namespace.as_ref().is_none_or(|name| *name == transformation.metric_namespace)
            });
            all.extend(selected.map(|(name, filter)| (format!("{name}\0{group}"), (group, name, filter))));
        }
        let page =
            Page::of(all, request.next_token.as_deref(), API.page_size(request.limit)?).ok_or_else(invalid_token)?;
        Ok(API.page_response("metricFilters", page, |(group, name, filter)| {
            json!({
                "filterName": name,
                "filterPattern": filter.pattern,
                "metricTransformations": [filter.transformation],
                "creationTime": filter.created_ms,
                "logGroupName": group,
                "applyOnTransformedLogs": false,
            })
        }))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TestRequest {
    filter_pattern: String,
    log_event_messages: Vec<String>,
}

pub struct TestMetricFilter;

impl ResourceOperation for TestMetricFilter {
    operation!(TestMetricFilter, TestRequest, Access::Read);

    fn resources(_: &TestRequest) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        Ok(vec![NO_GROUP])
    }

    async fn handle(_: &Arc<Context>, call: &Call, request: TestRequest) -> Result<Value, AwsError> {
        if request.log_event_messages.iter().any(|message| message.len() > TEST_MESSAGE_BYTES_MAX) {
            return Err(invalid(format!("A log event message can have at most {TEST_MESSAGE_BYTES_MAX} bytes.")));
        }
        let pattern = parse_pattern(&call.scope, &request.filter_pattern).await?;
        let test = move |budget: &Budget| {
            let mut matches = Vec::new();
            for (number, message) in (1_u32..).zip(request.log_event_messages) {
                if let Some(fields) = pattern.extract(&message, budget)? {
                    budget.reserve(MATCH_BYTES + 2 * message.len() + fields.value_count() * EXTRACTED_VALUE_BYTES)?;
                    matches.push(
                        json!({"eventNumber": number, "eventMessage": message, "extractedValues": fields.values()}),
                    );
                }
            }
            Ok(json!({"matches": matches}))
        };
        evaluate(&TEST_EVALUATOR, &call.scope, test).await?.map_err(|exceeded| match exceeded {
            Exceeded::Bytes => invalid("The matches are too large. Test fewer or shorter messages.".to_owned()),
            Exceeded::Steps | Exceeded::Interrupted => too_complex(exceeded),
        })
    }
}
