//! Faults of hosts and zones. The fault controller applies them, and ends them on time even if no control node is left.

use super::authorization::{self, Permission};
use super::{ActionRun, BEGIN, failed};
use crate::prelude::*;
use crate::targets::{ResourceType, controller_unreachable};
use breakwater_faults_contract::hosts::{FaultKind, FaultState, Injection, Order, OrderError};
use breakwater_resources::zones;

/// None if the controller's latest report doesn't have the fault.
fn state(run: &ActionRun<'_>) -> Option<FaultState> {
    let (report, id) = (run.ctx.parts.fault_controller.report()?, run.id());
    report.faults.iter().find(|fault| fault.id == id).map(|fault| fault.state.clone())
}

async fn send(run: &ActionRun<'_>, order: Order) -> Result<(), AwsError> {
    run.ctx.parts.fault_controller.send(order).await.map(drop).map_err(|e| match e {
        OrderError::Refused(reason) => failed(reason),
        OrderError::Unreachable => controller_unreachable(),
    })
}

/// Returns whether the fault has been applied.
pub async fn inject(run: &ActionRun<'_>, kind: FaultKind) -> Result<bool, AwsError> {
    match state(run) {
        Some(FaultState::Starting) => return Ok(false),
        Some(FaultState::Failed(reason)) => return Err(failed(reason)),
        Some(FaultState::Active | FaultState::Ending | FaultState::Ended) => return Ok(true),
        None => {}
    }
    let is_zone = run.resource_type() == Some(ResourceType::Zone);
    let own_name = |name: &str| if is_zone { zones::own_name(&run.scope.region, name) } else { name.to_owned() };
    let targets: Vec<String> = run.names().into_iter().map(own_name).collect();
    // The receipt shows that the order was authorized and audited, and may have been sent.
    if run.receipt(BEGIN).await?.is_null() {
        authorize(run, is_zone, &targets).await?;
        let key = run.receipt_key(BEGIN);
        run.ctx.write(vec![Compare::Absent(key.clone())], vec![Op::put(key, b"true".to_vec())]).await?;
        if run.receipt(BEGIN).await?.is_null() {
            return Ok(false);
        }
    }
    let kind = match (kind, run.parameters.number("delayMilliseconds")) {
        (FaultKind::Slow { .. }, Some(ms)) => FaultKind::Slow { ms: ms.into() },
        _ => kind,
    };
    let (duration_ms, source) = (run.parameters.duration_ms().map(i64::unsigned_abs), run.experiment.id.clone());
    send(run, Order::Inject(Injection::new(run.id(), kind, targets.join(","), duration_ms, source))).await?;
    Ok(false)
}

async fn authorize(run: &ActionRun<'_>, is_zone: bool, targets: &[String]) -> Result<(), AwsError> {
    let mut hosts = run.ctx.hosts(run.scope)?;
    hosts.retain(|host| {
        if is_zone { host.zone.as_ref() } else { Some(&host.name) }.is_some_and(|n| targets.contains(n))
    });
    if hosts.len() < targets.len() {
        return Err(failed("A host of the target no longer exists.".to_owned()));
    }
    let prefix = ResourceType::Host.arn_prefix(run.scope);
    let resources = hosts.iter().map(|host| (format!("{prefix}{}", host.name), Tags::new())).collect();
    let permission =
        Permission { action: "breakwater:InjectFault", event: "InjectFault", resources, conditions: &|_| {} };
    authorization::require(run, permission).await
}

pub fn has_ended(run: &ActionRun<'_>) -> Result<bool, AwsError> {
    match state(run) {
        Some(FaultState::Failed(reason)) => Err(failed(reason)),
        state => Ok(state == Some(FaultState::Ended)),
    }
}

/// Returns whether the fault has been undone. The order also keeps a late one from injecting it.
pub async fn end(run: &ActionRun<'_>) -> Result<bool, AwsError> {
    let is_over = |state: FaultState| matches!(state, FaultState::Ended | FaultState::Failed(_));
    match state(run) {
        Some(FaultState::Ending) => return Ok(false),
        Some(FaultState::Ended | FaultState::Failed(_)) => return Ok(true),
        Some(FaultState::Starting | FaultState::Active) | None => {}
    }
    if run.close_receipt(BEGIN).await?.is_null() {
        return Ok(true);
    }
    send(run, Order::End { id: run.id(), source: run.experiment.id.clone() }).await?;
    Ok(state(run).is_none_or(is_over))
}
