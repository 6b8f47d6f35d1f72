//! DeleteSecret, RestoreSecret, and the end of secrets whose recovery window is over.

use crate::prelude::*;
use crate::record::{rotation_key, secret_key, value_key};
use crate::secrets::SecretRequest;
use breakwater_build::boxed;
use breakwater_meta::records::from_stored;
use breakwater_meta::{Compare, MetaError, Op, Txn};
use breakwater_resources::Scan;
use breakwater_types::Scope;
use std::time::Duration;
use tokio::time::Instant;

const DAYS: i64 = 30;
const EVERY: Duration = Duration::from_secs(30);
const ATTEMPT: Duration = Duration::from_secs(10);

impl Secret {
    pub fn must_not_be_deleted(&self) -> Result<(), AwsError> {
        match self.record.deleted_unix_ms {
            None => Ok(()),
            Some(_) => Err(invalid_request(
                "You can't perform this operation on the secret because it was marked for deletion.",
            )),
        }
    }
}

/// Its values, and how it is rotated.
fn belongings(scope: &Scope, record: &SecretRecord) -> Vec<Op> {
    let values = record.versions.iter().map(|version| value_key(scope, &record.id, &version.id));
    values.chain([rotation_key(scope, &record.name)]).map(|key| Op::Delete { key }).collect()
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeleteRequest {
    secret_id: String,
    recovery_window_in_days: Option<i64>,
    force_delete_without_recovery: Option<bool>,
}

pub struct DeleteSecret;

impl OnSecret for DeleteSecret {
    type Request = DeleteRequest;
    const NAME: &'static str = "DeleteSecret";
    const ACTION: &'static str = "secretsmanager:DeleteSecret";
    const ACCESS: Access = Access::Write;

    fn id(request: &DeleteRequest) -> &str {
        &request.secret_id
    }

    fn conditions(request: &DeleteRequest, keys: &mut ConditionKeys) {
        if let Some(days) = request.recovery_window_in_days {
            keys.set("secretsmanager:RecoveryWindowInDays", days.to_string());
        }
        let force = request.force_delete_without_recovery.unwrap_or(false);
        keys.set("secretsmanager:ForceDeleteWithoutRecovery", if force { "true" } else { "false" });
    }

    async fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        secret: Secret,
        request: DeleteRequest,
    ) -> Result<Value, AwsError> {
        secret.must_be_customers()?;
        let force = request.force_delete_without_recovery.unwrap_or(false);
        if force && request.recovery_window_in_days.is_some() {
            return Err(invalid_parameter(
                "You can't use ForceDeleteWithoutRecovery in conjunction with RecoveryWindowInDays.",
            ));
        }
        let days = request.recovery_window_in_days.unwrap_or(DAYS);
        if !(7..=30).contains(&days) {
            return Err(invalid_parameter("The RecoveryWindowInDays value must be between 7 and 30 days (inclusive)."));
        }
        let now = ctx.clock.unix_ms();
        let mut response = named(&secret);
        if force {
            response["DeletionDate"] = seconds(now);
            let at = secret_key(&secret.scope, &secret.record.name);
            return ctx
                .commit(call, || async {
                    let found = ctx.store().find::<SecretRecord>(call, at.clone()).await?;
                    let found = found.filter(|found| found.record.id == secret.record.id).ok_or_else(not_found)?;
                    let mut ops = belongings(&secret.scope, &found.record);
                    ops.push(found.delete());
                    Ok(Change { compares: vec![found.unchanged()], ops, response: response.clone() })
                })
                .await;
        }
        secret.must_not_be_deleted()?;
        let due = now.div_euclid(1_000) + days * 86_400;
        response["DeletionDate"] = due.into();
        ctx.change(call, &secret, |record| {
            record.deleted_unix_ms = Some(now);
            record.due_unix_s = due;
            Ok((response.clone(), vec![]))
        })
        .await
    }
}

pub struct RestoreSecret;

impl OnSecret for RestoreSecret {
    type Request = SecretRequest;
    const NAME: &'static str = "RestoreSecret";
    const ACTION: &'static str = "secretsmanager:RestoreSecret";
    const ACCESS: Access = Access::Write;

    fn id(request: &SecretRequest) -> &str {
        &request.secret_id
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, secret: Secret, _: SecretRequest) -> Result<Value, AwsError> {
        ctx.change(call, &secret, |record| {
            record.deleted_unix_ms = None;
            Ok((named(&secret), vec![]))
        })
        .await
    }
}

/// Runs on every control node; the one that leads acts.
#[boxed]
pub async fn keep(ctx: Arc<Context>, leads: Box<dyn Fn() -> bool + Send + Sync>) {
    loop {
        tokio::time::sleep(EVERY).await;
        if leads()
            && let Err(e) = delete_due(&ctx).await
        {
            tracing::warn!(error = %e, "secrets whose recovery window is over could not be deleted; it is tried again");
        }
    }
}

async fn delete_due(ctx: &Context) -> Result<(), MetaError> {
    let now = ctx.clock.unix_s();
    let mut all = Scan::new(&ctx.meta, "secretsmanager/secret/");
    while let Some((scope, entries)) = all.next().await? {
        for entry in entries {
            let Ok(record) = from_stored::<SecretRecord>(&entry.value) else { continue };
            if record.deleted_unix_ms.is_some() && record.due_unix_s <= now {
                let mut success = belongings(&scope, &record);
                success.push(Op::Delete { key: entry.key.to_vec() });
                let compares = vec![Compare::ModRevision(entry.key.to_vec(), entry.mod_revision)];
                ctx.meta.txn(Txn { compares, success, failure: vec![] }, Instant::now() + ATTEMPT).await?;
                tracing::info!(secret = record.arn(&scope), "deleted a secret: its recovery window is over");
            }
        }
    }
    Ok(())
}
