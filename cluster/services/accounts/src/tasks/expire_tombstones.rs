//! Sweeps a deleted account once more, and removes its tombstone. Nodes buffer some writes, such as the last use of an
//! access key, so they may arrive after the deletion.

use super::ACCOUNT_POINT;
use crate::Context;
use breakwater_accounts_contract::records::{self, TOMBSTONES, Tombstone};
use breakwater_resources::{Pass, Task, TaskError};
use std::sync::Arc;
use std::time::Duration;

/// It is longer than a root user's session, which lasts an hour, and than the backdating of a new account's epoch.
const TOMBSTONE_AGE_MS: i64 = 65 * 60_000;

pub struct ExpireTombstones(pub Arc<Context>);

impl Task for ExpireTombstones {
    const NAME: &'static str = "accounts.expire_tombstones";
    const INTERVAL: Duration = Duration::from_secs(30);
    type State = ();

    async fn run_once(&self, pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        let ctx = &self.0;
        let oldest_unix_ms = ctx.platform.clock.unix_ms() - TOMBSTONE_AGE_MS;
        let tombstones = pass.decode_all::<Tombstone>(&ctx.identities.scan_prefix(TOMBSTONES.as_bytes()));
        for tombstone in tombstones.iter().filter(|tombstone| tombstone.record.deleted_unix_ms <= oldest_unix_ms) {
            let Some(account) = records::account_in(TOMBSTONES, &tombstone.key) else { continue };
            // Creating an account of the same id deletes the tombstone, which stops the purge.
            let expire = async {
                ctx.purge(&account, true, tombstone.id()).await?;
                pass.write_if_unchanged(tombstone, vec![tombstone.delete()]).await
            };
            pass.process(ACCOUNT_POINT, tombstone.id(), expire).await;
        }
        Ok(())
    }
}
