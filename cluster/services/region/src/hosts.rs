//! RestoreHosts and DescribeHosts.

use crate::access::Subject;
use crate::accounts::EmptyRequest;
use crate::inject::require_instance;
use crate::plan::{TARGET_BYTES_MAX, check_text};
use crate::{Context, decode, invalid};
use breakwater_aws::{Access, Arn, AwsError, Call, Operation, Plane};
use breakwater_faults_contract::hosts::{FaultKind, HostState, INSTANCE_PREFIX, Order, Report};
use breakwater_types::{AccountId, NodeKind};
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;

#[derive(Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Undo {
    #[default]
    Restore,
    Start,
    Resume,
    Heal,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct RestoreRequest {
    #[serde(default)]
    action: Undo,
    target: String,
    account: Option<AccountId>,
    #[serde(skip)]
    subject: Subject,
    /// The reason why the target has no hosts. The caller gets it only once the call is authorized.
    #[serde(skip)]
    unresolved: Option<AwsError>,
}

pub struct RestoreHosts;

impl Operation for RestoreHosts {
    type Context = Context;
    type Request = RestoreRequest;
    type Response = Value;
    const NAME: &'static str = "RestoreHosts";
    const ACTION: &'static str = "breakwater:RestoreHosts";
    const ACCESS: Access = Access::Write;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "host";

    fn decode(body: &[u8]) -> Result<RestoreRequest, AwsError> {
        decode(body)
    }

    async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut RestoreRequest) -> Result<(), AwsError> {
        check_text("Target", &request.target, TARGET_BYTES_MAX)?;
        if let Some(id) = request.target.strip_prefix(INSTANCE_PREFIX) {
            let account = request.account.clone().unwrap_or_else(|| call.scope.account.clone());
            request.subject = Subject::Instance { account, id: id.to_owned() };
            return ctx.check_owner(call, request.subject.owner());
        }
        ctx.check_owner(call, None)?;
        if request.target.contains(':') || request.target.contains("meta-leader") {
            return Err(invalid("A fault moves a role to another host: name the host, or call EndFault."));
        }
        match ctx.resolve(call, &request.target, None, None).await {
            Ok(hosts) => request.subject = Subject::Hosts(hosts),
            Err(e) => request.unresolved = Some(e),
        }
        Ok(())
    }

    fn resources(_: &Context, call: &Call, request: &RestoreRequest) -> Vec<Arn> {
        request.subject.arns(call)
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: RestoreRequest) -> Result<Value, AwsError> {
        if let Some(e) = request.unresolved {
            return Err(e);
        }
        let only = match request.action {
            Undo::Restore => None,
            Undo::Start => Some(FaultKind::Kill),
            Undo::Resume => Some(FaultKind::Pause),
            Undo::Heal => Some(FaultKind::Cut),
        };
        if let Subject::Instance { account, id } = &request.subject {
            if only == Some(FaultKind::Cut) {
                return Err(invalid("The actions of an instance are start and resume."));
            }
            require_instance(ctx, call, account, id).await?;
        }
        let order = Order::Restore { target: request.target, source: call.principal.arn.clone(), only };
        let state = ctx.order_undo(call, order).await?;
        let hosts = if let Subject::Hosts(hosts) = request.subject { hosts } else { Vec::new() };
        Ok(json!({"Hosts": hosts, "State": state}))
    }
}

/// The edge is in no zone, and can't be a target.
fn listed_hosts(report: &Report) -> impl Iterator<Item = &HostState> {
    report.hosts.iter().filter(|host| host.kind != NodeKind::Edge.binary())
}

pub struct DescribeHosts;

impl Operation for DescribeHosts {
    type Context = Context;
    type Request = EmptyRequest;
    type Response = Value;
    const NAME: &'static str = "DescribeHosts";
    const ACTION: &'static str = "breakwater:DescribeHosts";
    const ACCESS: Access = Access::List;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "host";

    fn decode(body: &[u8]) -> Result<EmptyRequest, AwsError> {
        decode(body)
    }

    async fn prepare(ctx: &Arc<Context>, call: &Call, _: &mut EmptyRequest) -> Result<(), AwsError> {
        ctx.check_owner(call, None)
    }

    fn resources(ctx: &Context, call: &Call, _: &EmptyRequest) -> Vec<Arn> {
        let report = ctx.report().unwrap_or_default();
        Subject::Hosts(listed_hosts(&report).map(|host| host.name.clone()).collect()).arns(call)
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, _: EmptyRequest) -> Result<Value, AwsError> {
        let unready = ctx.order(call, Order::ListUnready).await?;
        let report = ctx.report()?;
        let describe = |host: &HostState| {
            json!({
                "Name": host.name,
                "Kind": host.kind,
                "Zone": host.zone,
                "Ready": !unready.contains(&host.name) && !host.faults.contains(&FaultKind::Cut),
                "Faults": Vec::from_iter(host.faults.iter().map(ToString::to_string)),
            })
        };
        Ok(json!({"Hosts": Vec::from_iter(listed_hosts(&report).map(describe))}))
    }
}
