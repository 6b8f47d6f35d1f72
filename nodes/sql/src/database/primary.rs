//! Reconciles a primary: creates or restores it, promotes it, and adds a standby.

use super::{Database, Engine, FAILURES_MAX, State};
use crate::error::{REPLAY_INCOMPLETE, SqlError};
use crate::files::remove_tree;
use breakwater_failover::Group;
use breakwater_sql_contract::{DatabaseRecord, Report, Restore, Role};
use breakwater_supervisor::Retry;
use breakwater_types::NodeName;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// An operator creates this file in the database's folder to give up the log that can't be replayed.
pub const ACCEPT_LOSS: &str = "accept-wal-loss";
/// How long a new database waits for its first standby.
const FIRST_STANDBY_TIMEOUT: Duration = Duration::from_secs(60);
/// A crashed primary with a standby isn't restarted for this long, so that the standby can be promoted.
const RESTART_DELAY: Duration = Duration::from_millis(2_500);
/// How long a new standby may take to catch up. After that, the commits that wait for it continue without it.
pub const SYNC_TIMEOUT: Duration = Duration::from_secs(10);

/// Whether a replica reports that it receives this generation's writes.
pub fn is_streaming(report: &Report, generation: u64, timeline: u32) -> bool {
    report.role == Role::Replica && report.generation == generation && report.timeline == Some(timeline)
}

impl<E> Database<E>
where
    Self: Engine,
{
    pub(super) async fn reconcile_primary(
        &mut self,
        programs: &<Self as Engine>::Programs,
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
            // The wait for the first standby begins now, however long the creation took.
            self.created_at = Instant::now();
            self.save_state(State { is_primary: true, generation: 1, ..State::default() })?;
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
        self.stop_if_resized(record).await;
        let is_new = !self.is_started();
        self.run_primary(programs, record).await?;
        let timeline = match self.probe().await {
            Ok(timeline) => timeline,
            // The server is replaying its log, which may take long.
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
        self.serve(programs, revision, record).await?;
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
            report.problem = self.damage_problem();
        });
    }

    async fn restore(
        &mut self,
        programs: &<Self as Engine>::Programs,
        revision: u64,
        record: &DatabaseRecord,
        restore: &Restore,
    ) -> Result<(), SqlError> {
        if !self.backoff.is_due() {
            return Ok(());
        }
        self.report(|report| report.problem = None);
        let keys = self.key.as_ref().zip(record.restore_key.as_ref());
        let key = keys.map(|(own, wrapped)| own.unwrap_key(wrapped).map(Arc::new)).transpose()?;
        let outcome = self.unless_superseded(record, record, self.restore_files(programs, record, restore, key)).await;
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
        self.kill_untracked().await;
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
        programs: &<Self as Engine>::Programs,
        (revision, record): (u64, &DatabaseRecord),
        others: &[NodeName],
        timeline: u32,
    ) -> Result<(), SqlError> {
        let generation = record.group.generation;
        for node in others {
            // The primary's own views aren't enough, because a diverged replica looks healthy there.
            let report = self.host.region.report_of(node, &self.id).await;
            if !report.is_ok_and(|report| is_streaming(&report, generation, timeline)) {
                continue;
            }
            if !self.synchronize(programs, record, node, timeline).await? {
                self.run_primary(programs, record).await?;
                return Err(SqlError::NotReady(format!("the standby on {node} didn't catch up in time")));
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

    /// Whether this host's files are as they were when it was the primary of `generation`.
    fn was_primary_in(&self, generation: u64) -> bool {
        self.state.can_rewind && self.state.generation == generation
    }

    /// Makes this host the primary again if its successor can't be promoted.
    pub async fn cancel_failed_failover(&mut self, revision: u64, record: &DatabaseRecord) -> Result<(), SqlError> {
        let Group { generation, ref primary, is_promoting, .. } = record.group;
        if !is_promoting || !self.was_primary_in(generation.saturating_sub(1)) {
            return Ok(());
        }
        let report = self.host.region.report_of(primary, &self.id).await.ok();
        let problem = report.filter(|report| report.generation == generation).and_then(|report| report.problem);
        let Some(problem) = problem.filter(|problem| problem.starts_with(REPLAY_INCOMPLETE)) else { return Ok(()) };
        let group = Group { generation: generation + 1, ..Group::new(self.host.region.me.clone()) };
        if self.write_record(revision, &DatabaseRecord { group, ..record.clone() }).await? {
            tracing::warn!(database = self.id, standby = %primary, problem, "cancelled the failover");
        }
        Ok(())
    }
}
