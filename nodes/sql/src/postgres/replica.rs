//! Reconciles a replica, which is the standby or a read replica.

use super::replay::ReplayState;
use super::{Postgres, external, replica_name};
use crate::backoff::Backoff;
use crate::database::{Database, FAILURES_MAX, HAS_DAMAGED_FILES, QUERY_TIMEOUT, State};
use crate::error::SqlError;
use crate::postgres::config::{Primary, ServerConfig};
use crate::postgres::diagnosis::is_wal_removed;
use crate::postgres::limits::Limits;
use crate::postgres::received_wal;
use crate::postgres::session::position;
use crate::postgres::wal::{SEGMENT_BYTES, branch_point, names, pending_timeline};
use breakwater_sql_contract::{DatabaseRecord, REPLAY_BEHIND, Role};
use breakwater_supervisor::Programs;
use breakwater_types::formats::INTEGRITY;
use std::time::Duration;
use tokio::time::Instant;

/// A replica that receives nothing for this long, although its primary is running, may have diverged.
const IDLE_TIMEOUT: Duration = Duration::from_secs(20);
/// A WAL receiver reports `streaming` from its start, even if the source is about to refuse it. A refused one exits
/// before this age.
const STEADY_STREAM_AGE: Duration = Duration::from_secs(3);
/// A replica that neither accepts queries nor replays WAL for this long is reported as down.
const STALL_REPORT_DELAY: Duration = Duration::from_secs(10);
/// After this long a stalled replica is restarted, or copied again if it never became consistent.
const STALL_TIMEOUT: Duration = Duration::from_secs(120);
/// A reconciliation step that takes longer was delayed by a pause of this node, or by a busy machine.
const STEP_MAX: Duration = Duration::from_secs(5);
const WAL_REMOVED: &str = "needs WAL that its source has removed";
const CONTROL_FILE_TIMEOUT: Duration = Duration::from_secs(10);

impl Database<Postgres> {
    /// Returns the server to replicate from: the primary of this database, or of its source if it is a read replica.
    fn primary(&self, record: &DatabaseRecord) -> Result<Option<(DatabaseRecord, Primary)>, SqlError> {
        if let Some(source) = &record.external_source {
            return Ok(Some((external::source_record(record, source), external::primary(record, source))));
        }
        let source = match &record.source {
            Some(id) => self.host.region.databases.get(id)?.map(|(_, source)| source),
            None => Some(record.clone()),
        };
        // A database's first primary is replicated even before it accepts writes.
        let has_primary = |source: &DatabaseRecord| !source.group.is_promoting || source.group.generation == 1;
        let Some(source) = source.filter(|source| has_primary(source) && !source.is_deleted) else { return Ok(None) };
        let node = source.group.primary.clone();
        let Some(address) = self.host.region.peers.address(&node) else { return Ok(None) };
        let generation = source.group.generation;
        let own = if record.source.is_some() { format!("{}_", record.id) } else { String::new() };
        let name = format!("{own}{}", replica_name(generation, &self.host.region.me));
        let primary =
            Primary { address, port: source.port(), name, is_standby: record.source.is_none(), external: None };
        Ok(Some((source, primary)))
    }

    pub(super) async fn replicate(
        &mut self,
        programs: &Programs,
        revision: u64,
        record: &DatabaseRecord,
    ) -> Result<(), SqlError> {
        let Some((source, primary)) = self.primary(record)? else {
            self.cancel_failed_failover(revision, record).await?;
            return self.poll_replication(record).await;
        };
        let generation = source.group.generation;
        let needs_copy = self.state.generation == 0 || self.state.may_have_diverged;
        if needs_copy && !self.seed(programs, record, (&source, &primary)).await? {
            return Ok(());
        }
        self.stop_if_resized(record).await;
        self.stop_if_replay_is_stuck(record).await;
        let configured = Limits::of(&record.settings).highest(Limits::of(&source.settings));
        if self.engine.server.is_some()
            && self.minimum_limits(programs).await.highest(configured) != self.engine.started_limits
        {
            self.stop().await;
        }
        let needed = self.minimum_limits(programs).await.highest(configured);
        let mut config = self.replica_settings(record, primary.clone(), needed);
        self.add_apply_delay(record, &mut config);
        let is_new = self.engine.server.is_none();
        if let Err(error) = self.ensure_running(programs, config).await {
            return self.repair(record, &source, error).await;
        }
        self.failures = 0;
        // The limits are saved only after a successful start: saved limits never decrease, and a value that prevents
        // the start must remain correctable.
        if needed.stored() != self.state.limits {
            self.save_state(State { limits: needed.stored(), ..self.state.clone() })?;
        }
        if self.state.generation != generation {
            self.save_state(State { generation, ..self.state.clone() })?;
            self.engine.previous_timeline = self.engine.received.0;
        }
        if let Err(error) = self.poll_replication(record).await {
            return self.repair(record, &source, error).await;
        }
        if let Some(idle_since) = self
            .engine
            .idle_since
            .filter(|idle_since| idle_since.elapsed() > IDLE_TIMEOUT / 4 && self.full_since.is_none())
        {
            let report = self.source_report(record, &source).await;
            let timeline = report.as_ref().ok().and_then(|report| report.timeline);
            if !report.is_ok_and(|report| report.is_running)
                || self.engine.previous_timeline.is_some() && timeline.is_none()
            {
                // The replica is idle because the primary is down.
                self.engine.idle_since = Some(Instant::now());
            } else if self.engine.previous_timeline.is_some() && timeline == self.engine.previous_timeline {
                // The previous primary is still the primary, on the same timeline.
                self.engine.previous_timeline = None;
            } else if is_wal_removed(&self.run_log.tail()) {
                self.reseed(programs, record, (&source, &primary), WAL_REMOVED).await?;
            } else if idle_since.elapsed() > IDLE_TIMEOUT {
                self.reseed(programs, record, (&source, &primary), "can't stream from its source").await?;
            }
            if self.engine.server.is_none() {
                return Ok(());
            }
        }
        if self.is_damaged && self.source_report(record, &source).await.is_ok_and(|report| report.is_running) {
            return self.reseed(programs, record, (&source, &primary), HAS_DAMAGED_FILES).await;
        }
        if record.source.is_none() {
            self.mirror_slots(record);
            return Ok(());
        }
        if self.full_since.is_none() && self.has_diverged(record, &source).await? {
            return self.reseed(programs, record, (&source, &primary), "has diverged from its source").await;
        }
        if record.restarted != record.restarts {
            return self.restart(programs, revision, record, is_new).await;
        }
        if record.group.is_promoting && self.engine.idle_since.is_none() {
            self.write_record(revision, &DatabaseRecord { group: record.group.finish_promotion(), ..record.clone() })
                .await?;
            tracing::info!(database = self.id, "read replica started streaming from its source");
        }
        Ok(())
    }

    /// Kills a server that is no longer the standby, if its replay stands still or has prevented its promotion. Only
    /// after a restart does it request the WAL again that it couldn't read.
    async fn stop_if_replay_is_stuck(&mut self, record: &DatabaseRecord) {
        let was_promoting = self.engine.config.as_ref().is_some_and(|config| config.primary == Some(Primary::none()));
        let is_stuck = was_promoting || self.engine.replay.state == ReplayState::StandsStill;
        if is_stuck && self.engine.server.is_some() && record.group.standby.as_ref() != Some(&self.host.region.me) {
            tracing::warn!(database = self.id, "a standby's replay stands still, restarting its server");
            self.kill().await;
        }
    }

    /// Keeps this node's own delays from counting as a replica's idle time, after which it would be copied again.
    pub(super) fn discount_delay(&mut self, step: Duration) {
        for since in self.engine.idle_since.iter_mut().chain(self.engine.stall.as_mut().map(|(_, since)| since)) {
            *since = (*since + step.saturating_sub(STEP_MAX)).min(Instant::now());
        }
    }

    /// The highest limits that its primaries have had. A running primary may have higher ones than its record, which
    /// the replica learns from the WAL: it stores them in its control file, and pauses or exits.
    pub(super) async fn minimum_limits(&mut self, programs: &Programs) -> Limits {
        if std::mem::take(&mut self.engine.is_replay_paused) || self.engine.server.is_none() {
            let arguments = |visible_dir: &str| vec!["-D".to_owned(), visible_dir.to_owned()];
            match programs.run(&self.files, "pg_controldata", arguments, CONTROL_FILE_TIMEOUT).await {
                Ok(output) => self.engine.recorded_limits = Limits::of_control_file(&output),
                Err(error) => {
                    tracing::warn!(database = self.id, %error, "failed to read the control file, ignoring it")
                }
            }
        }
        Limits::of_stored(self.state.limits).highest(self.engine.recorded_limits)
    }

    /// The settings of a server in recovery, which needs limits at least as high as its primaries had.
    pub(super) fn replica_settings(&self, record: &DatabaseRecord, primary: Primary, minimum: Limits) -> ServerConfig {
        let mut config = self.desired_config(record, None, Some(primary));
        config.settings.extend(minimum.highest(Limits::of(&record.settings)).settings());
        config
    }

    /// Decides what to do about a replica that doesn't start or accepts no queries.
    async fn repair(
        &mut self,
        record: &DatabaseRecord,
        source: &DatabaseRecord,
        error: SqlError,
    ) -> Result<(), SqlError> {
        // Neither cause means that the files are damaged.
        if self.full_since.is_some() || matches!(error, SqlError::IncompatibleParameters(_)) {
            self.engine.wal_hold = None;
            self.report(|report| report.timeline = None);
            return Err(error);
        }
        let reason = match &self.engine.server {
            None => {
                self.failures += 1;
                (self.failures >= FAILURES_MAX).then_some("doesn't start")
            }
            Some(server) => {
                let segment = server.recovery_title();
                let since = self
                    .engine
                    .stall
                    .take()
                    .filter(|(before, _)| *before == segment)
                    .map_or_else(Instant::now, |(_, since)| since);
                self.engine.stall = Some((segment, since));
                if since.elapsed() > STALL_REPORT_DELAY {
                    // Commits must not wait for a stalled replica.
                    self.report(|report| (report.is_running, report.timeline) = (false, None));
                }
                let is_stalled = since.elapsed() > STALL_TIMEOUT && !server.is_replaying();
                let is_recovering = matches!(error, SqlError::Recovering(_));
                if is_stalled && !is_recovering {
                    self.kill().await;
                    return Err(SqlError::context("restarting the unresponsive server", error));
                }
                let lacks_wal = is_recovering && is_wal_removed(&self.run_log.tail());
                lacks_wal.then_some(WAL_REMOVED).or(is_stalled.then_some("doesn't become consistent"))
            }
        };
        let Some(reason) = reason else { return Err(error) };
        // The files are retained while the source is unavailable for a new copy.
        match self.source_report(record, source).await {
            Ok(report) if report.is_running => self.discard(record, reason).await,
            _ => Err(error),
        }
    }

    /// Whether the replica has replayed more of a previous primary's WAL than its source has. PostgreSQL then keeps
    /// serving that state, and never switches to the source's timeline.
    async fn has_diverged(&mut self, record: &DatabaseRecord, source: &DatabaseRecord) -> Result<bool, SqlError> {
        let folder = self.files.join("pg_wal");
        let Some((own, timeline)) = pending_timeline(&names(&folder)?) else { return Ok(false) };
        let replayed = position(&self.query_value("SELECT pg_last_wal_replay_lsn()", QUERY_TIMEOUT).await?);
        let is_past = branch_point(&folder, timeline, own)?.is_some_and(|branch| replayed > Some(branch));
        // The position belongs to the previous timeline only if the new one is still pending after it was read.
        if !is_past || pending_timeline(&names(&folder)?) != Some((own, timeline)) {
            return Ok(false);
        }
        // The files are retained while the source is unavailable for a new copy.
        let report = self.source_report(record, source).await;
        Ok(report.is_ok_and(|report| report.is_running && report.timeline == Some(timeline)))
    }

    pub(super) fn is_streaming_steadily(&self) -> bool {
        self.engine.receiver.as_ref().is_some_and(|(_, since)| since.elapsed() > STEADY_STREAM_AGE)
    }

    /// Queries the replica's progress, and updates its report.
    async fn poll_replication(&mut self, record: &DatabaseRecord) -> Result<(), SqlError> {
        if self.engine.server.is_none() {
            return Ok(());
        }
        let query =
            "SELECT status, received_tli, coalesce(flushed_lsn, '0/0'), pid, pg_last_wal_replay_lsn(), latest_end_lsn,
                     CASE WHEN pg_is_in_recovery() THEN pg_is_wal_replay_paused() END, pg_last_wal_receive_lsn()
                     FROM (SELECT) AS server LEFT JOIN pg_stat_wal_receiver ON true";
        let rows = self.query(query, QUERY_TIMEOUT).await?;
        self.engine.stall = None;
        self.engine.is_replay_paused = rows.first().is_some_and(|row| row[6].as_deref() == Some("t"));
        let streaming = rows.first().filter(|row| row[0].as_deref() == Some("streaming"));
        let timeline: Option<u32> = streaming.and_then(|row| row[1].as_ref()?.parse().ok());
        let flushed = streaming.and_then(|row| position(row[2].as_ref()?)).unwrap_or_default();
        let generation = self.state.generation;
        let pid = streaming.and_then(|row| row[3].clone());
        let same = self.engine.receiver.take().filter(|(before, _)| Some(before) == pid.as_ref());
        self.engine.receiver = same.or_else(|| Some((pid?, Instant::now())));
        let is_steady = self.is_streaming_steadily();
        let is_progressing = timeline.is_some()
            && (flushed > self.engine.received.1 || is_steady && timeline != self.engine.previous_timeline);
        let replayed = rows.first().and_then(|row| position(row[4].as_ref()?));
        // A replica connects only after it has replayed its local WAL.
        let is_replaying = std::mem::replace(&mut self.engine.replayed, replayed) != replayed;
        let idle_since = self.engine.idle_since.filter(|_| !is_replaying).unwrap_or_else(Instant::now);
        self.engine.idle_since = (!is_progressing).then_some(idle_since);
        if is_progressing && is_steady {
            self.backoff = Backoff::default();
            let source_end = streaming.and_then(|row| position(row[5].as_ref()?)).unwrap_or_default();
            if source_end < flushed + SEGMENT_BYTES {
                self.engine.wal_hold = None;
            }
        }
        if let Some(streamed) = timeline {
            if self.engine.received != (timeline, flushed) && self.host.region.formats.active() >= INTEGRITY {
                // This fails on a full disk, which is reported separately.
                let _ = received_wal::store_position(&self.folder, streamed, flushed);
            }
            self.engine.received = (timeline, flushed.max(self.engine.received.1));
        }
        // A read replica's replay may wait for queries, or be delayed on purpose.
        if let Some(replayed) = replayed.filter(|_| record.source.is_none()) {
            let received = rows.first().and_then(|row| position(row[7].as_ref()?)).unwrap_or_default();
            self.observe_replay(replayed, received, record.failover_requested)?;
        } else {
            self.engine.replay.state = ReplayState::Current;
        }
        let problem = match self.engine.replay.state {
            _ if self.full_since.is_some() => Some("the disk is full"),
            ReplayState::StandsStill => Some("its replay stands still"),
            ReplayState::Behind => Some(REPLAY_BEHIND),
            ReplayState::Current => None,
        };
        // No commit may wait for a replica whose disk is full, which its source keeps refusing, or which is stuck.
        let is_refused = !is_steady && is_wal_removed(&self.run_log.tail());
        let is_stuck = self.engine.replay.state == ReplayState::StandsStill;
        let timeline = timeline.filter(|_| self.full_since.is_none() && !is_refused && !is_stuck && !self.is_damaged);
        self.report(|report| {
            (report.role, report.generation, report.is_running) = (Role::Replica, generation, true);
            (report.timeline, report.flushed) = (timeline, flushed);
            report.problem = problem.map(str::to_owned);
        });
        Ok(())
    }
}
