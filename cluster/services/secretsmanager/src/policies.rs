//! GetResourcePolicy, PutResourcePolicy, DeleteResourcePolicy, ValidateResourcePolicy.

use crate::prelude::*;
use crate::secret::{condition_keys, placeholder_arn};
use crate::secrets::SecretRequest;
use breakwater_policy::{Policy, Use};
use breakwater_resources::Names;
use breakwater_resources::resource_policies::{self, PrincipalIds, is_public};

const MALFORMED: &str = "MalformedPolicyDocumentException";

/// Returns the ids to store with a new policy.
async fn validate(ctx: &Context, call: &Call, document: &str) -> Result<PrincipalIds, AwsError> {
    Policy::parse(document, Use::Resource)
        .map_err(|e| AwsError::client(MALFORMED, format!("This resource policy is not valid: {e}")))?;
    let invalid = |_| AwsError::client(MALFORMED, "This resource policy contains an unsupported principal.");
    resource_policies::resolve(&ctx.meta, &ctx.formats, call, document, invalid).await
}

pub struct GetResourcePolicy;

impl OnSecret for GetResourcePolicy {
    secret_operation!(GetResourcePolicy, SecretRequest, Access::Read);

    async fn handle(ctx: &Arc<Context>, call: &Call, secret: Secret, _: SecretRequest) -> Result<Value, AwsError> {
        secret.must_not_be_deleted()?;
        let mut response = secret.response();
        if let Some(policy) = &secret.record.policy {
            response["ResourcePolicy"] =
                resource_policies::describe(&ctx.meta, call, policy, &secret.record.principal_ids).await?.into();
        }
        Ok(response)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PutRequest {
    secret_id: String,
    resource_policy: String,
    block_public_policy: Option<bool>,
}

pub struct PutResourcePolicy;

impl OnSecret for PutResourcePolicy {
    secret_operation!(PutResourcePolicy, PutRequest, Access::PermissionsManagement);
    const CONDITION_KEYS: &'static [&'static str] = &["secretsmanager:BlockPublicPolicy"];

    fn conditions(request: &PutRequest, _key: Option<&Key>, keys: &mut ConditionKeys) {
        let blocks = request.block_public_policy.unwrap_or(false);
        keys.set("secretsmanager:BlockPublicPolicy", blocks.to_string());
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, secret: Secret, request: PutRequest) -> Result<Value, AwsError> {
        secret.must_not_be_deleted()?;
        let principal_ids = validate(ctx, call, &request.resource_policy).await?;
        if request.block_public_policy == Some(true) && is_public(&request.resource_policy) {
            let message = "You have BlockPublicPolicy enabled, and the policy grants broad access to the secret.";
            return Err(AwsError::client("PublicPolicyException", message));
        }
        ctx.change(call, &secret, |record| {
            record.policy = Some(request.resource_policy.clone());
            record.principal_ids.clone_from(&principal_ids);
            Ok((secret.response(), vec![]))
        })
        .await
    }
}

pub struct DeleteResourcePolicy;

impl OnSecret for DeleteResourcePolicy {
    secret_operation!(DeleteResourcePolicy, SecretRequest, Access::PermissionsManagement);

    async fn handle(ctx: &Arc<Context>, call: &Call, secret: Secret, _: SecretRequest) -> Result<Value, AwsError> {
        secret.must_not_be_deleted()?;
        ctx.change(call, &secret, |record| {
            record.policy = None;
            record.principal_ids.clear();
            Ok((secret.response(), vec![]))
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ValidateRequest {
    secret_id: Option<String>,
    resource_policy: String,
    #[serde(skip)]
    secret: Option<Secret>,
}

pub struct ValidateResourcePolicy;

const VALIDATE_KEYS: &Names = &condition_keys(&[]);

impl Operation for ValidateResourcePolicy {
    type Context = Context;
    type Request = ValidateRequest;
    type Response = Value;
    const NAME: &'static str = "ValidateResourcePolicy";
    const ACTION: &'static str = "secretsmanager:ValidateResourcePolicy";
    const ACCESS: Access = Access::PermissionsManagement;
    const PLANE: Plane = Plane::Control;
    const READ_ONLY: bool = true;
    const RESOURCE_TYPE: &'static str = "secret";
    const CONDITION_KEYS: &'static [&'static str] = VALIDATE_KEYS.as_slice();

    async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut ValidateRequest) -> Result<(), AwsError> {
        if let Some(id) = &request.secret_id {
            request.secret = ctx.find_secret(call, id).await?;
        }
        Ok(())
    }

    fn resources(_ctx: &Context, call: &Call, request: &ValidateRequest) -> Vec<Arn> {
        match (&request.secret, &request.secret_id) {
            (Some(_), _) => Vec::new(),
            (None, Some(id)) => vec![placeholder_arn(call, id)],
            (None, None) => vec![Arn::any()],
        }
    }

    fn parts<'r>(_ctx: &Context, _call: &Call, request: &'r ValidateRequest) -> Vec<Part<'r>> {
        request.secret.iter().map(|secret| secret.permission(Self::ACTION, |_| {})).collect()
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ValidateRequest) -> Result<Value, AwsError> {
        let mut errors = Vec::new();
        match validate(ctx, call, &request.resource_policy).await {
            Ok(_) if is_public(&request.resource_policy) => errors.push(json!({
                "CheckName": "BlockPublicPolicy", "ErrorMessage": "The policy grants broad access to the secret."})),
            Ok(_) => {}
            Err(e) if e.code == MALFORMED => {
                errors.push(json!({"CheckName": "PolicySyntax", "ErrorMessage": e.message}))
            }
            Err(e) => return Err(e),
        }
        Ok(json!({"PolicyValidationPassed": errors.is_empty(), "ValidationErrors": errors}))
    }
}
