//! Finds the backups, restores and archives that have work to do, and runs a worker for each. A worker does one file at
//! a time. Each file is recorded in the same transaction that stores it, so a new leader continues after it and a deposed
//! leader can't add files.

use super::loader::mark_deleting;
use super::record::{BACKUPS, Backup, RESTORES, Restore, Source, State, table_of};
use super::{back_up, restore};
use crate::recovery::archiver;
use crate::recovery::record::{ARCHIVES, Archive};
use crate::recovery::schedule::Schedule;
use breakwater_blobs::Blobs;
use breakwater_dynamodb::node::Context;
use breakwater_dynamodb::tables;
use breakwater_meta::{Entry, Mirror};
use breakwater_resources::{Pass, Task, TaskError};
use breakwater_types::Scope;
use futures::FutureExt;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

const SCAN_INTERVAL_MIN: Duration = Duration::from_millis(100);
/// Limits the memory that files take: this many steps run at a time, whatever the number of tables.
static STEPS: Semaphore = Semaphore::const_new(8);

/// Returns the account and region of a key, if it is of this kind.
fn scope_of(key: &[u8], kind: &str) -> Option<Scope> {
    let mut parts = std::str::from_utf8(key).ok()?.strip_prefix("aws/")?.splitn(3, '/');
    let (account, region) = (parts.next()?, parts.next()?);
    if !parts.next()?.starts_with(kind) {
        return None;
    }
    Some(Scope::new(account.parse().ok()?, region.parse().ok()?))
}

pub struct BackupTask {
    pub context: Arc<Context>,
    pub blobs: Arc<Blobs>,
}

type Schedules = HashMap<Vec<u8>, Arc<Mutex<Schedule>>>;

enum Job {
    Backup,
    Restore,
    /// Deletes the hidden copy with this id, whose holder is gone.
    DeleteCopy(uuid::Uuid),
    Archive(Arc<Mutex<Schedule>>),
}

impl Task for BackupTask {
    const NAME: &'static str = "dynamodb.backups";
    const INTERVAL: Duration = Duration::from_secs(1);
    type State = Schedules;

    fn wakes_on(&self) -> Option<&Mirror> {
        Some(&self.context.tables)
    }

    async fn run_once(&self, pass: &Pass, schedules: &mut Schedules) -> Result<(), TaskError> {
        schedules.retain(|key, _| self.context.tables.get(key).is_some());
        for entry in self.context.tables.scan_prefix(tables::ALL) {
            if let Some((scope, job)) = self.job_for(pass, &entry, schedules) {
                self.spawn(pass, &entry, scope, job);
            }
        }
        // Any service's write changes the mirror and starts a pass, so this limits the rate of scans.
        tokio::time::sleep(SCAN_INTERVAL_MIN).await;
        Ok(())
    }
}

impl BackupTask {
    /// Decides from the mirror alone, so an idle region causes no requests.
    fn job_for(&self, pass: &Pass, entry: &Entry, schedules: &mut Schedules) -> Option<(Scope, Job)> {
        let ctx = &self.context;
        if let Some(scope) = scope_of(&entry.key, BACKUPS) {
            let backup = pass.decode::<Backup>(entry)?.record;
            let has_work = backup.state != State::Available || backup.is_expired(ctx.settings.clock.unix_ms());
            return has_work.then_some((scope, Job::Backup));
        }
        if let Some(scope) = scope_of(&entry.key, RESTORES) {
            let restore = pass.decode::<Restore>(entry)?.record;
            if restore.holder.is_some_and(|holder| ctx.tables.get(&holder).is_none()) {
                return Some((scope, Job::DeleteCopy(restore.table)));
            }
            return (!restore.is_filled && restore.source != Source::Import).then_some((scope, Job::Restore));
        }
        let scope = scope_of(&entry.key, ARCHIVES)?;
        let archive = pass.decode::<Archive>(entry)?.record;
        let schedule = schedules.entry(entry.key.to_vec()).or_default();
        let is_due = archiver::is_due(ctx, &scope, &archive, &schedule.lock());
        is_due.then(|| (scope, Job::Archive(schedule.clone())))
    }

    fn spawn(&self, pass: &Pass, entry: &Entry, scope: Scope, job: Job) {
        let (ctx, blobs, key) = (self.context.clone(), self.blobs.clone(), entry.key.clone());
        let leadership = pass.leadership().clone();
        let work = async move {
            while leadership.is_leader() {
                let _permit = STEPS.acquire().await.map_err(TaskError::other)?;
                let step = match &job {
                    Job::Backup => back_up::step(&ctx, &blobs, &scope, &key).boxed(),
                    Job::Restore => restore::step(&ctx, &blobs, &scope, &key).boxed(),
                    Job::DeleteCopy(id) => delete_copy(&ctx, &scope, &key, *id).boxed(),
                    Job::Archive(schedule) => archiver::step(&ctx, &blobs, &scope, &key, schedule).boxed(),
                };
                if !step.await.map_err(TaskError::Other)? {
                    break;
                }
            }
            Ok(())
        };
        pass.spawn_worker("task.table_backup", (&entry.key, entry.mod_revision), work);
    }
}

async fn delete_copy(ctx: &Context, scope: &Scope, restore_key: &[u8], id: uuid::Uuid) -> Result<bool, String> {
    mark_deleting(ctx, scope, &table_of(restore_key), id).await.map(|is_done| !is_done)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_backup_and_restore_keys_have_a_scope() {
        let scope = Scope::new("111122223333".parse().unwrap(), "us-east-1".parse().unwrap());
        let key = super::super::record::backup_key(&scope, "1-a");
        assert_eq!(scope_of(&key, BACKUPS), Some(scope.clone()));
        assert_eq!(
            (scope_of(&key, RESTORES), scope_of(&breakwater_dynamodb::tables::key(&scope, "t"), BACKUPS)),
            (None, None)
        );
    }
}
