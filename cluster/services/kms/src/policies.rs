//! GetKeyPolicy, PutKeyPolicy, ListKeyPolicies.

use crate::keys::must_be_customer_managed;
use crate::prelude::*;
use breakwater_aws::Identity;
use breakwater_policy::{Caller, CallerKind, Named, Policy, Question, Sources, Use, decide};
use breakwater_resources::resource_policies::{self, PrincipalIds};

/// The only name that a key policy can have.
const NAME: &str = "default";

fn malformed(message: impl Into<String>) -> AwsError {
    AwsError::client("MalformedPolicyDocumentException", message.into())
}

/// A key policy in a request.
pub struct NewPolicy<'r> {
    pub key_arn: &'r str,
    pub document: &'r str,
    pub bypasses_lockout_check: bool,
}

impl NewPolicy<'_> {
    /// Returns the ids to store with the policy.
    pub async fn validate(&self, ctx: &Context, call: &Call) -> Result<PrincipalIds, AwsError> {
        let policy = Policy::parse(self.document, Use::Resource).map_err(|e| malformed(e.0))?;
        if !self.bypasses_lockout_check && self.locks_out(call, &policy) {
            return Err(malformed("The new key policy will not allow you to update the key policy in the future."));
        }
        let invalid = |_| malformed("Policy contains a statement with one or more invalid principals.");
        resource_policies::resolve(&ctx.meta, &ctx.formats, call, self.document, invalid).await
    }

    /// Whether neither the caller nor its account could change the policy again.
    fn locks_out(&self, call: &Call, policy: &Policy) -> bool {
        let account = call.principal.account.as_str();
        let is_allowed = |arn: &str, kind: CallerKind| {
            let mut context = ConditionKeys::default();
            for key in ["kms:CallerAccount", "aws:PrincipalAccount", "aws:ResourceAccount"] {
                context.set(key, account);
            }
            context.set("aws:PrincipalArn", if let CallerKind::Role { role } = &kind { role } else { arn });
            context.set("aws:SourceIp", call.source.ip().to_canonical().to_string());
            let caller = &Caller { arn: arn.to_owned(), account: account.to_owned(), kind };
            let question =
                Question { caller, action: "kms:PutKeyPolicy", resource: self.key_arn, account, context: &context };
            let resource = Some(Named { name: "key policy", policy });
            decide(&question, &Sources { resource, resource_must_allow: true, ..Sources::default() }).is_allowed()
        };
        let role = call.principal.session.as_ref().and_then(|session| session.role.as_ref());
        let kind = match (&call.principal.identity, role) {
            (Identity::Role(_), Some((_, arn))) => CallerKind::Role { role: arn.clone() },
            _ => CallerKind::User,
        };
        !is_allowed(&format!("arn:aws:iam::{account}:root"), CallerKind::Root) && !is_allowed(&call.principal.arn, kind)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct GetRequest {
    key_id: String,
    policy_name: Option<String>,
}

fn must_be_default(name: Option<&str>) -> Result<(), AwsError> {
    match name {
        None | Some(NAME) => Ok(()),
        Some(_) => Err(AwsError::client("NotFoundException", "No such policy exists")),
    }
}

pub struct GetKeyPolicy;

impl OnKey for GetKeyPolicy {
    key_operation!(GetKeyPolicy, GetRequest, Access::Read);

    async fn handle(ctx: &Arc<Context>, call: &Call, key: Arc<Key>, request: GetRequest) -> Result<Value, AwsError> {
        must_be_default(request.policy_name.as_deref())?;
        let policy =
            resource_policies::describe(&ctx.meta, call, &key.record.policy, &key.record.principal_ids).await?;
        Ok(json!({"Policy": policy, "PolicyName": NAME}))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PutRequest {
    key_id: String,
    policy_name: Option<String>,
    policy: String,
    bypass_policy_lockout_safety_check: Option<bool>,
}

pub struct PutKeyPolicy;

impl OnKey for PutKeyPolicy {
    key_operation!(PutKeyPolicy, PutRequest, Access::PermissionsManagement);
    const CONDITION_KEYS: &'static [&'static str] = &["kms:BypassPolicyLockoutSafetyCheck"];

    fn conditions(request: &PutRequest, keys: &mut ConditionKeys) {
        let bypass = request.bypass_policy_lockout_safety_check.unwrap_or(false);
        keys.set("kms:BypassPolicyLockoutSafetyCheck", bypass.to_string());
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, key: Arc<Key>, request: PutRequest) -> Result<Value, AwsError> {
        must_be_default(request.policy_name.as_deref())?;
        must_be_customer_managed(&key)?;
        key.must_not_be_pending()?;
        let bypasses_lockout_check = request.bypass_policy_lockout_safety_check == Some(true);
        let policy = NewPolicy { key_arn: &key.arn, document: &request.policy, bypasses_lockout_check };
        let principal_ids = policy.validate(ctx, call).await?;
        ctx.change_key(call, &key, |record| {
            record.policy.clone_from(&request.policy);
            record.principal_ids.clone_from(&principal_ids);
            Ok(json!({}))
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ListRequest {
    key_id: String,
    limit: Option<usize>,
    marker: Option<String>,
}

pub struct ListKeyPolicies;

impl OnKey for ListKeyPolicies {
    key_operation!(ListKeyPolicies, ListRequest, Access::List);

    async fn handle(_: &Arc<Context>, _: &Call, _: Arc<Key>, request: ListRequest) -> Result<Value, AwsError> {
        page("PolicyNames", vec![(NAME.to_owned(), NAME.into())], request.marker.as_deref(), request.limit)
    }
}
