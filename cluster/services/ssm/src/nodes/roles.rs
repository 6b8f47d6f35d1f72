//! What an instance's role allows its agent to do.

use crate::prelude::*;
use breakwater_aws::{About, Principal, Provenance, RequestId};
use breakwater_commands_contract::nodes::ManagedNode;
use breakwater_compute_contract::instances::Instance;
use breakwater_resources::{Client, RoleRequest, resource_tags};
use std::net::Ipv4Addr;
use tokio::time::Instant;

/// Returns the principal that an instance acts as, if its profile has a role that trusts EC2. It reads only mirrors, and
/// the principal has no credentials: it serves to evaluate policies.
pub type InstanceRole = Box<dyn Fn(&Instance) -> Option<Arc<Principal>> + Send + Sync>;

pub(super) fn allows(ctx: &Context, instance: &Instance, action: &'static str) -> bool {
    let Some(principal) = (ctx.instance_role)(instance) else { return false };
    let scope = Arc::new(ctx.scope(&instance.account));
    let resource = super::arn(&scope, &instance.id);
    let call = Call {
        request_id: RequestId::random(),
        scope,
        principal,
        deadline: Instant::now(),
        source: (Ipv4Addr::LOCALHOST, 0).into(),
        secure: true,
        user_agent: None,
        provenance: Provenance::default(),
        received_unix_ms: ctx.clock.unix_ms(),
        clock: ctx.clock.clone(),
        span: tracing::Span::none(),
        audit: None,
        content: None,
    };
    let conditions = &|keys: &mut ConditionKeys| {
        let stored = ctx.ec2.get::<breakwater_compute_contract::instances::Tags>(&instance.account, &instance.id);
        resource_tags(keys, &stored.map(|stored| stored.tags).unwrap_or_default(), API.tagging.condition_key);
    };
    let about = About { conditions, policy: None, caller: None, owner: None };
    ctx.platform.authorizer.authorize(&call, action, &resource, &about).is_ok()
}

/// Whether the role of an instance allows an action, as `ssmmessages:CreateDataChannel`. A host needs no role.
pub async fn role_allows(ctx: &Context, node: &ManagedNode, action: &'static str) -> bool {
    node.host.is_some()
        || ctx.ec2.get::<Instance>(&node.account, &node.id).is_some_and(|instance| allows(ctx, &instance, action))
}

/// Returns a client that acts as the instance's role.
pub async fn role_client(ctx: &Context, node: &ManagedNode) -> Result<Client, AwsError> {
    let principal =
        ctx.ec2.get::<Instance>(&node.account, &node.id).and_then(|instance| (ctx.instance_role)(&instance));
    let role = principal.and_then(|principal| principal.session.as_ref()?.role.clone());
    let (_, role_arn) = role.ok_or_else(|| AwsError::access_denied("The instance has no role that trusts EC2."))?;
    let scope = ctx.scope(&node.account);
    let source_arn = super::arn(&scope, &node.id).to_string();
    let role = RoleRequest { scope, role_arn, session_name: node.id.clone(), source_arn, is_service_linked: false };
    ctx.platform.clients("ec2.amazonaws.com").as_role(role).await
}
