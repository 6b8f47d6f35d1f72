//! A replica: the standby, or a read replica.

use super::{Database, FAILURES_MAX, QUERY, STARTS, State, replica_name};
use crate::backoff::Backoff;
use crate::diagnosis::is_wal_removed;
use crate::files::{Primary, Wanted};
use crate::log::{SEGMENT_BYTES, branch_point, names, pending_timeline};
use crate::session::position;
use breakwater_sql_contract::{DatabaseRecord, INCOMPATIBLE_PARAMETERS, Role};
use breakwater_supervisor::Programs;
use breakwater_types::NodeName;
use std::time::Duration;
use tokio::time::Instant;

/// A replica that hears nothing for so long, though its primary runs, may have written what that one hasn't.
const APART: Duration = Duration::from_secs(20);
/// A WAL receiver counts as streaming from its start, also one that the source is about to refuse. That one doesn't live so long.
const STEADY: Duration = Duration::from_secs(3);
/// A replica that neither takes queries nor replays for so long is reported as down.
const STALL_REPORT: Duration = Duration::from_secs(10);
/// After so long it is restarted, or copied again if it never became consistent.
const STALL_TIMEOUT: Duration = Duration::from_secs(120);
const WAL_REMOVED: &str = "needs WAL that its source has removed";
/// A replica with less of them than its primary has stops following it. With PostgreSQL's defaults.
pub(super) const BOUNDS: [(&str, u32); 3] =
    [("max_connections", 100), ("max_worker_processes", 8), ("max_locks_per_transaction", 64)];

/// What settings make of them.
fn bounds(settings: &[(String, String)]) -> [u32; BOUNDS.len()] {
    BOUNDS.map(|(name, default)| {
        let set = settings.iter().find(|(known, _)| known == name);
        set.and_then(|(_, value)| value.parse().ok()).unwrap_or(default)
    })
}

fn highest(one: [u32; BOUNDS.len()], other: [u32; BOUNDS.len()]) -> [u32; BOUNDS.len()] {
    std::array::from_fn(|n| one[n].max(other[n]))
}

impl Database {
    /// Whom this host's copy replicates: the primary of its own database, or that of the one that it is a replica of.
    fn primary(&self, record: &DatabaseRecord) -> Result<Option<(NodeName, DatabaseRecord, Primary)>, String> {
        let source = match &record.source {
            Some(id) => self.host.region.databases.get(id)?.map(|(_, source)| source),
            None => Some(record.clone()),
        };
        // The first primary of all is followed before it takes writes.
        let leads = |source: &DatabaseRecord| !source.group.is_promoting || source.group.generation == 1;
        let Some(source) = source.filter(|source| leads(source) && !source.is_deleted) else { return Ok(None) };
        let node = source.group.primary.clone();
        let Some(address) = self.host.region.peers.address(&node) else { return Ok(None) };
        let generation = source.group.generation;
        let own = if record.source.is_some() { format!("{}_", record.id) } else { String::new() };
        let name = format!("{own}{}", replica_name(generation, &self.host.region.me));
        let primary = Primary { address, port: source.port(), name, is_standby: record.source.is_none() };
        Ok(Some((node, source, primary)))
    }

    pub(super) async fn follow(
        &mut self,
        programs: &Programs,
        revision: u64,
        record: &DatabaseRecord,
    ) -> Result<(), String> {
        let Some((node, source, primary)) = self.primary(record)? else { return self.listen().await };
        let generation = source.group.generation;
        let needs_copy = self.state.generation == 0 || self.state.is_apart;
        if needs_copy && !self.seed(programs, record, (&source, &primary)).await? {
            return Ok(());
        }
        let needed = highest(self.state.bounds, highest(bounds(&record.settings), bounds(&source.settings)));
        let wanted = self.replica_settings(record, primary.clone(), needed);
        if self.server.is_some() && self.started != needed {
            self.stop().await;
        }
        let is_new = self.server.is_none();
        self.started = needed;
        if let Err(error) = self.run(programs, wanted).await {
            return self.repair(record, &source, error).await;
        }
        self.failures = 0;
        // Only now: stored limits never fall, and one that the server can't start with must remain correctable.
        if needed != self.state.bounds {
            self.keep(State { bounds: needed, ..self.state.clone() })?;
        }
        if self.state.generation != generation {
            self.keep(State { generation, ..self.state.clone() })?;
            self.former = self.received.0;
        }
        if let Err(error) = self.listen().await {
            return self.repair(record, &source, error).await;
        }
        if let Some(silent) = self.silent.filter(|silent| silent.elapsed() > APART / 4 && self.full.is_none()) {
            let report = self.host.region.report_of(&node, &source.id).await;
            let timeline = report.as_ref().ok().and_then(|report| report.timeline);
            if !report.is_ok_and(|report| report.is_running) || self.former.is_some() && timeline.is_none() {
                // It hears nothing because there is nobody.
                self.silent = Some(Instant::now());
            } else if self.former.is_some() && timeline == self.former {
                // The same primary leads again, and writes on.
                self.former = None;
            } else if is_wal_removed(&self.run_log.tail()) {
                self.reseed(programs, record, (&source, &primary), WAL_REMOVED).await?;
            } else if silent.elapsed() > APART {
                self.reseed(programs, record, (&source, &primary), "can't follow its source").await?;
            }
            if self.server.is_none() {
                return Ok(());
            }
        }
        if record.source.is_none() {
            return Ok(());
        }
        if self.full.is_none() && self.has_diverged(&node, &source.id).await? {
            return self.reseed(programs, record, (&source, &primary), "has diverged from its source").await;
        }
        if record.restarted != record.restarts {
            return self.restart(programs, revision, record, is_new).await;
        }
        if record.group.is_promoting && self.silent.is_none() {
            self.write(revision, &DatabaseRecord { group: record.group.finish_promotion(), ..record.clone() }).await?;
            tracing::info!(database = self.id, "a read replica has begun to follow its source");
        }
        Ok(())
    }

    /// The settings of a server in recovery, which needs limits at least as high as its primaries had.
    pub(super) fn replica_settings(
        &self,
        record: &DatabaseRecord,
        primary: Primary,
        at_least: [u32; BOUNDS.len()],
    ) -> Wanted {
        let mut wanted = self.wanted(record, None, Some(primary));
        let limits = BOUNDS.iter().zip(highest(at_least, bounds(&record.settings)));
        wanted.settings.extend(limits.map(|((name, _), bound)| ((*name).to_owned(), bound.to_string())));
        wanted
    }

    /// Decides what to do about a replica that doesn't start or takes no queries.
    async fn repair(&mut self, record: &DatabaseRecord, source: &DatabaseRecord, error: String) -> Result<(), String> {
        // Neither says anything about the files.
        if self.full.is_some() || error.starts_with(INCOMPATIBLE_PARAMETERS) {
            self.wal_hold = None;
            self.report(|report| report.timeline = None);
            return Err(error);
        }
        let reason = match &self.server {
            None => {
                self.failures += 1;
                (self.failures >= FAILURES_MAX).then_some("doesn't start")
            }
            Some(server) => {
                let segment = server.recovery_title();
                let since = self
                    .stall
                    .take()
                    .filter(|(before, _)| *before == segment)
                    .map_or_else(Instant::now, |(_, since)| since);
                self.stall = Some((segment, since));
                if since.elapsed() > STALL_REPORT {
                    // No commit may wait for it.
                    self.report(|report| (report.is_running, report.timeline) = (false, None));
                }
                let is_stalled = since.elapsed() > STALL_TIMEOUT;
                if is_stalled && !error.starts_with(STARTS) {
                    self.end().await;
                    return Err(format!("the server doesn't respond, and is restarted: {error}"));
                }
                let lacks_wal = error.starts_with(STARTS) && is_wal_removed(&self.run_log.tail());
                lacks_wal.then_some(WAL_REMOVED).or(is_stalled.then_some("doesn't become consistent"))
            }
        };
        let Some(reason) = reason else { return Err(error) };
        // Its files are kept while there is nothing to copy.
        match self.host.region.report_of(&source.group.primary, &source.id).await {
            Ok(report) if report.is_running => self.discard(record, reason).await,
            _ => Err(error),
        }
    }

    /// Whether it has replayed more of a former primary's log than its source has. PostgreSQL then keeps answering from that
    /// state, and never changes to the source's timeline.
    async fn has_diverged(&mut self, node: &NodeName, source: &str) -> Result<bool, String> {
        let folder = self.files.join("pg_wal");
        let Some((own, timeline)) = pending_timeline(&names(&folder)?) else { return Ok(false) };
        let replayed = position(&self.value("SELECT pg_last_wal_replay_lsn()", QUERY).await?);
        let is_past = branch_point(&folder, timeline, own)?.is_some_and(|branch| replayed > Some(branch));
        // The position is one on the former timeline only if the new one is still pending after it was read.
        if !is_past || pending_timeline(&names(&folder)?) != Some((own, timeline)) {
            return Ok(false);
        }
        // Its files are kept while there is nothing to copy.
        let report = self.host.region.report_of(node, source).await;
        Ok(report.is_ok_and(|report| report.is_running && report.timeline == Some(timeline)))
    }

    /// Notes what a replica receives.
    async fn listen(&mut self) -> Result<(), String> {
        if self.server.is_none() {
            return Ok(());
        }
        let query =
            "SELECT status, received_tli, coalesce(flushed_lsn, '0/0'), pid, pg_last_wal_replay_lsn(), latest_end_lsn
                     FROM (SELECT) AS server LEFT JOIN pg_stat_wal_receiver ON true";
        let rows = self.ask(query, QUERY).await?;
        self.stall = None;
        let receives = rows.first().filter(|row| row[0].as_deref() == Some("streaming"));
        let timeline: Option<u32> = receives.and_then(|row| row[1].as_ref()?.parse().ok());
        let flushed = receives.and_then(|row| position(row[2].as_ref()?)).unwrap_or_default();
        let generation = self.state.generation;
        let pid = receives.and_then(|row| row[3].clone());
        let same = self.receiver.take().filter(|(before, _)| Some(before) == pid.as_ref());
        self.receiver = same.or_else(|| Some((pid?, Instant::now())));
        let is_steady = self.receiver.as_ref().is_some_and(|(_, since)| since.elapsed() > STEADY);
        let gets_more = timeline.is_some() && (flushed > self.received.1 || is_steady && timeline != self.former);
        let replayed = rows.first().and_then(|row| position(row[4].as_ref()?));
        // A replica connects only after it has replayed the log that it has.
        let is_replaying = std::mem::replace(&mut self.replayed, replayed) != replayed;
        let silent = self.silent.filter(|_| !is_replaying).unwrap_or_else(Instant::now);
        self.silent = (!gets_more).then_some(silent);
        if gets_more && is_steady {
            self.backoff = Backoff::default();
            let source_end = receives.and_then(|row| position(row[5].as_ref()?)).unwrap_or_default();
            if source_end < flushed + SEGMENT_BYTES {
                self.wal_hold = None;
            }
        }
        if timeline.is_some() {
            self.received = (timeline, flushed.max(self.received.1));
        }
        // No commit may wait for a replica whose disk is full, or which its source keeps refusing.
        let is_refused = !is_steady && is_wal_removed(&self.run_log.tail());
        let timeline = timeline.filter(|_| self.full.is_none() && !is_refused);
        self.report(|report| {
            (report.role, report.generation, report.is_running) = (Role::Replica, generation, true);
            (report.timeline, report.flushed) = (timeline, flushed);
            report.problem = self.full.map(|_| "the disk is full".to_owned());
        });
        Ok(())
    }
}
