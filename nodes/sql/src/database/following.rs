//! A replica: the standby, or a read replica.

use super::{CHECKPOINT, Database, FAILURES_MAX, QUERY, State, replica_name};
use crate::files::Primary;
use crate::log::{branch_point, names, pending_timeline};
use crate::session::position;
use breakwater_engines::Programs;
use breakwater_sql::{DatabaseRecord, Question, Role};
use breakwater_types::NodeName;
use std::time::Duration;
use tokio::time::Instant;

/// A replica that hears nothing for so long, though its primary runs, may have written what that one hasn't.
const APART: Duration = Duration::from_secs(20);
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
        let leads = |source: &DatabaseRecord| !source.group.is_moving || source.group.generation == 1;
        let Some(source) = source.filter(|source| leads(source) && !source.is_deleted) else { return Ok(None) };
        let node = source.group.primary.clone();
        let Some(address) = self.host.region.peers.address(&node) else { return Ok(None) };
        let generation = source.group.generation;
        let own = if record.source.is_some() { format!("{}_", record.id) } else { String::new() };
        let name = format!("{own}{}", replica_name(generation, &self.host.region.me));
        let primary = Primary { address, port: source.port(), name };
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
        if self.state.generation == 0 || self.state.is_apart {
            let question = Question::Checkpoint { id: source.id.clone() };
            self.host.region.ask(&node, &question, CHECKPOINT).await?;
            if self.full.is_some() {
                return self.make_room(record).await;
            }
            self.copy(programs, record, &primary).await?;
            self.keep(State { generation, ..State::default() })?;
        }
        let needed = highest(self.state.bounds, highest(bounds(&record.settings), bounds(&source.settings)));
        if needed != self.state.bounds {
            self.keep(State { bounds: needed, ..self.state.clone() })?;
        }
        let mut wanted = self.wanted(record, None, Some(primary.clone()));
        wanted
            .settings
            .extend(BOUNDS.iter().zip(needed).map(|((name, _), bound)| ((*name).to_owned(), bound.to_string())));
        if self.server.is_some() && self.started != needed {
            self.stop().await;
        }
        let is_new = self.server.is_none();
        self.started = needed;
        if let Err(why) = self.run(programs, wanted).await {
            // Without room it says nothing of the files.
            self.failures += u32::from(self.full.is_none());
            if self.failures == FAILURES_MAX {
                tracing::warn!(database = self.id, "a replica's files are of no use: it is copied anew");
                self.failures = 0;
                self.keep(State { is_apart: true, ..self.state.clone() })?;
            }
            return Err(why);
        }
        self.failures = 0;
        if self.state.generation != generation {
            self.keep(State { generation, ..self.state.clone() })?;
            self.former = self.received.0;
        }
        self.listen().await?;
        if let Some(silent) = self.silent.filter(|silent| silent.elapsed() > APART / 4 && self.full.is_none()) {
            let report = self.host.region.report_of(&node, &source.id).await;
            let timeline = report.as_ref().ok().and_then(|report| report.receives);
            if !report.is_ok_and(|report| report.runs) || self.former.is_some() && timeline.is_none() {
                // It hears nothing because there is nobody.
                self.silent = Some(Instant::now());
            } else if self.former.is_some() && timeline == self.former {
                // The same primary leads again, and writes on.
                self.former = None;
            } else if silent.elapsed() > APART {
                tracing::warn!(database = self.id, "a replica can't follow its primary: it is copied anew");
                return self.discard().await;
            }
        }
        if record.source.is_none() {
            return Ok(());
        }
        if self.full.is_none() && self.has_diverged(&node, &source.id).await? {
            tracing::warn!(database = self.id, "a read replica has diverged from its source: it is copied anew");
            if !self.has_room_for_copy().await? {
                return self.discard().await;
            }
            // If the source is lost meanwhile, the replica still has its data, and can be promoted.
            self.fetch(programs, &primary).await?;
            self.discard().await?;
            self.install()?;
            return self.keep(State { generation, bounds: needed, ..State::default() });
        }
        if record.restarted != record.restarts {
            return self.restart(programs, revision, record, is_new).await;
        }
        if record.group.is_moving && self.silent.is_none() {
            self.write(revision, &DatabaseRecord { group: record.group.settled(), ..record.clone() }).await?;
            tracing::info!(database = self.id, "a read replica has begun to follow its source");
        }
        Ok(())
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
        Ok(report.is_ok_and(|report| report.runs && report.receives == Some(timeline)))
    }

    /// Ends the server, and marks its files as to be replaced with a copy.
    async fn discard(&mut self) -> Result<(), String> {
        self.end().await;
        (self.silent, self.former) = (None, None);
        self.keep(State { is_apart: true, ..self.state.clone() })
    }

    /// Notes what a replica receives.
    async fn listen(&mut self) -> Result<(), String> {
        if self.server.is_none() {
            return Ok(());
        }
        let rows = self
            .ask("SELECT status, received_tli, coalesce(flushed_lsn, '0/0') FROM pg_stat_wal_receiver", QUERY)
            .await?;
        let receives = rows.first().filter(|row| row[0].as_deref() == Some("streaming"));
        let timeline: Option<u32> = receives.and_then(|row| row[1].as_ref()?.parse().ok());
        let flushed = receives.and_then(|row| position(row[2].as_ref()?)).unwrap_or_default();
        let generation = self.state.generation;
        let gets_more = timeline.is_some() && (timeline != self.former || flushed > self.received.1);
        self.silent = if gets_more { None } else { self.silent.or(Some(Instant::now())) };
        if timeline.is_some() {
            self.received = (timeline, flushed.max(self.received.1));
        }
        // Soon it won't: no write may wait for it.
        let timeline = timeline.filter(|_| self.full.is_none());
        self.report(|report| {
            (report.role, report.generation, report.runs) = (Role::Replica, generation, true);
            (report.receives, report.flushed, report.problem) = (timeline, flushed, None);
        });
        Ok(())
    }
}
