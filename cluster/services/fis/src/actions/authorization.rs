//! Authorizes and audits what no service has an operation for.

use super::ActionRun;
use crate::experiment::Experiment;
use crate::prelude::*;
use crate::{PRINCIPAL, store};
use breakwater_aws::audit::{self, Pending};
use breakwater_aws::{About, HeaderValue, Principal, RequestId};
use breakwater_resources::resource_tags;
use std::net::{Ipv4Addr, SocketAddr};

pub struct Permission<'a> {
    /// The IAM action.
    pub action: &'static str,
    /// The name of the audit event, whose source is FIS.
    pub event: &'static str,
    /// ARNs with their tags. The role needs the action on each.
    pub resources: Vec<(String, Tags)>,
    pub conditions: &'a (dyn Fn(&mut ConditionKeys) + Sync),
}

fn call_as(ctx: &Context, scope: &Scope, principal: Arc<Principal>) -> Call {
    Call {
        request_id: RequestId::random(),
        scope: Arc::new(scope.clone()),
        principal,
        deadline: store::deadline(),
        source: SocketAddr::from((Ipv4Addr::LOCALHOST, 0)),
        secure: true,
        user_agent: Some(HeaderValue::from_static(PRINCIPAL)),
        provenance: Default::default(),
        received_unix_ms: ctx.now_ms(),
        clock: ctx.platform.clock.clone(),
        span: tracing::Span::none(),
        audit: None,
        content: None,
    }
}

/// Checks that an experiment's role allows an action that has no resource.
pub async fn authorize_role(
    ctx: &Context,
    scope: &Scope,
    experiment: &Experiment,
    action: &'static str,
) -> Result<(), AwsError> {
    let call = call_as(ctx, scope, ctx.role(scope, experiment).await?.principal().clone());
    let about = About { conditions: &|_| {}, policy: None, caller: None, owner: None };
    ctx.platform.authorizer.authorize(&call, action, &Arn::any(), &about)
}

/// Records an audit event in the role's name, whether it is allowed or not.
pub async fn require(run: &ActionRun<'_>, permission: Permission<'_>) -> Result<(), AwsError> {
    let (platform, principal) = (&run.ctx.platform, run.role().await?.principal().clone());
    let pending = Pending {
        modelled: None,
        id: audit::new_id(),
        service: API.name,
        operation: permission.event,
        read_only: false,
        logs_response: false,
        query: false,
        region: run.scope.region.to_string(),
        principal_id: platform.authorizer.unique_id(&principal),
        host: None,
        tls: None,
        request: json!({"experimentId": run.experiment.id, "parameters": run.parameters.0, "targets": run.arns}),
        more: Default::default(),
        data: None,
        resources: [&[run.experiment.arn(run.scope)], run.arns].concat().into(),
        owner: Default::default(),
        federated: Default::default(),
        written: Default::default(),
    };
    let call = Call { audit: Some(Arc::new(pending)), ..call_as(run.ctx, run.scope, principal) };
    let own_tag_key = permission.action.starts_with("ec2:").then_some("ec2:ResourceTag/${TagKey}");
    let result = permission.resources.iter().try_for_each(|(arn, tags)| {
        let conditions = |keys: &mut ConditionKeys| {
            resource_tags(keys, tags, own_tag_key);
            (permission.conditions)(keys);
        };
        let about = About { conditions: &conditions, policy: None, caller: None, owner: None };
        platform.authorizer.authorize(&call, permission.action, &Arn::raw(arn), &about)
    });
    if platform.recorder.is_active() {
        platform.recorder.record(call.events(result.as_ref().map(|()| &Value::Null)), call.deadline).await?;
    }
    result
}
