//! What the host of a primary does so that its database can be restored: it hands the log's files to control nodes, and makes
//! backups ([`crate::backup`]). Apart from the supervisor ([`crate::database`]), which must not wait for either.

use crate::log::{SEGMENT_BYTES, Segment, complete_segments, first_missing, names, settled};
use crate::node::Host;
use crate::pieces::read_piece;
use crate::session::{Session, position};
use breakwater_meta::records::{from_stored, to_stored};
use breakwater_meta::{Op, Txn};
use breakwater_sql_contract::{ArchiveRecord, BackupRecord, archive_key, log_pieces};
use breakwater_supervisor::Programs;
use breakwater_types::formats::RECOVERY;
use std::collections::{BTreeSet, VecDeque};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::Instant;

const EVERY: Duration = Duration::from_secs(2);
const QUERY: Duration = Duration::from_secs(10);
const WRITE: Duration = Duration::from_secs(5);
/// What is written is kept elsewhere after so long at most, as at RDS.
const LAG_MS_MAX: i64 = 300_000;
/// Until somebody has been told for the first time.
const FIRST_LAG_MS_MAX: i64 = 10_000;
/// How often it is told up to when a database can be restored.
const TOLD_EVERY_MS: i64 = 30_000;
/// Marks of when what was written: a day's.
const MARKS_MAX: usize = 50_000;
/// Keeps the log's files until they are handed over.
const SLOT: &str = "archive";

/// Two tasks, which end with their owner: no backup may hold up the log.
pub struct Keeping([JoinHandle<()>; 2]);

impl Drop for Keeping {
    fn drop(&mut self) {
        self.0.iter().for_each(JoinHandle::abort);
    }
}

pub struct Keeper {
    pub host: Arc<Host>,
    pub id: String,
    pub files: PathBuf,
    pub programs: Programs,
    pub port: u16,
}

/// When the log had which position, and which transaction was to be the next one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Mark {
    position: u64,
    unix_ms: i64,
    /// None while one was under way.
    next: Option<u64>,
}

#[derive(Default)]
struct Log {
    session: Option<Session>,
    /// Files that are kept elsewhere.
    sent: Option<BTreeSet<String>>,
    marks: VecDeque<Mark>,
    /// All that was written up to here is kept elsewhere.
    until: Option<Mark>,
    /// The numbers of all archived segments.
    segments: BTreeSet<u64>,
    /// The latest restorable time, as the control store has it.
    published: Option<ArchiveRecord>,
}

impl Log {
    /// Notes a position, and that everything before `whole` is kept.
    fn mark(&mut self, now: Mark, whole: u64) {
        self.marks.push_back(now);
        while let Some(mark) = self.marks.front().filter(|mark| mark.position <= whole) {
            self.until = Some(*mark);
            self.marks.pop_front();
        }
        // Without another transaction there is nothing more to keep.
        if self.until.is_some_and(|until| until.next.is_some() && until.next == now.next) {
            self.until = Some(now);
            self.marks.clear();
        }
        self.marks.truncate(MARKS_MAX);
    }

    /// `hurries`: no time is known yet that the database can be restored to.
    fn is_late(&self, now: Mark, hurries: bool) -> bool {
        let most = if hurries { FIRST_LAG_MS_MAX } else { LAG_MS_MAX };
        self.marks.front().is_some_and(|oldest| now.unix_ms - oldest.unix_ms >= most)
    }
}

pub fn number<T: std::str::FromStr>(value: Option<&Option<String>>) -> Result<T, String> {
    value.and_then(Option::as_ref).and_then(|text| text.parse().ok()).ok_or_else(|| "not a number".to_owned())
}

impl Keeper {
    pub fn start(self) -> Keeping {
        let keeper = Arc::new(self);
        Keeping([tokio::spawn(keeper.clone().keep_log()), tokio::spawn(keeper.make_backups())])
    }

    async fn keep_log(self: Arc<Self>) {
        let (mut log, mut told) = (Log::default(), String::new());
        loop {
            match self.round(&mut log).await {
                Ok(()) => told.clear(),
                Err(why) => {
                    // What is kept, and from where on the server keeps the log, is looked at anew.
                    (log.session, log.sent) = (None, None);
                    if why != told {
                        tracing::warn!(database = self.id, why, "a database's log isn't kept yet");
                        told = why;
                    }
                }
            }
            tokio::select! {
                () = self.host.archive_wanted.notified() => {}
                () = tokio::time::sleep(EVERY) => {}
            }
        }
    }

    async fn ask(&self, log: &mut Log, sql: &str) -> Result<Vec<Vec<Option<String>>>, String> {
        if log.session.as_ref().is_none_or(Session::is_closed) {
            log.session = Some(Session::open(&self.files, self.port, "postgres").await?);
        }
        match &log.session {
            Some(session) => session.ask(sql, QUERY).await,
            None => Err("no session".to_owned()),
        }
    }

    async fn round(&self, log: &mut Log) -> Result<(), String> {
        let Some((_, record)) = self.host.region.databases.get(&self.id)? else { return Ok(()) };
        if record.group.is_promoting {
            return Ok(());
        }
        if record.is_archived {
            return self.archive(log).await;
        }
        // The server would keep its log for ever.
        let drop =
            format!("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = '{SLOT}'");
        self.ask(log, &drop).await?;
        log.sent = None;
        Ok(())
    }

    async fn archive(&self, log: &mut Log) -> Result<(), String> {
        let prefix = log_pieces(&self.id);
        // One that fell too far behind keeps nothing any more.
        let lost = format!(
            "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots
             WHERE slot_name = '{SLOT}' AND restart_lsn IS NULL"
        );
        if !self.ask(log, &lost).await?.is_empty() || log.sent.is_none() {
            let slot = format!(
                "SELECT pg_create_physical_replication_slot('{SLOT}', true)
                 WHERE NOT EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = '{SLOT}')"
            );
            self.ask(log, &slot).await?;
            let names = self.host.region.piece_names(&prefix).await?;
            log.segments = complete_segments(&names);
            // The last piece of each comes last.
            let whole = names.iter().filter_map(|name| crate::log::file_of(name));
            let whole = whole.filter(|(file, number)| *number > 0 || file.ends_with(".history"));
            log.sent = Some(whole.map(|(file, _)| file.to_owned()).collect());
            let entry = self.host.region.meta.get(&archive_key(&self.id), Instant::now() + WRITE).await;
            log.published = entry.map_err(|e| e.to_string())?.map(|entry| from_stored(&entry.value)).transpose()?;
        }
        // Transactions first: one that begins meanwhile counts as later.
        let now = "WITH at AS MATERIALIZED (SELECT pg_current_snapshot() AS seen)
                   SELECT pg_current_wal_flush_lsn(), (extract(epoch FROM clock_timestamp()) * 1000)::bigint,
                   CASE WHEN pg_snapshot_xmin(seen) = pg_snapshot_xmax(seen) THEN pg_snapshot_xmax(seen) END FROM at";
        let rows = self.ask(log, now).await?;
        let row = rows.first().ok_or("the server answers nothing")?;
        let written = row.first().and_then(|text| position(text.as_ref()?)).ok_or("not a position")?;
        let now = Mark { position: written, unix_ms: number(row.get(1))?, next: number(row.get(2)).ok() };
        let folder = self.files.join("pg_wal");
        let files = names(&folder)?;
        let sent = log.sent.get_or_insert_default();
        sent.retain(|file| files.contains(file));
        let due: Vec<String> = settled(&files, written).into_iter().filter(|file| !sent.contains(file)).collect();
        for file in &due {
            let mut from = tokio::fs::File::open(folder.join(file)).await.map_err(|e| format!("{file}: {e}"))?;
            for number in 0.. {
                let piece = read_piece(&mut from).await.map_err(|e| format!("{file}: {e}"))?;
                if piece.is_empty() {
                    break;
                }
                // Once the slot is invalid, the server may rename the open file and write a later segment into it.
                if !folder.join(file).exists() {
                    return Err(format!("{file} was removed while it was archived"));
                }
                self.host.region.put_piece(format!("{prefix}{file}.{number}"), piece).await?;
            }
            log.sent.get_or_insert_default().insert(file.clone());
            log.segments.extend(Segment::parse(file).map(|segment| segment.number));
        }
        let whole = written - written % SEGMENT_BYTES;
        if !due.is_empty() {
            let to = format!("{:X}/{:X}", whole >> 32, whole & 0xFFFF_FFFF);
            let advance = format!(
                "SELECT pg_replication_slot_advance(slot_name, '{to}') FROM pg_replication_slots
                 WHERE slot_name = '{SLOT}' AND restart_lsn < '{to}'"
            );
            self.ask(log, &advance).await?;
        }
        let restorable_from = self.check_continuity(log, whole).await?;
        self.host.archived.lock().insert(self.id.clone(), whole);
        log.mark(now, whole);
        let published = log.published.as_ref().map(|published| published.until_unix_ms);
        let is_restorable = restorable_from.is_some() && published >= restorable_from;
        if log.is_late(now, restorable_from.is_some() && !is_restorable) {
            self.ask(log, "SELECT pg_switch_wal()").await?;
        }
        let Some(from) = restorable_from else { return Ok(()) };
        let due = published.filter(|_| is_restorable).map_or(from, |published| published + TOLD_EVERY_MS);
        let Some(until) = log.until.filter(|until| until.unix_ms >= due) else { return Ok(()) };
        let record = ArchiveRecord { until_unix_ms: until.unix_ms, position: until.position.min(whole) };
        let txn = Txn { success: vec![Op::put(archive_key(&self.id), to_stored(&record)?)], ..Txn::default() };
        self.host.region.meta.txn(txn, Instant::now() + WRITE).await.map_err(|e| e.to_string())?;
        log.published = Some(record);
        Ok(())
    }

    /// Marks the backups after which the archive, complete up to the position `end`, has a gap; a control node then requests a
    /// new one. Returns the earliest time from which the database can be rolled forward to `end`.
    async fn check_continuity(&self, log: &Log, end: u64) -> Result<Option<i64>, String> {
        let mut restorable_from = Vec::new();
        for (revision, backup) in self.host.region.backups_of(&self.id) {
            let Some(base) = backup.completed().filter(|_| backup.is_current_base()) else { continue };
            let Some(first) = Segment::parse(&base.wal_start) else { continue };
            let gap = first_missing(&log.segments, first.number) * SEGMENT_BYTES;
            if gap >= end {
                restorable_from.push(base.completed_unix_ms);
            } else if self.host.region.formats.active() >= RECOVERY {
                tracing::error!(database = self.id, backup = backup.id, "WAL was removed before it was archived");
                let is_valid = |at: &ArchiveRecord| at.position <= gap && at.until_unix_ms >= base.completed_unix_ms;
                let backup_only = ArchiveRecord { until_unix_ms: base.completed_unix_ms, position: 0 };
                let wal_end = Some(log.published.clone().filter(is_valid).unwrap_or(backup_only));
                self.write_backup(revision, &BackupRecord { wal_end, ..backup }).await?;
            }
        }
        Ok(restorable_from.into_iter().min())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mark(position: u64, unix_ms: i64, next: u64) -> Mark {
        Mark { position, unix_ms, next: Some(next) }
    }

    #[test]
    fn a_database_can_be_restored_up_to_when_all_before_was_kept() {
        let mut log = Log::default();
        log.mark(mark(10, 1, 5), 0);
        log.mark(mark(20, 2, 6), 0);
        log.mark(mark(40, 3, 7), 0);
        assert_eq!(log.until, None);
        log.mark(mark(50, 4, 8), 32);
        assert_eq!(log.until, Some(mark(20, 2, 6)));
        let late = |unix_ms, hurries| log.is_late(mark(60, unix_ms, 9), hurries);
        assert!(!late(LAG_MS_MAX, false) && late(LAG_MS_MAX + 3, false));
        assert!(!late(FIRST_LAG_MS_MAX, true) && late(FIRST_LAG_MS_MAX + 3, true));
    }

    #[test]
    fn nothing_has_to_be_kept_of_a_database_that_rests() {
        let mut log = Log::default();
        log.mark(mark(32, 1, 5), 32);
        // A checkpoint has written something.
        log.mark(mark(33, LAG_MS_MAX * 2, 5), 32);
        assert_eq!(log.until, Some(mark(33, LAG_MS_MAX * 2, 5)));
        log.mark(mark(40, LAG_MS_MAX * 2 + 1, 6), 32);
        assert!(log.marks.len() == 1 && !log.is_late(mark(40, LAG_MS_MAX * 2 + 9, 6), false));
        // One that had begun may end at any time.
        let mut log = Log::default();
        let open = |unix_ms| Mark { next: None, ..mark(32, unix_ms, 0) };
        log.mark(open(1), 32);
        log.mark(Mark { position: 40, ..open(2) }, 32);
        assert_eq!((log.until, log.marks.len()), (Some(open(1)), 1));
    }
}
