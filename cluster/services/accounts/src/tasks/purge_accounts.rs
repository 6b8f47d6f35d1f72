//! Carries each request to reset or delete an account to its end. A new leader starts the current phase again.

use super::ACCOUNT_POINT;
use crate::{Context, deadline};
use breakwater_accounts_contract::SyncRequest;
use breakwater_accounts_contract::records::{self, EPOCHS, Epoch, Phase, REQUESTS, Request, TOMBSTONES, Tombstone};
use breakwater_iam::{accounts, credentials};
use breakwater_meta::{Mirror, Op};
use breakwater_resources::{Pass, Task, TaskError, Versioned, put};
use breakwater_types::{AccountId, faults};
use std::sync::Arc;
use std::time::Duration;

/// A worker that has failed is restarted within this time.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// It is longer than the deadline of a call. An injected delay extends that, and the attempt is then repeated.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(30);
const SYNC_TIMEOUT: Duration = Duration::from_secs(5);
/// Tests stop a leader here, between a purge and its last writes.
const PURGED_POINT: &str = "task.account_purged";

pub struct PurgeAccounts(pub Arc<Context>);

impl Task for PurgeAccounts {
    const NAME: &'static str = "accounts.purge";
    const INTERVAL: Duration = Duration::from_secs(60);
    const FIRST_DELAY: Duration = Duration::ZERO;
    type State = ();

    fn wakes_on(&self) -> Option<&Mirror> {
        Some(&self.0.identities)
    }

    async fn run_once(&self, pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        for entry in self.0.identities.scan_prefix(REQUESTS.as_bytes()) {
            let Some(account) = records::account_in(REQUESTS, &entry.key) else { continue };
            pass.spawn_worker(ACCOUNT_POINT, (&entry.key, entry.mod_revision), complete(self.0.clone(), account));
            pass.run_again_in(RETRY_INTERVAL);
        }
        Ok(())
    }
}

/// A step does nothing if the request has been replaced, so the request is read again after each.
async fn complete(ctx: Arc<Context>, account: AccountId) -> Result<(), TaskError> {
    while ctx.platform.tasks.leadership().is_leader()
        && let Some(request) = ctx.find::<Request>(records::key(REQUESTS, &account), deadline()).await?
    {
        let ops = match request.record.phase {
            Phase::Resetting => reset(&ctx, &account, &request).await?,
            Phase::Reopening => reopen(&ctx, &account, &request).await?,
            Phase::Deleting => delete(&ctx, &account, &request).await?,
        };
        if ctx.write(vec![request.unchanged()], ops, deadline()).await?.is_some() {
            tracing::info!(%account, phase = ?request.record.phase, "completed a phase of an account's reset or deletion");
        }
    }
    Ok(())
}

async fn empty(ctx: &Context, account: &AccountId, request: &Versioned<Request>) -> Result<(), TaskError> {
    let closed = SyncRequest { revision: request.revision, access_key_ids: Vec::new(), drained: Some(account.clone()) };
    // A call that is still running would add its resource to the emptied account.
    ctx.sync_front_doors(&closed, DRAIN_TIMEOUT).await.map_err(TaskError::Other)?;
    ctx.purge(account, request.record.phase == Phase::Deleting, request.id()).await?;
    faults::point(PURGED_POINT).map_err(TaskError::other)
}

async fn reset(ctx: &Context, account: &AccountId, request: &Versioned<Request>) -> Result<Vec<Op>, TaskError> {
    empty(ctx, account, request).await?;
    let epoch =
        Epoch { history_from_unix_ms: request.record.requested_unix_ms, emptied_unix_ms: ctx.platform.clock.unix_ms() };
    let reopening = Request { phase: Phase::Reopening, ..request.record };
    Ok(vec![put(records::key(EPOCHS, account), &epoch)?, put(request.key.clone(), &reopening)?])
}

async fn reopen(ctx: &Context, account: &AccountId, request: &Versioned<Request>) -> Result<Vec<Op>, TaskError> {
    let access_key_ids = accounts::administrator_keys(&ctx.platform.meta, account, deadline()).await?;
    let reopened = SyncRequest { revision: request.revision, access_key_ids, drained: None };
    if let Err(error) = ctx.sync_front_doors(&reopened, SYNC_TIMEOUT).await {
        tracing::warn!(%account, error, "failed to confirm the end of a reset; that front door will apply it late");
    }
    Ok(vec![request.delete()])
}

/// The front doors refuse the account's calls until they see its request gone, and by then they have lost its users.
async fn delete(ctx: &Context, account: &AccountId, request: &Versioned<Request>) -> Result<Vec<Op>, TaskError> {
    empty(ctx, account, request).await?;
    let tombstone = Tombstone { deleted_unix_ms: ctx.platform.clock.unix_ms() };
    Ok(vec![
        Op::Delete { key: credentials::mark(account) },
        Op::Delete { key: records::key(EPOCHS, account) },
        put(records::key(TOMBSTONES, account), &tombstone)?,
        request.delete(),
    ])
}
