//! What is under a key: its current version, and earlier ones where the bucket keeps them.
//!
//! Each change is one transaction. It fails if the key was changed meanwhile, and also deletes contents that are no longer
//! referenced.

use crate::errors::{conflict, no_bucket, no_key, no_version, of_blobs, precondition};
use crate::prelude::*;
use crate::record::{Left, NULL, Pending, Piece, Versioning, bucket_key, pending_key, random_id};
use breakwater_blobs::{Also, BlobError, deletion};
use breakwater_build::boxed;
use breakwater_meta::{Entry, RangeRequest};
use bytes::Bytes;

/// The time in which a request that has just read an object opens its blobs.
const OPEN_MS: i64 = 5_000;
const ATTEMPTS: usize = 20;

/// What has to be so for a write.
#[derive(Clone, Debug, Default)]
pub struct Condition {
    pub matches: Option<String>,
    pub is_new: bool,
}

impl Condition {
    pub fn of(members: &Map<String, Value>) -> Result<Self, AwsError> {
        let text = |name: &str| members.get(name).and_then(Value::as_str);
        if text("IfNoneMatch").is_some_and(|none| none != "*") {
            return Err(errors::absent("An If-None-Match other than * on a write"));
        }
        let matches = text("IfMatch").map(|etag| etag.trim_matches('"').to_owned());
        Ok(Condition { matches, is_new: text("IfNoneMatch").is_some() })
    }

    pub fn matching(etag: Option<&str>) -> Self {
        Condition { matches: etag.map(|etag| etag.trim_matches('"').to_owned()), is_new: false }
    }

    fn check(&self, key: &str, current: Option<&Object>) -> Result<(), AwsError> {
        let current = current.filter(|object| !object.is_marker);
        if self.is_new && current.is_some() {
            return Err(precondition("If-None-Match"));
        }
        match (&self.matches, current) {
            (Some(_), None) => Err(no_key(key)),
            (Some(etag), Some(current)) if *etag != current.etag && etag != "*" => Err(precondition("If-Match")),
            _ => Ok(()),
        }
    }
}

#[derive(Default)]
pub struct Plan {
    pub compares: Vec<Compare>,
    pub ops: Vec<Op>,
}

/// What a deletion did.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Deleted {
    /// Of the version that is gone, or of the marker that was made.
    pub version: Option<String>,
    pub is_marker: bool,
}

impl Bucket {
    /// It still takes objects, and keeps versions as before.
    pub fn unchanged(&self) -> [Compare; 2] {
        [Compare::Exists(self.open_key()), Compare::ModRevision(bucket_key(&self.name), self.revision)]
    }
}

impl Context {
    /// Removes blobs that no object names any more. Several are removed in the background, since they may not fit into one transaction.
    pub fn forget(&self, bucket: &Bucket, pieces: &[Piece]) -> Result<Vec<Op>, AwsError> {
        if let [] | [_] = pieces {
            return Ok(pieces.iter().map(|piece| deletion(&piece.blob(&bucket.account))).collect());
        }
        let left = Left::Blobs(pieces.to_vec());
        let pending = Pending { not_before_unix_ms: self.clock.unix_ms() + OPEN_MS, left };
        Ok(vec![put(pending_key(&bucket.account, &random_id()), &pending)?])
    }

    pub async fn current(
        &self,
        call: &Call,
        bucket: &Bucket,
        key: &str,
    ) -> Result<Option<Versioned<Object>>, AwsError> {
        self.store().find(call, bucket.object(key)).await
    }

    /// The version that a request means. An error where there is none, or only the marker that it is deleted.
    pub async fn version(
        &self,
        call: &Call,
        bucket: &Bucket,
        (key, version): (&str, Option<&str>),
    ) -> Result<Object, AwsError> {
        let Some(version) = version else {
            let current = self.current(call, bucket, key).await?.ok_or_else(|| no_key(key))?.record;
            return if current.is_marker { Err(errors::deleted(key, &current)) } else { Ok(current) };
        };
        let found = self.any_version(call, bucket, key, version).await?;
        let found = found.ok_or_else(|| no_version(key, version))?.record;
        if found.is_marker { Err(errors::is_marker(key, &found)) } else { Ok(found) }
    }

    /// The current version, or an earlier one. It may move from there to here between two looks.
    async fn any_version(
        &self,
        call: &Call,
        bucket: &Bucket,
        key: &str,
        version: &str,
    ) -> Result<Option<Versioned<Object>>, AwsError> {
        let mut before = None;
        for _ in 0..ATTEMPTS {
            let current = self.current(call, bucket, key).await?;
            let revision = current.as_ref().map_or(0, |found| found.revision);
            if let Some(current) = current.filter(|found| found.record.id() == version) {
                return Ok(Some(current));
            }
            if before == Some(revision) {
                return Ok(None);
            }
            if let Some(earlier) = self.earlier(call, bucket, key, version).await? {
                return Ok(Some(earlier));
            }
            before = Some(revision);
        }
        Err(conflict())
    }

    async fn earlier(
        &self,
        call: &Call,
        bucket: &Bucket,
        key: &str,
        version: &str,
    ) -> Result<Option<Versioned<Object>>, AwsError> {
        if version != NULL {
            let found = self.store().find::<Object>(call, bucket.version(key, version)).await?;
            return Ok(found.filter(|found| found.record.id() == version));
        }
        let all: Vec<(String, Object)> = self.store().all_with_names(call, &bucket.versions(key)).await?;
        let Some((order, _)) = all.into_iter().find(|(_, object)| object.is_null) else { return Ok(None) };
        self.store().find(call, bucket.version(key, &order)).await
    }

    async fn newest_earlier(
        &self,
        call: &Call,
        bucket: &Bucket,
        key: &str,
    ) -> Result<Option<Versioned<Object>>, AwsError> {
        let range = RangeRequest::prefix(&bucket.versions(key), 1);
        let page = self.meta.range(range, call.deadline).await.map_err(|e| errors::of_store(&e))?;
        let Some(Entry { key, value, mod_revision, .. }) = page.entries.into_iter().next() else { return Ok(None) };
        let record = breakwater_meta::records::from_stored(&value).map_err(AwsError::internal)?;
        Ok(Some(Versioned { key: key.to_vec(), revision: mod_revision, record }))
    }

    /// Makes an object, or a marker, the key's current version. Its time and its id are set here.
    pub async fn plan_write(
        &self,
        call: &Call,
        bucket: &Bucket,
        (key, condition): (&str, &Condition),
        new: &mut Object,
    ) -> Result<Plan, AwsError> {
        let current = self.current(call, bucket, key).await?;
        let former = current.as_ref().map(|found| &found.record);
        condition.check(key, former)?;
        // Newer than what it replaces, whatever the clock says.
        let earliest = former.map_or(0, |former| former.written_unix_ms + 1);
        new.write_at(self.clock.unix_ms().max(earliest));
        new.is_null = bucket.versioning != Versioning::Enabled;
        let place = bucket.object(key);
        let revision = current.as_ref().map_or(0, |found| found.revision);
        let mut plan = Plan::default();
        plan.compares.extend(bucket.unchanged());
        plan.compares.push(match revision {
            0 => Compare::Absent(place.clone()),
            revision => Compare::ModRevision(place.clone(), revision),
        });
        plan.ops.push(put(place, new)?);
        match former {
            Some(former) if new.is_null && former.is_null => plan.ops.extend(self.forget(bucket, &former.pieces)?),
            Some(former) => plan.ops.push(put(bucket.version(key, &former.order), former)?),
            None => {}
        }
        if bucket.versioning == Versioning::Suspended
            && former.is_some_and(|former| !former.is_null)
            && let Some(null) = self.earlier(call, bucket, key, NULL).await?
        {
            plan.compares.push(null.unchanged());
            plan.ops.push(null.delete());
            plan.ops.extend(self.forget(bucket, &null.record.pieces)?);
        }
        Ok(plan)
    }

    /// The same bucket as it is now, after a comparison failed.
    pub async fn again(&self, call: &Call, bucket: &Bucket, attempt: usize) -> Result<Bucket, AwsError> {
        let found = self.find_bucket(call, &bucket.name).await?.filter(|found| found.record.id == bucket.id);
        let found = found.ok_or_else(|| no_bucket(&bucket.name))?;
        if attempt == ATTEMPTS / 2 {
            // Its deletion was begun, and cut off. One that still goes on notices.
            let open = put(bucket.open_key(), &())?;
            let compares = vec![found.unchanged(), Compare::Absent(bucket.open_key())];
            self.write(call, compares, vec![open]).await?;
        }
        if attempt > 2 {
            tokio::time::sleep(std::time::Duration::from_millis(5 * attempt as u64)).await;
        }
        Ok(found.record)
    }

    /// Keeps an object whose contents are `content`, or the pieces that it has already.
    #[boxed]
    pub async fn write_object(
        &self,
        call: &Call,
        bucket: &Bucket,
        (key, condition): (&str, &Condition),
        mut new: Object,
        content: Bytes,
    ) -> Result<Object, AwsError> {
        let mut bucket = bucket.clone();
        if !content.is_empty() {
            new.pieces = vec![Piece { id: rand::random(), bytes: content.len() as u64 }];
        }
        for attempt in 0..ATTEMPTS {
            let plan = self.plan_write(call, &bucket, (key, condition), &mut new).await?;
            if self.carry_out(call, &bucket, plan, &new.pieces, &content).await? {
                return Ok(new);
            }
            bucket = self.again(call, &bucket, attempt).await?;
        }
        Err(conflict())
    }

    /// False where a comparison failed.
    #[boxed]
    pub async fn carry_out(
        &self,
        call: &Call,
        bucket: &Bucket,
        Plan { compares, ops }: Plan,
        pieces: &[Piece],
        content: &Bytes,
    ) -> Result<bool, AwsError> {
        let Some(piece) = pieces.first().filter(|_| !content.is_empty()) else {
            return self.write(call, compares, ops).await;
        };
        let (name, also) = (piece.blob(&bucket.account), Also { compares, ops });
        match self.blobs.put(&name, content.clone(), BTreeMap::new(), also, call.deadline).await {
            Ok(_) => Ok(true),
            Err(BlobError::CompareFailed) => Ok(false),
            Err(e) => Err(of_blobs(&e)),
        }
    }

    /// Deletes what is under a key, or one version of it.
    #[boxed]
    pub async fn delete_object(
        &self,
        call: &Call,
        bucket: &Bucket,
        key: &str,
        version: Option<&str>,
        condition: &Condition,
    ) -> Result<Deleted, AwsError> {
        let mut bucket = bucket.clone();
        for attempt in 0..ATTEMPTS {
            let (plan, deleted) = match version {
                Some(version) => self.plan_removal(call, &bucket, key, version, condition).await?,
                None if bucket.versioning == Versioning::Never => {
                    let found = self.current(call, &bucket, key).await?;
                    condition.check(key, found.as_ref().map(|found| &found.record))?;
                    let Some(found) = found else { return Ok(Deleted::default()) };
                    let mut ops = vec![found.delete()];
                    ops.extend(self.forget(&bucket, &found.record.pieces)?);
                    let mut compares = bucket.unchanged().to_vec();
                    compares.push(found.unchanged());
                    (Plan { compares, ops }, Deleted::default())
                }
                None => {
                    let mut marker = Object::marker();
                    let plan = self.plan_write(call, &bucket, (key, condition), &mut marker).await?;
                    (plan, Deleted { version: Some(marker.id().to_owned()), is_marker: true })
                }
            };
            if plan.ops.is_empty() || self.write(call, plan.compares, plan.ops).await? {
                return Ok(deleted);
            }
            bucket = self.again(call, &bucket, attempt).await?;
        }
        Err(conflict())
    }

    /// The version before takes the place of the current one.
    async fn plan_removal(
        &self,
        call: &Call,
        bucket: &Bucket,
        key: &str,
        version: &str,
        condition: &Condition,
    ) -> Result<(Plan, Deleted), AwsError> {
        let mut deleted = Deleted { version: Some(version.to_owned()), is_marker: false };
        let mut plan = Plan::default();
        let gone = self.any_version(call, bucket, key, version).await?;
        condition.check(key, gone.as_ref().map(|found| &found.record))?;
        let Some(gone) = gone else { return Ok((plan, deleted)) };
        plan.compares.push(gone.unchanged());
        let next = match gone.key == bucket.object(key) {
            true => self.newest_earlier(call, bucket, key).await?,
            false => None,
        };
        match next {
            Some(next) => {
                plan.compares.push(next.unchanged());
                plan.ops.push(next.delete());
                plan.ops.push(put(gone.key.clone(), &next.record)?);
            }
            None => plan.ops.push(gone.delete()),
        }
        let gone = gone.record;
        deleted.is_marker = gone.is_marker;
        plan.ops.extend(self.forget(bucket, &gone.pieces)?);
        Ok((plan, deleted))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::About;

    #[test]
    fn writes_may_depend_on_what_is_there() {
        let object = Object { etag: "abc".to_owned(), ..Object::new(About::default()) };
        let code = |members: Value, current: Option<&Object>| {
            let Value::Object(members) = members else { unreachable!() };
            let checked = Condition::of(&members).and_then(|condition| condition.check("k", current));
            checked.err().map(|e| e.code.into_owned()).unwrap_or_default()
        };
        assert_eq!(code(json!({}), Some(&object)), "");
        assert_eq!(code(json!({"IfNoneMatch": "*"}), Some(&object)), "PreconditionFailed");
        assert_eq!(code(json!({"IfNoneMatch": "*"}), Some(&Object::marker())), "");
        assert_eq!(code(json!({"IfNoneMatch": "abc"}), None), "NotImplemented");
        assert_eq!(code(json!({"IfMatch": "\"abc\""}), Some(&object)), "");
        assert_eq!(code(json!({"IfMatch": "abd"}), Some(&object)), "PreconditionFailed");
        assert_eq!(code(json!({"IfMatch": "abc"}), None), "NoSuchKey");
    }
}
