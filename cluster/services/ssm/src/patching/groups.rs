//! The operations that choose the baseline of a patch group, and the default baseline.

use super::baselines::{IdRequest, own_and_predefined};
use super::record::{Baseline, KIND, Registrations};
use super::{ListRequest, WINDOWS};
use crate::prelude::*;

const GROUPS_PER_BASELINE_MAX: usize = 25;

/// Changes the registrations while a baseline exists. `change` returns the response.
async fn register(
    ctx: &Context,
    call: &Call,
    baseline_id: &str,
    change: impl Fn(&mut Registrations, Baseline) -> Result<Value, AwsError> + Sync,
) -> Result<Value, AwsError> {
    ctx.require_current_format()?;
    ctx.commit(call, || async {
        let baseline = Baseline::load(ctx, &call.scope, baseline_id).await?;
        let mut registrations = Registrations::load(ctx, &call.scope).await?;
        let compares = vec![baseline.unchanged(), registrations.unchanged()];
        let response = change(&mut registrations.record, baseline.record)?;
        Ok(Change { compares, ops: vec![registrations.put()?], response })
    })
    .await
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct GroupRequest {
    baseline_id: String,
    patch_group: String,
}

pub struct RegisterPatchBaselineForPatchGroup;

impl ResourceOperation for RegisterPatchBaselineForPatchGroup {
    operation!(RegisterPatchBaselineForPatchGroup, GroupRequest, Access::Write, KIND);

    fn name(request: &GroupRequest) -> &str {
        &request.baseline_id
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: GroupRequest) -> Result<Value, AwsError> {
        let group = &request.patch_group;
        register(ctx, call, &request.baseline_id, |registrations, Baseline { id, operating_system, .. }| {
            let other = registrations.groups.insert((group.clone(), operating_system.clone()), id.clone());
            if let Some(other) = other.filter(|other| *other != id) {
                let message =
                    format!("The patch group {group} already has the baseline {other} for {operating_system}.");
                return Err(AwsError::client("AlreadyExistsException", message));
            }
            if registrations.groups_of(&id).len() > GROUPS_PER_BASELINE_MAX {
                let message = format!("A patch baseline can have at most {GROUPS_PER_BASELINE_MAX} patch groups.");
                return Err(AwsError::client("ResourceLimitExceededException", message));
            }
            Ok(json!({"BaselineId": id, "PatchGroup": group}))
        })
        .await
    }
}

pub struct DeregisterPatchBaselineForPatchGroup;

impl ResourceOperation for DeregisterPatchBaselineForPatchGroup {
    operation!(DeregisterPatchBaselineForPatchGroup, GroupRequest, Access::Write, KIND);

    fn name(request: &GroupRequest) -> &str {
        &request.baseline_id
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: GroupRequest) -> Result<Value, AwsError> {
        let result = register(ctx, call, &request.baseline_id, |registrations, baseline| {
            registrations.groups.retain(|(group, _), id| *group != request.patch_group || *id != baseline.id);
            Ok(json!({"BaselineId": baseline.id, "PatchGroup": request.patch_group}))
        });
        // This operation has its own error for a missing baseline.
        let is_missing = |e: &AwsError| e.code == (KIND.not_found)("").code;
        result.await.map_err(|e| if is_missing(&e) { AwsError::client("InvalidResourceId", e.message) } else { e })
    }
}

pub struct RegisterDefaultPatchBaseline;

impl ResourceOperation for RegisterDefaultPatchBaseline {
    operation!(RegisterDefaultPatchBaseline, IdRequest, Access::Write, KIND);

    fn name(request: &IdRequest) -> &str {
        &request.baseline_id
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: IdRequest) -> Result<Value, AwsError> {
        register(ctx, call, &request.baseline_id, |registrations, baseline| {
            registrations.defaults.insert(baseline.operating_system, baseline.id.clone());
            Ok(json!({"BaselineId": baseline.id}))
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DefaultRequest {
    operating_system: Option<String>,
}

pub struct GetDefaultPatchBaseline;

impl ResourceOperation for GetDefaultPatchBaseline {
    operation!(GetDefaultPatchBaseline, DefaultRequest, Access::Read);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DefaultRequest) -> Result<Value, AwsError> {
        let operating_system = request.operating_system.as_deref().unwrap_or(WINDOWS);
        let id = Registrations::load(ctx, &call.scope).await?.record.default_id(&call.scope, operating_system);
        Ok(json!({"BaselineId": id, "OperatingSystem": operating_system}))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct BaselineOfGroupRequest {
    patch_group: String,
    operating_system: Option<String>,
}

pub struct GetPatchBaselineForPatchGroup;

impl ResourceOperation for GetPatchBaselineForPatchGroup {
    operation!(GetPatchBaselineForPatchGroup, BaselineOfGroupRequest, Access::Read);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: BaselineOfGroupRequest) -> Result<Value, AwsError> {
        let operating_system = request.operating_system.as_deref().unwrap_or(WINDOWS);
        let registrations = Registrations::load(ctx, &call.scope).await?.record;
        let id = registrations.baseline_id(&call.scope, &request.patch_group, operating_system);
        Ok(json!({"BaselineId": id, "PatchGroup": request.patch_group, "OperatingSystem": operating_system}))
    }
}

pub struct DescribePatchGroups;

impl ResourceOperation for DescribePatchGroups {
    operation!(DescribePatchGroups, ListRequest, Access::List);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ListRequest) -> Result<Value, AwsError> {
        request.check_keys(&["NAME_PREFIX", "OPERATING_SYSTEM"], "ValidationException")?;
        let registrations = Registrations::load(ctx, &call.scope).await?.record;
        let baselines = own_and_predefined(ctx, call).await?;
        let mappings = registrations.groups.iter().filter_map(|((group, operating_system), id)| {
            let is_match = request.matches(|key, value| match key {
                "NAME_PREFIX" => group.starts_with(value),
                _ => operating_system == value,
            });
            let baseline = baselines.iter().find(|baseline| is_match && baseline.id == *id)?;
            let mapping =
                json!({"PatchGroup": group, "BaselineIdentity": baseline.identity(&call.scope, &registrations)});
            Some((format!("{group}\n{operating_system}"), mapping))
        });
        request.page("Mappings", mappings.collect())
    }
}
