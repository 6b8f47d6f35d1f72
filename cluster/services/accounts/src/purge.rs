//! Empties an account, in rounds.

use crate::Context;
use crate::sweep::sweep;
use breakwater_meta::{Compare, RangeRequest};
use breakwater_resources::TaskError;
use breakwater_resources::account_cleanup::Purge;
use breakwater_types::{AccountId, Scope};
use futures::future::join_all;

impl Context {
    /// Repeats rounds until one has nothing to do, which also catches what tasks wrote during the earlier ones. Returns
    /// false if the key that authorizes the purge no longer has its revision.
    pub(crate) async fn purge(
        &self,
        account: &AccountId,
        is_deletion: bool,
        (key, revision): (&[u8], u64),
    ) -> Result<bool, TaskError> {
        let platform = &self.platform;
        let scope = Scope::new(account.clone(), platform.region.clone());
        let purge = Purge::new(platform.meta.clone(), scope, is_deletion, Compare::ModRevision(key.to_vec(), revision));
        let cleanups = platform.account_cleanups.lock().clone();
        loop {
            let range = RangeRequest { start: key.to_vec(), end: [key, &[0]].concat(), limit: 1 };
            let current = platform.meta.range(range, purge.deadline()).await?;
            if current.entries.first().is_none_or(|entry| entry.mod_revision != revision) {
                return Ok(false);
            }
            if !purge.replica()?.wait_for(current.revision, purge.deadline()).await {
                return Err(TaskError::other("this node's replica of the control store lags behind"));
            }
            // A worker of a deleted stack, for example, would otherwise go on creating resources after the reset.
            let is_orphan = |key: &[u8]| purge.owns(key) && purge.get(key).is_ok_and(|record| record.is_none());
            if platform.tasks.cancel_workers(&is_orphan) > 0 {
                purge.wait().await;
            }
            sweep(&purge, &cleanups).await?;
            join_all(cleanups.iter().map(|cleanup| cleanup.clean(&purge)))
                .await
                .into_iter()
                .collect::<Result<(), _>>()?;
            if !purge.take_changed() {
                return Ok(true);
            }
        }
    }
}
