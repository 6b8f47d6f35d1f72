//! The buttons that kill, pause, cut and restore a host or a zone. They call the region's API as the visitor.

use super::permissions::Permissions;
use crate::reply::Reply;
use crate::visitor::Visitor;
use breakwater_aws::AwsError;
use http::StatusCode;
use serde_json::{Value, json};

pub const RESTORE: &str = "restore";
const SERVICE: &str = "breakwater";
/// Longer text is cut off before it is recorded. No host or zone has such a name.
const FIELD_CHARACTERS_MAX: usize = 64;

pub async fn press(visitor: &Visitor<'_>) -> Reply {
    match order(visitor).await {
        Ok(hosts) => Reply::json(StatusCode::OK, &json!({ "hosts": hosts })),
        Err(e) => {
            let e = if e.code == "AccessDeniedException" { AwsError::new("AccessDenied", 403, e.message) } else { e };
            let status = StatusCode::from_u16(e.status).unwrap_or(StatusCode::BAD_REQUEST);
            Reply::json(status, &json!({"code": e.code, "message": e.message}))
        }
    }
}

async fn order(visitor: &Visitor<'_>) -> Result<Value, AwsError> {
    let field = |name| visitor.asked.field(name).chars().take(FIELD_CHARACTERS_MAX).collect::<String>();
    let (action, target) = (field("action"), field("target"));
    if !["kill", "pause", "cut", RESTORE].contains(&action.as_str()) {
        return Err(AwsError::validation("The action must be kill, pause, cut or restore."));
    }
    let view = visitor.console.map.observer.view();
    let sees_hosts = Permissions::of(visitor, &view).sees_hosts;
    if sees_hosts && !view.hosts.iter().any(|host| host.name.as_str() == target || host.zone == target) {
        return Err(AwsError::validation(format!("There is no host or zone {target}.")));
    }
    let mut request = json!({"Action": action, "Target": target});
    let hosts = if action == RESTORE {
        visitor.call(SERVICE, "RestoreHosts", request).await?["Hosts"].take()
    } else {
        // A browser sends a request again if its connection breaks. With the same token, it has no second effect.
        if let Some(press) = visitor.asked.form.get("id") {
            request["ClientToken"] =
                visitor.console.mark(&visitor.session, &format!("{action} {target} {press}")).into();
        }
        visitor.call(SERVICE, "InjectFault", request).await?["Fault"]["Hosts"].take()
    };
    Ok(if sees_hosts { hosts } else { json!([]) })
}
