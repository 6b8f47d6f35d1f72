//! Reconciles a primary: starts or promotes it, and maintains its standby.

use super::{Key, Member, Role};
use crate::error::CacheError;
use crate::lease::PrimaryLease;
use crate::node::ActivePrimary;
use crate::proxy::{Fence, now_ms};
use crate::redis::number;
use breakwater_cache_contract::servers::{self, CacheRecord, NodeRequest, NodeResponse, Report};
use breakwater_failover::Group;
use breakwater_supervisor::Timeout;
use futures::future::join_all;
use std::time::Duration;
use tokio::time::Instant;

const CALL_TIMEOUT: Duration = Duration::from_millis(400);
/// A standby that has the only copy must not pass for unreachable on a busy machine.
const SLOW_CALL_TIMEOUT: Duration = Duration::from_millis(1_400);
/// A standby that hasn't renewed the lease for this long is dropped, and the primary continues without it.
const STANDBY_TIMEOUT: Duration = Duration::from_millis(500);
/// How long a new cache waits for its first replica.
const FIRST_REPLICA_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a primary that has lost its data waits for an unreachable standby.
const LOST_DATA_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a promoted replica waits for the previous primary's last writes.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a stopping primary waits for its successor's promotion.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

impl Member {
    pub(super) async fn reconcile_primary(&mut self, revision: u64, record: &CacheRecord) -> Result<(), CacheError> {
        let generation = record.group.generation;
        match &self.role {
            Role::Primary { generation: current, fence } if *current == generation => {
                if fence.is_closed() {
                    // Another member is being promoted, and this host's record is still stale.
                    return Ok(());
                }
            }
            // Another primary may have accepted writes since that generation.
            Role::Primary { .. } => {
                self.kill().await;
                return Ok(());
            }
            Role::Replica { .. } => self.promote(record).await?,
            Role::Unassigned => {
                if !self.may_start(revision, record).await? {
                    return Ok(());
                }
                self.start_redis(record).await?;
                crate::region_backup::complete(&self.host, &record.id)?;
                self.await_cluster(record).await;
                self.resume_export(record).await;
                self.start_accepting_writes(generation);
            }
        }
        self.configure(record).await?;
        self.reconcile_cluster(record).await?;
        let offset = number(&self.session()?.info("replication").await?, "master_repl_offset");
        self.report(|report| {
            *report = Report {
                is_running: true,
                role: servers::Role::Primary,
                generation,
                is_synced: true,
                offset,
                id: report.id.clone(),
                n: report.n,
                problem: self.parameter_error().map(|error| error.to_string()),
                ..Report::default()
            }
        });
        self.reconcile_standby(revision, record).await?;
        self.migrate_slots().await
    }

    fn start_accepting_writes(&mut self, generation: u64) {
        self.invalidate_saved_data();
        let fence = Fence::open();
        self.lease = None;
        self.role = Role::Primary { generation, fence: fence.clone() };
        let primary = ActivePrimary {
            generation,
            fence: fence.clone(),
            folder: self.folder.clone(),
            keeps_connections: Default::default(),
        };
        self.host.primaries.lock().insert(self.key.clone(), primary);
        self.set_fence(Some(fence));
    }

    async fn write_group(&mut self, revision: u64, record: &CacheRecord, group: Group<u8>) -> Result<bool, CacheError> {
        let is_fulfilled = record.requested_primary.is_some_and(|requested| requested == group.primary);
        let requested_primary = record.requested_primary.filter(|_| !is_fulfilled);
        match self
            .host
            .caches
            .write(&self.key.0, revision, &CacheRecord { group, requested_primary, ..record.clone() })
            .await
        {
            Ok(done) => Ok(done),
            Err(e) => {
                self.needs_refresh = true;
                Err(CacheError::context("failed to update the cache's record", e))
            }
        }
    }

    /// Fetches the reports of the other members. A report is None if its host doesn't respond.
    async fn peer_reports(&self, record: &CacheRecord) -> Vec<(u8, Option<Report>)> {
        let others = record.members.iter().filter(|member| member.n != self.key.1);
        let timeout = if self.standby_wait.is_some() { SLOW_CALL_TIMEOUT } else { CALL_TIMEOUT };
        let fetch = |n: u8, host| async move {
            let response = self.host.peers.call(host, &NodeRequest::Reports, timeout).await;
            let Ok(NodeResponse::Reports { reports, .. }) = response else { return (n, None) };
            let report = reports.into_iter().find(|report| report.id == self.key.0 && report.n == n);
            (n, Some(report.unwrap_or_default()))
        };
        join_all(others.map(|member| fetch(member.n, &member.host))).await
    }

    /// The reports of the other members that are in this generation.
    async fn replicas_of(&self, record: &CacheRecord, generation: u64) -> Vec<(u8, Option<Report>)> {
        let mut peer_reports = self.peer_reports(record).await;
        peer_reports.retain(|(_, report)| report.as_ref().is_some_and(|report| report.generation == generation));
        peer_reports
    }

    pub(super) async fn has_copy_elsewhere(&self, record: &CacheRecord) -> bool {
        self.peer_reports(record)
            .await
            .into_iter()
            .filter_map(|(_, report)| report)
            .any(|report| report.is_running && report.is_synced)
    }

    /// The replica with the highest replication offset.
    fn successor(peer_reports: &[(u8, Option<Report>)]) -> Option<u8> {
        let in_sync = peer_reports.iter().filter_map(|(n, report)| Some((*n, report.as_ref()?)));
        let in_sync = in_sync
            .filter(|(_, report)| report.is_running && report.is_synced && report.role == servers::Role::Replica);
        in_sync.max_by_key(|(_, report)| report.offset).map(|(n, _)| n)
    }

    /// Whether this primary, which has no data in memory, may start. If another member has a copy, that one is promoted
    /// instead.
    pub(super) async fn may_start(&mut self, revision: u64, record: &CacheRecord) -> Result<bool, CacheError> {
        let group = &record.group;
        if group.generation == 1 && group.is_promoting {
            return Ok(true);
        }
        let peer_reports = self.peer_reports(record).await;
        if let Some(primary) = Self::successor(&peer_reports) {
            self.standby_wait = None;
            let group = Group { generation: group.generation + 1, primary, standby: None, is_promoting: true };
            if self.write_group(revision, record, group).await? {
                tracing::info!(
                    cache = self.key.0,
                    from = self.key.1,
                    to = primary,
                    "primary has lost its data, failing over"
                );
            }
            return Ok(false);
        }
        // An unreachable standby may be promoted at any moment, until it is dropped from the record.
        let is_unreachable = |n: u8| peer_reports.iter().any(|(other, report)| *other == n && report.is_none());
        if group.standby.is_some_and(is_unreachable)
            && !self.standby_wait.get_or_insert_with(|| Timeout::for_response(LOST_DATA_TIMEOUT, None)).has_expired()
        {
            return Err(CacheError::NotReady("the primary has lost its data, and its standby is unreachable"));
        }
        self.standby_wait = None;
        if group.standby.is_some() {
            self.write_group(revision, record, group.without_standby()).await?;
            return Ok(false);
        }
        if !self.has_current_saved_data(record) {
            tracing::warn!(cache = self.key.0, "no member has the cache's data, starting empty");
        }
        Ok(true)
    }

    /// Promotes this replica to the primary of a new generation.
    async fn promote(&mut self, record: &CacheRecord) -> Result<(), CacheError> {
        let Role::Replica { primary: previous, .. } = self.role else { return Ok(()) };
        let generation = record.group.generation;
        // From here on the previous primary can't renew its lease.
        self.granted_until_ms = self.granted_until_ms.max(self.host.granted_leases.revoke(&self.key));
        let stepped_down = match record.member(previous) {
            Some(member) => {
                let request = NodeRequest::StepDown { id: self.key.0.clone(), n: previous, generation: generation - 1 };
                self.host.peers.call(&member.host, &request, CALL_TIMEOUT).await.ok()
            }
            None => None,
        };
        match stepped_down {
            Some(NodeResponse::SteppedDown { offset }) => {
                let mut timeout = Timeout::for_response(CATCH_UP_TIMEOUT, self.server_pid());
                while number(&self.session()?.info("replication").await?, "slave_repl_offset") < offset {
                    if timeout.has_expired() {
                        tracing::warn!(
                            cache = self.key.0,
                            "timed out waiting for the previous primary's last writes, promoting anyway"
                        );
                        break;
                    }
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
            }
            _ => tokio::time::sleep(Duration::from_millis(self.granted_until_ms.saturating_sub(now_ms()))).await,
        }
        match &record.shard {
            None => self.session()?.stop_replicating().await?,
            Some(shard) => {
                // The replica's clients are disconnected, because they could write as soon as it owns the slots.
                self.set_fence(None);
                self.promote_in_cluster(shard).await?;
                self.resume_export(record).await;
            }
        }
        self.start_accepting_writes(generation);
        tracing::info!(cache = self.key.0, generation, member = self.key.1, "became the primary");
        Ok(())
    }

    async fn reconcile_standby(&mut self, revision: u64, record: &CacheRecord) -> Result<(), CacheError> {
        let Role::Primary { generation, fence } = &self.role else { return Ok(()) };
        let (generation, fence, group) = (*generation, fence.clone(), &record.group);
        if let Some(standby) = group.standby {
            let member = record.member(standby);
            if let Some(member) = member.filter(|_| self.lease.as_ref().is_none_or(|lease| lease.standby != standby)) {
                let key = (self.key.0.clone(), standby);
                let mut lease = PrimaryLease::start(&self.host, key, member.host.clone(), generation, fence);
                lease.wait_for_grant().await;
                self.lease = Some(lease);
            }
            if record.requested_primary == Some(standby)
                && self.lease.as_ref().is_some_and(|lease| lease.since_renewal() < CALL_TIMEOUT)
            {
                if let Some(promoting) = group.promote_standby() {
                    self.write_group(revision, record, promoting).await?;
                }
                return Ok(());
            }
            let is_other = record
                .requested_primary
                .is_some_and(|requested| record.member(requested).is_some() && requested != self.key.1);
            if member.is_none()
                || is_other
                || self.lease.as_ref().is_none_or(|lease| lease.since_renewal() > STANDBY_TIMEOUT)
            {
                // The primary may continue without a lease only once the record has no standby.
                if self.write_group(revision, record, group.without_standby()).await? {
                    self.lease = None;
                    if let Role::Primary { fence, .. } = &self.role {
                        fence.allow_until(u64::MAX);
                    }
                    tracing::info!(cache = self.key.0, standby, "dropped the standby");
                }
            }
            return Ok(());
        }
        if let Some(lease) = self.lease.take() {
            // A control node has dropped the standby, or a refresh showed that the record has none.
            drop(lease);
            fence.allow_until(u64::MAX);
        }
        let replicas = self.replicas_of(record, generation).await;
        let requested = record
            .requested_primary
            .filter(|n| replicas.iter().any(|(other, r)| other == n && r.as_ref().is_some_and(|r| r.is_synced)));
        let standby = requested.or_else(|| Self::successor(&replicas));
        let Some((standby, member)) = standby.and_then(|n| Some((n, record.member(n)?))) else {
            // A new cache becomes available once its first replica is in sync, or after a timeout.
            let awaits_replica =
                generation == 1 && record.members.len() > 1 && self.created_at.elapsed() < FIRST_REPLICA_TIMEOUT;
            if group.is_promoting && !awaits_replica {
                self.write_group(revision, record, group.finish_promotion()).await?;
            }
            return Ok(());
        };
        // The primary must hold the standby's lease before the record names that standby.
        let key: Key = (self.key.0.clone(), standby);
        let mut lease = PrimaryLease::start(&self.host, key, member.host.clone(), generation, fence.clone());
        if !lease.wait_for_grant().await {
            drop(lease);
            fence.allow_until(u64::MAX);
            return Ok(());
        }
        self.lease = Some(lease);
        if self.write_group(revision, record, group.with_standby(standby).finish_promotion()).await? {
            tracing::info!(cache = self.key.0, standby, "standby is in sync");
        }
        Ok(())
    }

    /// Promotes the most up-to-date replica because this node is stopping. Returns false if there is none, or the write
    /// fails.
    pub(super) async fn fail_over_before_stop(&mut self) -> bool {
        let Ok(Some((revision, record))) = self.record() else { return false };
        // A replica of an earlier generation lacks what was written since.
        let replicas_of = self.replicas_of(&record, record.group.generation).await;
        let Some(primary) = Self::successor(&replicas_of) else { return false };
        let group = Group { generation: record.group.generation + 1, primary, standby: None, is_promoting: true };
        if !self.write_group(revision, &record, group).await.is_ok_and(|done| done) {
            return false;
        }
        let deadline = Instant::now() + FAILOVER_TIMEOUT;
        while Instant::now() < deadline
            && self
                .record()
                .ok()
                .flatten()
                .is_some_and(|(_, record)| record.group.is_promoting && record.group.primary == primary)
        {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        true
    }
}
