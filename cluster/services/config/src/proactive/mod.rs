//! Proactive evaluation: rules evaluate a resource that doesn't exist yet, from its CloudFormation properties.
//!
//! | key | record |
//! | --- | --- |
//! | `proactive/summary/ID` | [`Summary`] |
//! | `proactive/report/ID` | [`Report`] |

mod properties;
pub mod resource;
mod supported;

pub use supported::supports;

use crate::evaluator::Evaluator;
use crate::prelude::*;
use crate::record::{Compliance, Rule};
use crate::rules::invalid;
use breakwater_descriptions::proposal::Overlay;
use breakwater_types::Scope;
use breakwater_types::formats::RECOVERY;
use md5::{Digest, Md5};
use serde::Serialize;

/// The number of evaluations that an account retains. A new one replaces the oldest.
const RETAINED_MAX: usize = 1_000;
const DEFAULT_PAGE_SIZE: usize = 10;
const MODE: &str = "PROACTIVE";

/// The small part of an evaluation, which listing and expiry read.
#[derive(Serialize, Deserialize)]
struct Summary {
    id: String,
    started_unix_ms: i64,
    context: Option<String>,
    /// Distinguishes a retry from another request with the same client token.
    request_digest: [u8; 16],
}

#[derive(Serialize, Deserialize)]
struct Report {
    /// `ResourceDetails` of the request, as JSON.
    details: String,
    /// The name of each rule that applied, with its result and annotation.
    results: Vec<(String, Compliance, String)>,
}

fn key(scope: &Scope, record: &str, id: &str) -> Vec<u8> {
    format!("{}/config/proactive/{record}/{id}", scope.key_prefix()).into_bytes()
}

/// Formats 128 bits as a UUID.
fn format_id(bytes: [u8; 16]) -> String {
    let digits = hex::encode(bytes);
    [&digits[..8], &digits[8..12], &digits[12..16], &digits[16..20], &digits[20..]].join("-")
}

async fn find(ctx: &Context, call: &Call, id: &str) -> Result<Option<(Summary, Report)>, AwsError> {
    let summary = ctx.store().find(call, key(&call.scope, "summary", id)).await?;
    let report = ctx.store().find(call, key(&call.scope, "report", id)).await?;
    Ok(summary.zip(report).map(|(summary, report)| (summary.record, report.record)))
}

async fn summaries(ctx: &Context, call: &Call) -> Result<Vec<Summary>, AwsError> {
    ctx.store().all(call, &key(&call.scope, "summary", "")).await
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct EvaluationContext {
    evaluation_context_identifier: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct StartRequest {
    resource_details: Value,
    #[serde(default)]
    evaluation_context: EvaluationContext,
    evaluation_mode: String,
    client_token: Option<String>,
}

async fn evaluate(ctx: &Context, call: &Call, details: &Value) -> Result<Report, AwsError> {
    let text = |member: &str| details[member].as_str().unwrap_or_default();
    let properties = properties::parse(text("ResourceConfiguration"))?;
    let resource = properties::propose(ctx, call, text("ResourceType"), &properties).await?;
    let mut item = resource::into_item(ctx, call, resource).await?;
    text("ResourceId").clone_into(&mut item.id);
    let mut results = Vec::new();
    for rule in ctx.all::<Rule>(call).await?.into_iter().filter(Rule::is_proactive) {
        let Some(evaluator) = Evaluator::new(&rule).filter(Evaluator::supports_proactive_mode) else { continue };
        let outcome = Arc::new(evaluator).evaluate(&call.scope, &item, &properties, ctx.clock.unix_ms()).await?;
        results.extend(outcome.map(|(compliance, annotation)| (rule.name, compliance, annotation)));
        tokio::task::yield_now().await;
    }
    Ok(Report { details: details.to_string(), results })
}

/// The evaluation is complete when the call returns.
pub struct StartResourceEvaluation;

impl ResourceOperation for StartResourceEvaluation {
    operation!(StartResourceEvaluation, StartRequest, Access::Write);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: StartRequest) -> Result<Value, AwsError> {
        if request.evaluation_mode != MODE {
            return Err(invalid("The only valid EvaluationMode is PROACTIVE."));
        }
        if ctx.formats.active() < RECOVERY {
            return Err(invalid("Proactive evaluation is available once all nodes of the Region are upgraded."));
        }
        let context = request.evaluation_context.evaluation_context_identifier;
        let summary = Summary {
            // With a token, a retry finds the record of the first request under its own id.
            id: format_id(request.client_token.map_or_else(rand::random, |token| Md5::digest(token).into())),
            started_unix_ms: ctx.clock.unix_ms(),
            request_digest: Md5::digest(json!([request.resource_details, context]).to_string()).into(),
            context,
        };
        let report = evaluate(ctx, call, &request.resource_details).await?;
        let keys = |id: &str| ["summary", "report"].map(|record| key(&call.scope, record, id));
        let plan = || async {
            let (mut all, response) = (summaries(ctx, call).await?, json!({"ResourceEvaluationId": summary.id}));
            match all.iter().find(|earlier| earlier.id == summary.id) {
                Some(earlier) if earlier.request_digest == summary.request_digest => {
                    return Ok(Change { compares: vec![], ops: vec![], response });
                }
                Some(_) => {
                    let message = "The client token was already used with different parameters.";
                    return Err(error("IdempotentParameterMismatch", message));
                }
                None => {}
            }
            all.sort_by_key(|earlier| std::cmp::Reverse(earlier.started_unix_ms));
            let expired = all.iter().skip(RETAINED_MAX - 1).flat_map(|earlier| keys(&earlier.id));
            let mut ops: Vec<Op> = expired.map(|key| Op::Delete { key }).collect();
            let [summary_key, report_key] = keys(&summary.id);
            ops.extend([put(summary_key.clone(), &summary)?, put(report_key, &report)?]);
            Ok(Change { compares: vec![Compare::Absent(summary_key)], ops, response })
        };
        ctx.commit(call, plan).await
    }
}

impl Summary {
    fn describe(&self) -> Value {
        json!({"ResourceEvaluationId": self.id, "EvaluationMode": MODE,
            "EvaluationStartTimestamp": seconds(self.started_unix_ms)})
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct SummaryRequest {
    resource_evaluation_id: String,
}

pub struct GetResourceEvaluationSummary;

impl ResourceOperation for GetResourceEvaluationSummary {
    operation!(GetResourceEvaluationSummary, SummaryRequest, Access::Read);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: SummaryRequest) -> Result<Value, AwsError> {
        let id = &request.resource_evaluation_id;
        let not_found = || error("ResourceNotFoundException", format!("The resource evaluation {id} does not exist."));
        let (summary, report) = find(ctx, call, id).await?.ok_or_else(not_found)?;
        let has = |compliance: &Compliance| report.results.iter().any(|(_, result, _)| result == compliance);
        let compliance = [Compliance::NonCompliant, Compliance::Compliant].into_iter().find(has);
        let mut response = summary.describe();
        response["Compliance"] = compliance.unwrap_or(Compliance::NotApplicable).name().into();
        response["EvaluationStatus"] = json!({"Status": "SUCCEEDED"});
        response["ResourceDetails"] = serde_json::from_str(&report.details).map_err(AwsError::internal)?;
        if let Some(context) = summary.context {
            response["EvaluationContext"] = json!({"EvaluationContextIdentifier": context});
        }
        Ok(response)
    }
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct TimeWindow {
    start_time: Option<f64>,
    end_time: Option<f64>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Filters {
    evaluation_mode: Option<String>,
    time_window: TimeWindow,
    evaluation_context_identifier: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ListRequest {
    #[serde(default)]
    filters: Filters,
    limit: Option<usize>,
    next_token: Option<String>,
}

/// Lists the newest evaluation first.
pub struct ListResourceEvaluations;

impl ResourceOperation for ListResourceEvaluations {
    operation!(ListResourceEvaluations, ListRequest, Access::List);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ListRequest) -> Result<Value, AwsError> {
        let Filters { evaluation_mode, time_window, evaluation_context_identifier: context } = request.filters;
        if evaluation_mode.is_some_and(|mode| mode != MODE) {
            return Err(invalid("The only valid EvaluationMode is PROACTIVE."));
        }
        let window = time_window.start_time.unwrap_or(f64::MIN)..=time_window.end_time.unwrap_or(f64::MAX);
        if window.is_empty() {
            return Err(error("InvalidTimeRangeException", "The StartTime must not be after the EndTime."));
        }
        let mut all = summaries(ctx, call).await?;
        all.retain(|summary| {
            window.contains(&(summary.started_unix_ms as f64 / 1_000.0))
                && (context.is_none() || context == summary.context)
        });
        let position = |one: &Summary| format!("{:016x}{}", u64::MAX - one.started_unix_ms.unsigned_abs(), one.id);
        let all = all.into_iter().map(|summary| (position(&summary), summary)).collect();
        let limit = request.limit.filter(|limit| *limit > 0).unwrap_or(DEFAULT_PAGE_SIZE);
        let page = page(all, Some(limit), request.next_token.as_deref())?;
        Ok(API.page_response("ResourceEvaluations", page, |summary| summary.describe()))
    }
}

/// Returns the response of GetComplianceDetailsByResource for a `ResourceEvaluationId`.
pub async fn compliance_details(
    ctx: &Context,
    call: &Call,
    id: &str,
    compliance_types: &[String],
    token: Option<&str>,
) -> Result<Value, AwsError> {
    let Some((summary, report)) = find(ctx, call, id).await? else { return Ok(json!({"EvaluationResults": []})) };
    let details: Value = serde_json::from_str(&report.details).map_err(AwsError::internal)?;
    let time = seconds(summary.started_unix_ms);
    let is_selected = |name: &str| compliance_types.is_empty() || compliance_types.iter().any(|one| one == name);
    let results = report.results.into_iter().filter(|(_, compliance, _)| is_selected(compliance.name()));
    let page = page(results.map(|result| (result.0.clone(), result)).collect(), None, token)?;
    Ok(API.page_response("EvaluationResults", page, |(rule, compliance, annotation)| {
        let qualifier = json!({"ConfigRuleName": rule, "ResourceType": details["ResourceType"],
            "ResourceId": details["ResourceId"], "EvaluationMode": MODE});
        let mut result = json!({
            "EvaluationResultIdentifier":
                {"EvaluationResultQualifier": qualifier, "OrderingTimestamp": time, "ResourceEvaluationId": id},
            "ComplianceType": compliance.name(), "ResultRecordedTime": time, "ConfigRuleInvokedTime": time,
        });
        result.set("Annotation", &annotation.into());
        result
    }))
}
