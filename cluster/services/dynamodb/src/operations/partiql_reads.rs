//! Executes a SELECT on a table or index, either key by key or as a scan.

use super::global_reads;
use super::partiql::{Position, StatementResult};
use super::read::{last_evaluated, measure, query_page, scan_page, start_key};
use super::shapes::Meter;
use crate::node::Context;
use crate::partition::PAGE_BYTES_MAX;
use crate::rpc::{IndexQuery, IndexScan, Page, QueryRead, ScanRead, Select};
use crate::tables::{GlobalIndexRecord, TableRecord};
use breakwater_aws::{AwsError, Call};
use breakwater_items::Item;
use breakwater_items::expression::{IndexCondition, KeyCondition};
use breakwater_items::schema::LocalIndex;
use breakwater_partiql::{Index, KeyRead, Reading, Reads};

const EVERYTHING: (u128, u128) = (0, u128::MAX);

/// The table or index that a statement reads, and the options of the read.
struct Source<'a> {
    ctx: &'a Context,
    call: &'a Call,
    table: &'a TableRecord,
    local: Option<(u8, &'a LocalIndex)>,
    global: Option<&'a GlobalIndexRecord>,
    reading: &'a Reading,
    select: Select,
    consistent: bool,
}

impl<'a> Source<'a> {
    fn of(
        (ctx, call): (&'a Context, &'a Call),
        table: &'a TableRecord,
        reading: &'a Reading,
        consistent: bool,
    ) -> Result<Self, AwsError> {
        let (local, global) = match reading.index {
            None => (None, None),
            Some(Index::Local(ordinal)) => {
                (table.schema.local_indexes.get(usize::from(ordinal)).map(|l| (ordinal, l)), None)
            }
            Some(Index::Global(position)) => (None, global_reads::readable(table).nth(position)),
        };
        let select = match (&reading.projection, reading.index) {
            (Some(_), _) => Select::Specific,
            (None, Some(_)) => Select::Projected,
            (None, None) => Select::All,
        };
        if let Some(index) = global {
            global_reads::check(table, index, select, reading.projection.as_ref(), consistent)?;
        }
        Ok(Source { ctx, call, table, local, global, reading, select, consistent })
    }

    /// Returns a page, and the last evaluated key if more may follow.
    async fn scan(
        &self,
        start: Option<Item>,
        limit: Option<u32>,
        meter: &mut Meter,
    ) -> Result<(Page, Option<Item>), AwsError> {
        let (filter, projection) = (self.reading.filter().cloned(), self.reading.projection.clone());
        let (select, bytes_max, hash_range) = (self.select, PAGE_BYTES_MAX as u32, EVERYTHING);
        if let Some(index) = self.global {
            let exclusive_start = start.map(|start| global_reads::start_key(self.table, index, start)).transpose()?;
            let scan = IndexScan { filter, projection, select, limit, bytes_max, exclusive_start, hash_range };
            let found = global_reads::scan(self.ctx, self.call, (self.table, index), scan).await?;
            global_reads::measure(meter, index, &found);
            return Ok((found.page, found.last_evaluated));
        }
        let local = self.local.map(|(_, local)| local);
        let scan = ScanRead {
            index: self.local.map(|(ordinal, _)| ordinal),
            filter,
            projection,
            select,
            limit,
            bytes_max,
            exclusive_start: start.map(|start| start_key(self.table, local, &start, true)).transpose()?,
            hash_range,
            consistent: self.consistent,
        };
        let page = scan_page(self.ctx, self.call, self.table, scan).await?;
        Ok(self.measured(page, meter))
    }

    /// Like [`Source::scan`], for one key.
    async fn query(
        &self,
        KeyRead { condition, filter }: KeyRead,
        start: Option<Item>,
        limit: Option<u32>,
        meter: &mut Meter,
    ) -> Result<(Page, Option<Item>), AwsError> {
        let (projection, select, forward) = (self.reading.projection.clone(), self.select, self.reading.forward);
        if let Some(index) = self.global {
            let KeyCondition { hash, range } = condition;
            let condition = IndexCondition { hash: vec![hash], equal: Vec::new(), range };
            let exclusive_start = start.map(|start| global_reads::start_key(self.table, index, start)).transpose()?;
            let query = IndexQuery { condition, filter, projection, select, forward, limit, exclusive_start };
            let found = global_reads::query(self.ctx, self.call, (self.table, index), query).await?;
            global_reads::measure(meter, index, &found);
            return Ok((found.page, found.last_evaluated));
        }
        let local = self.local.map(|(_, local)| local);
        let query = QueryRead {
            index: self.local.map(|(ordinal, _)| ordinal),
            key_condition: condition,
            filter,
            projection,
            select,
            forward,
            limit,
            exclusive_start: start.map(|start| start_key(self.table, local, &start, false)).transpose()?,
            consistent: self.consistent,
        };
        let page = query_page(self.ctx, self.call, self.table, query).await?;
        Ok(self.measured(page, meter))
    }

    fn measured(&self, page: Page, meter: &mut Meter) -> (Page, Option<Item>) {
        let local = self.local.map(|(_, local)| local);
        measure(meter, local, &page, self.consistent);
        let last = page.last_evaluated.as_ref().map(|last| last_evaluated(self.table, local, last));
        (page, last)
    }
}

/// Reads one page: the plan's keys in turn, until the limit or 1 MB is reached.
pub async fn read(
    ctx: &Context,
    call: &Call,
    table: &TableRecord,
    reading: &Reading,
    (consistent, mut limit): (bool, Option<u32>),
    from: Position,
) -> Result<StatementResult, AwsError> {
    let source = Source::of((ctx, call), table, reading, consistent)?;
    let mut found = StatementResult { items: Vec::new(), next: None, meter: Meter::default() };
    let mut start = from.last;
    let keys = match &reading.reads {
        Reads::Scan => {
            let (page, last) = source.scan(start, limit, &mut found.meter).await?;
            found.next = last.map(|last| Position { read: 0, last: Some(last) });
            found.items = page.items.into_iter().map(|item| reading.shape(item)).collect();
            return Ok(found);
        }
        Reads::Keys(keys) => keys,
    };
    let mut examined_bytes = 0;
    for (read, key) in (0_u32..).zip(keys).skip(from.read as usize) {
        if limit == Some(0) || examined_bytes >= PAGE_BYTES_MAX {
            found.next = Some(Position { read, last: None });
            break;
        }
        let (page, last) = source.query(reading.key_read(key), start.take(), limit, &mut found.meter).await?;
        examined_bytes += page.examined_bytes;
        limit = limit.map(|limit| limit.saturating_sub(page.scanned_count));
        found.items.extend(page.items.into_iter().map(|item| reading.shape(item)));
        if let Some(last) = last {
            found.next = Some(Position { read, last: Some(last) });
            break;
        }
    }
    Ok(found)
}
