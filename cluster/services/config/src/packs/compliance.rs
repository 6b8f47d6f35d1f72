//! The compliance of packs: by rule, by resource, in summary and as a score.

use super::{PACK, PAGE_SIZE_MAX, Pack, PackRule, limit, named_packs};
use crate::compliance::detail;
use crate::prelude::*;
use crate::record::{Compliance, Evaluation};
use crate::remediation::invalid;
use breakwater_resources::{ListQuery, Page, list};
use std::collections::{BTreeSet, HashMap};

const INSUFFICIENT_DATA: &str = "INSUFFICIENT_DATA";
/// The model's bound of a page of rules.
const RULES_PAGE_SIZE_MAX: usize = 1_000;

/// The numbers of results of a rule or a pack.
#[derive(Clone, Copy, Default)]
struct Tally {
    compliant: usize,
    noncompliant: usize,
    latest_unix_ms: Option<i64>,
}

impl Tally {
    fn plus(self, other: Tally) -> Tally {
        Tally {
            compliant: self.compliant + other.compliant,
            noncompliant: self.noncompliant + other.noncompliant,
            latest_unix_ms: self.latest_unix_ms.max(other.latest_unix_ms),
        }
    }

    fn status(self) -> &'static str {
        match (self.compliant, self.noncompliant) {
            (0, 0) => INSUFFICIENT_DATA,
            (_, 0) => Compliance::Compliant.name(),
            _ => Compliance::NonCompliant.name(),
        }
    }

    /// The share of compliant results, in hundredths of a percent.
    fn score(self) -> Option<usize> {
        let total = self.compliant + self.noncompliant;
        (self.compliant * 10_000 + total / 2).checked_div(total)
    }
}

/// The tallies of an account's rules, by name.
struct Tallies(HashMap<String, Tally>);

impl Tallies {
    async fn read(ctx: &Context, call: &Call) -> Result<Tallies, AwsError> {
        let mut tallies: HashMap<String, Tally> = HashMap::new();
        for result in ctx.store().all::<Evaluation>(call, &Keys(&call.scope).results(None)).await? {
            let one = Tally {
                compliant: usize::from(result.compliance == Compliance::Compliant),
                noncompliant: usize::from(result.compliance == Compliance::NonCompliant),
                latest_unix_ms: Some(result.recorded_unix_ms),
            };
            let tally = tallies.entry(result.rule).or_default();
            *tally = tally.plus(one);
        }
        Ok(Tallies(tallies))
    }

    fn of_rule(&self, rule: &PackRule) -> Tally {
        self.0.get(&rule.name).copied().unwrap_or_default()
    }

    fn of_pack(&self, pack: &Pack) -> Tally {
        pack.rules.iter().map(|rule| self.of_rule(rule)).fold(Tally::default(), Tally::plus)
    }
}

fn page_of(all: Vec<(String, Value)>, token: Option<&str>, size: usize) -> Result<Page<Value>, AwsError> {
    Page::of(all, token, size).ok_or_else(|| API.invalid_token())
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PackRequest {
    conformance_pack_name: String,
    #[serde(default)]
    filters: Filters,
    limit: Option<usize>,
    next_token: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Filters {
    config_rule_names: Vec<String>,
    compliance_type: Option<String>,
    resource_type: Option<String>,
    resource_ids: Vec<String>,
}

impl PackRequest {
    /// Returns the pack's rules that the filters name, or all of them.
    async fn rules(&self, ctx: &Context, call: &Call) -> Result<Vec<PackRule>, AwsError> {
        let mut rules = ctx.get::<Pack>(call, &self.conformance_pack_name).await?.record.rules;
        let names = &self.filters.config_rule_names;
        if let Some(name) = names.iter().find(|name| !rules.iter().any(|rule| rule.name == **name)) {
            let message = format!("The conformance pack {} has no rule {name}.", self.conformance_pack_name);
            return Err(error("NoSuchConfigRuleInConformancePackException", message));
        }
        rules.retain(|rule| names.is_empty() || names.contains(&rule.name));
        Ok(rules)
    }

    fn accepts(&self, compliance: &str) -> bool {
        self.filters.compliance_type.as_ref().is_none_or(|only| only == compliance)
    }
}

pub struct DescribeConformancePackCompliance;

impl ResourceOperation for DescribeConformancePackCompliance {
    operation!(DescribeConformancePackCompliance, PackRequest, Access::List, PACK);

    fn name(request: &PackRequest) -> &str {
        &request.conformance_pack_name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: PackRequest) -> Result<Value, AwsError> {
        let (rules, tallies) = (request.rules(ctx, call).await?, Tallies::read(ctx, call).await?);
        let entries = rules.into_iter().filter_map(|rule| {
            let status = tallies.of_rule(&rule).status();
            let entry = json!({"ConfigRuleName": rule.name, "ComplianceType": status, "Controls": rule.controls});
            request.accepts(status).then_some((rule.name, entry))
        });
        let page =
            page_of(entries.collect(), request.next_token.as_deref(), limit(request.limit, RULES_PAGE_SIZE_MAX)?)?;
        let mut response = API.page_response("ConformancePackRuleComplianceList", page, |entry| entry);
        response["ConformancePackName"] = request.conformance_pack_name.into();
        Ok(response)
    }
}

pub struct GetConformancePackComplianceDetails;

impl ResourceOperation for GetConformancePackComplianceDetails {
    operation!(GetConformancePackComplianceDetails, PackRequest, Access::Read, PACK);

    fn name(request: &PackRequest) -> &str {
        &request.conformance_pack_name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: PackRequest) -> Result<Value, AwsError> {
        let rules: BTreeSet<String> = request.rules(ctx, call).await?.into_iter().map(|rule| rule.name).collect();
        let Filters { resource_type, resource_ids, .. } = &request.filters;
        if resource_type.is_none() && !resource_ids.is_empty() {
            return Err(invalid("A filter with ResourceIds needs a ResourceType."));
        }
        let is_selected = |result: &Evaluation| {
            rules.contains(&result.rule)
                && request.accepts(result.compliance.name())
                && resource_type.as_ref().is_none_or(|kind| *kind == result.kind)
                && (resource_ids.is_empty() || resource_ids.contains(&result.id))
        };
        let (prefix, token) = (Keys(&call.scope).results(None), request.next_token.as_deref());
        let query = ListQuery { prefix: &prefix, name_prefix: "", token, limit: page_size(request.limit)? };
        let page = list(ctx.store(), call, query, is_selected).await?.ok_or_else(|| API.invalid_token())?;
        let mut response = API.page_response("ConformancePackRuleEvaluationResults", page, |result| detail(&result));
        response["ConformancePackName"] = json!(request.conformance_pack_name);
        Ok(response)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct SummaryRequest {
    conformance_pack_names: Vec<String>,
    limit: Option<usize>,
    next_token: Option<String>,
}

pub struct GetConformancePackComplianceSummary;

impl ResourceOperation for GetConformancePackComplianceSummary {
    operation!(GetConformancePackComplianceSummary, SummaryRequest, Access::Read, PACK);

    fn resources(request: &SummaryRequest) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        Ok(named_packs(&request.conformance_pack_names))
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: SummaryRequest) -> Result<Value, AwsError> {
        let (tallies, mut entries) = (Tallies::read(ctx, call).await?, Vec::new());
        for name in BTreeSet::from_iter(request.conformance_pack_names) {
            let status = tallies.of_pack(&ctx.get::<Pack>(call, &name).await?.record).status();
            entries
                .push((name.clone(), json!({"ConformancePackName": name, "ConformancePackComplianceStatus": status})));
        }
        let page = page_of(entries, request.next_token.as_deref(), limit(request.limit, PAGE_SIZE_MAX)?)?;
        Ok(API.page_response("ConformancePackComplianceSummaryList", page, |entry| entry))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ScoresRequest {
    #[serde(default)]
    filters: ScoreFilters,
    sort_order: Option<String>,
    /// `SCORE` is the only value. Without it, packs are sorted by name.
    sort_by: Option<String>,
    limit: Option<usize>,
    next_token: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ScoreFilters {
    conformance_pack_names: Vec<String>,
}

pub struct ListConformancePackComplianceScores;

impl ResourceOperation for ListConformancePackComplianceScores {
    operation!(ListConformancePackComplianceScores, ScoresRequest, Access::List);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ScoresRequest) -> Result<Value, AwsError> {
        let (tallies, names) = (Tallies::read(ctx, call).await?, &request.filters.conformance_pack_names);
        let mut packs: Vec<Pack> = ctx.all(call).await?;
        packs.retain(|pack| names.is_empty() || names.contains(&pack.name));
        if request.sort_by.is_some() {
            packs.sort_by_key(|pack| tallies.of_pack(pack).score());
        }
        if request.sort_order.as_deref() == Some("DESCENDING") {
            packs.reverse();
        }
        let entries = packs.iter().enumerate().map(|(rank, pack)| {
            let tally = tallies.of_pack(pack);
            let score = tally.score().map(|score| format!("{}.{:02}", score / 100, score % 100));
            let entry = json!({
                "ConformancePackName": pack.name,
                "Score": score.as_deref().unwrap_or(INSUFFICIENT_DATA),
                "LastUpdatedTime": seconds(tally.latest_unix_ms.unwrap_or(0).max(pack.updated_unix_ms)),
            });
            (format!("{rank:04}"), entry)
        });
        let page = page_of(entries.collect(), request.next_token.as_deref(), limit(request.limit, PAGE_SIZE_MAX)?)?;
        Ok(API.page_response("ConformancePackComplianceScores", page, |entry| entry))
    }
}
