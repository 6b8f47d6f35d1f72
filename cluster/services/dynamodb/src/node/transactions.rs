//! A partition's role in transactions: it prepares, applies the decision, and looks the decision up in the ledger if
//! the coordinator doesn't send it.

use super::context::Context;
use super::replica::Replica;
use crate::partition::feed::Step;
use crate::partition::{closed, reconfigured};
use crate::rpc::{Observed, PartitionError, TransactPart, WriteDone};
use crate::transactions::ledger;
use breakwater_items::key::PrimaryKey;
use breakwater_types::faults;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::Instant;

/// A lock that is held for longer than this is assumed to belong to a failed or unreachable coordinator.
pub(super) const LOCK_TIMEOUT: Duration = Duration::from_millis(400);
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(2);

impl Replica {
    /// Locks the items and stores the pending effects, or returns the reason why each failing action failed.
    pub(super) async fn prepare(
        self: &Arc<Self>,
        part: &TransactPart,
        deadline: Instant,
    ) -> Result<Result<Vec<WriteDone>, Vec<Option<PartitionError>>>, PartitionError> {
        self.must_lead()?;
        let keys = self.partition.transact_keys(part)?;
        self.wait_for_indexes().await;
        self.splits.wait_while_closing().await;
        let latch = self.latch(&keys, deadline).await?;
        let lead = self.lead().await?;
        self.configure().await?;
        let prepared = match self.feeds.evaluating() {
            Some(_open) => self.partition.prepare(&self.group.prefix(), part, keys, self.clock.unix_ms())?,
            None => return Err(reconfigured()),
        };
        let prepared = match prepared {
            Ok(prepared) => prepared,
            Err(refused) => {
                self.confirm(lead).await?;
                return Ok(Err(refused));
            }
        };
        let step = Step::Lock { config: prepared.config, lock: prepared.lock };
        let is_locked = self.propose_step(lead, step).await?;
        drop(latch);
        if !is_locked {
            return Err(reconfigured());
        }
        if let Some(context) = self.context.get() {
            tokio::spawn(watch_lock(Arc::downgrade(self), context.clone(), part.id));
        }
        Ok(Ok(prepared.done))
    }

    /// Applies a transaction's decision. A transaction without a lock here has already finished, or never started here.
    pub(super) async fn finish(&self, id: u128, commit: bool, deadline: Instant) -> Result<(), PartitionError> {
        self.must_lead()?;
        let lead = self.lead().await?;
        let Some(held) = self.partition.machine().lock(id) else { return self.confirm(lead).await };
        let latch = self.latch(&held.lock.keys, deadline).await?;
        let is_applied = self.propose_step(lead, Step::Unlock { id, commit }).await?;
        drop(latch);
        if is_applied { Ok(()) } else { Err(closed()) }
    }

    /// Reads the current items, each with a stamp that changes when the item does.
    pub(super) async fn observe(&self, keys: &[PrimaryKey]) -> Result<Vec<Observed>, PartitionError> {
        self.must_lead()?;
        self.group.lead().await.map_err(super::replica::read_error)?;
        self.unless_closed(self.partition.observe(|| self.group.prefix(), keys))
    }

    /// Resolves transactions whose coordinator hasn't sent a decision in time.
    pub(super) async fn resolve_locks(&self, context: &Context) {
        for held in self.partition.machine().locks_for(LOCK_TIMEOUT.as_millis() as i64) {
            let id = held.lock.id;
            if let Err(reason) = self.resolve(context, &held.lock.token, id).await {
                tracing::warn!(group = %self.group.id(), reason, "failed to resolve transaction, will retry");
            }
        }
    }

    async fn resolve(&self, context: &Context, token: &str, id: u128) -> Result<(), String> {
        faults::point("transaction.before_resolve").map_err(|e| e.to_string())?;
        let deadline = Instant::now() + RESOLVE_TIMEOUT;
        let commit = ledger::resolve(context, token, id, deadline).await?;
        tracing::info!(group = %self.group.id(), commit, "resolved transaction from the ledger");
        self.finish(id, commit, deadline).await.map_err(|e| e.to_string())
    }
}

/// Tries to resolve a lock periodically, until it is released or this replica is no longer the leader.
async fn watch_lock(replica: Weak<Replica>, context: Weak<Context>, id: u128) {
    loop {
        tokio::time::sleep(LOCK_TIMEOUT).await;
        let (Some(this), Some(context)) = (replica.upgrade(), context.upgrade()) else { return };
        let Some(held) = this.partition.machine().lock(id) else { return };
        if !this.group.is_leader() {
            return;
        }
        if let Err(reason) = this.resolve(&context, &held.lock.token, id).await {
            tracing::debug!(group = %this.group.id(), reason, "failed to resolve transaction, will retry");
        }
    }
}
