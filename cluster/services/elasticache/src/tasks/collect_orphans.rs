//! Deletes the servers of caches that no longer exist, as after the deletion of an account.

use super::{delete_servers, read, write};
use crate::prelude::*;
use breakwater_cache_contract::servers::CACHES;
use breakwater_resources::{Pass, Task, TaskError};
use std::time::Duration;

pub struct CollectOrphans(pub Arc<Context>);

impl Task for CollectOrphans {
    const NAME: &'static str = "elasticache.collect_orphans";
    const INTERVAL: Duration = Duration::from_secs(60);
    type State = ();

    async fn run_once(&self, pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        for servers in pass.decode_all(&self.0.hosts.caches.scan_prefix(CACHES)) {
            pass.process("task.cache_orphan", servers.id(), collect(&self.0, &servers)).await;
        }
        Ok(())
    }
}

async fn collect(ctx: &Context, servers: &Versioned<CacheRecord>) -> Result<(), TaskError> {
    let owner = read::<CacheConfig>(ctx, &servers.record.owner).await?;
    // Another cache may have the same name, if the account was deleted and created again.
    if owner.is_none_or(|owner| !owner.record.server_ids().contains(&servers.record.id)) {
        write(ctx, vec![servers.unchanged()], delete_servers(servers)).await?;
    }
    Ok(())
}
