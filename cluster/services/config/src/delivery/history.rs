//! Configuration history files: the items of one resource type that were recorded since the previous file.
//!
//! Each new item is copied to a queue in the transaction that records it, under `config/history/TYPE/TIME/ID`. It
//! leaves the queue after its file has been written. So neither the limit of items per resource nor a new leader loses
//! one, but an interrupted delivery may put one into two files.

use super::{Destination, file_stamp, published_item};
use crate::items::COMPLIANCE_TYPE;
use crate::notifications::Notification;
use crate::prelude::*;
use crate::record::Item;
use crate::recorded_types;
use crate::writer::{Term, Writer};
use breakwater_meta::records::from_stored;
use breakwater_meta::{RangeRequest, prefix_end};
use breakwater_resources::TaskError;
use breakwater_types::Scope;
use serde::Serialize;
use std::time::Duration;
use tokio::time::Instant;

/// The items of a file are removed from the queue in one transaction, together with its notification.
const FILE_ITEMS_MAX: usize = 400;
/// While the bucket fails, items that have waited this long are dropped.
const QUEUED_MS_MAX: i64 = 7 * 86_400_000;
const STORE_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryStatus {
    pub attempted_unix_ms: Option<i64>,
    pub succeeded_unix_ms: Option<i64>,
    /// The code and message of the last attempt's error.
    pub error: Option<(String, String)>,
    /// For each type, the latest second that a file's name has, and the number of the last file.
    last_files: BTreeMap<String, (i64, u64)>,
}

impl HistoryStatus {
    /// Returns the number at the end of a file's name. It keeps files apart whose times may be the same.
    fn next_number(&mut self, kind: &str, first_unix_ms: i64, last_unix_ms: i64) -> u64 {
        let (latest_s, number) = self.last_files.entry(kind.to_owned()).or_insert((i64::MIN, 0));
        *number = if first_unix_ms.div_euclid(1_000) > *latest_s { 1 } else { *number + 1 };
        *latest_s = last_unix_ms.div_euclid(1_000).max(*latest_s);
        *number
    }
}

pub fn status_key(scope: &Scope) -> Vec<u8> {
    format!("{}/config/history-status", scope.key_prefix()).into_bytes()
}

/// Returns when the delivery after one at this time is due.
pub fn next_unix_ms(ctx: &Context, last_unix_ms: i64) -> i64 {
    last_unix_ms.saturating_add(i64::try_from(ctx.history_interval.as_millis()).unwrap_or(i64::MAX))
}

fn queue_key(scope: &Scope, rest: &str) -> Vec<u8> {
    format!("{}/config/history/{rest}", scope.key_prefix()).into_bytes()
}

fn item_key(scope: &Scope, item: &Item) -> Vec<u8> {
    queue_key(scope, &format!("{}/{:016x}/{}", item.kind, item.captured_unix_ms, item.id))
}

pub fn enqueue(scope: &Scope, item: &Item) -> Result<Op, AwsError> {
    put(item_key(scope, item), item)
}

/// Returns the writes that delete the queue and the status.
pub fn clear(scope: &Scope) -> [Op; 2] {
    let start = queue_key(scope, "");
    [Op::DeleteRange { end: prefix_end(&start), start }, Op::Delete { key: status_key(scope) }]
}

fn expire(scope: &Scope, before_unix_ms: i64) -> Vec<Op> {
    let kinds = recorded_types::all().iter().map(|kind| kind.name).chain([COMPLIANCE_TYPE]);
    let expire_kind = |kind| Op::DeleteRange {
        start: queue_key(scope, &format!("{kind}/")),
        end: queue_key(scope, &format!("{kind}/{:016x}", before_unix_ms.max(0))),
    };
    kinds.map(expire_kind).collect()
}

/// Delivers the queued items. It stops at the first file that the bucket rejects.
pub async fn deliver(destination: &Destination<'_>, mut status: HistoryStatus, term: &Term) -> Result<(), TaskError> {
    let Destination { ctx, scope, role, .. } = *destination;
    let mut range = RangeRequest::prefix(&queue_key(scope, ""), FILE_ITEMS_MAX);
    loop {
        let entries = ctx.meta.range(range.clone(), Instant::now() + STORE_TIMEOUT).await?.entries;
        if entries.is_empty() {
            return Ok(());
        }
        let (mut items, mut ops) = (Vec::<Item>::new(), Vec::new());
        for entry in entries {
            // An entry that can't be decoded stays in the queue, for a build that can.
            if let Ok(item) = from_stored::<Item>(&entry.value) {
                if items.first().is_some_and(|first| first.kind != item.kind) {
                    break;
                }
                items.push(item);
                ops.push(Op::Delete { key: entry.key.to_vec() });
            }
            range.start = [&entry.key[..], &[0]].concat();
        }
        let (Some(first), Some(last)) = (items.first(), items.last()) else { continue };
        let (first_unix_ms, last_unix_ms, now_unix_ms) =
            (first.captured_unix_ms, last.captured_unix_ms, ctx.clock.unix_ms());
        let mut delivered = status.clone();
        let number = delivered.next_number(&first.kind, first_unix_ms, last_unix_ms);
        let times = format!("{}_{}", file_stamp(first_unix_ms), file_stamp(last_unix_ms));
        let name = format!("ConfigHistory_{}_{times}_{number}", first.kind);
        let key = destination.file_key("ConfigHistory", &name, last_unix_ms);
        let published = Vec::from_iter(items.iter().map(|item| published_item(scope, item)));
        let file = json!({"fileVersion": "1.0", "configurationItems": published});
        let mut compares = vec![Compare::Exists(Keys(scope).channel())];
        let notification = match destination.write_file(&key, &file).await {
            Ok(()) => {
                status = HistoryStatus { succeeded_unix_ms: Some(now_unix_ms), error: None, ..delivered };
                // A previous leader may have delivered the file meanwhile.
                compares.push(Compare::Exists(item_key(scope, first)));
                Some(Notification::history_completed(scope, destination.bucket(), &key))
            }
            Err(e) => {
                status.error = Some((e.code.into_owned(), e.message.into_owned()));
                ops = expire(scope, now_unix_ms - QUEUED_MS_MAX);
                None
            }
        };
        status.attempted_unix_ms = Some(now_unix_ms);
        ops.push(put(status_key(scope), &status)?);
        let mut writer = Writer::new(ctx, scope, role).during(term);
        writer.add(compares, ops, notification).await?;
        writer.commit().await?;
        if status.error.is_some() {
            return Ok(());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_whose_times_overlap_have_different_numbers() {
        let mut status = HistoryStatus::default();
        let files = [("a", 1_000, 1_200), ("a", 1_300, 1_900), ("b", 1_000, 1_000), ("a", 1_950, 5_000)];
        assert_eq!(files.map(|(kind, first, last)| status.next_number(kind, first, last)), [1, 2, 1, 3]);
        let later = [(3_000, 3_000), (5_500, 5_600), (6_000, 7_000)];
        assert_eq!(later.map(|(first, last)| status.next_number("a", first, last)), [4, 5, 1]);
    }
}
