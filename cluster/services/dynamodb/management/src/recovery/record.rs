//! The stored record of an archive, and what follows from it.

use breakwater_aws::AwsError;
use breakwater_dynamodb::node::Context;
use breakwater_dynamodb::operations::errors::from_meta;
use breakwater_dynamodb::tables::{EncryptionRecord, TableRecord};
use breakwater_meta::records::{from_stored, growing, to_stored};
use breakwater_meta::{Compare, Op};
use breakwater_types::{GroupId, Scope};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use tokio::time::Instant;
use uuid::Uuid;

/// This key prefix is relative to an account and region.
pub const ARCHIVES: &str = "dynamodb/archive/";
pub const DAY_MS: i64 = 86_400_000;
/// The metadata of a segment that has the time of its oldest change.
pub const OLDEST_CHANGE: &str = "oldest-unix-ms";
/// Fewer changes than this are no reason for a new base, however small the last one is.
const CHANGED_BYTES_MIN: u64 = 1 << 20;
/// A table that has changed gets a new base after this time, so that older files can expire.
const BASE_DAYS_MAX: u32 = 7;

/// Identifies an archive within an account and region.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArchiveId {
    pub table: Uuid,
    /// See [`breakwater_dynamodb::tables::RecoveryRecord::number`].
    pub number: u32,
}

impl ArchiveId {
    /// Returns the archive of a table that has recovery enabled.
    pub fn of(table: &TableRecord) -> Option<Self> {
        table.recovery.as_ref().map(|recovery| ArchiveId { table: table.id, number: recovery.number })
    }

    pub fn key(self, scope: &Scope) -> Vec<u8> {
        format!("{}/{ARCHIVES}{}-{}", scope.key_prefix(), self.table, self.number).into_bytes()
    }

    /// The prefix of its blobs. They have the account as a path segment, so they are deleted with the account.
    pub fn folder(self, scope: &Scope) -> String {
        format!("recovery/{}/{}/{}-{}/", scope.account, scope.region, self.table, self.number)
    }

    pub fn bases(self, scope: &Scope) -> String {
        format!("{}bases/", self.folder(scope))
    }

    pub fn base_file(self, scope: &Scope, base: u32, file: u32) -> String {
        format!("{}{base:010}-{file:010}", self.bases(scope))
    }

    pub fn segments(self, scope: &Scope) -> String {
        format!("{}segments/", self.folder(scope))
    }

    /// The prefix of a segment's versions, of which the last one counts.
    pub fn segment(self, scope: &Scope, number: u64) -> String {
        format!("{}{number:020}-", self.segments(scope))
    }
}

/// A dump of the table, taken while it was written to. It may get fields at its end.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Base {
    pub number: u32,
    /// The base has the effects of all earlier segments.
    pub first_segment: u64,
    pub files: u32,
    /// The size of its items.
    pub bytes: u64,
    /// All changes that it has are older than this.
    pub ended_unix_ms: i64,
    /// Where the next file starts, while the base is being written.
    pub cursor: Option<Vec<u8>>,
}

/// It is created when recovery is enabled, and outlives its table until its files are deleted. Each file is stored in
/// one transaction with it. It may get fields at its end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Archive {
    pub id: ArchiveId,
    pub table_name: String,
    /// The table's data key as of the last file or restore request, for restores that outlast the table.
    pub encryption: Option<EncryptionRecord>,
    /// The complete bases, oldest first.
    #[serde(with = "growing")]
    pub bases: Vec<Base>,
    #[serde(with = "breakwater_dynamodb::tables::extensible")]
    pub next_base: Option<Base>,
    /// The position up to which each partition's changes are stored.
    pub positions: BTreeMap<GroupId, u64>,
    /// The number of the next segment. Earlier ones no longer change.
    pub next_segment: u64,
    /// How many versions of the next segment were stored. It is rewritten with further changes while it is small.
    pub open_versions: u32,
    /// The size of the changes since the start of the newest base.
    pub changed_bytes: u64,
    /// Restores need all changes before this time.
    pub requested_unix_ms: i64,
    /// All changes before this time are in the segments before `next_segment`. It advances only on request.
    pub complete_unix_ms: i64,
    /// Whether files from before the oldest base are still to be deleted.
    pub has_expired_files: bool,
}

/// The times that a table can be restored to, inclusive at both ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Window {
    pub earliest_unix_ms: i64,
    pub latest_unix_ms: i64,
}

impl Window {
    pub fn contains(self, unix_ms: i64) -> bool {
        (self.earliest_unix_ms..=self.latest_unix_ms).contains(&unix_ms)
    }
}

/// What a restore to a point in time reads, and how far it has come.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replay {
    pub scope: Scope,
    pub archive: ArchiveId,
    /// The table gets the changes before this time.
    pub at_unix_ms: i64,
    pub base: u32,
    pub base_files: u32,
    pub next_segment: u64,
    /// The first segment that isn't needed. It is set once the archive has all changes before `at_unix_ms`.
    pub end_segment: Option<u64>,
}

impl Archive {
    pub fn new(id: ArchiveId, table_name: String) -> Self {
        Archive {
            id,
            table_name,
            encryption: None,
            bases: Vec::new(),
            next_base: None,
            positions: BTreeMap::new(),
            next_segment: 0,
            open_versions: 0,
            changed_bytes: 0,
            requested_unix_ms: 0,
            complete_unix_ms: 0,
            has_expired_files: false,
        }
    }

    pub fn put(&self, scope: &Scope) -> Result<Op, String> {
        Ok(Op::put(self.id.key(scope), to_stored(self)?))
    }

    /// Whether a restore waits for changes that only the table's partitions have.
    pub fn is_behind(&self) -> bool {
        self.complete_unix_ms < self.requested_unix_ms
    }

    /// The window reaches up to the present, because partitions retain their changes until they are archived.
    pub fn window(&self, period_days: u32, now_unix_ms: i64) -> Option<Window> {
        let earliest_unix_ms = self.bases.first()?.ended_unix_ms.max(now_unix_ms - i64::from(period_days) * DAY_MS);
        (earliest_unix_ms <= now_unix_ms).then_some(Window { earliest_unix_ms, latest_unix_ms: now_unix_ms })
    }

    /// Makes the next changes start a new segment.
    pub fn close_segment(&mut self) {
        if self.open_versions > 0 {
            (self.next_segment, self.open_versions) = (self.next_segment + 1, 0);
        }
    }

    /// Whether a base should start: the first one, or one that shortens restores or lets old files expire.
    pub fn needs_base(&self, period_days: u32, gap_ms_min: i64, now_unix_ms: i64) -> bool {
        self.next_base.is_none()
            && self.bases.last().is_none_or(|last| {
                let age_ms = now_unix_ms - last.ended_unix_ms;
                let is_outgrown = self.changed_bytes > last.bytes.max(CHANGED_BYTES_MIN) && age_ms >= gap_ms_min;
                is_outgrown || self.changed_bytes > 0 && age_ms >= i64::from(period_days.min(BASE_DAYS_MAX)) * DAY_MS
            })
    }

    /// Whether the whole recovery period is restorable without the oldest base.
    pub fn has_expired_base(&self, period_days: u32, now_unix_ms: i64) -> bool {
        self.bases.get(1).is_some_and(|next| next.ended_unix_ms <= now_unix_ms - i64::from(period_days) * DAY_MS)
    }

    pub fn base_for(&self, at_unix_ms: i64) -> Option<&Base> {
        self.bases.iter().rfind(|base| base.ended_unix_ms <= at_unix_ms)
    }
}

/// Reads a table's archive, with its revision. Returns `None` if recovery is disabled.
pub async fn archive_of(
    ctx: &Context,
    table: &TableRecord,
    deadline: Instant,
) -> Result<Option<(Archive, u64)>, AwsError> {
    let Some(id) = ArchiveId::of(table) else { return Ok(None) };
    let Some(entry) = ctx.meta.get(&id.key(&table.scope), deadline).await.map_err(from_meta)? else { return Ok(None) };
    Ok(Some((from_stored(&entry.value).map_err(AwsError::internal)?, entry.mod_revision)))
}

/// Returns the restorable times of a table, or `None` if recovery is disabled or the first base isn't complete yet.
pub async fn window(ctx: &Context, table: &TableRecord, deadline: Instant) -> Result<Option<Window>, AwsError> {
    let found = archive_of(ctx, table, deadline).await?.zip(table.recovery.as_ref());
    Ok(found.and_then(|((archive, _), recovery)| archive.window(recovery.period_days, ctx.settings.clock.unix_ms())))
}

/// The part of a transaction that starts a restore to a point in time.
pub struct ReplayRequest {
    pub replay: Replay,
    /// An estimate of the table's size at that time.
    pub bytes: u64,
    pub compares: Vec<Compare>,
    /// It makes the archive catch up, and makes a concurrent expiry of its files fail.
    pub op: Op,
}

/// Prepares a restore of a table, whose record has this revision. Returns `None` if the time isn't restorable.
pub async fn request_replay(
    ctx: &Context,
    (table, table_revision): (&TableRecord, u64),
    at_unix_ms: i64,
    deadline: Instant,
) -> Result<Option<ReplayRequest>, AwsError> {
    let Some((mut archive, revision)) = archive_of(ctx, table, deadline).await? else { return Ok(None) };
    let Some(base) = archive.base_for(at_unix_ms).cloned() else { return Ok(None) };
    let is_newest = archive.bases.last() == Some(&base);
    archive.requested_unix_ms = archive.requested_unix_ms.max(at_unix_ms);
    archive.encryption.clone_from(&table.encryption);
    Ok(Some(ReplayRequest {
        replay: Replay {
            scope: table.scope.clone(),
            archive: archive.id,
            at_unix_ms,
            base: base.number,
            base_files: base.files,
            next_segment: base.first_segment,
            end_segment: None,
        },
        bytes: if is_newest { base.bytes.max(ctx.stats.of(&table.partitions).1) } else { base.bytes },
        compares: vec![
            Compare::ModRevision(archive.id.key(&table.scope), revision),
            Compare::ModRevision(breakwater_dynamodb::tables::key(&table.scope, &table.name), table_revision),
        ],
        op: archive.put(&table.scope).map_err(AwsError::internal)?,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const HOUR_MS: i64 = 3_600_000;

    fn archive(ends_unix_ms: &[i64]) -> Archive {
        let base = |(number, end): (u32, &i64)| Base { number, ended_unix_ms: *end, bytes: 8 << 20, ..Base::default() };
        let empty = Archive::new(ArchiveId { table: Uuid::from_u128(1), number: 1 }, "t".to_owned());
        Archive { bases: (0..).zip(ends_unix_ms).map(base).collect(), ..empty }
    }

    #[test]
    fn a_record_reads_back_and_is_not_mistaken_for_a_table() {
        let archive = Archive { next_base: Some(Base::default()), ..archive(&[5, 9]) };
        let stored = to_stored(&archive).unwrap();
        assert_eq!(from_stored::<Archive>(&stored).unwrap(), archive);
        assert!(TableRecord::from_stored(&stored).is_err());
    }

    #[test]
    fn a_restore_uses_the_newest_base_that_ended_by_its_time() {
        let archive = archive(&[1_000, 5_000]);
        let number = |at| archive.base_for(at).map(|base| base.number);
        assert_eq!([999, 1_000, 4_999, 5_000].map(number), [None, Some(0), Some(0), Some(1)]);
        assert_eq!(archive.window(1, 999), None);
        assert_eq!(
            archive.window(1, 2 * DAY_MS),
            Some(Window { earliest_unix_ms: DAY_MS, latest_unix_ms: 2 * DAY_MS })
        );
    }

    #[test]
    fn only_a_table_that_has_changed_gets_another_base() {
        assert!(archive(&[]).needs_base(35, HOUR_MS, 0));
        let needs = |changed_bytes, now| Archive { changed_bytes, ..archive(&[0]) }.needs_base(35, HOUR_MS, now);
        assert!(!needs(0, 100 * DAY_MS));
        assert!(!needs(1, 6 * DAY_MS) && needs(1, 7 * DAY_MS));
        assert!(!needs(9 << 20, HOUR_MS - 1) && needs(9 << 20, HOUR_MS) && !needs(7 << 20, HOUR_MS));
    }

    proptest! {
        #[test]
        fn expiry_leaves_the_window_restorable(
            ends in prop::collection::btree_set(0..50 * DAY_MS, 1..8), period in 1u32..36, now in 50 * DAY_MS..90 * DAY_MS
        ) {
            let mut archive = archive(&Vec::from_iter(ends));
            let window = archive.window(period, now).unwrap();
            while archive.has_expired_base(period, now) {
                archive.bases.remove(0);
            }
            prop_assert_eq!(archive.window(period, now), Some(window));
            prop_assert_eq!(archive.base_for(window.earliest_unix_ms), archive.bases.first());
        }
    }
}
