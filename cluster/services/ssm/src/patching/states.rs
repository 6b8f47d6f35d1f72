//! The operations that describe what the last scans and installations found.

use super::reports::{AvailablePatch, NodeState};
use super::rules::PatchState;
use super::{ListFilter, ListRequest, PAGE_SIZE};
use crate::inventory::compliance::{Item, ItemList, PATCH, Status};
use crate::inventory::filter::{Filter, check_keys};
use crate::inventory::page_response;
use crate::inventory::store::{AVAILABLE_PATCHES, COMPLIANCE_ITEMS, PATCH_STATES, require_node};
use crate::prelude::*;
use std::collections::BTreeMap;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// The counts of a node's state, with the member of DescribePatchGroupState that counts the nodes that have any.
const COUNTS: [(&str, &str); 11] = [
    ("InstalledCount", "InstancesWithInstalledPatches"),
    ("InstalledOtherCount", "InstancesWithInstalledOtherPatches"),
    ("InstalledPendingRebootCount", "InstancesWithInstalledPendingRebootPatches"),
    ("InstalledRejectedCount", "InstancesWithInstalledRejectedPatches"),
    ("MissingCount", "InstancesWithMissingPatches"),
    ("FailedCount", "InstancesWithFailedPatches"),
    ("NotApplicableCount", "InstancesWithNotApplicablePatches"),
    ("UnreportedNotApplicableCount", "InstancesWithUnreportedNotApplicablePatches"),
    ("CriticalNonCompliantCount", "InstancesWithCriticalNonCompliantPatches"),
    ("SecurityNonCompliantCount", "InstancesWithSecurityNonCompliantPatches"),
    ("OtherNonCompliantCount", "InstancesWithOtherNonCompliantPatches"),
];

/// Returns the node's id and its `InstancePatchState`.
fn describe(state: NodeState) -> (String, Value) {
    let mut described = json!({
        "InstanceId": state.node_id,
        "PatchGroup": state.group,
        "BaselineId": state.baseline_id,
        "SnapshotId": Some(&state.step.snapshot_id).filter(|id| !id.is_empty()),
        "Operation": if state.step.installs { "Install" } else { "Scan" },
        "RebootOption": if state.step.reboots_if_needed { "RebootIfNeeded" } else { "NoReboot" },
        "OperationStartTime": seconds(state.started_unix_ms),
        "OperationEndTime": seconds(state.ended_unix_ms),
        "LastNoRebootInstallOperationTime": state.no_reboot_install_unix_ms.map(seconds),
        "CriticalNonCompliantCount": state.critical_count,
        "SecurityNonCompliantCount": state.security_count,
        "OtherNonCompliantCount": state.other_count,
        // Only Windows has patches that are not applicable.
        "NotApplicableCount": 0,
        "UnreportedNotApplicableCount": 0,
    });
    for patch_state in PatchState::ALL {
        described[format!("{}Count", patch_state.names().0)] =
            state.counts.get(&patch_state).copied().unwrap_or(0).into();
    }
    (state.node_id, described)
}

/// Describes the nodes that were in a group at their last operation.
async fn group_states(ctx: &Context, call: &Call, group: &str) -> Result<Vec<(String, Value)>, AwsError> {
    let all = ctx.store().all::<NodeState>(call, &PATCH_STATES.prefix(&call.scope.account)).await?;
    Ok(all.into_iter().filter(|state| state.group == group).map(describe).collect())
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct NodesRequest {
    instance_ids: Vec<String>,
    next_token: Option<String>,
    max_results: Option<usize>,
}

pub struct DescribeInstancePatchStates;

impl ResourceOperation for DescribeInstancePatchStates {
    operation!(DescribeInstancePatchStates, NodesRequest, Access::Read);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: NodesRequest) -> Result<Value, AwsError> {
        let keys = request.instance_ids.iter().map(|id| PATCH_STATES.key(&call.scope.account, id, ""));
        let store = ctx.store();
        let found = futures::future::try_join_all(keys.map(|key| store.find::<NodeState>(call, key))).await?;
        let states: BTreeMap<_, _> = found.into_iter().flatten().map(|state| describe(state.record)).collect();
        let size = request.max_results.unwrap_or(PAGE_SIZE);
        page_response("InstancePatchStates", states.into_iter().collect(), request.next_token.as_deref(), size)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct GroupRequest {
    patch_group: String,
    #[serde(default)]
    filters: Vec<Filter>,
    next_token: Option<String>,
    max_results: Option<usize>,
}

pub struct DescribeInstancePatchStatesForPatchGroup;

impl ResourceOperation for DescribeInstancePatchStatesForPatchGroup {
    operation!(DescribeInstancePatchStatesForPatchGroup, GroupRequest, Access::Read);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: GroupRequest) -> Result<Value, AwsError> {
        check_keys(&request.filters, &COUNTS.map(|(key, _)| key))?;
        let mut states = group_states(ctx, call, &request.patch_group).await?;
        states.retain(|(_, state)| {
            request.filters.iter().all(|filter| filter.accepts(Some(&state[&filter.key].to_string())))
        });
        page_response(
            "InstancePatchStates",
            states,
            request.next_token.as_deref(),
            request.max_results.unwrap_or(PAGE_SIZE),
        )
    }
}

pub struct DescribePatchGroupState;

impl ResourceOperation for DescribePatchGroupState {
    operation!(DescribePatchGroupState, GroupRequest, Access::List);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: GroupRequest) -> Result<Value, AwsError> {
        let states = group_states(ctx, call, &request.patch_group).await?;
        let mut response = json!({"Instances": states.len()});
        for (count, member) in COUNTS {
            response[member] = states.iter().filter(|(_, state)| state[count] != 0).count().into();
        }
        Ok(response)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PatchesRequest {
    instance_id: String,
    #[serde(default)]
    filters: Vec<ListFilter>,
    next_token: Option<String>,
    max_results: Option<usize>,
}

pub struct DescribeInstancePatches;

impl ResourceOperation for DescribeInstancePatches {
    operation!(DescribeInstancePatches, PatchesRequest, Access::Read);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: PatchesRequest) -> Result<Value, AwsError> {
        let PatchesRequest { instance_id, filters, next_token, max_results } = request;
        let request = ListRequest { filters, next_token, max_results };
        request.check_keys(&["Classification", "KBId", "Severity", "State"], "InvalidFilter")?;
        let node = require_node(ctx, call, &instance_id, "InvalidInstanceId").await?;
        let list = ctx.store().find::<ItemList>(call, COMPLIANCE_ITEMS.key(&node.account, &node.id, PATCH)).await?;
        let patches = list.iter().flat_map(|list| &list.record.items).map(describe_patch).enumerate();
        let matches = patches.filter(|(_, patch)| {
            request.matches(|key, value| match key {
                "State" => PatchState::parse(value).is_some_and(|state| patch[key] == state.names().1),
                _ => patch[key].as_str().is_some_and(|actual| actual.eq_ignore_ascii_case(value)),
            })
        });
        request.page("Patches", matches.map(|(index, patch)| (format!("{index:05}"), patch)).collect())
    }
}

/// An item from PutComplianceItems may lack the details.
fn describe_patch(item: &Item) -> Value {
    let detail = |name: &str| item.details.get(name).map_or("", String::as_str);
    let by_status = if item.status == Status::Compliant { PatchState::Installed } else { PatchState::Missing };
    let installed = OffsetDateTime::parse(detail("InstalledTime"), &Rfc3339);
    json!({
        "Title": item.title,
        "KBId": item.id,
        "Classification": detail("Classification"),
        "Severity": detail("PatchSeverity"),
        "State": PatchState::parse(detail("PatchState")).unwrap_or(by_status).names().1,
        "InstalledTime": installed.map_or(0, OffsetDateTime::unix_timestamp),
    })
}

/// The filter keys of DescribeAvailablePatches, and the members that they compare.
const AVAILABLE_FILTERS: [(&str, &str); 7] = [
    ("PATCH_ID", "Id"),
    ("PRODUCT", "Product"),
    ("NAME", "Name"),
    ("VERSION", "Version"),
    ("ARCH", "Arch"),
    ("CLASSIFICATION", "Classification"),
    ("SEVERITY", "Severity"),
];

pub struct DescribeAvailablePatches;

impl ResourceOperation for DescribeAvailablePatches {
    operation!(DescribeAvailablePatches, ListRequest, Access::Read);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ListRequest) -> Result<Value, AwsError> {
        request.check_keys(&AVAILABLE_FILTERS.map(|(key, _)| key), "ValidationException")?;
        let by_node =
            ctx.store().all::<Vec<AvailablePatch>>(call, &AVAILABLE_PATCHES.prefix(&call.scope.account)).await?;
        let mut patches = BTreeMap::new();
        for AvailablePatch { product, name, architecture, version } in by_node.into_iter().flatten() {
            let title = format!("{name}.{architecture}:{}", version.version);
            let patch = json!({
                "Id": format!("{name}.{architecture}"),
                "Title": title,
                "Product": product,
                "Name": name,
                "Version": version.version,
                "Arch": architecture,
                "Classification": version.section,
                "Severity": version.priority,
            });
            let has = |member: &str, value: &str| {
                patch[member].as_str().is_some_and(|actual| actual.eq_ignore_ascii_case(value))
            };
            if request.matches(|key, value| {
                AVAILABLE_FILTERS.iter().any(|&(known, member)| known == key && has(member, value))
            }) {
                patches.insert(format!("{title} {product}"), patch);
            }
        }
        request.page("Patches", patches.into_iter().collect())
    }
}
