//! ListCoverage and ListCoverageStatistics: which instances and hosts are scanned, and why the others aren't.

use crate::accounts::{self, SCAN_MODE};
use crate::criteria::{Criteria, Field};
use crate::prelude::*;
use crate::scans::{self, Outcome, RESOURCE_TYPE, Resource, Scan};
use breakwater_commands_contract::nodes::{self, ManagedNode};
use breakwater_compute_contract::instances::{Instance, InstanceState};
use breakwater_resources::Page;
use std::collections::BTreeMap;

pub const OPERATIONS: &[OperationEntry<Context>] =
    &[resource_entry::<ListCoverage>(), resource_entry::<ListCoverageStatistics>()];

const SCAN_TYPE: &str = "PACKAGE";
const PAGE_SIZE_MAX: usize = 200;
pub const RESOURCE_CRITERIA: &[&str] = &["accountId", "resourceId", "resourceType", "ec2InstanceTags"];
const SCAN_CRITERIA: &[&str] = &["scanStatusCode", "scanStatusReason", "scanType", "scanMode", "lastScannedAt"];

pub struct Covered {
    pub resource: Resource,
    pub node: Option<ManagedNode>,
    reason: &'static str,
    scanned_unix_ms: Option<i64>,
}

fn reason(state: Option<InstanceState>, node: Option<&ManagedNode>, outcome: Option<Outcome>) -> &'static str {
    match (state, node, outcome) {
        (Some(InstanceState::Stopping | InstanceState::Stopped), ..) => "EC2_INSTANCE_STOPPED",
        (Some(InstanceState::ShuttingDown | InstanceState::Terminated), ..) => "RESOURCE_TERMINATED",
        (_, None, _) => "UNMANAGED_EC2_INSTANCE",
        (.., Some(Outcome::Scanned)) => "SUCCESSFUL",
        (.., Some(Outcome::NoInventory)) => "NO_INVENTORY",
        (.., Some(Outcome::UnknownRelease)) => "UNSUPPORTED_OS",
        (.., Some(Outcome::SourcesUnreachable)) => "STALE_INVENTORY",
        (.., Some(Outcome::TooManyFindings)) => "INTERNAL_ERROR",
        // Hosts don't read changelogs, so without a feed there is no data about their system.
        (_, Some(node), Some(Outcome::NoAdvisories)) if node.host.is_some() => "UNSUPPORTED_OS",
        (.., None | Some(Outcome::NoAdvisories | Outcome::NodeGone)) => "PENDING_INITIAL_SCAN",
    }
}

impl Covered {
    fn status_code(&self) -> &'static str {
        if self.reason == "SUCCESSFUL" { "ACTIVE" } else { "INACTIVE" }
    }

    fn field<'c>(&'c self, account: &'c AccountId, name: &str) -> Option<Field<'c>> {
        Some(match name {
            "accountId" => Field::text(account.as_str()),
            "resourceId" => Field::text(&self.resource.id),
            "resourceType" => Field::text(RESOURCE_TYPE),
            "ec2InstanceTags" => Field::Tags(&self.resource.tags),
            "scanStatusCode" => Field::text(self.status_code()),
            "scanStatusReason" => Field::text(self.reason),
            "scanType" => Field::text(SCAN_TYPE),
            "scanMode" => Field::text(SCAN_MODE),
            "lastScannedAt" => Field::time(self.scanned_unix_ms),
            _ => return None,
        })
    }

    fn describe(&self, account: &AccountId) -> Value {
        let platform = if self.node.is_some() { "LINUX" } else { "UNKNOWN" };
        json!({
            "resourceType": RESOURCE_TYPE,
            "resourceId": self.resource.id,
            "accountId": account.as_str(),
            "scanType": SCAN_TYPE,
            "scanMode": SCAN_MODE,
            "scanStatus": {"statusCode": self.status_code(), "reason": self.reason},
            "resourceMetadata": {"ec2": {"tags": self.resource.tags, "amiId": self.resource.image_id, "platform": platform}},
            "lastScannedAt": self.scanned_unix_ms.map(seconds),
        })
    }
}

/// Returns the matching instances and hosts by id; none if the account isn't enabled.
pub async fn list(ctx: &Context, account: &AccountId, criteria: &Criteria) -> Result<Vec<Covered>, AwsError> {
    if !accounts::is_enabled(ctx, account).await? {
        return Ok(Vec::new());
    }
    let mut all: BTreeMap<String, (Option<InstanceState>, Option<ManagedNode>)> = BTreeMap::new();
    for node in ctx.read_all::<ManagedNode>(&nodes::key(account, "")).await? {
        all.insert(node.id.clone(), (None, Some(node)));
    }
    for instance in ctx.ec2.of_account::<Instance>(account) {
        match instance.state {
            InstanceState::Terminated => drop(all.remove(&instance.id)),
            state => all.entry(instance.id).or_default().0 = Some(state),
        }
    }
    let scans = ctx.read_all::<Scan>(&scans::key(account, "")).await?;
    let scans: BTreeMap<&str, &Scan> = scans.iter().map(|scan| (scan.resource.id.as_str(), scan)).collect();
    let covered = all.into_iter().map(|(id, (state, node))| {
        let scan = scans.get(id.as_str());
        let reason = reason(state, node.as_ref(), scan.map(|scan| scan.outcome));
        let scan = scan.filter(|scan| matches!(scan.outcome, Outcome::Scanned | Outcome::SourcesUnreachable));
        let resource = match &node {
            Some(node) => Resource::of_node(ctx, node),
            None => Resource { id, ..Resource::default() }.refreshed(ctx, account),
        };
        Covered { resource, node, reason, scanned_unix_ms: scan.map(|scan| scan.scanned_unix_ms) }
    });
    Ok(covered.filter(|covered| criteria.matches(|name| covered.field(account, name))).collect())
}

async fn list_matching(ctx: &Context, call: &Call, criteria: &Value) -> Result<Vec<Covered>, AwsError> {
    list(ctx, &call.scope.account, &Criteria::parse(criteria, &[RESOURCE_CRITERIA, SCAN_CRITERIA])?).await
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ListRequest {
    #[serde(default)]
    filter_criteria: Value,
    max_results: Option<usize>,
    next_token: Option<String>,
}

pub struct ListCoverage;

impl ResourceOperation for ListCoverage {
    operation!(ListCoverage, ListRequest, Access::List);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ListRequest) -> Result<Value, AwsError> {
        let all = list_matching(ctx, call, &request.filter_criteria).await?;
        let named = all.into_iter().map(|covered| (covered.resource.id.clone(), covered)).collect();
        let page = Page::of(named, request.next_token.as_deref(), request.max_results.unwrap_or(PAGE_SIZE_MAX));
        let page = page.ok_or_else(|| API.invalid_token())?;
        Ok(API.page_response("coveredResources", page, |covered| covered.describe(&call.scope.account)))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StatisticsRequest {
    #[serde(default)]
    filter_criteria: Value,
    group_by: Option<String>,
    next_token: Option<String>,
}

pub struct ListCoverageStatistics;

impl ResourceOperation for ListCoverageStatistics {
    operation!(ListCoverageStatistics, StatisticsRequest, Access::List);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: StatisticsRequest) -> Result<Value, AwsError> {
        // The groups always fit on one page.
        if request.next_token.is_some_and(|token| !token.is_empty()) {
            return Err(API.invalid_token());
        }
        let all = list_matching(ctx, call, &request.filter_criteria).await?;
        let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
        for covered in &all {
            let group = match request.group_by.as_deref() {
                Some("SCAN_STATUS_CODE") => covered.status_code(),
                Some("SCAN_STATUS_REASON") => covered.reason,
                Some("ACCOUNT_ID") => call.scope.account.as_str(),
                Some("RESOURCE_TYPE") => RESOURCE_TYPE,
                _ => continue,
            };
            *counts.entry(group).or_default() += 1;
        }
        // As at AWS, `groupKey` holds the group's value, although the model lists the names of the keys.
        let groups: Value = counts.iter().map(|(group, count)| json!({"groupKey": group, "count": count})).collect();
        Ok(json!({"countsByGroup": groups, "totalCounts": all.len()}))
    }
}
