//! The shards of a cache in cluster mode. Each has its own record, servers and failover. Its slots determine its keys.

use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The number of hash slots in Redis Cluster.
pub const SLOTS: u16 = 16_384;
/// The maximum per replication group.
pub const SHARDS_MAX: usize = 16;

/// An inclusive range of slots.
pub type Range = (u16, u16);

/// The shard-specific part of a cache's record. It is nested, so new fields must go into
/// [`crate::servers::CacheRecord`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shard {
    /// The id of the replication group, which is the same for all of its shards.
    pub cluster: String,
    /// The number of the node group.
    pub n: u16,
    /// The slots that the shard owns, in order. It holds all of their keys.
    pub slots: Vec<Range>,
}

/// A node group's id in API responses.
pub fn node_group_id(n: u16) -> String {
    format!("{n:04}")
}

/// The id of a shard's record.
pub fn record_id(cluster: &str, n: u16) -> String {
    format!("{cluster}-{}", node_group_id(n))
}

/// A server's node id in Redis Cluster: 40 hexadecimal digits, stable across restarts.
pub fn server_id(shard: &Shard, member: u8) -> String {
    let cluster = shard.cluster.trim_start_matches("cache-");
    format!("{cluster:0>26.26}{:08x}{member:06x}", shard.n)
}

/// Divides all slots evenly among this many shards.
pub fn split_evenly(shards: usize) -> Vec<Vec<Range>> {
    let first = |n: usize| (n * usize::from(SLOTS) / shards.max(1)) as u16;
    (0..shards).map(|n| vec![(first(n), first(n + 1) - 1)]).collect()
}

/// Parses a list such as `0-5460,9000`.
pub fn parse(text: &str) -> Option<Vec<Range>> {
    let range = |part: &str| {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        let range: Range = (first.trim().parse().ok()?, last.trim().parse().ok()?);
        (range.0 <= range.1 && range.1 < SLOTS).then_some(range)
    };
    text.split(',').map(range).collect()
}

pub fn format_ranges(slots: &[Range]) -> String {
    let part = |(first, last): &Range| if first == last { first.to_string() } else { format!("{first}-{last}") };
    slots.iter().map(part).collect::<Vec<_>>().join(",")
}

/// Whether each slot is in exactly one of the ranges.
pub fn cover_all(ranges: impl IntoIterator<Item = Range>) -> bool {
    let mut ranges: Vec<Range> = ranges.into_iter().collect();
    ranges.sort_unstable();
    let end = ranges.iter().try_fold(0, |next, (first, last)| (*first == next).then_some(last + 1));
    end == Some(SLOTS)
}

pub fn expand(ranges: &[Range]) -> impl Iterator<Item = u16> {
    ranges.iter().flat_map(|(first, last)| *first..=*last)
}

pub fn ranges(slots: &BTreeSet<u16>) -> Vec<Range> {
    let mut ranges: Vec<Range> = Vec::new();
    for slot in slots {
        match ranges.last_mut() {
            Some((_, last)) if *last + 1 == *slot => *last = *slot,
            _ => ranges.push((*slot, *slot)),
        }
    }
    ranges
}

/// Assigns slots so that the remaining shards differ by at most one, and no slot moves needlessly. `current` has each
/// shard's slots, and whether the shard remains.
pub fn balanced(current: &[(Vec<Range>, bool)]) -> Vec<Vec<Range>> {
    let mut all: Vec<Vec<u16>> = current.iter().map(|(slots, _)| expand(slots).collect()).collect();
    let mut order: Vec<usize> = (0..current.len()).filter(|index| current[*index].1).collect();
    // If the slots don't divide evenly, the largest shards keep one extra.
    order.sort_by_key(|index| std::cmp::Reverse(all[*index].len()));
    let (share, remainder) = (usize::from(SLOTS) / order.len().max(1), usize::from(SLOTS) % order.len().max(1));
    let quota = |index: usize| {
        let rank = order.iter().position(|other| *other == index);
        rank.map_or(0, |rank| share + usize::from(rank < remainder))
    };
    let mut free: Vec<u16> = Vec::new();
    for (index, slots) in all.iter_mut().enumerate() {
        free.extend(slots.split_off(slots.len().min(quota(index))));
    }
    let mut free = free.into_iter();
    for (index, slots) in all.iter_mut().enumerate() {
        let missing = quota(index).saturating_sub(slots.len());
        slots.extend(free.by_ref().take(missing));
    }
    all.into_iter().map(|slots| ranges(&slots.into_iter().collect())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_are_divided_without_a_gap() {
        assert_eq!(split_evenly(3), [[(0, 5_460)], [(5_461, 10_921)], [(10_922, 16_383)]]);
        for shards in 1..=SHARDS_MAX {
            let all = split_evenly(shards);
            assert!(all.len() == shards && cover_all(all.into_iter().flatten()), "{shards}");
        }
        assert!(!cover_all([]) && !cover_all([(0, 8_000), (8_000, 16_383)]) && !cover_all([(0, 5), (7, 16_383)]));
    }

    #[test]
    fn adding_or_removing_a_shard_moves_few_slots() {
        let count = |slots: &[Range]| expand(slots).count();
        let two: Vec<(Vec<Range>, bool)> = split_evenly(2).into_iter().map(|slots| (slots, true)).collect();
        let three = balanced(&[&two[..], &[(vec![], true)]].concat());
        assert_eq!(three[0], [(0, 5_461)]);
        assert!(cover_all(three.iter().flatten().copied()));
        assert_eq!(three.iter().map(|slots| count(slots)).collect::<Vec<_>>(), [5_462, 5_461, 5_461]);
        let one_removed: Vec<(Vec<Range>, bool)> =
            three.iter().enumerate().map(|(n, slots)| (slots.clone(), n != 1)).collect();
        let left = balanced(&one_removed);
        assert!(left[1].is_empty() && cover_all(left.iter().flatten().copied()));
        assert_eq!(
            expand(&three[0]).filter(|slot| expand(&left[0]).any(|remaining| remaining == *slot)).count(),
            5_462
        );
        assert_eq!(balanced(&two), split_evenly(2), "balanced shards are unchanged");
    }

    #[test]
    fn server_ids_are_unique() {
        let shard = |n| Shard { cluster: format!("cache-{:026x}", 7), n, slots: vec![] };
        let ids = [server_id(&shard(1), 1), server_id(&shard(1), 2), server_id(&shard(2), 1)];
        assert!(ids.iter().all(|id| id.len() == 40 && id.chars().all(|c| c.is_ascii_hexdigit())), "{ids:?}");
        assert!(ids[0] != ids[1] && ids[0] != ids[2] && ids[1] != ids[2]);
    }

    #[test]
    fn formatted_ranges_parse_back() {
        let ranges = vec![(0, 5_460), (9_000, 9_000)];
        assert_eq!((parse("0-5460,9000"), format_ranges(&ranges)), (Some(ranges), "0-5460,9000".to_owned()));
        for bad in ["", "5-4", "0-16384", "a-b", "1,,2", "-1-5"] {
            assert_eq!(parse(bad), None, "{bad}");
        }
    }
}
