//! Retires the KMS grants of caches that were deleted, or whose creation failed.

use super::{STORE_TIMEOUT, read, write};
use crate::prelude::*;
use breakwater_meta::Mirror;
use breakwater_resources::{Pass, Task, TaskError};
use breakwater_types::AccountId;
use serde::Serialize;
use std::time::Duration;
use tokio::time::Instant;

pub const GRANT_CHECKS: &[u8] = b"elasticache-grant-checks/";
/// A cache that doesn't exist this long after its grant was requested will never be created.
pub const CREATION_TIMEOUT_MS: i64 = 120_000;
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// A grant to retire unless its cache exists. It is outside of the account's keys, because the KMS key may belong to
/// another account and outlive this one.
#[derive(Serialize, Deserialize)]
struct GrantCheck {
    /// The id of the cache's configuration, which is also the grant's name.
    cache: String,
    owner: Vec<u8>,
    account: AccountId,
    key_arn: String,
    due_unix_ms: i64,
}

/// Returns the write that schedules a check of a cache's grant, if it has one.
pub fn grant_check(servers: &CacheRecord, due_unix_ms: i64) -> Option<Op> {
    let key = servers.data_key.as_ref().filter(|key| key.is_customer_managed)?;
    let check = GrantCheck {
        cache: servers.shard.as_ref().map_or(&servers.id, |shard| &shard.cluster).clone(),
        owner: servers.owner.clone(),
        account: key.account.clone(),
        key_arn: key.key_arn.clone(),
        due_unix_ms,
    };
    put([GRANT_CHECKS, servers.id.as_bytes()].concat(), &check).ok()
}

pub struct RetireGrants {
    pub context: Arc<Context>,
    pub checks: Arc<Mirror>,
}

impl Task for RetireGrants {
    const NAME: &'static str = "elasticache.retire_grants";
    const INTERVAL: Duration = Duration::from_secs(3_600);
    const FIRST_DELAY: Duration = Duration::ZERO;
    type State = ();

    fn wakes_on(&self) -> Option<&Mirror> {
        Some(&self.checks)
    }

    async fn run_once(&self, pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        for check in pass.decode_all::<GrantCheck>(&self.checks.scan_prefix(GRANT_CHECKS)) {
            pass.process("task.cache_grant", check.id(), run_check(&self.context, &check)).await;
            pass.run_again_in(POLL_INTERVAL);
        }
        Ok(())
    }
}

async fn run_check(ctx: &Context, stored: &Versioned<GrantCheck>) -> Result<(), TaskError> {
    let check = &stored.record;
    if read::<CacheConfig>(ctx, &check.owner).await?.is_none_or(|owner| owner.record.id != check.cache) {
        if ctx.clock.unix_ms() < check.due_unix_ms {
            return Ok(());
        }
        ctx.keys.retire_grants(&check.account, &check.key_arn, &check.cache, Instant::now() + STORE_TIMEOUT).await?;
    }
    write(ctx, vec![stored.unchanged()], vec![stored.delete()]).await.map(drop)
}
