//! Completes the restores of archived objects, and expires the restored copies.

use super::next_page;
use breakwater_meta::RangeRequest;
use breakwater_resources::{Pass, Task, TaskError, Versioned};
use breakwater_s3::Context;
use breakwater_s3::archive::{RestoreTimer, TIMERS, expiry, set_timer, timers_at};
use breakwater_s3::notifications::EventType;
use breakwater_s3::record::Restore;
use breakwater_types::rfc3339_ms;
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;

const PAGE_MAX: usize = 200;

pub struct AdvanceRestores(pub Arc<Context>);

impl Task for AdvanceRestores {
    const NAME: &'static str = "s3.restores";
    const INTERVAL: Duration = Duration::from_secs(2);
    const RECORDS: &'static [&'static [u8]] = &[TIMERS.as_bytes()];
    type State = ();

    async fn run_once(&self, pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        let now_unix_ms = self.0.clock.unix_ms();
        let mut range = RangeRequest::prefix(TIMERS.as_bytes(), PAGE_MAX);
        range.end = timers_at(now_unix_ms + 1).into_bytes();
        while let Some(entries) = next_page(&self.0.meta, &mut range).await? {
            for entry in &entries {
                let Some(timer) = pass.decode::<RestoreTimer>(entry) else { continue };
                pass.process("task.object_restore", timer.id(), self.advance(&timer, now_unix_ms)).await;
            }
        }
        Ok(())
    }
}

impl AdvanceRestores {
    /// If the version changes concurrently, the timer remains for the next pass.
    async fn advance(&self, timer: &Versioned<RestoreTimer>, now_unix_ms: i64) -> Result<(), TaskError> {
        let (ctx, key) = (&*self.0, &*timer.record.key);
        let call = ctx.internal_call(&timer.record.account);
        let mut compares = vec![timer.unchanged()];
        let mut ops = vec![timer.delete()];
        if let Some((bucket, mut found)) = ctx.find_referenced(&call, &timer.record).await? {
            compares.push(found.unchanged());
            match found.record.restore {
                Some(Restore::InProgress { days }) => {
                    let expires_unix_ms = expiry(now_unix_ms, days);
                    found.record.restore = Some(Restore::Completed { expires_unix_ms });
                    let details = json!({"glacierEventData": {"restoreEventData": {
                        "lifecycleRestorationExpiryTime": rfc3339_ms(expires_unix_ms),
                        "lifecycleRestoreStorageClass": found.record.attributes.class(),
                    }}});
                    ops.extend([found.put()?, set_timer(&bucket, key, &found.record, expires_unix_ms)?]);
                    let event = (EventType::RestoreCompleted, Some(&details));
                    ops.extend(ctx.notifier.notify_with(&call, &bucket, (key, &found.record), event)?);
                }
                Some(Restore::Completed { expires_unix_ms }) if expires_unix_ms <= now_unix_ms => {
                    found.record.restore = None;
                    ops.push(found.put()?);
                    ops.extend(ctx.notifier.notify(&call, &bucket, (key, &found.record), EventType::RestoreDelete)?);
                }
                // A later request has changed the expiry, and set another timer.
                Some(Restore::Completed { .. }) | None => {}
            }
        }
        ctx.write(&call, compares, ops).await?;
        Ok(())
    }
}
