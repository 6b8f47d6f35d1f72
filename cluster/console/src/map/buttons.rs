//! The buttons that kill, pause, cut and restore a host or a zone.

use super::permissions::{self, Permissions};
use crate::events::Action;
use crate::reply::Reply;
use crate::visitor::Visitor;
use breakwater_aws::AwsError;
use breakwater_faults_contract::hosts::{HostFaultKind, Order, OrderError};
use breakwater_topology::View;
use breakwater_topology::model::Host;
use breakwater_types::NodeKind;
use http::StatusCode;
use serde_json::json;

pub const RESTORE: &str = "restore";
/// Longer text is cut off before it is recorded. No host or zone has such a name.
const FIELD_CHARACTERS_MAX: usize = 64;

pub async fn press(visitor: &Visitor<'_>) -> Reply {
    match order(visitor).await {
        Ok(hosts) => Reply::json(StatusCode::OK, &json!({ "hosts": hosts })),
        Err(e) => {
            let status = StatusCode::from_u16(e.status).unwrap_or(StatusCode::BAD_REQUEST);
            Reply::json(status, &json!({"code": e.code, "message": e.message}))
        }
    }
}

async fn order(visitor: &Visitor<'_>) -> Result<Vec<String>, AwsError> {
    let field = |name| visitor.asked.field(name).chars().take(FIELD_CHARACTERS_MAX).collect::<String>();
    let (word, target) = (field("action"), field("target"));
    let kind = match word.as_str() {
        "kill" => Some(HostFaultKind::Kill),
        "pause" => Some(HostFaultKind::Pause),
        "cut" => Some(HostFaultKind::Cut),
        RESTORE => None,
        _ => return Err(AwsError::validation("The action must be kill, pause, cut or restore.")),
    };
    let (console, source) = (visitor.console, visitor.session.person.arn.clone());
    let view = console.map.observer.view();
    let permissions = Permissions::of(visitor, &view);
    let hosts: Vec<&Host> =
        view.hosts.iter().filter(|host| host.name.as_str() == target || host.zone == target).collect();
    let action = if kind.is_some() { permissions::INJECT } else { permissions::RESTORE };
    let checked = authorize(&permissions, action, &target, &hosts).and_then(|()| check(&view, kind, &hosts));
    let event = Action {
        name: action.trim_start_matches("breakwater:"),
        parameters: json!({"action": word, "target": target}),
        // The visitor can read the event, and may not be allowed to know the hosts.
        resources: hosts
            .iter()
            .filter(|_| checked.is_ok())
            .map(|host| permissions.host_arn(host.name.as_str()))
            .collect(),
    };
    // The event comes first, because the order may kill this node.
    console.record_action(visitor, &event, checked.as_ref().err()).await?;
    checked?;
    let order = match kind {
        Some(kind) => {
            // A browser sends a request again if its connection breaks. With the same id, it has no second effect.
            let press = visitor.asked.form.get("id").map_or_else(|| rand::random::<u64>().to_string(), str::to_owned);
            let id = format!("console-{}", console.mark(&visitor.session, &format!("{word} {target} {press}")));
            Order::Inject { id, kind, target, duration_ms: None, source }
        }
        None => Order::Restore { target, source },
    };
    let result = console.map.observer.fault_controller.send(order).await.map_err(order_error);
    if let Err(e) = &result {
        console.record_action(visitor, &event, Some(e)).await?;
    }
    result.map(|hosts| if permissions.sees_hosts { hosts } else { Vec::new() })
}

/// A visitor who can't see hosts gets the same denial whether or not the target exists.
fn authorize(
    permissions: &Permissions<'_>,
    action: &'static str,
    target: &str,
    hosts: &[&Host],
) -> Result<(), AwsError> {
    if hosts.is_empty() && permissions.sees_hosts {
        return Err(AwsError::validation(format!("There is no host or zone {target}.")));
    }
    if hosts.is_empty() || !hosts.iter().all(|host| permissions.allows(action, host)) {
        let user = &permissions.visitor.session.person.arn;
        let message = format!("User: {user} is not authorized to perform: {action} on the hosts of {target}");
        return Err(AwsError::new("AccessDenied", 403, message));
    }
    Ok(())
}

fn check(view: &View, kind: Option<HostFaultKind>, targets: &[&Host]) -> Result<(), AwsError> {
    let Some(report) = &view.faults else { return Err(order_error(OrderError::Unreachable)) };
    let is_faulted = |host: &Host| {
        let mut faults = report.hosts.iter().filter(|own| own.name == host.name.as_str()).flat_map(|own| &own.faults);
        faults.any(|fault| matches!(fault, HostFaultKind::Kill | HostFaultKind::Pause | HostFaultKind::Cut))
    };
    let mut controls = view.hosts.iter().filter(|host| host.kind == NodeKind::Control && host.is_reachable);
    if kind.is_some() && !controls.any(|host| !targets.contains(&host) && !is_faulted(host)) {
        let message = "No control node would be left to serve this page. Use `breakwater chaos` for that.";
        return Err(AwsError::new("ConflictException", 409, message));
    }
    Ok(())
}

fn order_error(e: OrderError) -> AwsError {
    match e {
        OrderError::Refused(_) => AwsError::new("ConflictException", 409, e.to_string()),
        OrderError::Unreachable => AwsError::new("ServiceUnavailable", 503, e.to_string()),
    }
}
