//! ScheduleKeyDeletion, CancelKeyDeletion. [`crate::tasks::DeleteKeys`] deletes keys when they are due.

use crate::keys::{KeyRequest, must_be_customer_managed};
use crate::prelude::*;

const DEFAULT_WINDOW_DAYS: u32 = 30;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ScheduleRequest {
    key_id: String,
    pending_window_in_days: Option<u32>,
}

pub struct ScheduleKeyDeletion;

impl OnKey for ScheduleKeyDeletion {
    key_operation!(ScheduleKeyDeletion, ScheduleRequest, Access::Write);
    const CONDITION_KEYS: &'static [&'static str] = &["kms:ScheduleKeyDeletionPendingWindowInDays"];

    fn conditions(request: &ScheduleRequest, keys: &mut ConditionKeys) {
        let days = request.pending_window_in_days.unwrap_or(DEFAULT_WINDOW_DAYS).to_string();
        keys.set("kms:ScheduleKeyDeletionPendingWindowInDays", days.as_str());
    }

    async fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        key: Arc<Key>,
        request: ScheduleRequest,
    ) -> Result<Value, AwsError> {
        must_be_customer_managed(&key)?;
        key.must_not_be_pending()?;
        let days = request.pending_window_in_days.unwrap_or(DEFAULT_WINDOW_DAYS);
        if !(7..=30).contains(&days) {
            let message = format!("PendingWindowInDays must be between 7 and 30, and not {days}.");
            return Err(AwsError::validation(message));
        }
        let due = ctx.clock.unix_s() + i64::from(days) * 86_400;
        ctx.change_key(call, &key, |record| {
            record.deletion_unix_s = Some(due);
            // As at AWS, the key stays disabled if its deletion is cancelled.
            record.is_enabled = false;
            Ok(json!({
                "KeyId": key.arn,
                "DeletionDate": due,
                "KeyState": "PendingDeletion",
                "PendingWindowInDays": days,
            }))
        })
        .await
    }
}

pub struct CancelKeyDeletion;

impl OnKey for CancelKeyDeletion {
    key_operation!(CancelKeyDeletion, KeyRequest, Access::Write);

    async fn handle(ctx: &Arc<Context>, call: &Call, key: Arc<Key>, _: KeyRequest) -> Result<Value, AwsError> {
        if key.record.deletion_unix_s.is_none() {
            let message = format!("{} is not pending deletion.", key.arn);
            return Err(AwsError::client("KMSInvalidStateException", message));
        }
        ctx.change_key(call, &key, |record| {
            record.deletion_unix_s = None;
            Ok(json!({"KeyId": key.arn}))
        })
        .await
    }
}
