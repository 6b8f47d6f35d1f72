//! Does what lifecycle rules say: once a day, and whenever a bucket's rules have changed.

use crate::lifecycle::{Due, Earlier, LIFECYCLE, Rules};
use crate::multipart::abort;
use crate::prelude::*;
use crate::record::{BUCKETS, Upload};
use crate::versions::{Condition, Plan};
use breakwater_build::boxed;
use breakwater_meta::records::from_stored;
use breakwater_meta::{Entry, RangeRequest};
use breakwater_resources::crash_guard;
use std::collections::HashMap;
use std::time::Duration;
use tokio::time::Instant;

const EVERY: Duration = Duration::from_secs(5);
const ATTEMPT: Duration = Duration::from_secs(10);
const PAGE: usize = 500;
const DAY_MS: i64 = 86_400_000;

/// A bucket whose pass has failed waits so long.
const PAUSE: Duration = Duration::from_secs(60);

/// How a bucket's last pass ended.
enum Passed {
    /// With these rules, on this day.
    Whole(String, i64),
    Failed(Instant),
}

/// By the bucket's id.
type Passes = HashMap<String, Passed>;
type Leads = Arc<dyn Fn() -> bool + Send + Sync>;

/// Runs on every control node; the one that leads acts.
#[boxed]
pub async fn expire(ctx: Arc<Context>, leads: Leads) {
    let mut passes = Passes::new();
    loop {
        tokio::time::sleep(EVERY).await;
        if !leads() {
            passes.clear();
        } else if let Err(e) = round(&ctx, &leads, &mut passes).await {
            tracing::warn!(error = %e, "buckets can't be read; it is tried again");
        }
    }
}

/// The next records of a range; none at its end.
async fn page(ctx: &Context, range: &mut RangeRequest) -> Result<Option<Vec<Entry>>, AwsError> {
    if range.start >= range.end {
        return Ok(None);
    }
    let page = ctx.meta.range(range.clone(), Instant::now() + ATTEMPT).await.map_err(|e| errors::of_store(&e))?;
    range.start = match page.entries.last() {
        Some(last) if page.more => [&last.key[..], &[0]].concat(),
        _ => range.end.clone(),
    };
    Ok(Some(page.entries))
}

async fn round(ctx: &Context, leads: &Leads, passes: &mut Passes) -> Result<(), AwsError> {
    let (mut buckets, mut range) = (Vec::new(), RangeRequest::prefix(BUCKETS.as_bytes(), PAGE));
    while let Some(entries) = page(ctx, &mut range).await? {
        for entry in entries {
            let bucket: Bucket = from_stored(&entry.value).map_err(AwsError::internal)?;
            if bucket.settings.contains_key(LIFECYCLE) {
                buckets.push(Bucket { revision: entry.mod_revision, ..bucket });
            }
        }
    }
    passes.retain(|id, _| buckets.iter().any(|bucket| bucket.id == *id));
    for bucket in buckets {
        let now_unix_ms = ctx.clock.unix_ms();
        let (rules, day) = (&bucket.settings[LIFECYCLE], now_unix_ms.div_euclid(DAY_MS));
        let is_done = match passes.get(&bucket.id) {
            Some(Passed::Whole(of, on)) => of == rules && *on == day,
            Some(Passed::Failed(at)) => at.elapsed() < PAUSE,
            None => false,
        };
        if is_done {
            continue;
        }
        let pass = async { Pass { ctx, leads, rules: Rules::of(&bucket), bucket: &bucket, now_unix_ms }.run().await };
        let key = crate::record::bucket_key(&bucket.name);
        let Some(passed) = crash_guard::run("task.lifecycle", &key, bucket.revision, pass).await else { continue };
        match passed {
            Ok(()) => drop(passes.insert(bucket.id.clone(), Passed::Whole(rules.clone(), day))),
            Err(Stop::Changed) => {}
            Err(Stop::Failed(e)) => {
                tracing::warn!(error = %e, bucket = bucket.name, "lifecycle rules could not be followed; it is tried again");
                passes.insert(bucket.id.clone(), Passed::Failed(Instant::now()));
            }
        }
    }
    Ok(())
}

/// Why a pass ends early.
enum Stop {
    /// The bucket's record is another one, or another node leads: nothing more is done by the old rules.
    Changed,
    Failed(AwsError),
}

impl From<AwsError> for Stop {
    fn from(e: AwsError) -> Self {
        Stop::Failed(e)
    }
}

struct Pass<'a> {
    ctx: &'a Context,
    leads: &'a Leads,
    rules: Rules,
    bucket: &'a Bucket,
    now_unix_ms: i64,
}

impl Pass<'_> {
    async fn run(&self) -> Result<(), Stop> {
        self.current().await?;
        if self.bucket.versioning != Versioning::Never {
            self.earlier().await?;
        }
        self.uploads().await
    }

    async fn page(&self, range: &mut RangeRequest) -> Result<Option<Vec<Entry>>, Stop> {
        if !(self.leads)() {
            return Err(Stop::Changed);
        }
        Ok(page(self.ctx, range).await?)
    }

    /// Holds only where the record and the bucket are as they were read. What somebody has changed is left to the next pass.
    async fn change(&self, entry: &Entry, Plan { mut compares, ops }: Plan) -> Result<(), Stop> {
        compares.extend(self.bucket.unchanged());
        compares.push(Compare::ModRevision(entry.key.to_vec(), entry.mod_revision));
        let call = self.ctx.own_call(&self.bucket.account);
        if !self.ctx.write(&call, compares, ops).await? {
            let now = self.ctx.find_bucket(&call, &self.bucket.name).await?;
            if now.is_none_or(|now| now.revision != self.bucket.revision) {
                return Err(Stop::Changed);
            }
        }
        Ok(())
    }

    /// What follows the prefix in a key.
    fn rest(entry: &Entry, prefix: &[u8]) -> String {
        String::from_utf8_lossy(&entry.key[prefix.len()..]).into_owned()
    }

    async fn current(&self) -> Result<(), Stop> {
        let prefix = self.bucket.objects();
        let mut range = RangeRequest::prefix(&prefix, PAGE);
        while let Some(entries) = self.page(&mut range).await? {
            for entry in entries {
                let object: Object = from_stored(&entry.value).map_err(AwsError::internal)?;
                let key = Self::rest(&entry, &prefix);
                if object.is_marker {
                    if self.rules.ends_marker(&key, &object, self.now_unix_ms) && self.is_alone(&key).await? {
                        self.remove(&entry, &object).await?;
                    }
                    continue;
                }
                match self.rules.current(&key, &object, self.now_unix_ms) {
                    Due::Nothing => {}
                    Due::End if self.bucket.versioning == Versioning::Never => self.remove(&entry, &object).await?,
                    Due::End => {
                        let call = self.ctx.own_call(&self.bucket.account);
                        let (any, mut marker) = (Condition::default(), Object::marker());
                        let plan = self.ctx.plan_write(&call, self.bucket, (&key, &any), &mut marker).await?;
                        self.change(&entry, plan).await?;
                    }
                    Due::Class(class) => self.reclass(&entry, object, class).await?,
                }
            }
        }
        Ok(())
    }

    async fn is_alone(&self, key: &str) -> Result<bool, Stop> {
        let earlier = self.page(&mut RangeRequest::prefix(&self.bucket.versions(key), 1)).await?;
        Ok(earlier.is_none_or(|entries| entries.is_empty()))
    }

    async fn remove(&self, entry: &Entry, object: &Object) -> Result<(), Stop> {
        let mut ops = vec![Op::Delete { key: entry.key.to_vec() }];
        ops.extend(self.ctx.forget(self.bucket, &object.pieces)?);
        self.change(entry, Plan { compares: vec![], ops }).await
    }

    async fn reclass(&self, entry: &Entry, mut object: Object, class: String) -> Result<(), Stop> {
        object.about.storage_class = class;
        self.change(entry, Plan { compares: vec![], ops: vec![put(entry.key.to_vec(), &object)?] }).await
    }

    /// The newest of each key come first.
    async fn earlier(&self) -> Result<(), Stop> {
        let prefix = self.bucket.all_versions();
        let (mut range, mut last) = (RangeRequest::prefix(&prefix, PAGE), None::<(String, i64, usize)>);
        while let Some(entries) = self.page(&mut range).await? {
            for entry in entries {
                let object: Object = from_stored(&entry.value).map_err(AwsError::internal)?;
                let rest = Self::rest(&entry, &prefix);
                let key = rest.split('\0').next().unwrap_or_default();
                let (since_unix_ms, newer) = match last.take().filter(|(of, ..)| of == key) {
                    Some((_, since, newer)) => (since, newer),
                    None => {
                        let call = self.ctx.own_call(&self.bucket.account);
                        let current = self.ctx.current(&call, self.bucket, key).await?;
                        (current.map_or(self.now_unix_ms, |found| found.record.written_unix_ms), 0)
                    }
                };
                last = Some((key.to_owned(), object.written_unix_ms, newer + 1));
                match self.rules.earlier(key, &Earlier { object: &object, since_unix_ms, newer }, self.now_unix_ms) {
                    Due::Nothing => {}
                    Due::End => self.remove(&entry, &object).await?,
                    Due::Class(class) if !object.is_marker => self.reclass(&entry, object, class).await?,
                    Due::Class(_) => {}
                }
            }
        }
        Ok(())
    }

    async fn uploads(&self) -> Result<(), Stop> {
        let prefix = self.bucket.uploads();
        let mut range = RangeRequest::prefix(&prefix, PAGE);
        while let Some(entries) = self.page(&mut range).await? {
            for entry in entries {
                let upload: Upload = from_stored(&entry.value).map_err(AwsError::internal)?;
                let rest = Self::rest(&entry, &prefix);
                let key = rest.split('\0').next().unwrap_or_default();
                if self.rules.ends_upload(key, upload.begun_unix_ms, self.now_unix_ms) {
                    let call = self.ctx.own_call(&self.bucket.account);
                    let found = Versioned { key: entry.key.to_vec(), revision: entry.mod_revision, record: upload };
                    abort(self.ctx, &call, self.bucket, &found).await?;
                }
            }
        }
        Ok(())
    }
}
