//! Reconciles a replica, which is the standby or a read replica.

use super::dialect::Dialect;
use super::gtid::Position;
use super::home::{IS_STANDBY, NEEDS_COPY};
use super::relay_logs::{self, SAVED};
use super::running::{Access, Role};
use super::sources::Source;
use super::stream::{Receiver, Upstream};
use super::tools::Tools;
use super::{Mysql, TIMELINE, home};
use crate::database::{Database, FAILURES_MAX, HAS_DAMAGED_FILES, QUERY_TIMEOUT, State};
use crate::error::SqlError;
use breakwater_sql_contract::{self as contract, DatabaseRecord, ReplicaLag};
use std::time::Duration;
use tokio::time::Instant;

/// A primary that is itself a replica may be behind for a moment.
const AHEAD_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a read replica waits for its source's standby to catch up with it, and how long it then avoids the standby.
const STANDBY_TIMEOUT: Duration = Duration::from_secs(5);
const STANDBY_RETRY_DELAY: Duration = Duration::from_secs(30);
/// An endpoint hides its failovers, and MySQL follows a server that lacks some of its transactions without an error.
const EXTERNAL_VERIFY_INTERVAL: Duration = Duration::from_secs(10);
const BLOCKED: &str = "makes no progress with its source's transactions";
const DIVERGED: &str = "has diverged from its source";

/// The reason why a replica needs a new copy, if it does.
type Defect = Option<&'static str>;

impl Database<Mysql> {
    pub(super) async fn replicate(
        &mut self,
        tools: &Tools,
        revision: u64,
        record: &DatabaseRecord,
    ) -> Result<(), SqlError> {
        let source = self.source(record)?;
        if source.is_none() {
            self.cancel_failed_failover(revision, record).await?;
        }
        if let Some(source) = source.as_ref().filter(|_| self.state.can_rewind) {
            self.rewind(tools, record, &source.primary).await?;
        }
        if self.state.generation == 0 || self.state.may_have_diverged {
            let Some(source) = &source else { return Ok(()) };
            if !self.copy(tools, record, (&source.record, self.upstream(source))).await? {
                return Ok(());
            }
        }
        self.stop_if_resized(record).await;
        let is_new = !self.is_started();
        if let Err(error) = self.run_replica(tools, record).await {
            return self.repair(record, source.as_ref(), error).await;
        }
        self.failures = 0;
        let result = match &source {
            Some(_) if self.is_damaged => Ok(Some(HAS_DAMAGED_FILES)),
            Some(source) => self.follow(tools, record, source).await,
            // A source in another account or region may have revoked the replica.
            None if record.external_source.is_some() => self.running()?.stop_receiver().await.map(|()| None),
            None => Ok(None),
        };
        self.report_replica(result.as_ref().ok().copied().flatten());
        if let (Some(defect), Some(source)) = (result?, &source) {
            return match record.source {
                Some(_) => self.copy(tools, record, (&source.record, self.upstream(source))).await.map(drop),
                None => self.discard(record, defect).await,
            };
        }
        self.maintain(tools, record).await?;
        if record.source.is_none() {
            return Ok(());
        }
        if record.restarted != record.restarts {
            return self.restart(tools, revision, record, is_new).await;
        }
        if record.group.is_promoting && self.running()?.stream.is_streaming() {
            self.write_record(revision, &DatabaseRecord { group: record.group.finish_promotion(), ..record.clone() })
                .await?;
            tracing::info!(database = self.id, "read replica started streaming from its source");
        }
        Ok(())
    }

    async fn run_replica(&mut self, tools: &Tools, record: &DatabaseRecord) -> Result<(), SqlError> {
        let has_users = record.group.primary == self.host.region.me;
        if !has_users && self.running().is_ok_and(|running| running.access != Some(Access::Closed)) {
            // The standby of this read replica has been promoted.
            self.stop().await;
        }
        self.ensure_running(tools, record, Role::Replica).await?;
        let running = self.running()?;
        running.observe().await?;
        running.read_status().await?;
        self.report_replica(None);
        self.update_accounts(record).await?;
        if has_users {
            self.running()?.open(Access::ReadOnly).await?;
        }
        Ok(())
    }

    /// Decides what to do about a replica that doesn't start or respond.
    async fn repair(
        &mut self,
        record: &DatabaseRecord,
        source: Option<&Source>,
        error: SqlError,
    ) -> Result<(), SqlError> {
        self.report(|report| report.timeline = None);
        // These causes don't mean that the server or its files are damaged.
        let is_harmless = matches!(
            error,
            SqlError::IncompatibleParameters(_)
                | SqlError::Recovering(_)
                | SqlError::Query { .. }
                | SqlError::Cancelled
        );
        self.failures += u32::from(!is_harmless && self.full_since.is_none());
        if self.failures < FAILURES_MAX {
            return Err(error);
        }
        self.failures = 0;
        if self.is_started() {
            self.kill().await;
            return Err(SqlError::context("restarting the unresponsive server", error));
        }
        // The files are retained while the source is unavailable for a new copy.
        let is_start_failure = matches!(error, SqlError::StartFailed(_));
        match source.filter(|_| is_start_failure) {
            Some(source) if source.primary.position(Dialect::of(record.engine)).await.is_ok() => {
                self.discard(record, "doesn't start").await
            }
            _ => Err(error),
        }
    }

    fn upstream<'s>(&self, source: &'s Source) -> &'s Upstream {
        let is_avoided = self.engine.avoids_standby_until.is_some_and(|until| Instant::now() < until);
        source.standby.as_ref().filter(|_| !is_avoided).unwrap_or(&source.primary)
    }

    fn avoid_standby(&mut self) {
        self.engine.avoids_standby_until = Some(Instant::now() + STANDBY_RETRY_DELAY);
    }

    /// Keeps the stream running from the right server.
    async fn follow(&mut self, tools: &Tools, record: &DatabaseRecord, source: &Source) -> Result<Defect, SqlError> {
        let (upstream, is_full) = (self.upstream(source), self.full_since.is_some());
        let running = self.running()?;
        let is_changing = running.stream.may_be_changed_by_user();
        let (stream, was_reset) = (&running.stream, running.was_reset);
        let (status, is_current) = (stream.status.clone(), stream.upstream.as_ref() == Some(upstream));
        let is_due = |at: Instant| upstream.node.is_none() && at.elapsed() > EXTERNAL_VERIFY_INTERVAL;
        let needs_verification = stream.verified_at.is_none_or(is_due);
        if was_reset {
            return Ok(Some("has had its binary log reset"));
        }
        if running.home.join(NEEDS_COPY).exists() {
            return Ok(Some("can't repeat an ALTER TABLE with the same result"));
        }
        if stream.upstream.is_some() && record.source.is_some() && (status.was_stopped_by_user() || is_changing) {
            return Ok(None);
        }
        if is_current && status.is_applying && status.receiver != Receiver::Stopped {
            if !is_full && running.is_applier_blocked(&status.received, upstream.is_for_standby).await? {
                return Ok(Some(BLOCKED));
            }
            if status.receiver == Receiver::Streaming && needs_verification {
                return self.verify(record, source).await;
            }
            if status.lag.is_some_and(|lag| lag.is_zero()) && status.receiver == Receiver::Streaming {
                self.backoff = Default::default();
            }
            return Ok(None);
        }
        if is_full {
            return Ok(None);
        }
        if is_current && status.source_cannot_serve() {
            if *upstream == source.primary {
                return Ok(Some("needs a binary log that its source doesn't have"));
            }
            self.avoid_standby();
            return Ok(None);
        }
        if is_current && status.applier_error.is_some() && self.note_applier_failure() {
            return Ok(Some("can't apply its source's transactions"));
        }
        self.restart_stream(tools, record, source).await
    }

    /// Returns true if the applier keeps failing at the same transaction.
    fn note_applier_failure(&mut self) -> bool {
        let Some(running) = &self.engine.running else { return false };
        let (position, count) = &mut self.engine.applier_failures;
        *count = if *position == running.position { count.saturating_add(1) } else { 1 };
        position.clone_from(&running.position);
        *count > FAILURES_MAX
    }

    /// Returns the replica's transactions, without those that MySQL has logged for a user's `FLUSH` or the like.
    async fn replicated_position(&mut self) -> Result<Position, SqlError> {
        let running = self.running()?;
        running.observe().await?;
        let mut position = running.position.clone();
        if running.dialect == Dialect::Mysql {
            position.remove_origin(&running.session().await?.value("SELECT @@server_uuid", QUERY_TIMEOUT).await?);
        }
        Ok(position)
    }

    /// Checks that the source's primary has all of the replica's transactions.
    async fn verify(&mut self, record: &DatabaseRecord, source: &Source) -> Result<Defect, SqlError> {
        let (own, dialect) = (self.replicated_position().await?, Dialect::of(record.engine));
        let primary = self.unless_superseded(record, &source.record, source.primary.position(dialect)).await??;
        let stream = &mut self.running()?.stream;
        stream.verified_at = primary.includes(dialect, &own).then(Instant::now);
        let ahead_since = stream.ahead_since.unwrap_or_else(Instant::now);
        stream.ahead_since = stream.verified_at.is_none().then_some(ahead_since);
        Ok(stream.ahead_since.filter(|since| since.elapsed() > AHEAD_TIMEOUT).map(|_| DIVERGED))
    }

    async fn restart_stream(
        &mut self,
        tools: &Tools,
        record: &DatabaseRecord,
        source: &Source,
    ) -> Result<Defect, SqlError> {
        let (upstream, dialect) = (self.upstream(source), tools.dialect());
        if record.source.is_none() {
            match self.drain(tools).await {
                Ok(()) => relay_logs::clear_required(&self.folder)?,
                // The primary sends the transactions again. Until they are applied, this server can't be promoted.
                Err(SqlError::ReplayIncomplete(_)) if record.group.standby.as_ref() != Some(&self.host.region.me) => {
                    if self.running()?.waits_for_prepared_transaction().await? {
                        return Ok(Some(BLOCKED));
                    }
                }
                Err(error) => return Err(error),
            }
        }
        home::remove(&self.files.join(SAVED))?;
        self.running()?.reset_stream().await?;
        let defect = self.verify(record, source).await?;
        if self.running()?.stream.verified_at.is_none() {
            return Ok(defect);
        }
        if *upstream != source.primary && !self.standby_has_caught_up(record, source, upstream).await? {
            return Ok(None);
        }
        if self.state.generation != source.record.group.generation {
            relay_logs::clear_required(&self.folder)?;
            self.save_state(State { generation: source.record.group.generation, ..self.state.clone() })?;
        }
        home::write(&tools.programs, &self.files, upstream.ca_file(), upstream.ca_pem.as_bytes())?;
        if !upstream.is_for_standby {
            home::remove(&self.files.join(IS_STANDBY))?;
        } else if !self.files.join(IS_STANDBY).exists() {
            home::write(&tools.programs, &self.files, IS_STANDBY, b"")?;
            std::fs::File::open(self.files.join(home::RUN))?.sync_all()?;
        }
        tracing::info!(database = self.id, source = %upstream.address, engine = %dialect.engine(), "starting replication");
        self.running()?.start_stream(upstream).await.map(|()| None)
    }

    /// Whether the source's standby has all that this read replica has. If that takes too long, the standby is avoided.
    async fn standby_has_caught_up(
        &mut self,
        record: &DatabaseRecord,
        source: &Source,
        standby: &Upstream,
    ) -> Result<bool, SqlError> {
        let (own, dialect) = (self.replicated_position().await?, Dialect::of(record.engine));
        let position = self.unless_superseded(record, &source.record, standby.position(dialect)).await?;
        let waiting_since = &mut self.running()?.stream.waiting_since;
        if position.as_ref().is_ok_and(|position| position.includes(dialect, &own)) {
            *waiting_since = None;
            return Ok(true);
        }
        if position.is_err() || waiting_since.get_or_insert_with(Instant::now).elapsed() > STANDBY_TIMEOUT {
            *waiting_since = None;
            self.avoid_standby();
        }
        Ok(false)
    }

    fn report_replica(&self, defect: Defect) {
        let Some(running) = &self.engine.running else { return };
        let (stream, status) = (&running.stream, &running.stream.status);
        let problem = match (defect, &status.applier_error) {
            _ if self.full_since.is_some() => Some("the disk is full".to_owned()),
            (Some(defect), _) => Some(format!("it {defect}, and is being copied again")),
            (None, Some(number)) => Some(format!("it fails to apply a transaction with error {number}")),
            _ if stream.upstream.is_some() && status.was_stopped_by_user() && running.record.source.is_some() => {
                Some("a user has stopped its replication".to_owned())
            }
            _ => None,
        };
        // No commit may wait for a replica that can't apply it.
        let timeline = (stream.is_streaming() && problem.is_none()).then_some(TIMELINE);
        // MySQL lists only what it has received since the stream's start.
        let mut received = running.position.clone();
        received.extend(&status.received);
        self.report(|report| {
            (report.role, report.generation, report.is_running) =
                (contract::Role::Replica, self.state.generation, true);
            (report.timeline, report.flushed, report.problem) = (timeline, received.count(running.dialect), problem);
        });
    }

    /// Unlike PostgreSQL, these engines measure the lag at the replica.
    pub(super) fn publish_lag(&self) {
        let lag = self.engine.running.as_ref().and_then(|running| running.stream.status.lag);
        if let Some(lag) = lag.filter(|_| self.host.lags.is_due(&self.id)) {
            let micros = u64::try_from(lag.as_micros()).unwrap_or(u64::MAX);
            self.host
                .lags
                .record(&self.id, vec![ReplicaLag { id: self.id.clone(), host: self.host.region.me.clone(), micros }]);
        }
    }
}
