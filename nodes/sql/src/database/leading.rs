//! A primary: made new or from a backup, promoted, and given a standby.

use super::{CHECKPOINT, Database, EVERY, FAILURES_MAX, QUERY, STARTS, State, TOOL, replica_name};
use crate::files::Primary;
use crate::keeping::Keeper;
use crate::restore::{self, Failure};
use crate::server::clean;
use crate::session::{SUPERUSER, position};
use breakwater_failover::Group;
use breakwater_sql_contract::{DatabaseRecord, Report, Restore, Role};
use breakwater_supervisor::Programs;
use breakwater_types::NodeName;
use std::fs;
use std::time::Duration;
use tokio::time::Instant;

/// What the first standby of a new database may need.
const FIRST_STANDBY: Duration = Duration::from_secs(60);
/// A primary with a standby that ended by itself leaves the standby this long to take over.
const GRACE: Duration = Duration::from_millis(2_500);
/// What a standby may need to have everything; longer, and writes that wait for it go on without it.
const PAIRING: Duration = Duration::from_secs(10);
const PROMOTION: Duration = Duration::from_secs(30);

impl Database {
    pub(super) async fn lead(
        &mut self,
        programs: &Programs,
        revision: u64,
        record: &DatabaseRecord,
    ) -> Result<(), String> {
        let Group { generation, is_promoting, .. } = record.group;
        if self.state.generation == 0 {
            if generation != 1 || !is_promoting {
                return Err("this host is to lead, and has no copy".to_owned());
            }
            self.require_room()?;
            match &record.restore {
                None => self.create(programs).await?,
                Some(restore) => return self.restore(programs, revision, record, restore).await,
            }
        }
        if !self.state.leads {
            if self.state.is_apart || !is_promoting {
                return Err("this host is to lead, and its copy isn't whole".to_owned());
            }
            self.promote(programs, record).await?;
        }
        if record.group.standby.is_some() && self.ended.is_some_and(|ended| ended.elapsed() < GRACE) {
            return Ok(());
        }
        let standby = record.group.standby.as_ref().map(|node| replica_name(generation, node));
        let is_new = self.server.is_none();
        self.run(programs, self.wanted(record, standby, None)).await?;
        let timeline = match self.timeline().await {
            Ok(timeline) => timeline,
            // It goes through its log, which may take long.
            Err(why) if why.starts_with(STARTS) => {
                self.report(|report| report.problem = None);
                return Ok(());
            }
            // It may be busy, or start its processes anew after one has crashed. On a full disk that fails, and meanwhile its standby,
            // which doesn't hear it, would be given up.
            Err(why) if self.failures + 1 < FAILURES_MAX && (self.full.is_none() || record.group.standby.is_none()) => {
                self.failures += 1;
                return Err(format!("the server doesn't answer: {why}"));
            }
            Err(why) => {
                // Its standby can do better.
                self.failures = 0;
                self.end().await;
                self.ended = Some(Instant::now());
                return Err(format!("the server doesn't answer, and is ended: {why}"));
            }
        };
        self.failures = 0;
        if record.restarted != record.restarts {
            return self.restart(programs, revision, record, is_new).await;
        }
        self.report_primary(generation, Some(timeline));
        if self.verifier != record.master.verifier {
            self.administer(record).await?;
            self.verifier.clone_from(&record.master.verifier);
        }
        if self.keeping.is_none() {
            let (host, files, programs) = (self.host.clone(), self.files.clone(), programs.clone());
            self.keeping = Some(Keeper { host, id: self.id.clone(), files, programs, port: record.port() }.start());
        }
        let others: Vec<NodeName> = record.nodes.iter().filter(|node| **node != self.host.region.me).cloned().collect();
        // A new database is there when its standby is, if that doesn't take too long.
        let waits = generation == 1 && !others.is_empty() && self.born.elapsed() < FIRST_STANDBY;
        if is_promoting && !waits {
            self.write(revision, &DatabaseRecord { group: record.group.finish_promotion(), ..record.clone() }).await?;
            tracing::info!(database = self.id, generation, "this host leads a database");
            return Ok(());
        }
        match record.group.standby {
            None if !others.is_empty() => self.pair(programs, (revision, record), &others, timeline).await,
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

    async fn timeline(&mut self) -> Result<u32, String> {
        let timeline = self.value("SELECT timeline_id FROM pg_control_checkpoint()", QUERY).await?;
        timeline.parse().map_err(|_| "a timeline isn't a number".to_owned())
    }

    async fn restore(
        &mut self,
        programs: &Programs,
        revision: u64,
        record: &DatabaseRecord,
        restore: &Restore,
    ) -> Result<(), String> {
        if !self.backoff.is_due() {
            return Ok(());
        }
        self.report(|report| report.problem = None);
        let (files, log) = (&self.files, &self.log());
        let job = restore::Job { host: &self.host, programs, files, log, record, restore };
        let outcome = self.unless_superseded(record, record, job.run()).await;
        let failure = match outcome {
            Ok(Ok(())) => {
                tracing::info!(database = self.id, "a database was restored");
                return self.keep(State { leads: true, generation: 1, ..State::default() });
            }
            Ok(Err(failure)) => failure,
            Err(cancelled) => Failure::Now(cancelled),
        };
        // The files are of no use, and may be what fills the disk.
        clean(&self.files, record.port());
        let _ = fs::remove_dir_all(&self.files);
        self.backoff.attempted();
        match failure {
            Failure::Now(why) => Err(format!("it can't be restored yet: {why}")),
            Failure::Ever(why) => {
                tracing::error!(database = self.id, why, "a database can't be restored");
                self.write(revision, &DatabaseRecord { restore_failed: true, ..record.clone() }).await.map(drop)
            }
        }
    }

    /// A new, empty database.
    async fn create(&mut self, programs: &Programs) -> Result<(), String> {
        let failed = |e: std::io::Error| e.to_string();
        let _ = fs::remove_dir_all(&self.files);
        fs::create_dir_all(&self.files).map_err(failed)?;
        programs.own(&self.files).map_err(failed)?;
        let arguments = |here: &str| {
            let fixed = [
                "--auth-local=peer",
                "--auth-host=reject",
                "--encoding=UTF8",
                "--locale=C.UTF-8",
                "--data-checksums",
                "--no-instructions",
                "-U",
                SUPERUSER,
                "-D",
                here,
            ];
            fixed.map(str::to_owned).to_vec()
        };
        programs.run(&self.files, "initdb", arguments, TOOL).await?;
        self.keep(State { leads: true, generation: 1, ..State::default() })
    }

    async fn promote(&mut self, programs: &Programs, record: &DatabaseRecord) -> Result<(), String> {
        let generation = record.group.generation;
        if self.server.is_none() {
            // It follows nobody, and is to become a primary from where it is.
            let nobody = Primary {
                address: self.host.address,
                port: record.port(),
                name: "nobody".to_owned(),
                is_standby: true,
            };
            self.run(programs, self.replica_settings(record, nobody, self.state.bounds)).await?;
        }
        // The request stands when the wait ends. The server must keep its standby's settings until it has replayed everything.
        let promote = "SELECT CASE WHEN pg_is_in_recovery() THEN pg_promote(true, 5) ELSE true END";
        if self.value(promote, PROMOTION).await? != "t" {
            return Err("the server is still replaying its log before its promotion".to_owned());
        }
        self.keep(State { leads: true, generation, ..State::default() })?;
        // Until then `pg_rewind` takes others for replicas of this server that have nothing more than it.
        self.ask("CHECKPOINT", CHECKPOINT).await.map(|_| ())
    }

    /// Makes one of the others the standby: from then on writes wait for it.
    async fn pair(
        &mut self,
        programs: &Programs,
        (revision, record): (u64, &DatabaseRecord),
        others: &[NodeName],
        timeline: u32,
    ) -> Result<(), String> {
        let generation = record.group.generation;
        let follows = |report: &Report| {
            report.role == Role::Replica && report.generation == generation && report.timeline == Some(timeline)
        };
        for node in others {
            // What the primary's own views say of a replica isn't enough: one that has gone another way looks the same there.
            if !self.host.region.report_of(node, &self.id).await.is_ok_and(|report| follows(&report)) {
                continue;
            }
            let waits = self.wanted(record, Some(replica_name(generation, node)), None);
            self.run(programs, waits).await?;
            // New settings hold for all sessions only when the checkpointer has seen them.
            self.ask("CHECKPOINT", CHECKPOINT).await?;
            let now = self.value("SELECT pg_current_wal_flush_lsn()", QUERY).await?;
            let now = position(&now).ok_or("a position in the log can't be read")?;
            let limit = Instant::now() + PAIRING;
            loop {
                let report = self.host.region.report_of(node, &self.id).await;
                if report.is_ok_and(|report| follows(&report) && report.flushed >= now) {
                    break;
                }
                if Instant::now() > limit {
                    self.run(programs, self.wanted(record, None, None)).await?;
                    return Err(format!("{node} doesn't get everything in time"));
                }
                tokio::time::sleep(EVERY / 4).await;
            }
            let paired =
                DatabaseRecord { group: record.group.with_standby(node.clone()).finish_promotion(), ..record.clone() };
            if self.write(revision, &paired).await? {
                tracing::info!(database = self.id, standby = %node, "a database has a standby");
            }
            return Ok(());
        }
        Ok(())
    }
}
