//! What the leader remembers of the stored items, so that a scan reads only those of the resources that changed.

use super::account::Account;
use crate::delivery::history;
use crate::items::{COMPLIANCE_TYPE, is_newest};
use crate::prelude::*;
use crate::record::{Item, Status};
use crate::recorded_types::ACCOUNT_TYPE;
use crate::retention;
use crate::writer::Writer;
use breakwater_resources::TaskError;
use md5::{Digest, Md5};
use std::collections::HashMap;

/// The number of items that are retained for each resource.
const ITEMS_MAX: usize = 50;
/// How long the items of a deleted resource are retained without a retention configuration.
const DELETED_RETENTION_MS: i64 = 30 * 86_400_000;

/// The stored items of one resource.
pub struct Versions {
    /// The capture times, newest first. There is at least one.
    times: Vec<i64>,
    /// This and `is_deleted` describe the newest item.
    digest: [u8; 16],
    pub is_deleted: bool,
}

/// Covers what [`Item::is_same`] compares.
fn digest(item: &Item) -> [u8; 16] {
    let Item { name, tags, configuration, supplementary, relationships, .. } = item;
    let mut hasher = Md5::new();
    // Serializing strings to memory can't fail.
    hasher.update(serde_json::to_vec(&(name, tags, configuration, supplementary, relationships)).unwrap_or_default());
    hasher.finalize().into()
}

impl Versions {
    fn of(item: &Item) -> Versions {
        Versions { times: Vec::new(), digest: digest(item), is_deleted: item.status == Status::Deleted }
    }

    pub fn captured_unix_ms(&self) -> i64 {
        self.times.first().copied().unwrap_or_default()
    }

    pub fn is_current(&self, item: &Item) -> bool {
        !self.is_deleted && self.digest == digest(item)
    }

    /// Removes the times of the items that have expired, and returns them. An existing resource keeps its newest item.
    fn expire(&mut self, retention_ms: Option<i64>, now_unix_ms: i64) -> Vec<i64> {
        if self.is_deleted && self.captured_unix_ms() < now_unix_ms - retention_ms.unwrap_or(DELETED_RETENTION_MS) {
            return std::mem::take(&mut self.times);
        }
        let is_retained = |time: &i64| retention_ms.is_none_or(|retention_ms| *time >= now_unix_ms - retention_ms);
        self.times.split_off(self.times.partition_point(is_retained).max(1))
    }
}

/// Resources by their ids. It is updated before the writes are committed, so it must be dropped if they fail.
pub type Index = HashMap<String, Versions>;

/// The indexes of one resource type.
pub struct Indexes {
    pub resources: Index,
    /// The `AWS::Config::ResourceCompliance` items of those resources.
    pub compliance: Index,
}

impl Account<'_> {
    /// Reads the indexes of a type, and deletes the items that have expired.
    pub async fn load_indexes(&self, kind: &str) -> Result<Indexes, TaskError> {
        let compliance_prefix = self.keys().items(Some(&format!("{COMPLIANCE_TYPE}/{kind}")));
        Ok(Indexes {
            resources: self.load_index(kind, &self.keys().items(Some(kind))).await?,
            compliance: self.load_index(COMPLIANCE_TYPE, &compliance_prefix).await?,
        })
    }

    async fn load_index(&self, kind: &str, prefix: &[u8]) -> Result<Index, TaskError> {
        let mut index = Index::new();
        for entry in self.ctx.entries(prefix).await? {
            let Some(Versioned { record: item, .. }) = self.unreadable.decode::<Item>(&entry) else { continue };
            index.entry(item.id.clone()).or_insert_with(|| Versions::of(&item)).times.push(item.captured_unix_ms);
        }
        if index.is_empty() {
            return Ok(index);
        }
        let (retention_ms, mut writer) = (retention::period_ms(self.ctx, self.scope).await?, self.writer());
        for (id, versions) in &mut index {
            let expired = versions.expire(retention_ms, self.ctx.clock.unix_ms());
            let ops = expired.into_iter().map(|time| Op::Delete { key: self.keys().item(kind, id, time) });
            writer.add(vec![], ops.collect(), None).await?;
        }
        writer.commit().await?;
        index.retain(|_, versions| !versions.times.is_empty());
        Ok(index)
    }

    /// Returns the newest item of each resource of a type.
    pub async fn newest_items(&self, kind: &str) -> Result<Vec<Item>, TaskError> {
        let entries = self.ctx.entries(&self.keys().items(Some(kind))).await?;
        let items = entries.iter().filter_map(|entry| self.unreadable.decode::<Item>(entry));
        Ok(items.map(|item| item.record).filter(is_newest()).collect())
    }

    /// Returns the writes that make an item the newest of its resource, and sets its status unless it is a deletion.
    pub fn append(&self, index: &mut Index, item: &mut Item) -> Result<(Vec<Compare>, Vec<Op>), AwsError> {
        let previous = index.get(&item.id);
        if item.status != Status::Deleted {
            let exists = previous.is_some_and(|previous| !previous.is_deleted);
            item.status = if exists { Status::Changed } else { Status::Discovered };
        }
        // The previous leader's clock may have been ahead.
        item.captured_unix_ms = item.captured_unix_ms.max(previous.map_or(0, Versions::captured_unix_ms) + 1);
        let mut ops = vec![put(self.keys().item(&item.kind, &item.id, item.captured_unix_ms), &*item)?];
        let is_account = item.kind == ACCOUNT_TYPE;
        if !is_account && self.ctx.has_recovery_format() {
            ops.push(history::enqueue(self.scope, item)?);
        }
        let mut times = vec![item.captured_unix_ms];
        times.extend(previous.iter().flat_map(|previous| &previous.times));
        let dropped = times.split_off(times.len().min(if is_account { 1 } else { ITEMS_MAX }));
        ops.extend(dropped.into_iter().map(|time| Op::Delete { key: self.keys().item(&item.kind, &item.id, time) }));
        index.insert(item.id.clone(), Versions { times, ..Versions::of(item) });
        Ok((vec![Compare::Absent(self.keys().item(&item.kind, &item.id, item.captured_unix_ms))], ops))
    }

    /// Replaces the newest item of a resource, without recording a change.
    pub async fn amend(&self, writer: &mut Writer<'_>, index: &mut Index, item: &Item) -> Result<(), TaskError> {
        if let Some(versions) = index.get_mut(&item.id) {
            versions.digest = digest(item);
        }
        let key = self.keys().item(&item.kind, &item.id, item.captured_unix_ms);
        writer.add(vec![], vec![put(key, item)?], None).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn items_expire_except_the_newest_of_an_existing_resource() {
        const DAY_MS: i64 = 86_400_000;
        let expired = |is_deleted, retention_days: Option<i64>, today: i64| {
            let mut versions = Versions { times: vec![20 * DAY_MS, 10 * DAY_MS, 0], digest: [0; 16], is_deleted };
            let expired = versions.expire(retention_days.map(|days| days * DAY_MS), today * DAY_MS);
            Vec::from_iter(expired.into_iter().map(|time| time / DAY_MS))
        };
        assert!(expired(false, None, 1_000).is_empty() && expired(true, None, 50).is_empty());
        assert_eq!(expired(true, None, 51), [20, 10, 0]);
        assert_eq!(expired(false, Some(30), 35), [0]);
        assert_eq!(expired(false, Some(30), 1_000), [10, 0]);
        assert_eq!(expired(true, Some(60), 75), [10, 0]);
    }
}
