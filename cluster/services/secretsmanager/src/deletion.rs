//! DeleteSecret, RestoreSecret. [`crate::tasks::DeleteSecrets`] deletes secrets when their recovery window ends.

use crate::context::candidates;
use crate::prelude::*;
use crate::secret::placeholder_arn;
use crate::secrets::SecretRequest;

const DEFAULT_WINDOW_DAYS: i64 = 30;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeleteRequest {
    secret_id: String,
    recovery_window_in_days: Option<i64>,
    force_delete_without_recovery: Option<bool>,
}

pub struct DeleteSecret;

impl OnSecret for DeleteSecret {
    secret_operation!(DeleteSecret, DeleteRequest, Access::Write);
    const CONDITION_KEYS: &'static [&'static str] =
        &["secretsmanager:ForceDeleteWithoutRecovery", "secretsmanager:RecoveryWindowInDays"];

    fn conditions(request: &DeleteRequest, _key: Option<&Key>, keys: &mut ConditionKeys) {
        if let Some(days) = request.recovery_window_in_days {
            keys.set("secretsmanager:RecoveryWindowInDays", days.to_string());
        }
        let force = request.force_delete_without_recovery.unwrap_or(false);
        keys.set("secretsmanager:ForceDeleteWithoutRecovery", force.to_string());
    }

    /// As at AWS, a forced deletion succeeds for a secret that doesn't exist.
    fn if_missing(ctx: &Context, call: &Call, request: &DeleteRequest) -> Option<Value> {
        let is_forced =
            request.force_delete_without_recovery == Some(true) && request.recovery_window_in_days.is_none();
        let (_, names) = candidates(call, &request.secret_id).filter(|_| is_forced)?;
        let arn = placeholder_arn(call, &request.secret_id);
        Some(json!({"ARN": arn.as_str(), "Name": names.first()?, "DeletionDate": seconds(ctx.clock.unix_ms())}))
    }

    async fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        secret: Secret,
        request: DeleteRequest,
    ) -> Result<Value, AwsError> {
        secret.must_be_customer_managed()?;
        let force = request.force_delete_without_recovery.unwrap_or(false);
        if force && request.recovery_window_in_days.is_some() {
            return Err(invalid_parameter(
                "You can't use ForceDeleteWithoutRecovery in conjunction with RecoveryWindowInDays.",
            ));
        }
        let days = request.recovery_window_in_days.unwrap_or(DEFAULT_WINDOW_DAYS);
        if !(7..=30).contains(&days) {
            return Err(invalid_parameter("The RecoveryWindowInDays value must be between 7 and 30 days (inclusive)."));
        }
        let now = ctx.clock.unix_ms();
        let mut response = secret.response();
        if force {
            response["DeletionDate"] = seconds(now);
            let plan = || async {
                let stored = match ctx.reread(call, &secret).await {
                    // A concurrent request has deleted it.
                    Err(e) if e.code == not_found().code => {
                        return Ok(Change { compares: vec![], ops: vec![], response: response.clone() });
                    }
                    result => result?,
                };
                let ops = stored.record.delete_ops(&secret.scope);
                Ok(Change { compares: vec![stored.unchanged()], ops, response: response.clone() })
            };
            return ctx.commit(call, plan).await;
        }
        ctx.change(call, &secret, |record| {
            // A repeated request keeps the first one's recovery window.
            if record.deleted_unix_ms.is_none() {
                (record.deleted_unix_ms, record.due_unix_s) = (Some(now), now.div_euclid(1_000) + days * 86_400);
            }
            let mut response = response.clone();
            response["DeletionDate"] = record.due_unix_s.into();
            Ok((response, vec![]))
        })
        .await
    }
}

pub struct RestoreSecret;

impl OnSecret for RestoreSecret {
    secret_operation!(RestoreSecret, SecretRequest, Access::Write);

    async fn handle(ctx: &Arc<Context>, call: &Call, secret: Secret, _: SecretRequest) -> Result<Value, AwsError> {
        ctx.change(call, &secret, |record| {
            record.deleted_unix_ms = None;
            Ok((secret.response(), vec![]))
        })
        .await
    }
}
