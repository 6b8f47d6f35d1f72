//! The keys of the group's state.

use breakwater_consensus::KeyPrefix;
use breakwater_metrics::{MetricName, SeriesId};
use breakwater_types::AccountId;

/// The last sequence number of each source.
pub(crate) const SOURCE: u8 = 1;
/// Names of series: `2 | account | namespace | 0 | name | 0 | id`.
pub(crate) const NAME: u8 = 2;
/// Raw values that are not compacted yet: `3 | shard | log index`.
pub(crate) const RECENT: u8 = 3;
/// High-resolution values: `4 | hour (4) | shard | log index`.
pub(crate) const SECONDS: u8 = 4;
/// Blocks of one series: `kind | bucket (4) | id`.
pub(crate) const MINUTES: u8 = 5;
pub(crate) const FIVES: u8 = 6;
pub(crate) const HOURS: u8 = 7;
/// Bytes of the blocks of one kind and bucket: `8 | kind | bucket (4)`.
pub(crate) const TOTAL: u8 = 8;

/// A query for one series reads only one shard of the raw values.
pub(crate) const SHARDS: u8 = 64;

pub(crate) const DAY_S: i64 = 86_400;
pub(crate) const HOUR_S: i64 = 3_600;

/// The retention of high-resolution values.
pub const SECONDS_S: i64 = 3 * HOUR_S;
/// The retention in days at resolutions of 1 minute, 5 minutes and 1 hour.
pub const MINUTES_DAYS: i64 = 15;
pub const FIVE_MINUTES_DAYS: i64 = 63;
pub const HOURS_DAYS: i64 = 455;

/// Blocks of one resolution.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Tier {
    pub(crate) kind: u8,
    /// The period of one point.
    pub(crate) span_s: i64,
    /// The days that one block spans. Coarser blocks span more days, which amortizes the size of their keys.
    pub(crate) days: i64,
    pub(crate) retention_days: i64,
}

pub(crate) const TIERS: [Tier; 3] = [
    Tier { kind: MINUTES, span_s: 60, days: 1, retention_days: MINUTES_DAYS },
    Tier { kind: FIVES, span_s: 300, days: 8, retention_days: FIVE_MINUTES_DAYS },
    Tier { kind: HOURS, span_s: HOUR_S, days: 64, retention_days: HOURS_DAYS },
];

impl Tier {
    pub(crate) fn bucket(self, unix_s: i64) -> u32 {
        u32::try_from(unix_s.div_euclid(DAY_S * self.days)).unwrap_or(0)
    }

    pub(crate) fn starts_s(self, bucket: u32) -> i64 {
        i64::from(bucket) * self.days * DAY_S
    }

    pub(crate) fn key(self, bucket: u32, series: &SeriesId) -> Vec<u8> {
        [&[self.kind], &bucket.to_be_bytes()[..], series].concat()
    }

    pub(crate) fn total_key(self, bucket: u32) -> Vec<u8> {
        [&[TOTAL, self.kind], &bucket.to_be_bytes()[..]].concat()
    }
}

/// The kind and bucket of a total's key.
pub(crate) fn total_of(prefix: &KeyPrefix, key: &[u8]) -> Option<(u8, u32)> {
    let (kind, bucket) = key.get(prefix.as_bytes().len() + 1..)?.split_first()?;
    Some((*kind, u32::from_be_bytes(bucket.try_into().ok()?)))
}

pub(crate) fn shard(series: &SeriesId) -> u8 {
    series[0] % SHARDS
}

pub(crate) fn recent_key(shard: u8, index: u64) -> Vec<u8> {
    [&[RECENT, shard], &index.to_be_bytes()[..]].concat()
}

pub(crate) fn hour(unix_s: i64) -> u32 {
    u32::try_from(unix_s.div_euclid(HOUR_S)).unwrap_or(0)
}

pub(crate) fn seconds_key(hour: u32, shard: u8, index: u64) -> Vec<u8> {
    [&[SECONDS], &hour.to_be_bytes()[..], &[shard], &index.to_be_bytes()[..]].concat()
}

pub(crate) fn source_key(source: &[u8; 16]) -> Vec<u8> {
    [&[SOURCE], &source[..]].concat()
}

/// Returns the key prefix of an account's names, optionally within one namespace.
pub(crate) fn names_prefix(account: &AccountId, namespace: Option<&str>) -> Vec<u8> {
    let mut key = [&[NAME], account.as_str().as_bytes()].concat();
    if let Some(namespace) = namespace {
        key.extend_from_slice(namespace.as_bytes());
        key.push(0);
    }
    key
}

pub(crate) fn account_of_name(prefix: &KeyPrefix, key: &[u8]) -> Option<AccountId> {
    let account = key.get(prefix.as_bytes().len() + 1..)?.first_chunk::<12>()?;
    AccountId::new(std::str::from_utf8(account).ok()?).ok()
}

pub(crate) fn name_key(metric: &MetricName, id: &SeriesId) -> Vec<u8> {
    let mut key = names_prefix(&metric.account, Some(&metric.namespace));
    key.extend_from_slice(metric.name.as_bytes());
    key.push(0);
    key.extend_from_slice(id);
    key
}
