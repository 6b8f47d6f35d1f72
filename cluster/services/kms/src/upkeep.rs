//! What keys need without being asked: deletion when their time is up, and rotation.

use crate::context::Context;
use breakwater_build::boxed;
use breakwater_kms_contract::record::{self, KeyRecord, MaterialRecord};
use breakwater_meta::records::{from_stored, to_stored};
use breakwater_meta::{Compare, Entry, Op, Txn};
use breakwater_resources::crash_guard;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const EVERY: Duration = Duration::from_secs(10);
const ATTEMPT: Duration = Duration::from_secs(10);

/// Runs on every control node; the one that leads acts.
#[boxed]
pub async fn keep(ctx: Arc<Context>, leads: Box<dyn Fn() -> bool + Send + Sync>) {
    loop {
        tokio::time::sleep(EVERY).await;
        if !leads() {
            continue;
        }
        for entry in ctx.keys.mirror.scan_prefix(record::PREFIX) {
            if !entry.key.windows(5).any(|part| part == b"/key/") {
                continue;
            }
            let Ok(key) = from_stored::<KeyRecord>(&entry.value) else { continue };
            if let Some(Err(why)) =
                crash_guard::run("task.key", &entry.key, entry.mod_revision, tend(&ctx, &entry, key)).await
            {
                tracing::warn!(why, "a key could not be deleted or rotated; it is tried again");
            }
        }
    }
}

async fn tend(ctx: &Context, entry: &Entry, mut key: KeyRecord) -> Result<(), String> {
    let now = ctx.clock.unix_s();
    let mut success = Vec::new();
    if key.deletion_unix_s.is_some_and(|due| due <= now) {
        tracing::info!(key = %key.id, "deleting a key: its waiting period is over");
        success.push(Op::Delete { key: entry.key.to_vec() });
        success.extend(belongings(ctx, entry, &key));
    } else if key.rotation_days > 0
        && key.next_rotation_unix_s <= now
        && key.is_enabled
        && key.deletion_unix_s.is_none()
    {
        let number = key.materials.len() as u32;
        let made = ctx.keys.generate(key.id, number, key.spec, Instant::now() + ATTEMPT).await;
        let (sealed, _) = made.map_err(|e| e.to_string())?;
        key.materials.push(MaterialRecord { sealed, since_unix_s: now, on_demand: false });
        key.next_rotation_unix_s = now + i64::from(key.rotation_days) * 86_400;
        success.push(Op::put(entry.key.to_vec(), to_stored(&key)?));
    }
    if success.is_empty() {
        return Ok(());
    }
    let compares = vec![Compare::ModRevision(entry.key.to_vec(), entry.mod_revision)];
    let txn = Txn { compares, success, failure: vec![] };
    ctx.meta.txn(txn, Instant::now() + ATTEMPT).await.map(|_| ()).map_err(|e| e.to_string())
}

/// The aliases and grants of a key that goes.
fn belongings(ctx: &Context, entry: &Entry, key: &KeyRecord) -> Vec<Op> {
    let account = entry.key.strip_prefix(record::PREFIX).and_then(|rest| rest.split(|b| *b == b'/').next());
    let account = account.and_then(|text| std::str::from_utf8(text).ok()).and_then(|text| text.parse().ok());
    let Some(account) = account else { return vec![] };
    let aliases = ctx.aliases(&account).into_iter().filter(|(_, alias)| alias.key == key.id);
    let aliases = aliases.map(|(name, _)| record::alias_key(&account, &name));
    let grants = ctx.keys.mirror.scan_prefix(&record::grants_prefix(&account, &key.id));
    let grants = grants.into_iter().map(|entry| entry.key.to_vec());
    aliases.chain(grants).map(|key| Op::Delete { key }).collect()
}
