//! Runs a task for each stack with an operation in progress, on the leading control node.

use crate::context::Context;
use crate::execution::Execution;
use crate::record::{DELETED, PREFIX, Stack, events_prefix};
use breakwater_build::boxed;
use breakwater_meta::records::from_stored;
use breakwater_meta::{MetaError, Op, Txn, prefix_end};
use breakwater_resources::{Scan, crash_guard};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The retention of deleted stacks.
const KEPT_MS: i64 = 90 * 86_400_000;
const FORGET_EVERY: Duration = Duration::from_secs(3_600);
const DEADLINE: Duration = Duration::from_secs(10);
/// The interval for restarting tasks that ended early.
const LOOK: Duration = Duration::from_millis(500);

#[boxed]
pub async fn keep(ctx: Arc<Context>, leads: Arc<dyn Fn() -> bool + Send + Sync>) {
    let running: Arc<Mutex<BTreeSet<Vec<u8>>>> = Arc::default();
    let (mut changed, mut forgot) = (ctx.known.changed(), Instant::now());
    loop {
        let _ = tokio::time::timeout(LOOK, changed.changed()).await;
        if !leads() {
            continue;
        }
        if forgot.elapsed() > FORGET_EVERY {
            forgot = Instant::now();
            if let Err(e) = forget(&ctx).await {
                tracing::warn!(error = %e, "cannot remove expired records of deleted stacks, will retry");
            }
        }
        for entry in ctx.known.scan_prefix(PREFIX) {
            let Ok(stack) = from_stored::<Stack>(&entry.value) else { continue };
            if !stack.is_under_way() || !running.lock().insert(entry.key.to_vec()) {
                continue;
            }
            let (ctx, running, leads, key) = (ctx.clone(), running.clone(), leads.clone(), entry.key.to_vec());
            tokio::spawn(async move {
                // Dropped after a panic too.
                let _running = Running(running, key.clone());
                crash_guard::run("task.stack", &key, entry.mod_revision, Execution::begin(ctx, leads, key.clone()))
                    .await;
            });
        }
    }
}

/// Marks a stack as having a task.
struct Running(Arc<Mutex<BTreeSet<Vec<u8>>>>, Vec<u8>);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.lock().remove(&self.1);
    }
}

/// Removes deleted stacks and their events after the retention period.
#[boxed]
async fn forget(ctx: &Context) -> Result<(), MetaError> {
    let oldest = ctx.clock.unix_ms() - KEPT_MS;
    let mut scan = Scan::new(&ctx.meta, DELETED);
    while let Some((scope, entries)) = scan.next().await? {
        for entry in entries {
            let stack: Stack = from_stored(&entry.value).map_err(MetaError::Invalid)?;
            if stack.deleted_unix_ms < oldest {
                let events = events_prefix(&scope, &stack.id);
                let gone = vec![
                    Op::Delete { key: entry.key.to_vec() },
                    Op::DeleteRange { end: prefix_end(&events), start: events },
                ];
                let txn = Txn { compares: vec![], success: gone, failure: vec![] };
                ctx.meta.txn(txn, Instant::now() + DEADLINE).await?;
            }
        }
    }
    Ok(())
}
