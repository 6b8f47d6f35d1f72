//! Automated backups, as the control node that leads looks after them: a new one in each backup window, none for longer than its
//! instance keeps them, and nothing kept of what is deleted.

use crate::context::Context;
use crate::keeper::event_ops;
use crate::kept;
use crate::record::InstanceRecord;
use crate::snapshots::{SnapshotRecord, automated_name, snapshot, writes};
use breakwater_blobs::BlobError;
use breakwater_build::boxed;
use breakwater_meta::records::{from_stored, to_stored};
use breakwater_meta::{Compare, Entry, MetaError, Mirror, Op, RangeRequest, Txn, prefix_end};
use breakwater_resources::Scan;
use breakwater_resources::window_began;
use breakwater_sql_contract::{
    BACKUPS, BackupRecord, BackupState, CompleteBackup, DatabaseRecord, PREFIX, archive_key, backup_pieces, log_pieces,
};
use breakwater_types::{Scope, rfc3339};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const EVERY: Duration = Duration::from_secs(60);
/// How often the mirrors are checked for a database that needs a new base backup at once.
const GAP_INTERVAL: Duration = Duration::from_secs(2);
const MINUTE_MS: i64 = 60_000;
/// Looks at all names of what is kept of logs are rare: there are many.
const TRIMS_EVERY: u64 = 60;
const ATTEMPT: Duration = Duration::from_secs(10);
const PAGE: usize = 500;
const DAY_MS: i64 = 86_400_000;

/// Which backups, by when each had ended, are needed no more: those that are followed by one that is old enough.
fn expired(mut ended: Vec<i64>, days: u32, now_unix_ms: i64) -> BTreeSet<i64> {
    ended.sort_unstable();
    let oldest = now_unix_ms - i64::from(days) * DAY_MS;
    let old = ended.iter().filter(|ended| **ended <= oldest).count();
    ended.into_iter().take(old.saturating_sub(1)).collect()
}

/// Runs on every control node; the one that leads acts.
#[boxed]
pub async fn keep_backups(ctx: Arc<Context>, leads: Arc<dyn Fn() -> bool + Send + Sync>) {
    let backups = Mirror::start(ctx.meta.clone(), BACKUPS.to_vec());
    for round in 0_u64.. {
        let next = Instant::now() + EVERY;
        while Instant::now() < next {
            tokio::time::sleep(GAP_INTERVAL).await;
            if leads()
                && has_open_gap(&ctx, &backups)
                && let Err(error) = async { ctx.schedule(&ctx.seen().await?).await }.await
            {
                tracing::warn!(%error, "failed to schedule a base backup, will retry");
            }
        }
        if leads()
            && let Err(why) = ctx.look_after_backups(round % TRIMS_EVERY == 0).await
        {
            tracing::warn!(why, "backups of databases could not be looked after; it is tried again");
        }
    }
}

fn takes_backups(database: &DatabaseRecord) -> bool {
    let is_ending = database.is_deleted || database.final_backup.is_some();
    database.is_archived && !is_ending && !database.is_stopped && !database.group.is_promoting
}

/// Whether the archived log of some database has a gap after all of its backups.
fn has_open_gap(ctx: &Context, backups: &Mirror) -> bool {
    let entries = backups.scan_prefix(BACKUPS);
    let all: Vec<BackupRecord> = entries.iter().filter_map(|entry| from_stored(&entry.value).ok()).collect();
    let covered: BTreeSet<_> = all.iter().filter(|one| one.is_current_base()).map(|one| &one.database).collect();
    let mut cut_off = all.iter().filter(|one| one.wal_end.is_some() && !covered.contains(&one.database));
    cut_off.any(|backup| {
        let entry = ctx.hosts.databases.get(&breakwater_sql_contract::key(&backup.database));
        entry.and_then(|entry| from_stored(&entry.value).ok()).is_some_and(|database| takes_backups(&database))
    })
}

struct Snapshot {
    entry: Entry,
    record: SnapshotRecord,
}

/// Everything there is, once.
struct Seen {
    snapshots: Vec<(Scope, Snapshot)>,
    instances: Vec<(Scope, Entry, InstanceRecord)>,
    backups: BTreeMap<String, (Entry, BackupRecord)>,
    databases: BTreeMap<String, DatabaseRecord>,
}

impl Context {
    async fn entries(&self, prefix: &[u8]) -> Result<Vec<Entry>, MetaError> {
        let (mut start, end, mut all) = (prefix.to_vec(), prefix_end(prefix), Vec::new());
        loop {
            let range = RangeRequest { start: start.clone(), end: end.clone(), limit: PAGE };
            let page = self.meta.range(range, Instant::now() + ATTEMPT).await?;
            let last = page.entries.last().map(|last| [&last.key[..], &[0]].concat());
            all.extend(page.entries);
            match last {
                Some(next) if page.more => start = next,
                _ => return Ok(all),
            }
        }
    }

    async fn seen(&self) -> Result<Seen, MetaError> {
        let read = MetaError::Invalid;
        let (mut snapshots, mut instances) = (Vec::new(), Vec::new());
        // Before instances: each that is found here has its instance there, if that isn't gone.
        let mut scan = Scan::new(&self.meta, "rds/snapshot/");
        while let Some((scope, entries)) = scan.next().await? {
            for entry in entries {
                let record = from_stored(&entry.value).map_err(read)?;
                snapshots.push((scope.clone(), Snapshot { entry, record }));
            }
        }
        let mut scan = Scan::new(&self.meta, "rds/db/");
        while let Some((scope, entries)) = scan.next().await? {
            for entry in entries {
                let record = from_stored(&entry.value).map_err(read)?;
                instances.push((scope.clone(), entry, record));
            }
        }
        let (mut backups, mut databases) = (BTreeMap::new(), BTreeMap::new());
        for entry in self.entries(BACKUPS).await? {
            let record: BackupRecord = from_stored(&entry.value).map_err(read)?;
            backups.insert(record.id.clone(), (entry, record));
        }
        for entry in self.entries(PREFIX).await? {
            let record: DatabaseRecord = from_stored(&entry.value).map_err(read)?;
            databases.insert(record.id.clone(), record);
        }
        Ok(Seen { snapshots, instances, backups, databases })
    }

    async fn apply(&self, compares: Vec<Compare>, success: Vec<Op>) -> Result<bool, MetaError> {
        let txn = Txn { compares, success, failure: vec![] };
        Ok(self.meta.txn(txn, Instant::now() + ATTEMPT).await?.succeeded)
    }

    async fn remove(&self, entry: &Entry) -> Result<bool, MetaError> {
        let key = entry.key.to_vec();
        self.apply(vec![Compare::ModRevision(key.clone(), entry.mod_revision)], vec![Op::Delete { key }]).await
    }

    /// What databases that are being restored still read: backups by their ids, and logs by their databases.
    async fn being_restored(&self) -> Result<BTreeSet<String>, MetaError> {
        let mut needed = BTreeSet::new();
        for entry in self.entries(PREFIX).await? {
            let record: DatabaseRecord = from_stored(&entry.value).map_err(MetaError::Invalid)?;
            let is_new = record.group.is_promoting && record.group.generation == 1 && !record.restore_failed;
            if let Some(restore) = record.restore.filter(|_| is_new && !record.is_deleted) {
                needed.insert(restore.backup);
                needed.extend(restore.log.map(|log| log.database));
            }
        }
        for entry in self.entries(BACKUPS).await? {
            let record: BackupRecord = from_stored(&entry.value).map_err(MetaError::Invalid)?;
            if let Some(from) = record.as_of.filter(|_| record.state == BackupState::Requested) {
                needed.extend([from.backup, record.database]);
            }
        }
        Ok(needed)
    }

    /// One look at all backups. `trims`: also at all that is kept of logs.
    #[boxed]
    pub async fn look_after_backups(&self, trims: bool) -> Result<(), String> {
        let seen = self.seen().await.map_err(|e| e.to_string())?;
        self.schedule(&seen).await.map_err(|e| e.to_string())?;
        // In this order: what is removed is seen to be gone at the next look.
        self.forget(&seen).await.map_err(|e| e.to_string())?;
        self.sweep(&seen, trims).await.map_err(|e| e.to_string())
    }

    async fn schedule(&self, seen: &Seen) -> Result<(), MetaError> {
        let now = self.clock.unix_ms();
        for (scope, entry, instance) in &seen.instances {
            let Some(database) = seen.databases.get(&instance.id) else { continue };
            if instance.is_deleted || !takes_backups(database) {
                continue;
            }
            let automated = || seen.snapshots.iter().filter(|(_, one)| one.record.is_automated);
            let its = automated().map(|(_, one)| &one.record).filter(|one| one.database_id == instance.id);
            let its: Vec<_> = its.filter_map(|one| Some((one, &seen.backups.get(&one.backup)?.1))).collect();
            let usable = its.iter().filter(|(_, backup)| backup.is_current_base());
            let newest = usable.map(|(one, _)| one.created_unix_ms).max();
            if newest.is_some_and(|newest| newest >= window_began(&instance.backup_window, now)) {
                continue;
            }
            // Names have a resolution of one minute, and an earlier snapshot must not be overwritten.
            let is_free = |name: &String| !automated().any(|(at, one)| at == scope && one.record.name == *name);
            let mut names = (0..60).map(|minutes| automated_name(&instance.name, now + minutes * MINUTE_MS));
            let Some(name) = names.find(is_free) else { continue };
            let (snapshot, backup) = snapshot(scope, name, now, instance, database);
            let mut ops = writes(scope, &snapshot, &backup).map_err(|e| MetaError::Invalid(e.to_string()))?;
            let last = its.iter().max_by_key(|(one, _)| one.created_unix_ms).filter(|_| newest.is_none());
            if let Some(message) = last.and_then(|(_, backup)| replacement_message(backup)) {
                ops.extend(event_ops(self, scope, &instance.name, ("backup", message)).await?);
            }
            self.apply(vec![Compare::ModRevision(entry.key.to_vec(), entry.mod_revision)], ops).await?;
        }
        Ok(())
    }

    async fn forget(&self, seen: &Seen) -> Result<(), MetaError> {
        let (now, needed) = (self.clock.unix_ms(), self.being_restored().await?);
        let ended = |one: &Snapshot| Some(seen.backups.get(&one.record.backup)?.1.completed()?.completed_unix_ms);
        let mut gone = BTreeSet::new();
        for (_, snapshot) in seen.snapshots.iter().filter(|(_, one)| one.record.is_automated) {
            let id = &snapshot.record.database_id;
            let instance = seen.instances.iter().find(|(_, _, instance)| instance.id == *id);
            let days = instance.map_or(0, |(_, _, instance)| instance.backup_days);
            let its = seen.snapshots.iter().filter(|(_, one)| one.record.is_automated && one.record.database_id == *id);
            let expired = expired(its.filter_map(|(_, one)| ended(one)).collect(), days, now);
            let backup = seen.backups.get(&snapshot.record.backup);
            // `schedule` has replaced it.
            let is_failed = backup.is_some_and(|(_, backup)| matches!(backup.state, BackupState::Failed(_)));
            let is_old = days == 0 || is_failed || ended(snapshot).is_some_and(|ended| expired.contains(&ended));
            if is_old && !needed.contains(&snapshot.record.backup) {
                self.remove(&snapshot.entry).await?;
                gone.insert(snapshot.entry.key.to_vec());
            }
        }
        let kept = seen.snapshots.iter().filter(|(_, one)| !gone.contains(&one.entry.key.to_vec()));
        let kept: BTreeSet<&str> = kept.map(|(_, one)| one.record.backup.as_str()).collect();
        for (entry, backup) in seen.backups.values() {
            if needed.contains(&backup.id) {
                continue;
            }
            if !kept.contains(backup.id.as_str()) && !self.is_owned(backup).await? {
                self.remove(entry).await?;
            } else if backup.state == BackupState::Requested
                && !self.has(&breakwater_sql_contract::key(&backup.database)).await?
            {
                // Nobody will make it.
                let failed =
                    BackupRecord { state: BackupState::Failed("its database is gone".to_owned()), ..backup.clone() };
                let key = entry.key.to_vec();
                let value = to_stored(&failed).map_err(MetaError::Invalid)?;
                self.apply(vec![Compare::ModRevision(key.clone(), entry.mod_revision)], vec![Op::put(key, value)])
                    .await?;
            }
        }
        Ok(())
    }

    /// As it is now: a snapshot may have been made since the look. One of the same name may have another backup.
    async fn is_owned(&self, backup: &BackupRecord) -> Result<bool, MetaError> {
        for key in &backup.owners {
            if let Some(entry) = self.meta.get(key, Instant::now() + ATTEMPT).await? {
                let snapshot: SnapshotRecord = from_stored(&entry.value).map_err(MetaError::Invalid)?;
                if snapshot.backup == backup.id {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// Removes the pieces that nothing needs.
    async fn sweep(&self, seen: &Seen, trims: bool) -> Result<(), BlobError> {
        let needed = self.being_restored().await.map_err(not_known)?;
        for id in kept::groups(&self.blobs, "backups/").await? {
            // Its record was there before its first piece.
            let is_gone = !seen.backups.contains_key(&id) && !needed.contains(&id);
            if is_gone && !self.has(&breakwater_sql_contract::backup_key(&id)).await.map_err(not_known)? {
                let count = kept::remove(&self.blobs, &backup_pieces(&id), |_| true).await?;
                tracing::info!(backup = id, count, "a deleted backup is removed");
            }
        }
        for id in kept::groups(&self.blobs, "log/").await? {
            let prefix = log_pieces(&id);
            if needed.contains(&id) {
                continue;
            }
            // As it is now.
            let database =
                self.meta.get(&breakwater_sql_contract::key(&id), Instant::now() + ATTEMPT).await.map_err(not_known)?;
            let database = database.map(|entry| from_stored::<DatabaseRecord>(&entry.value)).transpose();
            if !database.map_err(BlobError::NotApplied)?.is_some_and(|database| database.is_archived) {
                // First: without pieces it isn't looked at again.
                self.apply(vec![], vec![Op::Delete { key: archive_key(&id) }]).await.map_err(not_known)?;
                kept::remove(&self.blobs, &prefix, |_| true).await?;
                continue;
            }
            if !trims {
                continue;
            }
            // Restores begin with automated backups.
            let its = seen.snapshots.iter().filter(|(_, one)| one.record.is_automated && one.record.database_id == id);
            let whole = its.filter_map(|(_, one)| seen.backups.get(&one.record.backup)?.1.completed());
            if let Some(first) = whole.map(first_segment).min() {
                kept::remove(&self.blobs, &prefix, |name| segment(name).is_some_and(|segment| segment < first)).await?;
            }
        }
        Ok(())
    }

    async fn has(&self, key: &[u8]) -> Result<bool, MetaError> {
        Ok(self.meta.get(key, Instant::now() + ATTEMPT).await?.is_some())
    }
}

/// Why an automated backup is followed by another one outside the backup window.
fn replacement_message(backup: &BackupRecord) -> Option<String> {
    if let BackupState::Failed(error) = &backup.state {
        return Some(format!("The automated backup failed, and is retried: {error}"));
    }
    let until = rfc3339(backup.wal_end.as_ref()?.until_unix_ms.div_euclid(1_000));
    Some(format!(
        "Part of the transaction log was removed before it was archived. A new backup has started; times between {until} and \
         its end can't be restored."
    ))
}

fn not_known(e: MetaError) -> BlobError {
    BlobError::NotApplied(e.to_string())
}

/// The number of a log's file, whatever its timeline: `TTTTTTTTNNNNNNNNNNNNNNNN`.
fn segment(name: &str) -> Option<&str> {
    name.get(8..24).filter(|number| number.bytes().all(|b| b.is_ascii_hexdigit()))
}

fn first_segment(whole: &CompleteBackup) -> &str {
    segment(&whole.wal_start).unwrap_or_default()
}

/// Whether a database that waits for its last backup can go: None while it is being made.
pub fn is_kept(backup: Option<&BackupRecord>) -> Option<bool> {
    match backup.map(|backup| &backup.state) {
        Some(BackupState::Requested) => None,
        Some(BackupState::Complete(_)) => Some(true),
        Some(BackupState::Failed(_)) | None => Some(false),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_before_the_last_old_enough_backup_is_needed_no_more() {
        let days = |all: &[i64]| all.iter().map(|day| day * DAY_MS).collect::<Vec<_>>();
        let now = 10 * DAY_MS;
        assert_eq!(expired(days(&[9, 5, 7, 8]), 2, now), days(&[5, 7]).into_iter().collect());
        assert_eq!(expired(days(&[9]), 0, now), BTreeSet::new());
        assert_eq!(expired(vec![], 7, now), BTreeSet::new());
        assert_eq!(segment("0000000200000000000000FF.1"), Some("00000000000000FF"));
        assert_eq!(segment("00000002.history.0"), None);
    }
}
