//! Reconciles a primary: creates or restores it, promotes it, and adds a standby.

use super::{CHECKPOINT_TIMEOUT, Database, FAILURES_MAX, POLL_INTERVAL, QUERY_TIMEOUT, State, replica_name};
use crate::archiver::Archiver;
use crate::error::SqlError;
use crate::files::remove_tree;
use crate::restore;
use crate::server::clean_up_stale_server;
use crate::session::position;
use breakwater_failover::Group;
use breakwater_sql_contract::{DatabaseRecord, Report, Restore, Role};
use breakwater_supervisor::{Programs, Retry, Timeout};
use breakwater_types::NodeName;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How long a new database waits for its first standby.
const FIRST_STANDBY_TIMEOUT: Duration = Duration::from_secs(60);
/// A crashed primary with a standby isn't restarted for this long, so that the standby can be promoted.
const RESTART_DELAY: Duration = Duration::from_millis(2_500);
/// How long a new standby may take to catch up. After that, the commits that wait for it continue without it.
const SYNC_TIMEOUT: Duration = Duration::from_secs(10);

impl Database {
    pub(super) async fn reconcile_primary(
        &mut self,
        programs: &Programs,
        revision: u64,
        record: &DatabaseRecord,
    ) -> Result<(), SqlError> {
        let Group { generation, is_promoting, .. } = record.group;
        if self.state.generation == 0 {
            if generation != 1 || !is_promoting {
                return Err(SqlError::NoCompleteCopy);
            }
            self.require_room()?;
            match &record.restore {
                None => self.create(programs, record).await?,
                Some(restore) => return self.restore(programs, revision, record, restore).await,
            }
        }
        if is_promoting && self.was_primary_in(generation.saturating_sub(2)) {
            // The failover of the generation in between was cancelled.
            self.save_state(State { is_primary: true, generation, ..State::default() })?;
        }
        if !self.state.is_primary {
            if self.state.may_have_diverged || !is_promoting {
                return Err(SqlError::NoCompleteCopy);
            }
            self.promote(programs, record).await?;
        }
        if record.group.standby.is_some() && self.exited_at.is_some_and(|exited_at| exited_at.elapsed() < RESTART_DELAY)
        {
            return Ok(());
        }
        let standby = record.group.standby.as_ref().map(|node| replica_name(generation, node));
        self.stop_if_resized(record).await;
        let is_new = self.server.is_none();
        self.ensure_running(programs, self.desired_config(record, standby, None)).await?;
        let timeline = match self.timeline().await {
            Ok(timeline) => timeline,
            // The server is replaying its WAL, which may take long.
            Err(SqlError::Recovering(_)) => {
                self.report(|report| report.problem = None);
                return Ok(());
            }
            // The server may be busy, or restarting its processes after one has crashed. On a full disk that restart
            // fails, and meanwhile the standby would be dropped for not reaching the primary.
            Err(error)
                if self.failures + 1 < FAILURES_MAX
                    && (self.full_since.is_none() || record.group.standby.is_none()) =>
            {
                self.failures += 1;
                return Err(SqlError::context("the server doesn't respond", error));
            }
            Err(error) => {
                // Killing the server triggers a failover to the standby.
                self.failures = 0;
                self.kill().await;
                self.exited_at = Some(Instant::now());
                return Err(SqlError::context("killed the unresponsive server", error));
            }
        };
        self.failures = 0;
        if record.restarted != record.restarts {
            return self.restart(programs, revision, record, is_new).await;
        }
        self.report_primary(generation, Some(timeline));
        if self.verifier != record.master.verifier {
            self.ensure_master_user(record).await?;
            self.verifier.clone_from(&record.master.verifier);
        }
        self.grant_master_privileges(record).await?;
        self.update_replication_roles(record).await;
        if self.archiver.is_none() {
            let (host, files, programs) = (self.host.clone(), self.files.clone(), programs.clone());
            let (id, storage) = (self.id.clone(), self.storage.clone());
            self.archiver = Some(Archiver { host, id, storage, files, programs, port: record.port() }.start());
        }
        let others: Vec<NodeName> = record.nodes.iter().filter(|node| **node != self.host.region.me).cloned().collect();
        // A new database becomes available once its standby is in sync, or after a timeout.
        let awaits_standby = generation == 1 && !others.is_empty() && self.created_at.elapsed() < FIRST_STANDBY_TIMEOUT;
        if is_promoting && !awaits_standby {
            self.write_record(revision, &DatabaseRecord { group: record.group.finish_promotion(), ..record.clone() })
                .await?;
            tracing::info!(database = self.id, generation, "became the primary");
            return Ok(());
        }
        match record.group.standby {
            None if !others.is_empty() => self.add_standby(programs, (revision, record), &others, timeline).await,
            _ => Ok(()),
        }
    }

    pub(super) fn report_primary(&self, generation: u64, timeline: Option<u32>) {
        self.report(|report| {
            (report.role, report.generation, report.is_running, report.timeline) =
                (Role::Primary, generation, true, timeline);
            report.problem = None;
        });
    }

    async fn timeline(&mut self) -> Result<u32, SqlError> {
        let timeline = self.query_value("SELECT timeline_id FROM pg_control_checkpoint()", QUERY_TIMEOUT).await?;
        timeline.parse().map_err(|_| SqlError::UnexpectedResponse("a timeline"))
    }

    async fn restore(
        &mut self,
        programs: &Programs,
        revision: u64,
        record: &DatabaseRecord,
        restore: &Restore,
    ) -> Result<(), SqlError> {
        if !self.backoff.is_due() {
            return Ok(());
        }
        self.report(|report| report.problem = None);
        let (files, log) = (&self.files, &self.log());
        let keys = self.key.as_ref().zip(record.restore_key.as_ref());
        let key = keys.map(|(own, wrapped)| own.unwrap_key(wrapped).map(Arc::new)).transpose()?;
        let job = restore::Job { host: &self.host, programs, files, log, record, restore, key };
        let outcome = self.unless_superseded(record, record, job.run()).await;
        let error = match outcome {
            Ok(Ok(())) => {
                // Neither tar nor a server that was stopped cleanly syncs the files.
                self.sync_disk().await?;
                tracing::info!(database = self.id, "restored database");
                return self.save_state(State { is_primary: true, generation: 1, ..State::default() });
            }
            Ok(Err(error)) | Err(error) => error,
        };
        // The files are useless, and may be what fills the disk.
        clean_up_stale_server(&self.files, record.port());
        let _ = remove_tree(&self.files);
        self.backoff.attempted();
        match error.retry() {
            Retry::Soon | Retry::AfterChange => Err(SqlError::context("failed to restore the database", error)),
            Retry::Never => {
                tracing::error!(database = self.id, %error, "failed to restore database, giving up");
                self.write_record(revision, &DatabaseRecord { restore_failed: true, ..record.clone() }).await.map(drop)
            }
        }
    }

    /// Makes one of the other hosts the standby, after which commits wait for it.
    async fn add_standby(
        &mut self,
        programs: &Programs,
        (revision, record): (u64, &DatabaseRecord),
        others: &[NodeName],
        timeline: u32,
    ) -> Result<(), SqlError> {
        let generation = record.group.generation;
        let is_streaming = |report: &Report| {
            report.role == Role::Replica && report.generation == generation && report.timeline == Some(timeline)
        };
        for node in others {
            // The primary's own views aren't enough, because a diverged replica looks healthy there.
            if !self.host.region.report_of(node, &self.id).await.is_ok_and(|report| is_streaming(&report)) {
                continue;
            }
            let synchronous = self.desired_config(record, Some(replica_name(generation, node)), None);
            self.ensure_running(programs, synchronous).await?;
            // The new settings apply to all sessions only once the checkpointer has loaded them.
            self.query("CHECKPOINT", CHECKPOINT_TIMEOUT).await?;
            let flushed = self.query_value("SELECT pg_current_wal_flush_lsn()", QUERY_TIMEOUT).await?;
            let flushed = position(&flushed).ok_or(SqlError::UnexpectedResponse("a WAL position"))?;
            let mut timeout = Timeout::for_response(SYNC_TIMEOUT, None);
            loop {
                let report = self.host.region.report_of(node, &self.id).await;
                if report.is_ok_and(|report| is_streaming(&report) && report.flushed >= flushed) {
                    break;
                }
                if timeout.has_expired() {
                    self.ensure_running(programs, self.desired_config(record, None, None)).await?;
                    return Err(SqlError::NotReady(format!("the standby on {node} didn't catch up in time")));
                }
                tokio::time::sleep(POLL_INTERVAL / 4).await;
            }
            let updated =
                DatabaseRecord { group: record.group.with_standby(node.clone()).finish_promotion(), ..record.clone() };
            if self.write_record(revision, &updated).await? {
                tracing::info!(database = self.id, standby = %node, "standby is in sync");
            }
            return Ok(());
        }
        Ok(())
    }
}
