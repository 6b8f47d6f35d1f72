//! Faults that are records in the control store. The nodes that apply them ignore them once their time is over.

use super::authorization::{self, Permission};
use super::{ActionRun, Step, failed};
use crate::catalog::{ActionKind, ITEM_OPERATIONS};
use crate::parameters::{Values, zone_name};
use crate::prelude::*;
use crate::targets::{Resource, ZONE};
use crate::{quota_exceeded, store};
use breakwater_cache_contract::outages::{self, PowerOutage};
use breakwater_compute_contract::Resource as _;
use breakwater_compute_contract::disruptions::{Disruption, DisruptionScope};
use breakwater_faults_contract::api::{self, ApiFault, Effect, ErrorKind, FAULTS_MAX};
use breakwater_meta::RangeRequest;
use breakwater_meta::records::from_stored;

/// More than the region has caches.
const OUTAGES_MAX: usize = 1_000;

pub fn keys(run: &ActionRun<'_>) -> Vec<Vec<u8>> {
    let (account, id) = (&run.scope.account, run.id());
    match run.kind {
        ActionKind::InterruptCacheZone => {
            run.names().iter().map(|name| outages::key(&format!("{account}/{name}/{id}"))).collect()
        }
        ActionKind::DisruptSubnets => vec![breakwater_compute_contract::key(Disruption::KIND, account, &id)],
        _ => vec![api::key(&id)],
    }
}

/// Starts the action's time, which the calls before must not use up, and returns its end.
pub fn start_clock(run: &ActionRun<'_>, step: &mut Step) -> i64 {
    step.now_unix_ms = run.ctx.now_ms();
    step.now_unix_ms + run.parameters.duration_ms().unwrap_or(0)
}

pub fn with_tags(resources: &[Resource]) -> Vec<(String, Tags)> {
    resources.iter().map(|resource| (resource.arn.clone(), resource.tags())).collect()
}

pub async fn inject_api_fault(run: &ActionRun<'_>, step: &mut Step) -> Result<(), AwsError> {
    let (effect, action) = match run.kind {
        ActionKind::ApiDelay => {
            (Effect::Delay { ms: run.parameters.number("delayMilliseconds").unwrap_or(0).into() }, "fis:InjectApiDelay")
        }
        ActionKind::ApiError(kind @ ErrorKind::Internal) => (Effect::Error(kind), "fis:InjectApiInternalError"),
        ActionKind::ApiError(kind @ ErrorKind::Unavailable) => (Effect::Error(kind), "fis:InjectApiUnavailableError"),
        _ => (Effect::Error(ErrorKind::Throttling), "fis:InjectApiThrottleError"),
    };
    let service = run.parameters.text("service").unwrap_or("dynamodb");
    let percent = run.parameters.number("percentage").unwrap_or(100);
    let mut operations = run.parameters.list("operations");
    if operations.is_empty() {
        operations.extend(ITEM_OPERATIONS.iter().map(|name| (*name).to_owned()));
    }
    let conditions = |keys: &mut ConditionKeys| {
        keys.set("fis:Service", service);
        keys.set("fis:Percentage", percent.to_string());
        keys.set_many("fis:Operations", operations.clone());
        keys.set_many("fis:Targets", run.arns.to_vec());
    };
    let resources = vec![(run.experiment.arn(run.scope), run.experiment.tags.clone())];
    let event = action.trim_start_matches("fis:");
    authorization::require(run, Permission { action, event, resources, conditions: &conditions }).await?;

    let ends_unix_ms = Some(start_clock(run, step));
    let (resources, principals) = match run.kind {
        ActionKind::ThrottleTables => (run.arns.to_vec(), Vec::new()),
        _ => (Vec::new(), run.arns.to_vec()),
    };
    let fault = ApiFault {
        id: run.id(),
        account: Some(run.scope.account.clone()),
        services: vec![service.to_owned()],
        operations,
        resources,
        principals,
        percent: percent.into(),
        effect,
        started_unix_ms: step.now_unix_ms,
        ends_unix_ms,
        source: run.experiment.id.clone(),
    };
    put_api_fault(run, step, &fault)
}

pub fn put_api_fault(run: &ActionRun<'_>, step: &mut Step, fault: &ApiFault) -> Result<(), AwsError> {
    let entries = run.ctx.platform.api_faults.scan_prefix(api::PREFIX.as_bytes());
    let others = entries.iter().filter_map(|entry| from_stored::<ApiFault>(&entry.value).ok());
    if others.filter(|fault| fault.is_active(step.now_unix_ms)).count() >= FAULTS_MAX {
        return Err(quota_exceeded(format!("The region can have at most {FAULTS_MAX} API faults at a time.")));
    }
    step.ops.push(put(api::key(&fault.id), fault)?);
    Ok(())
}

/// AWS associates the subnets with another network ACL, so the role needs that permission.
pub async fn disrupt_subnets(run: &ActionRun<'_>, step: &mut Step) -> Result<(), AwsError> {
    let (action, resources) = ("ec2:ReplaceNetworkAclAssociation", with_tags(&run.resources().await?));
    authorization::require(run, Permission { action, event: "DisruptConnectivity", resources, conditions: &|_| {} })
        .await?;
    let disruption = Disruption {
        id: run.id(),
        account: run.scope.account.clone(),
        subnet_ids: run.names().into_iter().map(str::to_owned).collect(),
        scope: match run.parameters.text("scope") {
            Some("vpc") => DisruptionScope::Vpc,
            Some("availability-zone") => DisruptionScope::Zone,
            _ => DisruptionScope::All,
        },
        ends_unix_ms: start_clock(run, step),
    };
    for key in keys(run) {
        step.ops.push(put(key, &disruption)?);
    }
    Ok(())
}

pub async fn interrupt_cache_zone(run: &ActionRun<'_>, step: &mut Step) -> Result<(), AwsError> {
    let groups = run.resources().await?;
    let (action, resources) = ("elasticache:InterruptClusterAzPower", with_tags(&groups));
    authorization::require(
        run,
        Permission { action, event: "InterruptClusterAzPower", resources, conditions: &|_| {} },
    )
    .await?;
    if let Some(group) = groups.iter().find(|group| group.description["MultiAZ"] != "enabled") {
        return Err(failed(format!("The replication group {} doesn't have Multi-AZ enabled.", name_in(&group.arn))));
    }
    let zone = run.target.and_then(|target| Values(&target.parameters).text(ZONE)).unwrap_or_default();
    let zone = zone_name(&run.scope.region, zone).parse().map_err(|_| failed(format!("There is no zone {zone}.")))?;
    let range = RangeRequest::prefix(&outages::key(&format!("{}/", run.scope.account)), OUTAGES_MAX);
    let entries = run.ctx.meta().range(range, store::deadline()).await.map_err(AwsError::unavailable)?.entries;
    let others: Vec<PowerOutage> = entries.iter().filter_map(|entry| from_stored(&entry.value).ok()).collect();
    let mut outage = PowerOutage { owner: Vec::new(), zone, ends_unix_ms: start_clock(run, step) };
    for (name, key) in run.names().into_iter().zip(keys(run)) {
        outage.owner = format!("{}/elasticache/replicationgroup/{name}", run.scope.key_prefix()).into_bytes();
        if others.iter().any(|other| other.owner == outage.owner && other.zone != outage.zone) {
            return Err(failed(format!("Another zone of the replication group {name} is interrupted already.")));
        }
        step.ops.push(put(key, &outage)?);
    }
    Ok(())
}
