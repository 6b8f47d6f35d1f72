//! Logical partitions: equal ranges of a group's hashes, each with the throughput limit of a partition.
//!
//! Concurrent writes to one group share log entries. So while each zone has one data node, further groups only cost time,
//! and declared throughput adds logical partitions instead. They become groups when another node can take some.

use super::record::{PartitionRecord, TableRecord};

/// A range that is this little wider than a whole number of logical partitions doesn't get another.
const ROUNDING_TOLERANCE: f64 = 1e-6;

/// The logical partitions of one group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Division {
    start: u128,
    end: u128,
    pub count: u32,
}

impl Division {
    /// Divides the hashes `start..=end` so that no part is wider than one of `total` equal parts of all hashes.
    pub fn new(start: u128, end: u128, total: u32) -> Division {
        let share = end.saturating_sub(start) as f64 / u128::MAX as f64;
        Division { start, end, count: ((share * f64::from(total) - ROUNDING_TOLERANCE).ceil() as u32).max(1) }
    }

    fn width(self) -> u128 {
        (self.end.saturating_sub(self.start) / u128::from(self.count)).max(1)
    }

    /// The number of the logical partition that has this hash, or is nearest to it.
    pub fn part_of(self, hash: u128) -> u32 {
        (hash.saturating_sub(self.start) / self.width()).min(u128::from(self.count - 1)) as u32
    }

    pub fn range(self, part: u32) -> std::ops::RangeInclusive<u128> {
        let start = self.start + self.width() * u128::from(part);
        start..=if part + 1 == self.count { self.end } else { start + self.width() - 1 }
    }

    /// The last hash of the lower half of the logical partitions, if there are several.
    pub fn middle(self) -> Option<u128> {
        (self.count > 1).then(|| *self.range(self.count / 2 - 1).end())
    }
}

impl TableRecord {
    /// The `total` of a [`Division`] of the table, or of the global index with this number.
    pub fn logical_partitions(&self, index: Option<u32>) -> u32 {
        self.throughput_of(index).map_or(0, |(_, limits)| limits.logical_partitions)
    }

    pub fn division(&self, index: Option<u32>, partition: &PartitionRecord) -> Division {
        Division::new(partition.hash_start, partition.hash_end, self.logical_partitions(index))
    }
}

#[cfg(test)]
mod tests {
    use super::Division;

    fn groups_after_splits(start: u128, end: u128, total: u32) -> u32 {
        let division = Division::new(start, end, total);
        assert_eq!([division.part_of(start), division.part_of(end)], [0, division.count - 1]);
        division.middle().map_or(1, |middle| {
            assert_eq!(division.part_of(middle) + 1, division.part_of(middle + 1));
            groups_after_splits(start, middle, total) + groups_after_splits(middle + 1, end, total)
        })
    }

    #[test]
    fn splits_at_the_middle_end_with_one_group_for_each_logical_partition() {
        for total in 0..=256 {
            assert_eq!(groups_after_splits(0, u128::MAX, total), total.max(1));
        }
    }

    #[test]
    fn a_split_elsewhere_adds_one_logical_partition() {
        let hash = u128::MAX / 10;
        assert_eq!([Division::new(0, hash, 16).count, Division::new(hash + 1, u128::MAX, 16).count], [2, 15]);
        assert_eq!(Division::new(7, 7, 256).part_of(u128::MAX), 0);
    }
}
