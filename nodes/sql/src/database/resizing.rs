//! Applies a database's class to its server, and carries out a change of the class.
//!
//! A server gets its class when it starts. After a change, the standby restarts and requests a failover. A primary
//! without a standby restarts in place. The change is complete when the primary runs with the new class.

use super::{Database, QUERY_TIMEOUT};
use crate::error::SqlError;
use crate::limits::{Limits, number};
use crate::session::SUPERUSER;
use breakwater_sql_contract::{DatabaseRecord, INCOMPATIBLE_PARAMETERS, SHARED_BUFFERS_BY_FORMULA, Size};
use std::time::Duration;
use tokio::time::Instant;

/// If there is no standby to fail over to for this long, the primary restarts in place.
const STANDBY_TIMEOUT: Duration = Duration::from_secs(60);
const EXEMPTION_INTERVAL: Duration = Duration::from_secs(2);
/// A formula gives a server at most this fraction of the host's memory as buffers. An instance with 15 replicas on one
/// machine then fills at most half of it.
const BUFFERS_DIVISOR: u64 = 32;
const PAGE_BYTES: u64 = 8_192;

#[derive(Default)]
pub(super) struct Sizing {
    /// The class for the server's next start.
    pub desired: Option<Size>,
    /// The class that the server was started with.
    started: Option<Size>,
    is_limited: bool,
    /// The processes that have been taken out of the CPU limit.
    exempt: Vec<u32>,
    exempted_at: Option<Instant>,
    /// Since when a change of the class has been waiting for a standby.
    no_standby_since: Option<Instant>,
}

/// Lowers a `shared_buffers` that was derived from the class's memory to what this host can spare.
pub(super) fn fit_to_host(settings: &mut Vec<(String, String)>) {
    if number(settings, SHARED_BUFFERS_BY_FORMULA).is_none() {
        return;
    }
    let system = rustix::system::sysinfo();
    let pages_max = system.totalram.saturating_mul(system.mem_unit.into()) / BUFFERS_DIVISOR / PAGE_BYTES;
    if number(settings, "shared_buffers").is_some_and(|pages| u64::from(pages) > pages_max) {
        settings.retain(|(name, _)| name != "shared_buffers");
        settings.push(("shared_buffers".to_owned(), pages_max.to_string()));
    }
}

impl Database {
    /// Limits a server that has just been started.
    pub(super) async fn apply_size(&mut self, pid: u32) -> Result<(), SqlError> {
        let (host, id, size) = (self.host.clone(), self.id.clone(), self.sizing.desired.clone());
        self.sizing = Sizing { desired: size.clone(), started: size.clone(), ..Sizing::default() };
        self.sizing.is_limited = tokio::task::spawn_blocking(move || host.cpu.apply(&id, size.as_ref(), pid)).await?;
        Ok(())
    }

    fn is_outdated(&self, record: &DatabaseRecord) -> bool {
        // A promoted standby still has the higher limits that it needed to follow a primary of a larger class.
        let has_old_limits = || self.state.is_primary && self.started_limits != Limits::of(&record.settings);
        self.sizing.started != record.size || record.resize.is_some() && has_old_limits()
    }

    /// Whether the primary should keep running, because a failover will complete the change.
    async fn awaits_failover(&mut self, record: &DatabaseRecord) -> bool {
        let (region, group) = (&self.host.region, &record.group);
        let other = record.nodes.iter().find(|node| **node != region.me);
        let Some(other) = other.filter(|_| group.primary == region.me && record.resize == Some(group.generation))
        else {
            return false;
        };
        if group.standby.is_some() {
            self.sizing.no_standby_since = None;
            return true;
        }
        if self.sizing.no_standby_since.get_or_insert_with(Instant::now).elapsed() < STANDBY_TIMEOUT {
            return true;
        }
        // This server wouldn't start with the new settings either.
        let problem = region.report_of(other, &self.id).await.ok().and_then(|report| report.problem);
        problem.is_some_and(|problem| problem.starts_with(INCOMPATIBLE_PARAMETERS))
    }

    /// Stops a server that has to restart for a new class. The caller starts it again.
    pub(super) async fn stop_if_resized(&mut self, record: &DatabaseRecord) {
        if self.server.is_some() && self.is_outdated(record) && !self.awaits_failover(record).await {
            tracing::info!(database = self.id, "restarting the server for its new class");
            self.stop().await;
        }
    }

    /// Runs after each successful reconciliation step.
    pub(super) async fn reconcile_size(&mut self, revision: u64, record: &DatabaseRecord) -> Result<(), SqlError> {
        if self.server.is_none() {
            return Ok(());
        }
        self.exempt_system_processes().await;
        let (me, group) = (&self.host.region.me, &record.group);
        let Some(generation) = record.resize else {
            self.sizing.no_standby_since = None;
            return Ok(());
        };
        if group.is_promoting || self.is_outdated(record) {
            return Ok(());
        }
        let updated = if group.primary == *me {
            DatabaseRecord { resize: None, ..record.clone() }
        } else if group.standby.as_ref() == Some(me) && group.generation == generation && !record.failover_requested {
            DatabaseRecord { failover_requested: true, ..record.clone() }
        } else {
            return Ok(());
        };
        // The server may still be replaying its WAL.
        self.query("SELECT 1", QUERY_TIMEOUT).await?;
        self.write_record(revision, &updated).await.map(drop)
    }

    /// Takes this node's session and the processes of physical replication out of the CPU limit, so that clients can't
    /// make the server look unresponsive, or its standby unreachable.
    async fn exempt_system_processes(&mut self) {
        if !self.sizing.is_limited || self.sizing.exempted_at.is_some_and(|at| at.elapsed() < EXEMPTION_INTERVAL) {
            return;
        }
        self.sizing.exempted_at = Some(Instant::now());
        let query = format!(
            "SELECT pid FROM pg_stat_activity
             WHERE pid = pg_backend_pid() OR backend_type IN ('checkpointer', 'startup', 'walreceiver', 'walwriter')
                OR backend_type = 'walsender' AND usename = '{SUPERUSER}'"
        );
        // The next step detects a server that doesn't respond.
        let Ok(rows) = self.query(&query, QUERY_TIMEOUT).await else { return };
        let pids: Vec<u32> = rows.iter().filter_map(|row| row.first()?.as_ref()?.parse().ok()).collect();
        let new: Vec<u32> = pids.iter().copied().filter(|pid| !self.sizing.exempt.contains(pid)).collect();
        self.sizing.exempt = pids;
        if !new.is_empty() {
            let host = self.host.clone();
            tokio::task::spawn_blocking(move || host.cpu.exempt(&new));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_buffers_from_a_formula_are_fitted_to_the_host() {
        let fitted = |pages: u32, is_by_formula: bool| {
            let mut settings = vec![("shared_buffers".to_owned(), pages.to_string())];
            settings.extend(is_by_formula.then(|| (SHARED_BUFFERS_BY_FORMULA.to_owned(), "1".to_owned())));
            fit_to_host(&mut settings);
            number(&settings, "shared_buffers").unwrap()
        };
        assert_eq!((fitted(128, true), fitted(1 << 30, false)), (128, 1 << 30));
        assert!(fitted(1 << 30, true) < 1 << 30);
    }
}
