//! InjectFault.

use crate::access::Subject;
use crate::accounts::CLOSE;
use crate::addresses::ReplaceAddresses;
use crate::fault::{ALL, Fault};
use crate::plan::Members;
use crate::{Context, conflict, decode, not_found};
use breakwater_aws::{Access, Arn, AwsError, Call, Operation, Plane};
use breakwater_compute_contract::Resource;
use breakwater_compute_contract::instances::Instance;
use breakwater_faults_contract::hosts::{FaultKind, FaultState, Injection, Order, OrderedFault};
use breakwater_types::formats::INTEGRITY;
use breakwater_types::{AccountId, NodeKind, Scope};
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;

/// Wiping hosts can destroy the data of every account, so it needs what deleting an account needs.
const WIPE: [&str; 2] = ["breakwater:WipeHosts", CLOSE];

#[derive(Deserialize)]
#[serde(transparent)]
pub struct Request {
    members: Members,
    /// What `prepare` found.
    #[serde(skip)]
    fault: Option<Fault>,
    /// Set instead of `fault`.
    #[serde(skip)]
    replacement: Option<ReplaceAddresses>,
    /// The reason why the target has no hosts. The caller gets it only once the call is authorized.
    #[serde(skip)]
    unresolved: Option<AwsError>,
}

pub struct InjectFault;

impl Operation for InjectFault {
    type Context = Context;
    type Request = Request;
    type Response = Value;
    const NAME: &'static str = "InjectFault";
    const ACTION: &'static str = "breakwater:InjectFault";
    const FURTHER_ACTIONS: &'static [&'static str] = &WIPE;
    const ACCESS: Access = Access::Write;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "host";

    fn decode(body: &[u8]) -> Result<Request, AwsError> {
        decode(body)
    }

    async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut Request) -> Result<(), AwsError> {
        request.replacement = request.members.plan_addresses(&call.scope.account, &call.principal.arn)?;
        if let Some(replacement) = &request.replacement {
            return ctx.check_owner(call, Some(&replacement.account));
        }
        let members = request.members.clone();
        let mut fault = match members.is_scenario() {
            true => members.plan_scenario(ctx, &call.scope.account, &call.principal.arn)?,
            false => members.plan(&call.scope.account, &call.principal.arn)?,
        };
        let subject = fault.subject(ctx);
        ctx.check_owner(call, subject.owner())?;
        if let (Fault::Ordered(planned), Subject::Hosts(_)) = (&mut fault, subject) {
            let target = if matches!(planned.kind, FaultKind::Random { .. }) { ALL } else { &planned.target };
            let resolved = ctx.resolve(call, target, planned.account.clone(), Some(planned.kind)).await;
            // If the request is a repetition, its role has moved to another host, or has none yet.
            match ctx.reported_fault(&planned.id).map_or(resolved, |existing| Ok(existing.hosts)) {
                Ok(hosts) => planned.hosts = hosts,
                Err(e) => request.unresolved = Some(e),
            }
        }
        request.fault = Some(fault);
        Ok(())
    }

    fn further_actions(request: &Request) -> Vec<&'static str> {
        match &request.fault {
            Some(Fault::Ordered(OrderedFault { kind: FaultKind::Wipe | FaultKind::Replace, .. })) => WIPE.to_vec(),
            _ => Vec::new(),
        }
    }

    fn resources(ctx: &Context, call: &Call, request: &Request) -> Vec<Arn> {
        let of_fault = request.fault.as_ref().map(|fault| fault.subject(ctx));
        of_fault.or(request.replacement.as_ref().map(ReplaceAddresses::subject)).unwrap_or_default().arns(call)
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
        if let Some(e) = request.unresolved {
            return Err(e);
        }
        if let Some(replacement) = &request.replacement {
            return replacement.apply(ctx, call).await;
        }
        let planned = request.fault.ok_or_else(|| AwsError::internal("the request wasn't prepared"))?;
        let fault = match planned.clone() {
            Fault::Api(fault) => {
                if let Some(account) = &fault.account {
                    ctx.require_account(call, account).await?;
                }
                let fault = ctx.add_api_fault(fault, call.deadline).await?;
                if fault.is_active(ctx.platform.clock.unix_ms()) {
                    ctx.await_front_doors(call, vec![fault.id.clone()], Vec::new()).await;
                }
                Fault::Api(fault)
            }
            Fault::Impairment(record) => {
                if let Some(account) = &record.account {
                    ctx.require_account(call, account).await?;
                }
                Fault::Impairment(ctx.add_impairment(record, call.deadline).await?)
            }
            Fault::Ordered(fault) => Fault::Ordered(inject(ctx, call, fault).await?),
        };
        if fault.action() != planned.action()
            || fault.target() != planned.target()
            || fault.account() != planned.account()
        {
            return Err(conflict("The ClientToken was used for another fault."));
        }
        Ok(json!({"Fault": fault.describe(ctx.platform.clock.unix_ms())}))
    }
}

async fn inject(ctx: &Context, call: &Call, planned: OrderedFault) -> Result<OrderedFault, AwsError> {
    let hits_this_node = planned.hosts.iter().any(|name| name == ctx.platform.transport.name().as_str())
        && !matches!(planned.kind, FaultKind::Slow { .. } | FaultKind::Random { .. });
    let fault = match ctx.reported_fault(&planned.id) {
        Some(existing) => existing,
        None => {
            check(ctx, call, &planned).await?;
            if hits_this_node && ctx.platform.recorder.is_active() {
                // The node may die before the front door records the event.
                ctx.platform.recorder.record(call.events(Ok(&Value::Null)), call.deadline).await?;
            }
            let OrderedFault { id, kind, target, hosts, source, ends_unix_ms, account, index, .. } = planned.clone();
            let duration_ms = ends_unix_ms.map(i64::unsigned_abs);
            let injection = Injection { id, kind, target, duration_ms, source, hosts, account, index };
            ctx.order(call, Order::Inject(injection)).await?;
            if let Some(audit) = call.audit.as_ref().filter(|_| hits_this_node) {
                audit.set_written();
            }
            ctx.reported_fault(&planned.id).unwrap_or(planned)
        }
    };
    let fault = if hits_this_node { fault } else { ctx.settled(call, fault).await? };
    match fault.state {
        FaultState::Failed(reason) => Err(conflict(reason)),
        _ => Ok(fault),
    }
}

async fn check(ctx: &Context, call: &Call, fault: &OrderedFault) -> Result<(), AwsError> {
    let is_known_to_older_nodes = fault.kind.host_state() == Some(fault.kind);
    if !is_known_to_older_nodes && ctx.platform.formats.active() < INTEGRITY {
        return Err(conflict(format!("{} needs all nodes on this release: finish the upgrade first.", fault.kind)));
    }
    match (Fault::Ordered(fault.clone()).subject(ctx), &fault.account) {
        (Subject::Table { account, name }, _) => require_table(ctx, call, &account, &name).await,
        (Subject::Instance { account, id }, _) => require_instance(ctx, call, &account, &id).await,
        (_, Some(account)) if matches!(fault.kind, FaultKind::Random { .. }) && fault.target != ALL => {
            require_table(ctx, call, account, &fault.target).await
        }
        _ => check_a_control_node_remains(ctx, fault).await,
    }
}

async fn require_key(ctx: &Context, call: &Call, key: &[u8], missing: String) -> Result<(), AwsError> {
    let entry = ctx.platform.meta.get(key, call.deadline).await.map_err(AwsError::unavailable)?;
    entry.map(drop).ok_or_else(|| not_found(missing))
}

async fn require_table(ctx: &Context, call: &Call, account: &AccountId, name: &str) -> Result<(), AwsError> {
    let key = breakwater_dynamodb::tables::key(&Scope::new(account.clone(), call.scope.region.clone()), name);
    let missing = format!("The account {account} has no table {name}.");
    if breakwater_dynamodb::tables::is_internal(account, name) {
        return Err(not_found(missing));
    }
    require_key(ctx, call, &key, missing).await
}

/// The controller finds an instance by its id alone, so this check protects those of other accounts.
pub async fn require_instance(ctx: &Context, call: &Call, account: &AccountId, id: &str) -> Result<(), AwsError> {
    let key = breakwater_compute_contract::key(Instance::KIND, account, id);
    require_key(ctx, call, &key, format!("The account {account} has no instance {id}.")).await
}

/// Without a control node, only the `chaos` command could end a fault that has no duration.
async fn check_a_control_node_remains(ctx: &Context, fault: &OrderedFault) -> Result<(), AwsError> {
    let disables = |state: &FaultKind| !matches!(state, FaultKind::Slow { .. });
    if fault.ends_unix_ms.is_some() || !fault.kind.host_state().as_ref().is_some_and(disables) {
        return Ok(());
    }
    let report = ctx.report()?;
    let (view, _) = ctx.parts.topology.observe().await;
    let is_faulted = |name: &str| report.hosts.iter().any(|host| host.name == name && host.faults.iter().any(disables));
    let controls = view.hosts.iter().filter(|host| host.kind == NodeKind::Control && host.is_reachable);
    let mut names = controls.map(|host| host.name.as_str());
    if names.any(|name| !is_faulted(name) && fault.hosts.iter().all(|target| target != name)) {
        return Ok(());
    }
    Err(conflict("No control node would be left to end this fault. Set DurationSeconds, or use `breakwater chaos`."))
}
