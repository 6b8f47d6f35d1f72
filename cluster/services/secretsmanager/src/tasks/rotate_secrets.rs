//! Runs rotations, one step for each pass. Progress is in the control store, so a new leader resumes a rotation, and a
//! function may receive a step twice.

use super::deadline;
use crate::context::Context;
use crate::functions::Function;
use crate::record::{ROTATIONS, RotationRecord, SecretRecord, secret_key};
use crate::rotation_pause::is_paused;
use crate::versions::{CURRENT, PENDING};
use breakwater_meta::records::from_stored;
use breakwater_meta::{RangeRequest, Txn};
use breakwater_resources::{Pass, Task, TaskError, Versioned};
use breakwater_types::Scope;
use std::sync::Arc;
use std::time::Duration;
use uuid::Uuid;

const STEPS: [&str; 4] = ["createSecret", "setSecret", "testSecret", "finishSecret"];
const PAGE_SIZE: usize = 500;
/// The delay before a failed step is retried. It doubles with each failure.
const RETRY_DELAY_MS: i64 = 1_000;
const RETRY_DELAY_MS_MAX: i64 = 3_600_000;

pub struct RotateSecrets(pub Arc<Context>);

impl Task for RotateSecrets {
    const NAME: &'static str = "secretsmanager.rotate_secrets";
    const INTERVAL: Duration = Duration::from_secs(1);
    const RECORDS: &'static [&'static [u8]] = &[ROTATIONS];
    type State = ();

    async fn run_once(&self, pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        let mut range = RangeRequest::prefix(ROTATIONS, PAGE_SIZE);
        loop {
            let page = self.0.meta.range(range.clone(), deadline()).await?;
            for entry in &page.entries {
                let Some(rotation) = pass.decode(entry) else { continue };
                if is_due(&rotation.record, self.0.clock.unix_ms()) {
                    pass.spawn_worker(
                        "task.rotation",
                        (&entry.key, entry.mod_revision),
                        advance(self.0.clone(), rotation),
                    );
                }
            }
            let Some(last) = page.entries.last().filter(|_| page.more) else { return Ok(()) };
            range.start = [&last.key[..], &[0]].concat();
        }
    }
}

fn is_due(rotation: &RotationRecord, now_unix_ms: i64) -> bool {
    match rotation.running {
        Some(_) => rotation.retry_unix_ms <= now_unix_ms,
        None => rotation.is_enabled && rotation.next_unix_s > 0 && rotation.next_unix_s <= now_unix_ms / 1_000,
    }
}

/// Returns the scope and the name of the secret in a rotation's key.
fn parse_key(key: &[u8]) -> Option<(Scope, String)> {
    let mut parts = str::from_utf8(key.strip_prefix(ROTATIONS)?).ok()?.splitn(3, '/');
    let (account, region, name) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?, parts.next()?);
    Some((Scope::new(account, region), name.to_owned()))
}

async fn read_secret(ctx: &Context, scope: &Scope, name: &str) -> Result<Option<Versioned<SecretRecord>>, TaskError> {
    let key = secret_key(scope, name);
    let Some(entry) = ctx.meta.get(&key, deadline()).await? else { return Ok(None) };
    Ok(Some(Versioned {
        key,
        revision: entry.mod_revision,
        record: from_stored(&entry.value).map_err(TaskError::Other)?,
    }))
}

/// Starts a scheduled rotation, or runs the next step of a running one.
async fn advance(ctx: Arc<Context>, mut stored: Versioned<RotationRecord>) -> Result<(), TaskError> {
    let (scope, name) = parse_key(&stored.key).ok_or_else(|| TaskError::other("invalid key of a rotation"))?;
    let Some(mut secret) = read_secret(&ctx, &scope, &name).await? else {
        let txn = Txn { compares: vec![stored.unchanged()], success: vec![stored.delete()], failure: vec![] };
        return Ok(ctx.meta.txn(txn, deadline()).await.map(drop)?);
    };
    if secret.record.deleted_unix_ms.is_some() {
        return Ok(());
    }
    let rotation = &mut stored.record;
    let Some(version) = rotation.running.clone() else {
        let (version, now) = (Uuid::new_v4().to_string(), ctx.clock.unix_ms());
        secret.record.begin_rotation(&version, now);
        rotation.begin(&version);
        ctx.set_rotation_function(&mut secret.record, rotation);
        rotation.next_unix_s = rotation.next_after(now / 1_000);
        return write(&ctx, &stored, Some(secret)).await;
    };
    let step = STEPS.get(rotation.step as usize).copied().unwrap_or(STEPS[0]);
    if step == STEPS[3] && is_paused(&ctx, &scope, &secret.record, &version, deadline()).await? {
        return Ok(());
    }
    let function = ctx.functions.named(&rotation.function).unwrap_or(Function::Lambda(&rotation.function));
    let run = function.run(&ctx, (&scope, &name, &rotation.arn), step, &version);
    let mut result =
        tokio::time::timeout(function.timeout(), run).await.unwrap_or_else(|_| Err("timed out".to_owned()));
    let mut changed_secret = None;
    if result.is_ok() && step == STEPS[3] {
        // The function has changed the secret since it was read.
        let secret = read_secret(&ctx, &scope, &name).await?;
        let mut secret = secret.ok_or_else(|| TaskError::other("the secret was deleted"))?;
        if secret.record.staged(CURRENT).is_some_and(|current| current.id == version) {
            secret.record.move_stage(PENDING, None);
            (rotation.running, rotation.last_unix_ms) = (None, Some(ctx.clock.unix_ms()));
            changed_secret = Some(secret);
        } else {
            result = Err("the function succeeded, but the new version is not current".to_owned());
        }
    }
    match result {
        Ok(()) => {
            tracing::info!(secret = rotation.arn, step, "completed rotation step");
            (rotation.step, rotation.failures, rotation.retry_unix_ms) = (rotation.step + 1, 0, 0);
        }
        Err(error) => {
            tracing::warn!(secret = rotation.arn, step, error, "rotation step failed, will retry");
            rotation.failures += 1;
            let delay_ms = RETRY_DELAY_MS << rotation.failures.min(12);
            rotation.retry_unix_ms = ctx.clock.unix_ms() + delay_ms.min(RETRY_DELAY_MS_MAX);
        }
    }
    write(&ctx, &stored, changed_secret).await
}

/// Writes nothing if either record was modified concurrently. The next pass then reads them again.
async fn write(
    ctx: &Context,
    rotation: &Versioned<RotationRecord>,
    secret: Option<Versioned<SecretRecord>>,
) -> Result<(), TaskError> {
    let mut txn = Txn { compares: vec![rotation.unchanged()], success: vec![rotation.put()?], failure: vec![] };
    if let Some(secret) = secret {
        txn.compares.push(secret.unchanged());
        txn.success.push(secret.put()?);
    }
    Ok(ctx.meta.txn(txn, deadline()).await.map(drop)?)
}
