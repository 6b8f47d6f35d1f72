//! How a primary ends in rehearsal mode: it becomes a replica without closing its connections, or loses its power
//! without a word to its clients.
//!
//! Invariant: a primary whose connections stay open executes no write between its step-down and `REPLICAOF`. Its
//! writes are paused, and its fence expires before that pause does.

use super::{Key, Member, Role};
use crate::error::CacheError;
use crate::node::{ActivePrimary, Host};
use crate::proxy::now_ms;
use crate::redis::Session;
use breakwater_cache_contract::servers::CacheRecord;
use breakwater_outages::{Admission, EndpointRecord};
use breakwater_rehearsal::Behaviour;
use std::time::Duration;
use tokio::time::Instant;

/// If the successor isn't ready by then, the connections are closed after all.
const ROLE_CHANGE_TIMEOUT_MS: u64 = 15_000;
const PAUSE_MS: u64 = 2 * ROLE_CHANGE_TIMEOUT_MS;
/// How long a power interruption waits for the control nodes to silence the endpoint.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(3);

fn is_on(host: &Host, record: &CacheRecord, behaviour: Behaviour) -> bool {
    host.rehearsals.is_on_anywhere(behaviour)
        && record.shard.is_none()
        && breakwater_outages::account_of(&record.owner)
            .is_some_and(|account| host.rehearsals.active(&account, behaviour).is_some())
}

/// Returns false unless the primary is part of a role change, and its writes have been paused under a valid lease.
async fn pause_writes(host: &Host, key: &Key, primary: &ActivePrimary) -> Result<bool, CacheError> {
    let (_, record) = host.caches.get(&key.0)?.ok_or(CacheError::CacheNotFound)?;
    if record.role_change != Some(primary.generation) || !is_on(host, &record, Behaviour::CacheRoleChange) {
        return Ok(false);
    }
    let deadline_ms = now_ms() + ROLE_CHANGE_TIMEOUT_MS;
    let session = Session::open(&primary.folder, &record.secret).await?;
    session.command(&["CLIENT", "PAUSE", &PAUSE_MS.to_string(), "WRITE"]).await?;
    let is_open = primary.fence.is_open();
    if is_open {
        primary.fence.pin_deadline(deadline_ms);
    }
    Ok(is_open)
}

/// Stops a primary's writes for good. Returns whether its connections stay open.
pub async fn step_down(host: &Host, key: &Key, primary: &ActivePrimary) -> bool {
    let once = || async {
        let keeps_connections = pause_writes(host, key, primary).await.unwrap_or_else(|error| {
            tracing::warn!(cache = key.0, %error, "failed to pause writes, closing the connections instead");
            false
        });
        if !keeps_connections {
            primary.fence.close();
        }
        keeps_connections
    };
    *primary.keeps_connections.get_or_init(once).await
}

impl Member {
    fn active_primary(&self) -> Option<ActivePrimary> {
        self.host.primaries.lock().get(&self.key).cloned()
    }

    /// Like [`step_down`], for this member.
    pub(super) async fn steps_down_in_place(&self) -> bool {
        match self.active_primary() {
            Some(primary) => step_down(&self.host, &self.key, &primary).await,
            None => false,
        }
    }

    /// Called after `REPLICAOF`. Redis responds to the writes that have waited with READONLY.
    pub(super) async fn resume_connections(&self, record: &CacheRecord) -> Result<(), CacheError> {
        // A pause may also have begun although its reply was missed.
        if record.role_change.is_some() && matches!(self.role, Role::Primary { .. }) {
            self.session()?.command(&["CLIENT", "UNPAUSE"]).await?;
        }
        if let Some(primary) = self.host.primaries.lock().remove(&self.key) {
            primary.fence.pin_deadline(u64::MAX);
        }
        Ok(())
    }

    /// Whether the server has connections from its time as the primary. They stay open while it synchronizes.
    pub(super) fn has_kept_connections(&self) -> bool {
        let Some((proxy, _)) = &self.proxy else { return false };
        proxy.fence.borrow().as_ref().is_some_and(|fence| fence.is_pinned())
    }

    /// Whether a primary that is to lose its power keeps running for now, because the edge would pass on its close.
    pub(super) fn awaits_silence(&mut self, record: &CacheRecord) -> bool {
        let Role::Primary { fence, .. } = &self.role else { return false };
        if !is_on(&self.host, record, Behaviour::CacheNodeLoss) {
            return false;
        }
        let is_silent = |endpoint: &EndpointRecord| endpoint.id == record.id && endpoint.admission() == Admission::Drop;
        let since = *self.without_power_since.get_or_insert_with(Instant::now);
        if since.elapsed() < SILENCE_TIMEOUT && !EndpointRecord::all(&self.host.rehearsals).iter().any(is_silent) {
            return true;
        }
        fence.abandon();
        false
    }
}
