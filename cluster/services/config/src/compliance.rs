//! The results of evaluations, by rule and by resource.

use crate::context::RULE;
use crate::prelude::*;
use crate::record::{Compliance, Evaluation, Rule};
use crate::rules::{RuleRequest, RulesRequest, named_rules};
use breakwater_resources::{ListQuery, list};

const CONTRIBUTORS_MAX: usize = 25;
const RESOURCES_MAX: usize = 100;

async fn all_results(ctx: &Context, call: &Call) -> Result<Vec<Evaluation>, AwsError> {
    ctx.store().all(call, &Keys(&call.scope).results(None)).await
}

fn by_rule(all: &[Evaluation]) -> BTreeMap<&str, Vec<&Evaluation>> {
    let mut rules: BTreeMap<&str, Vec<&Evaluation>> = BTreeMap::new();
    for evaluation in all {
        rules.entry(&evaluation.rule).or_default().push(evaluation);
    }
    rules
}

/// Combines results into one compliance type, with the number of noncompliant ones.
fn summary(all: &[&Evaluation]) -> Value {
    let noncompliant = all.iter().filter(|evaluation| evaluation.compliance == Compliance::NonCompliant).count();
    let name = match (noncompliant, all.is_empty()) {
        (0, true) => return json!({"ComplianceType": "INSUFFICIENT_DATA"}),
        (0, false) => return json!({"ComplianceType": Compliance::Compliant.name()}),
        _ => Compliance::NonCompliant.name(),
    };
    json!({"ComplianceType": name, "ComplianceContributorCount": capped_count(noncompliant, CONTRIBUTORS_MAX)})
}

fn capped_count(count: usize, cap: usize) -> Value {
    json!({"CappedCount": count.min(cap), "CapExceeded": count > cap})
}

fn is_selected(types: &[String], compliance: &Value) -> bool {
    types.is_empty() || types.iter().any(|one| *one == compliance["ComplianceType"])
}

pub struct DescribeComplianceByConfigRule;

impl ResourceOperation for DescribeComplianceByConfigRule {
    operation!(DescribeComplianceByConfigRule, RulesRequest, Access::List, RULE);

    fn resources(request: &RulesRequest) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        Ok(named_rules(request))
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: RulesRequest) -> Result<Value, AwsError> {
        let all = all_results(ctx, call).await?;
        let (mut results, mut entries) = (by_rule(&all), Vec::new());
        for rule in ctx.rules(call, &request.config_rule_names).await? {
            let compliance = summary(&results.remove(rule.name.as_str()).unwrap_or_default());
            if is_selected(&request.compliance_types, &compliance) {
                entries.push((rule.name.clone(), json!({"ConfigRuleName": rule.name, "Compliance": compliance})));
            }
        }
        let page = page(entries, None, request.next_token.as_deref())?;
        Ok(API.page_response("ComplianceByConfigRules", page, |entry| entry))
    }
}

pub fn detail(evaluation: &Evaluation) -> Value {
    let qualifier = json!({"ConfigRuleName": evaluation.rule, "ResourceType": evaluation.kind,
        "ResourceId": evaluation.id, "EvaluationMode": "DETECTIVE"});
    let mut description = json!({
        "EvaluationResultIdentifier": {"EvaluationResultQualifier": qualifier,
            "OrderingTimestamp": seconds(evaluation.captured_unix_ms)},
        "ComplianceType": evaluation.compliance.name(),
        "ResultRecordedTime": seconds(evaluation.recorded_unix_ms),
        "ConfigRuleInvokedTime": seconds(evaluation.recorded_unix_ms),
    });
    if !evaluation.annotation.is_empty() {
        description["Annotation"] = json!(evaluation.annotation);
    }
    description
}

/// Returns a page of the results that `filter` accepts and that have one of these compliance types.
async fn details(
    ctx: &Context,
    call: &Call,
    query: ListQuery<'_>,
    types: &[String],
    filter: impl Fn(&Evaluation) -> bool,
) -> Result<Value, AwsError> {
    let has_type =
        |evaluation: &Evaluation| types.is_empty() || types.iter().any(|one| one == evaluation.compliance.name());
    let page = list(ctx.store(), call, query, |evaluation| has_type(evaluation) && filter(evaluation)).await?;
    Ok(API
        .page_response("EvaluationResults", page.ok_or_else(|| API.invalid_token())?, |evaluation| detail(&evaluation)))
}

pub struct GetComplianceDetailsByConfigRule;

impl ResourceOperation for GetComplianceDetailsByConfigRule {
    operation!(GetComplianceDetailsByConfigRule, RuleRequest, Access::Read, RULE);

    fn name(request: &RuleRequest) -> &str {
        &request.config_rule_name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: RuleRequest) -> Result<Value, AwsError> {
        let rule = ctx.get::<Rule>(call, &request.config_rule_name).await?.record.name;
        let (prefix, token) = (Keys(&call.scope).results(None), request.next_token.as_deref());
        let query =
            ListQuery { prefix: &prefix, name_prefix: &format!("{rule}/"), token, limit: page_size(request.limit)? };
        details(ctx, call, query, &request.compliance_types, |evaluation| evaluation.rule == rule).await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ResourceRequest {
    resource_type: Option<String>,
    resource_id: Option<String>,
    /// Selects the results of a proactive evaluation.
    resource_evaluation_id: Option<String>,
    #[serde(default)]
    compliance_types: Vec<String>,
    limit: Option<usize>,
    next_token: Option<String>,
}

impl ResourceRequest {
    fn matches(&self, evaluation: &Evaluation) -> bool {
        self.resource_type.as_ref().is_none_or(|kind| *kind == evaluation.kind)
            && self.resource_id.as_ref().is_none_or(|id| *id == evaluation.id)
    }
}

pub struct DescribeComplianceByResource;

impl ResourceOperation for DescribeComplianceByResource {
    operation!(DescribeComplianceByResource, ResourceRequest, Access::List);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ResourceRequest) -> Result<Value, AwsError> {
        let all = all_results(ctx, call).await?;
        let mut resources: BTreeMap<String, Vec<&Evaluation>> = BTreeMap::new();
        for evaluation in all.iter().filter(|evaluation| request.matches(evaluation)) {
            resources.entry(format!("{}/{}", evaluation.kind, evaluation.id)).or_default().push(evaluation);
        }
        let entries = resources.into_iter().filter_map(|(name, results)| {
            let compliance = summary(&results);
            let description =
                json!({"ResourceType": results[0].kind, "ResourceId": results[0].id, "Compliance": compliance});
            is_selected(&request.compliance_types, &compliance).then_some((name, description))
        });
        let page = page(entries.collect(), request.limit, request.next_token.as_deref())?;
        Ok(API.page_response("ComplianceByResources", page, |entry| entry))
    }
}

pub struct GetComplianceDetailsByResource;

impl ResourceOperation for GetComplianceDetailsByResource {
    operation!(GetComplianceDetailsByResource, ResourceRequest, Access::Read);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ResourceRequest) -> Result<Value, AwsError> {
        let (prefix, token) = (Keys(&call.scope).results(None), request.next_token.as_deref());
        if let Some(id) = &request.resource_evaluation_id {
            return crate::proactive::compliance_details(ctx, call, id, &request.compliance_types, token).await;
        }
        let query = ListQuery { prefix: &prefix, name_prefix: "", token, limit: API.paging.size_max };
        details(ctx, call, query, &request.compliance_types, |evaluation| request.matches(evaluation)).await
    }
}

#[derive(Deserialize)]
pub struct EmptyRequest {}

pub struct GetComplianceSummaryByConfigRule;

impl ResourceOperation for GetComplianceSummaryByConfigRule {
    operation!(GetComplianceSummaryByConfigRule, EmptyRequest, Access::Read);

    async fn handle(ctx: &Arc<Context>, call: &Call, _request: EmptyRequest) -> Result<Value, AwsError> {
        let all = all_results(ctx, call).await?;
        let (results, rules) = (by_rule(&all), ctx.rules(call, &[]).await?);
        let evaluated = rules.iter().filter_map(|rule| results.get(rule.name.as_str()));
        let outcomes =
            evaluated.map(|results| results.iter().all(|result| result.compliance != Compliance::NonCompliant));
        Ok(json!({"ComplianceSummary": counts(outcomes, ctx.clock.unix_ms())}))
    }
}

/// Counts the rules or resources that are compliant, and those that aren't.
fn counts(are_compliant: impl Iterator<Item = bool>, now_unix_ms: i64) -> Value {
    let (compliant, noncompliant): (Vec<bool>, Vec<bool>) = are_compliant.partition(|is_compliant| *is_compliant);
    json!({"CompliantResourceCount": capped_count(compliant.len(), RESOURCES_MAX),
        "NonCompliantResourceCount": capped_count(noncompliant.len(), RESOURCES_MAX),
        "ComplianceSummaryTimestamp": seconds(now_unix_ms)})
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct TypesRequest {
    #[serde(default)]
    resource_types: Vec<String>,
}

/// Without types it returns one summary of all resources.
pub struct GetComplianceSummaryByResourceType;

impl ResourceOperation for GetComplianceSummaryByResourceType {
    operation!(GetComplianceSummaryByResourceType, TypesRequest, Access::Read);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: TypesRequest) -> Result<Value, AwsError> {
        let mut resources: BTreeMap<(String, String), bool> = BTreeMap::new();
        for Evaluation { kind, id, compliance, .. } in all_results(ctx, call).await? {
            *resources.entry((kind, id)).or_insert(true) &= compliance != Compliance::NonCompliant;
        }
        let now_unix_ms = ctx.clock.unix_ms();
        let of_type = |kind: &String| {
            let outcomes = resources.iter().filter(|((other, _), _)| other == kind).map(|(_, outcome)| *outcome);
            json!({"ResourceType": kind, "ComplianceSummary": counts(outcomes, now_unix_ms)})
        };
        let summaries = match request.resource_types.is_empty() {
            true => vec![json!({"ComplianceSummary": counts(resources.values().copied(), now_unix_ms)})],
            false => request.resource_types.iter().map(of_type).collect(),
        };
        Ok(json!({"ComplianceSummariesByResourceType": summaries}))
    }
}
