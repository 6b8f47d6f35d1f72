//! ListComplianceItems, ListComplianceSummaries, ListResourceComplianceSummaries.

use super::compliance::{Execution, ItemList, RESOURCE_TYPE, Severity, Status, Summary, check_resource_type};
use super::filter::{Filter, check_keys};
use super::store::{COMPLIANCE_ITEMS, COMPLIANCE_SUMMARIES};
use super::{invalid_token, page_response};
use crate::prelude::*;
use breakwater_resources::Blob;
use std::collections::BTreeMap;

const PAGE_SIZE: usize = 50;
const SUMMARY_KEYS: &[&str] =
    &["ComplianceType", "InstanceId", "ResourceId", "ResourceType", "Status", "OverallSeverity", "ExecutionType"];
const ITEM_KEYS: &[&str] = &[
    "ComplianceType",
    "InstanceId",
    "ResourceId",
    "ResourceType",
    "Status",
    "Severity",
    "Id",
    "Title",
    "ExecutionId",
    "ExecutionType",
    "Classification",
    "DocumentName",
    "DocumentVersion",
    "PatchBaselineId",
    "PatchGroup",
    "PatchSeverity",
    "PatchState",
];

type Counts = BTreeMap<Severity, u32>;

/// Applies filters to a described item or summary.
fn matches(described: &Value, filters: &[Filter]) -> bool {
    filters.iter().all(|filter| {
        let key = if filter.key == "InstanceId" { "ResourceId" } else { &filter.key };
        let parts = [described, &described["ExecutionSummary"], &described["Details"]];
        filter.accepts(parts.iter().find_map(|part| part[key].as_str()))
    })
}

fn describe_execution(execution: &Execution) -> Value {
    json!({"ExecutionTime": seconds(execution.unix_ms), "ExecutionId": execution.id, "ExecutionType": execution.kind})
}

fn describe_counts(total_member: &str, counts: &Counts) -> Value {
    let count = |severity| counts.get(&severity).copied().unwrap_or(0);
    json!({
        total_member: counts.values().sum::<u32>(),
        "SeveritySummary": {
            "CriticalCount": count(Severity::Critical),
            "HighCount": count(Severity::High),
            "MediumCount": count(Severity::Medium),
            "LowCount": count(Severity::Low),
            "InformationalCount": count(Severity::Informational),
            "UnspecifiedCount": count(Severity::Unspecified),
        },
    })
}

impl Summary {
    fn name(&self) -> String {
        format!("{}/{}", self.node_id, self.compliance_type)
    }

    /// The highest severity of the non-compliant items, or of all items if there are none.
    fn severity(&self) -> Severity {
        self.non_compliant.keys().chain(self.compliant.keys()).next().copied().unwrap_or_default()
    }

    fn describe(&self) -> Value {
        json!({
            "ComplianceType": self.compliance_type,
            "ResourceType": RESOURCE_TYPE,
            "ResourceId": self.node_id,
            "Status": Status::of(self.non_compliant.is_empty()),
            "OverallSeverity": self.severity(),
            "ExecutionSummary": describe_execution(&self.execution),
            "CompliantSummary": describe_counts("CompliantCount", &self.compliant),
            "NonCompliantSummary": describe_counts("NonCompliantCount", &self.non_compliant),
        })
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct SummariesRequest {
    #[serde(default)]
    filters: Vec<Filter>,
    next_token: Option<String>,
    max_results: Option<usize>,
}

impl SummariesRequest {
    async fn summaries(&self, ctx: &Context, call: &Call) -> Result<Vec<Summary>, AwsError> {
        check_keys(&self.filters, SUMMARY_KEYS)?;
        let mut all = ctx.store().all::<Summary>(call, &COMPLIANCE_SUMMARIES.prefix(&call.scope.account)).await?;
        all.retain(|summary| matches(&summary.describe(), &self.filters));
        Ok(all)
    }

    fn page(&self, member: &str, items: Vec<(String, Value)>) -> Result<Value, AwsError> {
        page_response(member, items, self.next_token.as_deref(), self.max_results.unwrap_or(PAGE_SIZE))
    }
}

pub struct ListResourceComplianceSummaries;

impl ResourceOperation for ListResourceComplianceSummaries {
    operation!(ListResourceComplianceSummaries, SummariesRequest, Access::List);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: SummariesRequest) -> Result<Value, AwsError> {
        let summaries = request.summaries(ctx, call).await?;
        let described = summaries.iter().map(|summary| (summary.name(), summary.describe()));
        request.page("ResourceComplianceSummaryItems", described.collect())
    }
}

pub struct ListComplianceSummaries;

impl ResourceOperation for ListComplianceSummaries {
    operation!(ListComplianceSummaries, SummariesRequest, Access::List);

    /// It counts nodes, not items.
    async fn handle(ctx: &Arc<Context>, call: &Call, request: SummariesRequest) -> Result<Value, AwsError> {
        let mut by_type = BTreeMap::<String, (Counts, Counts)>::new();
        for summary in request.summaries(ctx, call).await? {
            let (compliant, non_compliant) = by_type.entry(summary.compliance_type.clone()).or_default();
            let counts = if summary.non_compliant.is_empty() { compliant } else { non_compliant };
            *counts.entry(summary.severity()).or_default() += 1;
        }
        let described = by_type.into_iter().map(|(name, (compliant, non_compliant))| {
            let described = json!({
                "ComplianceType": name,
                "CompliantSummary": describe_counts("CompliantCount", &compliant),
                "NonCompliantSummary": describe_counts("NonCompliantCount", &non_compliant),
            });
            (name, described)
        });
        request.page("ComplianceSummaryItems", described.collect())
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ItemsRequest {
    #[serde(default)]
    filters: Vec<Filter>,
    #[serde(default)]
    resource_ids: Vec<String>,
    #[serde(default)]
    resource_types: Vec<String>,
    next_token: Option<String>,
    max_results: Option<usize>,
}

pub struct ListComplianceItems;

impl ResourceOperation for ListComplianceItems {
    operation!(ListComplianceItems, ItemsRequest, Access::List);

    /// Reads one list at a time, from the token on. A token holds the list's name and the last item's index.
    async fn handle(ctx: &Arc<Context>, call: &Call, request: ItemsRequest) -> Result<Value, AwsError> {
        check_keys(&request.filters, ITEM_KEYS)?;
        request.resource_types.iter().try_for_each(|name| check_resource_type(name))?;
        let after =
            request.next_token.as_deref().map(|token| parse_token(token).ok_or_else(invalid_token)).transpose()?;
        let account = &call.scope.account;
        let (mut page, mut last) = (Page { items: Vec::new(), next: None }, String::new());
        'lists: for summary in ctx.store().all::<Summary>(call, &COMPLIANCE_SUMMARIES.prefix(account)).await? {
            let name = summary.name();
            let first = match &after {
                Some((list, _)) if name < *list => continue,
                Some((list, index)) if name == *list => index.saturating_add(1),
                _ => 0,
            };
            if !request.resource_ids.is_empty() && !request.resource_ids.contains(&summary.node_id) {
                continue;
            }
            let key = COMPLIANCE_ITEMS.key(account, &summary.node_id, &summary.compliance_type);
            let Some(list) = ctx.store().find::<ItemList>(call, key).await? else { continue };
            for index in first..list.record.items.len() {
                let described = describe_item(&summary, &list.record, index);
                if !matches(&described, &request.filters) {
                    continue;
                }
                if page.items.len() == request.max_results.unwrap_or(PAGE_SIZE) {
                    page.next = Some(Blob::text(last.as_bytes()));
                    break 'lists;
                }
                page.items.push(described);
                last = format!("{name}/{index}");
            }
        }
        Ok(API.page_response("ComplianceItems", page, |item| item))
    }
}

fn parse_token(token: &str) -> Option<(String, usize)> {
    let text = String::from_utf8(Blob::read(token)?.0).ok()?;
    let (list, index) = text.rsplit_once('/')?;
    Some((list.to_owned(), index.parse().ok()?))
}

fn describe_item(summary: &Summary, list: &ItemList, index: usize) -> Value {
    let item = &list.items[index];
    json!({
        "ComplianceType": summary.compliance_type,
        "ResourceType": RESOURCE_TYPE,
        "ResourceId": summary.node_id,
        "Id": item.id,
        "Title": item.title,
        "Status": item.status,
        "Severity": item.severity,
        "ExecutionSummary": describe_execution(item.execution.as_ref().unwrap_or(&list.execution)),
        "Details": list.details.iter().chain(&item.details).collect::<BTreeMap<_, _>>(),
    })
}
