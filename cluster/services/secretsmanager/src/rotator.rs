//! Carries out rotations, step by step. How far one has got is in the control store, so that another control node goes on
//! where this one ended; a step may be told twice to its function.

use crate::context::Context;
use crate::functions::{Function, invoke};
use crate::record::{ROTATIONS, RotationRecord, SecretRecord, secret_key};
use crate::versions::{CURRENT, PENDING};
use crate::{access_keys, logins};
use breakwater_build::boxed;
use breakwater_meta::records::{from_stored, to_stored};
use breakwater_meta::{Compare, Entry, Op, RangeRequest, Txn};
use breakwater_resources::crash_guard;
use breakwater_types::Scope;
use parking_lot::Mutex;
use serde_json::json;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use uuid::Uuid;

pub const STEPS: [&str; 4] = ["createSecret", "setSecret", "testSecret", "finishSecret"];

const EVERY: Duration = Duration::from_secs(1);
const ATTEMPT: Duration = Duration::from_secs(10);
/// How long a function may take for a step.
const STEP_MAX: Duration = Duration::from_secs(60);
const PAGE: usize = 500;
/// Between attempts of a step, each time twice as long.
const RETRY_MS: i64 = 1_000;
const RETRY_MS_MAX: i64 = 3_600_000;

/// Runs on every control node; the one that leads acts.
#[boxed]
pub async fn rotate(ctx: Arc<Context>, leads: Box<dyn Fn() -> bool + Send + Sync>) {
    let running: Arc<Mutex<BTreeSet<Vec<u8>>>> = Arc::default();
    loop {
        tokio::time::sleep(EVERY).await;
        if !leads() {
            continue;
        }
        let mut range = RangeRequest::prefix(ROTATIONS, PAGE);
        while let Ok(page) = ctx.meta.range(range.clone(), Instant::now() + ATTEMPT).await {
            let last = page.entries.last().map(|entry| entry.key.clone());
            for entry in page.entries {
                let Ok(rotation) = from_stored::<RotationRecord>(&entry.value) else { continue };
                if !is_due(&rotation, ctx.clock.unix_ms()) || !running.lock().insert(entry.key.to_vec()) {
                    continue;
                }
                let (ctx, running) = (ctx.clone(), running.clone());
                tokio::spawn(async move {
                    let arn = rotation.arn.clone();
                    let rotating = tend(&ctx, &entry, rotation);
                    if let Some(Err(why)) =
                        crash_guard::run("task.rotation", &entry.key, entry.mod_revision, rotating).await
                    {
                        tracing::warn!(secret = arn, why, "a rotation could not go on; it is tried again");
                    }
                    running.lock().remove(&entry.key[..]);
                });
            }
            let (true, Some(last)) = (page.more, last) else { break };
            range.start = [&last[..], &[0]].concat();
        }
    }
}

fn is_due(rotation: &RotationRecord, now_unix_ms: i64) -> bool {
    match rotation.running {
        Some(_) => rotation.retry_unix_ms <= now_unix_ms,
        None => rotation.is_enabled && rotation.next_unix_s > 0 && rotation.next_unix_s <= now_unix_ms / 1_000,
    }
}

/// The secret that a rotation is of.
fn place(entry: &Entry) -> Option<(Scope, String)> {
    let rest = std::str::from_utf8(entry.key.strip_prefix(ROTATIONS)?).ok()?;
    let mut parts = rest.splitn(3, '/');
    let (account, region, name) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?, parts.next()?);
    Some((Scope::new(account, region), name.to_owned()))
}

async fn tend(ctx: &Context, entry: &Entry, mut rotation: RotationRecord) -> Result<(), String> {
    let (scope, name) = place(entry).ok_or("its key can't be read")?;
    let key = secret_key(&scope, &name);
    let secret = ctx.meta.get(&key, Instant::now() + ATTEMPT).await.map_err(|e| e.to_string())?;
    let Some(secret) = secret else { return write(ctx, entry, None, vec![]).await };
    let mut record: SecretRecord = from_stored(&secret.value)?;
    if record.deleted_unix_ms.is_some() {
        return Ok(());
    }
    let unchanged = Compare::ModRevision(key.clone(), secret.mod_revision);
    let put = |record: &SecretRecord| Ok::<Op, String>(Op::put(key.clone(), to_stored(record)?));
    let now = ctx.clock.unix_ms();
    let Some(version) = rotation.running.clone() else {
        let version = Uuid::new_v4().to_string();
        record.begin_rotation(&version, now);
        rotation.begin(&version);
        rotation.next_unix_s = rotation.interval_s().map_or(0, |interval| now / 1_000 + interval);
        return write(ctx, entry, Some(&rotation), vec![(unchanged, put(&record)?)]).await;
    };
    let step = STEPS.get(rotation.step as usize).copied().unwrap_or(STEPS[0]);
    let event = json!({"Step": step, "SecretId": rotation.arn, "ClientRequestToken": version});
    let function = ctx.functions.named(&rotation.function).ok_or("no such function is known to this node")?;
    let done = tokio::time::timeout(STEP_MAX, async {
        match function {
            Function::Http(uri) => invoke(uri, &event).await,
            Function::AccessKeys => access_keys::step(ctx, &scope, &name, step, &version).await,
            Function::Logins => logins::step(ctx, &scope, &name, step, &version).await,
        }
    })
    .await;
    let done = done.unwrap_or_else(|_| Err("no answer in time".to_owned()));
    let mut changes = Vec::new();
    let outcome = match done {
        Ok(()) if step == STEPS[3] => {
            // The function has changed it meanwhile.
            let secret = ctx.meta.get(&key, Instant::now() + ATTEMPT).await.map_err(|e| e.to_string())?;
            let secret = secret.ok_or("the secret was deleted")?;
            let mut record: SecretRecord = from_stored(&secret.value)?;
            match record.staged(CURRENT).is_some_and(|current| current.id == version) {
                true => {
                    record.move_stage(PENDING, None);
                    changes.push((Compare::ModRevision(key.clone(), secret.mod_revision), put(&record)?));
                    Ok(())
                }
                false => Err("the function has ended, and the new version isn't current".to_owned()),
            }
        }
        other => other,
    };
    match outcome {
        Ok(()) => {
            tracing::info!(secret = rotation.arn, step, "a step of a rotation is done");
            (rotation.step, rotation.failures, rotation.retry_unix_ms) = (rotation.step + 1, 0, 0);
            if step == STEPS[3] {
                rotation.running = None;
                rotation.last_unix_ms = Some(ctx.clock.unix_ms());
            }
        }
        Err(why) => {
            tracing::warn!(secret = rotation.arn, step, why, "a step of a rotation failed; it is tried again");
            rotation.failures += 1;
            let wait = RETRY_MS << rotation.failures.min(12);
            rotation.retry_unix_ms = ctx.clock.unix_ms() + wait.min(RETRY_MS_MAX);
        }
    }
    write(ctx, entry, Some(&rotation), changes).await
}

/// Writes the rotation, or removes it where its secret is gone, unless somebody has changed it meanwhile: then it is looked at
/// again.
async fn write(
    ctx: &Context,
    entry: &Entry,
    rotation: Option<&RotationRecord>,
    changes: Vec<(Compare, Op)>,
) -> Result<(), String> {
    let key = entry.key.to_vec();
    let own = match rotation {
        Some(rotation) => Op::put(key.clone(), to_stored(rotation)?),
        None => Op::Delete { key: key.clone() },
    };
    let (mut compares, mut success): (Vec<Compare>, Vec<Op>) = changes.into_iter().unzip();
    compares.push(Compare::ModRevision(key, entry.mod_revision));
    success.push(own);
    let txn = Txn { compares, success, failure: vec![] };
    ctx.meta.txn(txn, Instant::now() + ATTEMPT).await.map(|_| ()).map_err(|e| e.to_string())
}
