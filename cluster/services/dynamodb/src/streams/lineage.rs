//! Decides which partitions of a table are shards of one of its streams.
//!
//! A partition that holds a span of the stream is always a shard. One that holds none may have been split before the
//! stream was enabled, may have been created after it was disabled, or may just have no records. Clocks decide only
//! among such empty shards, so a wrong clock never hides a record.

use super::shard::Shard;
use crate::rpc::StreamSpan;
use breakwater_types::GroupId;
use std::collections::{BTreeMap, BTreeSet};

/// A shard as DescribeStream lists it.
#[derive(Debug, PartialEq, Eq)]
pub struct ListedShard {
    pub group: GroupId,
    /// It is absent if the parent is no shard of this stream, or has expired.
    pub parent: Option<GroupId>,
    pub first: u64,
    /// Present if the shard is closed.
    pub last: Option<u64>,
}

/// `partitions` must ascend by group, which puts parents before their children. The result keeps that order.
pub fn list(partitions: &[(Shard, Option<StreamSpan>)], disabled_unix_ms: Option<i64>) -> Vec<ListedShard> {
    let mut has_span_below = BTreeSet::new();
    for (shard, span) in partitions.iter().rev() {
        if span.is_some() || has_span_below.contains(&shard.partition.group) {
            has_span_below.extend(shard.parent);
        }
    }
    let (mut listed, mut outlived_stream) = (BTreeMap::new(), BTreeSet::new());
    for (shard, span) in partitions {
        let group = shard.partition.group;
        if shard.parent.is_some_and(|parent| outlived_stream.contains(&parent)) {
            outlived_stream.insert(group);
            continue;
        }
        let was_split_later = disabled_unix_ms.zip(shard.split_unix_ms).is_some_and(|(ended, split)| ended <= split);
        if was_split_later && !has_span_below.contains(&group) {
            outlived_stream.insert(group);
        }
        let has_children = shard.is_split() && !outlived_stream.contains(&group);
        // An empty shard stays if its parent is listed, because it links that parent to the later records.
        let parent = shard.parent.filter(|parent| listed.contains_key(parent));
        if has_children && span.is_none() && parent.is_none() {
            continue;
        }
        let first = span.map_or(0, |span| span.after.max(span.dropped)) + 1;
        // A partition that was split after its children were looked up is still listed as open, since readers expect
        // every closed shard of an enabled stream to have children.
        let is_closed = (has_children || disabled_unix_ms.is_some()) && span.is_none_or(|span| span.is_closed);
        let last = is_closed.then(|| span.map_or(first, |span| span.end.max(first)));
        listed.insert(group, ListedShard { group, parent, first, last });
    }
    listed.into_values().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tables::PartitionRecord;

    type Partition = (Shard, Option<StreamSpan>);

    fn partition(group: u64, parent: Option<u64>, split_unix_ms: Option<i64>, span: Option<StreamSpan>) -> Partition {
        let partition = PartitionRecord { group: GroupId(group), hash_start: 0, hash_end: 0, replicas: Vec::new() };
        (Shard { partition, parent: parent.map(GroupId), split_unix_ms }, span)
    }

    fn open(after: u64, end: u64) -> Option<StreamSpan> {
        Some(StreamSpan { after, end, is_closed: false, dropped: 0 })
    }

    fn closed(after: u64, end: u64) -> Option<StreamSpan> {
        Some(StreamSpan { after, end, is_closed: true, dropped: 0 })
    }

    /// Partition 1 was split into 2 and 3 at the time 100.
    fn family([parent, lower, upper]: [Option<StreamSpan>; 3]) -> Vec<Partition> {
        vec![
            partition(1, None, Some(100), parent),
            partition(2, Some(1), None, lower),
            partition(3, Some(1), None, upper),
        ]
    }

    fn shard(group: u64, parent: Option<u64>, first: u64, last: Option<u64>) -> ListedShard {
        ListedShard { group: GroupId(group), parent: parent.map(GroupId), first, last }
    }

    #[test]
    fn children_continue_a_closed_parent() {
        let listed = list(&family([closed(0, 7), open(7, 9), open(7, 7)]), None);
        assert_eq!(listed, [shard(1, None, 1, Some(7)), shard(2, Some(1), 8, None), shard(3, Some(1), 8, None)]);
    }

    #[test]
    fn a_stream_enabled_after_a_split_has_no_shard_for_the_parent() {
        let listed = list(&family([None, open(7, 9), None]), None);
        assert_eq!(listed, [shard(2, None, 8, None), shard(3, None, 1, None)]);
    }

    #[test]
    fn a_stream_disabled_before_a_split_has_no_shards_for_the_descendants() {
        for (span, last) in [(closed(0, 7), 7), (None, 1)] {
            let mut partitions = family([span, None, None]);
            partitions[1].0.split_unix_ms = Some(200);
            partitions.extend([partition(4, Some(2), None, None), partition(5, Some(2), None, None)]);
            assert_eq!(list(&partitions, Some(50)), [shard(1, None, 1, Some(last))]);
        }
    }

    #[test]
    fn records_of_children_are_listed_whatever_the_clocks_say() {
        let listed = list(&family([closed(0, 7), closed(7, 9), None]), Some(50));
        assert_eq!(listed, [shard(1, None, 1, Some(7)), shard(2, Some(1), 8, Some(9)), shard(3, Some(1), 1, Some(1))]);
    }

    #[test]
    fn an_empty_shard_links_its_parent_to_its_children() {
        let mut partitions = family([closed(0, 7), None, open(7, 7)]);
        partitions[1].0.split_unix_ms = Some(200);
        partitions.extend([partition(4, Some(2), None, open(7, 8)), partition(5, Some(2), None, open(7, 7))]);
        let parents: Vec<_> = list(&partitions, None).iter().map(|shard| shard.parent.map(|group| group.0)).collect();
        assert_eq!(parents, [None, Some(1), Some(1), Some(2), Some(2)]);
    }

    #[test]
    fn a_shard_whose_children_are_not_listed_yet_stays_open() {
        assert_eq!(list(&[partition(1, None, None, closed(0, 7))], None), [shard(1, None, 1, None)]);
    }
}
