//! Queries and scans on a partition of a global index.

use super::page::{PAGE_BYTES_MAX, Reading, View};
use super::read::{BAD_START, NO_MATCH, OUTSIDE, condition_range, go_on, invalid};
use super::{Partition, layout};
use crate::rpc::{IndexPage, IndexQuery, IndexScan, PartitionError};
use breakwater_consensus::KeyPrefix;
use breakwater_items::Item;
use breakwater_items::key::{self, PrimaryKey};
use breakwater_items::schema::GlobalIndex;
use breakwater_storage::{Direction, KeyRange};

impl Partition {
    fn global(&self) -> Result<&GlobalIndex, PartitionError> {
        self.descriptor().index.as_ref().ok_or(PartitionError::WrongPartition)
    }

    /// Returns the key of the entry at which the previous page ended.
    fn entry_start(&self, index: &GlobalIndex, start: &Item) -> Result<Vec<u8>, PartitionError> {
        let table = &self.schema().key;
        let is_complete = start.len() == index.entry_key(table).count();
        let primary = PrimaryKey::from_item(table, start).map_err(|_| invalid(BAD_START))?;
        let key = key::global_key(&self.descriptor().salt, index, &primary, start);
        key.filter(|_| is_complete).ok_or_else(|| invalid(BAD_START))
    }

    fn index_page(
        &self,
        prefix: &KeyPrefix,
        view: &View<'_>,
        reading: Reading<'_>,
    ) -> Result<IndexPage, PartitionError> {
        let (page, last) = self.page(prefix, view, reading)?;
        let index = self.global()?;
        let last_evaluated = last.map(|mut last| {
            last.retain(|name, _| index.entry_key(&self.schema().key).any(|key| key.name == *name));
            last
        });
        Ok(IndexPage { page, last_evaluated })
    }

    pub(super) fn query_index(
        &self,
        prefix: &KeyPrefix,
        view: &View<'_>,
        query: &IndexQuery,
    ) -> Result<IndexPage, PartitionError> {
        let index = self.global()?;
        let condition = &query.condition;
        let hash = key::partition_hash_of(&self.descriptor().salt, &condition.hash);
        if !(self.descriptor().hash_start..=self.descriptor().hash_end).contains(&hash) {
            return Err(PartitionError::WrongPartition);
        }
        let mut base = [&layout::head(prefix, None)[..], &hash.to_be_bytes()].concat();
        for value in condition.hash.iter().chain(&condition.equal) {
            key::put_component(value, &mut base);
        }
        let mut range = match &condition.range {
            Some(condition) => condition_range(&base, condition),
            None => KeyRange::prefix(&base),
        };
        if let Some(start) = &query.exclusive_start {
            let bytes = [layout::head(prefix, None), self.entry_start(index, start)?].concat();
            if !bytes.starts_with(&base) {
                return Err(invalid(OUTSIDE));
            }
            let next = index.range.get(condition.equal.len()).and_then(|key| start.get(&key.name));
            if let (Some(condition), Some(value)) = (&condition.range, next)
                && !condition.matches(value)
            {
                return Err(invalid(NO_MATCH));
            }
            go_on(&mut range, query.forward, bytes);
        }
        let reading = Reading {
            range,
            direction: if query.forward { Direction::Forward } else { Direction::Backward },
            index: None,
            filter: query.filter.as_ref(),
            projection: query.projection.as_ref(),
            select: query.select,
            limit: query.limit,
            bytes_max: PAGE_BYTES_MAX,
        };
        self.index_page(prefix, view, reading)
    }

    pub(super) fn scan_index(
        &self,
        prefix: &KeyPrefix,
        view: &View<'_>,
        scan: &IndexScan,
    ) -> Result<IndexPage, PartitionError> {
        let index = self.global()?;
        let head = layout::head(prefix, None);
        let Some(mut range) = self.owned(&head, scan.hash_range) else { return Ok(IndexPage::default()) };
        if let Some(start) = &scan.exclusive_start {
            go_on(&mut range, true, [head, self.entry_start(index, start)?].concat());
        }
        let reading = Reading {
            range,
            direction: Direction::Forward,
            index: None,
            filter: scan.filter.as_ref(),
            projection: scan.projection.as_ref(),
            select: scan.select,
            limit: scan.limit,
            bytes_max: u64::from(scan.bytes_max).min(PAGE_BYTES_MAX),
        };
        self.index_page(prefix, view, reading)
    }
}
