//! Applies lifecycle rules to each bucket: once a day, and whenever its rules change.

use super::{STORE_TIMEOUT, next_page};
use breakwater_meta::{Entry, MetaError, RangeRequest};
use breakwater_resources::{Pass, Task, TaskError};
use breakwater_s3::lifecycle::{LIFECYCLE, LifecycleAction, NoncurrentVersion, Rules};
use breakwater_s3::multipart::abort;
use breakwater_s3::notifications::EventType;
use breakwater_s3::prelude::*;
use breakwater_s3::record::{BUCKETS, ReplicationStatus, Upload, bucket_key};
use breakwater_s3::versions::{Condition, Plan};
use serde::de::DeserializeOwned;
use std::collections::HashMap;
use std::time::Duration;
use tokio::time::Instant;

const PAGE_MAX: usize = 500;
const DAY_MS: i64 = 86_400_000;
/// The delay before a bucket whose scan failed is scanned again.
const RETRY_DELAY: Duration = Duration::from_secs(60);
/// How many unreadable records of a bucket remain in the task's status between scans.
const UNREADABLE_MAX: usize = 10;

pub struct ApplyLifecycleRules(pub Arc<Context>);

/// The outcome of a bucket's last scan.
pub enum LastScan {
    Completed { rules: String, day: i64, unreadable_keys: Vec<Vec<u8>> },
    Failed(Instant),
}

impl Task for ApplyLifecycleRules {
    const NAME: &'static str = "s3.lifecycle";
    const INTERVAL: Duration = Duration::from_secs(5);
    const RECORDS: &'static [&'static [u8]] = &[BUCKETS.as_bytes()];
    /// A daily pass can delete millions of objects, and starts from the first bucket again if it is dropped.
    const TIMEOUT: Duration = Duration::from_secs(24 * 3_600);
    /// By bucket id.
    type State = HashMap<String, LastScan>;

    async fn run_once(&self, pass: &Pass, scans: &mut Self::State) -> Result<(), TaskError> {
        let ctx = &*self.0;
        let (mut buckets, mut range) = (Vec::new(), RangeRequest::prefix(BUCKETS.as_bytes(), PAGE_MAX));
        while let Some(entries) = next_page(&ctx.meta, &mut range).await? {
            let decoded = entries.iter().filter_map(|entry| pass.decode::<Bucket>(entry));
            let decoded = decoded.map(|stored| Bucket { revision: stored.revision, ..stored.record });
            buckets.extend(decoded.filter(|bucket| bucket.settings.contains_key(LIFECYCLE)));
        }
        scans.retain(|id, _| buckets.iter().any(|bucket| bucket.id == *id));
        for bucket in &buckets {
            let now_unix_ms = ctx.clock.unix_ms();
            let (current_rules, today) = (&bucket.settings[LIFECYCLE], now_unix_ms.div_euclid(DAY_MS));
            match scans.get(&bucket.id) {
                Some(LastScan::Completed { rules, day, unreadable_keys })
                    if rules == current_rules && *day == today =>
                {
                    report_again(ctx, pass, bucket, unreadable_keys).await?;
                    continue;
                }
                Some(LastScan::Failed(at)) if at.elapsed() < RETRY_DELAY => continue,
                _ => {}
            }
            let mut outcome = None;
            let work = async {
                let rules = Rules::of(bucket);
                let mut scan = BucketScan { ctx, pass, rules, bucket, now_unix_ms, unreadable_keys: Vec::new() };
                match scan.run().await {
                    Ok(()) => {
                        let (rules, unreadable_keys) = (current_rules.clone(), scan.unreadable_keys);
                        outcome = Some(LastScan::Completed { rules, day: today, unreadable_keys });
                    }
                    Err(Interruption::Outdated) => {}
                    Err(Interruption::Failed(e)) => {
                        outcome = Some(LastScan::Failed(Instant::now()));
                        return Err(e);
                    }
                }
                Ok(())
            };
            pass.process("task.lifecycle", (&bucket_key(&bucket.name), bucket.revision), work).await;
            scans.extend(outcome.map(|outcome| (bucket.id.clone(), outcome)));
        }
        Ok(())
    }
}

/// Decodes the records that the last scan skipped. The status lists only what the latest pass failed to decode.
async fn report_again(ctx: &Context, pass: &Pass, bucket: &Bucket, keys: &[Vec<u8>]) -> Result<(), MetaError> {
    for key in keys {
        match ctx.meta.get(key, Instant::now() + STORE_TIMEOUT).await? {
            Some(entry) if key.starts_with(&bucket.uploads()) => drop(pass.decode::<Upload>(&entry)),
            Some(entry) => drop(pass.decode::<Object>(&entry)),
            None => {}
        }
    }
    Ok(())
}

/// The reason that a scan stopped early.
enum Interruption {
    /// The bucket's record has changed or another node leads, so the rules that were read may no longer apply.
    Outdated,
    Failed(TaskError),
}

impl<E: Into<TaskError>> From<E> for Interruption {
    fn from(e: E) -> Self {
        Interruption::Failed(e.into())
    }
}

/// Returns the object's key within the key of a record. Versions and uploads have a NUL and an id after it.
fn object_key(entry: &Entry, prefix: &[u8]) -> String {
    String::from_utf8_lossy(&entry.key[prefix.len()..]).split('\0').next().unwrap_or_default().to_owned()
}

fn lacks_replica(object: &Object) -> bool {
    matches!(object.replication, Some(ReplicationStatus::Pending | ReplicationStatus::Failed))
}

struct BucketScan<'a> {
    ctx: &'a Context,
    pass: &'a Pass,
    rules: Rules,
    bucket: &'a Bucket,
    now_unix_ms: i64,
    unreadable_keys: Vec<Vec<u8>>,
}

impl BucketScan<'_> {
    async fn run(&mut self) -> Result<(), Interruption> {
        self.current_versions().await?;
        if self.bucket.versioning != Versioning::Never {
            self.noncurrent_versions().await?;
        }
        self.uploads().await
    }

    async fn page(&self, range: &mut RangeRequest) -> Result<Option<Vec<Entry>>, Interruption> {
        if !self.pass.leadership().is_leader() {
            return Err(Interruption::Outdated);
        }
        Ok(next_page(&self.ctx.meta, range).await?)
    }

    fn decode<T: DeserializeOwned>(&mut self, entry: &Entry) -> Option<Versioned<T>> {
        let decoded = self.pass.decode(entry);
        if decoded.is_none() && self.unreadable_keys.len() < UNREADABLE_MAX {
            self.unreadable_keys.push(entry.key.to_vec());
        }
        decoded
    }

    /// Writes unless the record or the bucket has changed. A changed record is left to the next scan.
    async fn commit(&self, stored: &Versioned<Object>, Plan { mut compares, ops }: Plan) -> Result<(), Interruption> {
        compares.extend(self.bucket.unchanged());
        compares.push(stored.unchanged());
        let call = self.ctx.internal_call(&self.bucket.account);
        if !self.ctx.write(&call, compares, ops).await? {
            let bucket = self.ctx.find_bucket(&call, &self.bucket.name).await?;
            if bucket.is_none_or(|bucket| bucket.revision != self.bucket.revision) {
                return Err(Interruption::Outdated);
            }
        }
        Ok(())
    }

    /// A locked version is left to a later scan. So is one that is locked concurrently, because its record changes,
    /// and one whose replication is pending or has failed.
    async fn delete(&self, key: &str, stored: &Versioned<Object>) -> Result<(), Interruption> {
        if stored.record.lock.check_deletion(self.now_unix_ms, false).is_err() || lacks_replica(&stored.record) {
            return Ok(());
        }
        let mut ops = vec![stored.delete()];
        ops.extend(self.ctx.release_pieces(self.bucket, &stored.record.pieces)?);
        ops.extend(self.notify(key, &stored.record, EventType::ExpirationDelete)?);
        self.commit(stored, Plan { compares: vec![], ops }).await
    }

    async fn transition(&self, key: &str, mut stored: Versioned<Object>, class: String) -> Result<(), Interruption> {
        if lacks_replica(&stored.record) {
            return Ok(());
        }
        stored.record.attributes.storage_class = class;
        let mut ops = vec![stored.put()?];
        ops.extend(self.notify(key, &stored.record, EventType::Transition)?);
        self.commit(&stored, Plan { compares: vec![], ops }).await
    }

    fn notify(&self, key: &str, object: &Object, event: EventType) -> Result<Vec<Op>, AwsError> {
        self.ctx.notifier.notify(&self.ctx.internal_call(&self.bucket.account), self.bucket, (key, object), event)
    }

    async fn current_versions(&mut self) -> Result<(), Interruption> {
        let prefix = self.bucket.objects();
        let mut range = RangeRequest::prefix(&prefix, PAGE_MAX);
        while let Some(entries) = self.page(&mut range).await? {
            for entry in entries {
                let Some(stored) = self.decode::<Object>(&entry) else { continue };
                let (key, object) = (object_key(&entry, &prefix), &stored.record);
                if object.is_marker {
                    if self.rules.expires_marker(&key, object, self.now_unix_ms) && self.is_only_version(&key).await? {
                        self.delete(&key, &stored).await?;
                    }
                    continue;
                }
                match self.rules.current(&key, object, self.now_unix_ms) {
                    LifecycleAction::None => {}
                    LifecycleAction::Expire if self.bucket.versioning == Versioning::Never => {
                        self.delete(&key, &stored).await?
                    }
                    LifecycleAction::Expire => {
                        let call = self.ctx.internal_call(&self.bucket.account);
                        let any = Condition { is_expiration: true, ..Condition::default() };
                        let mut marker = Object::marker();
                        let mut plan = self.ctx.plan_write(&call, self.bucket, (&key, &any), &mut marker).await?;
                        plan.ops.extend(self.notify(&key, &marker, EventType::ExpirationDeleteMarkerCreated)?);
                        self.commit(&stored, plan).await?;
                    }
                    LifecycleAction::Transition(class) => self.transition(&key, stored, class).await?,
                }
            }
        }
        Ok(())
    }

    async fn is_only_version(&self, key: &str) -> Result<bool, Interruption> {
        let noncurrent = self.page(&mut RangeRequest::prefix(&self.bucket.versions(key), 1)).await?;
        Ok(noncurrent.is_none_or(|entries| entries.is_empty()))
    }

    /// Returns when the current version of a key was written, or the present time if it is missing or unreadable.
    async fn current_since(&self, key: &str) -> Result<i64, Interruption> {
        let entry = self.ctx.meta.get(&self.bucket.object(key), Instant::now() + STORE_TIMEOUT).await?;
        let current = entry.and_then(|entry| self.pass.decode::<Object>(&entry));
        Ok(current.map_or(self.now_unix_ms, |current| current.record.written_unix_ms))
    }

    /// The versions of a key are sorted newest first. Skipping an unreadable one can only delay the expiry of older
    /// ones.
    async fn noncurrent_versions(&mut self) -> Result<(), Interruption> {
        let prefix = self.bucket.all_versions();
        let (mut range, mut previous) = (RangeRequest::prefix(&prefix, PAGE_MAX), None::<(String, i64, usize)>);
        while let Some(entries) = self.page(&mut range).await? {
            for entry in entries {
                let Some(stored) = self.decode::<Object>(&entry) else { continue };
                let (key, object) = (object_key(&entry, &prefix), &stored.record);
                let (since_unix_ms, newer) = match previous.take().filter(|(previous_key, ..)| *previous_key == key) {
                    Some((_, since, newer)) => (since, newer),
                    None => (self.current_since(&key).await?, 0),
                };
                previous = Some((key.clone(), object.written_unix_ms, newer + 1));
                match self.rules.noncurrent(&key, &NoncurrentVersion { object, since_unix_ms, newer }, self.now_unix_ms)
                {
                    LifecycleAction::Expire => self.delete(&key, &stored).await?,
                    LifecycleAction::Transition(class) if !object.is_marker => {
                        self.transition(&key, stored, class).await?
                    }
                    LifecycleAction::Transition(_) | LifecycleAction::None => {}
                }
            }
        }
        Ok(())
    }

    async fn uploads(&mut self) -> Result<(), Interruption> {
        let prefix = self.bucket.uploads();
        let mut range = RangeRequest::prefix(&prefix, PAGE_MAX);
        while let Some(entries) = self.page(&mut range).await? {
            for entry in entries {
                let Some(upload) = self.decode::<Upload>(&entry) else { continue };
                let key = object_key(&entry, &prefix);
                if self.rules.aborts_upload(&key, upload.record.initiated_unix_ms, self.now_unix_ms) {
                    abort(self.ctx, &self.ctx.internal_call(&self.bucket.account), self.bucket, &upload).await?;
                }
            }
        }
        Ok(())
    }
}
