//! Reading events in the order of their arrival.

use crate::segments::{self, Segments};
use crate::{Category, block};
use breakwater_aws::Event;
use breakwater_consensus::{Group, KeyPrefix};
use breakwater_meta::records::from_stored;
use breakwater_storage::{Direction, KeyRange, SnapshotView, StorageError};
use breakwater_types::AccountId;

/// Arrivals that one page looks at, whoever's they are.
const LOOKED_AT_MAX: usize = 50_000;

/// Some of an account's events.
#[derive(Debug, Default)]
pub struct Arrivals {
    pub events: Vec<(Category, Event)>,
    /// The number of the last one that was looked at.
    pub up_to: u64,
    /// Whether there are more.
    pub more: bool,
    /// Whether events after the number that was asked for are no longer kept.
    pub lost: bool,
}

fn corrupt(what: &str) -> StorageError {
    StorageError::Corrupt { place: "audit arrivals".to_owned(), what: what.to_owned() }
}

/// Whether the same call's success was kept too: then that is what is told.
fn has_twin(view: &dyn SnapshotView, prefix: &KeyPrefix, known: &Segments, category: Category, event: &Event) -> bool {
    known.overlapping(event.unix_ms, event.unix_ms).into_iter().any(|(number, _)| {
        let mut key = segments::place(number, category, &event.account, event.unix_ms, event.id);
        key.push(1);
        view.get(&prefix.key(&key)).is_ok_and(|found| found.is_some())
    })
}

/// The account's events after a number, in order, from this replica's own store, until there are `bytes_max` of them.
/// Those of a leader whose leadership was confirmed are all there are. Blocks.
pub(crate) fn read(
    group: &Group,
    known: &parking_lot::RwLock<Segments>,
    account: &AccountId,
    after: u64,
    bytes_max: usize,
) -> Result<Arrivals, StorageError> {
    let (view, prefix) = loop {
        let prefix = group.prefix();
        let view = group.store().snapshot()?;
        if group.prefix() == prefix {
            break (view, prefix);
        }
    };
    page(&*view, &prefix, known, account, after, bytes_max)
}

pub(crate) fn page(
    view: &dyn SnapshotView,
    prefix: &KeyPrefix,
    known: &parking_lot::RwLock<Segments>,
    account: &AccountId,
    after: u64,
    bytes_max: usize,
) -> Result<Arrivals, StorageError> {
    let (first_kept, evicted) = {
        let known = known.read();
        (known.first(), known.evicted.get(account).copied().unwrap_or(0))
    };
    let mut page = Arrivals { up_to: after, lost: after != 0 && after < evicted, ..Arrivals::default() };
    // A later gap is an eviction, which concerns only one account.
    let is_loss = |last: u64, next: u64| last != 0 && last + 1 < next.min(first_kept);
    let range = KeyRange::new(
        prefix.key(&segments::arrival_key(after.saturating_add(1))),
        prefix.key(&segments::arrivals_end()),
    );
    let is_told =
        |category: Category, event: &Event| event.done || !has_twin(view, prefix, &known.read(), category, event);
    let (mut bytes, mut looked_at) = (0, 0);
    for found in view.scan(range, Direction::Forward)? {
        let (stored, value) = found?;
        if looked_at >= LOOKED_AT_MAX || bytes >= bytes_max {
            page.more = true;
            break;
        }
        let number = stored.last_chunk::<8>().copied().map(u64::from_be_bytes).ok_or_else(|| corrupt("a key"))?;
        if block::is_block(&value) {
            let head = block::head(&value).map_err(|e| corrupt(&e))?;
            let first = (number + 1).checked_sub(head.events()).ok_or_else(|| corrupt("a block's number"))?;
            page.lost |= is_loss(page.up_to, first);
            // A page may have ended within it.
            let seen = (page.up_to + 1).saturating_sub(first);
            page.up_to = number;
            if !head.accounts.iter().any(|part| part.account == *account) {
                looked_at += 1;
                continue;
            }
            let events = block::open(&value).map_err(|e| corrupt(&e))?;
            for (event, number) in events.into_iter().zip(first..).skip(usize::try_from(seen).unwrap_or(usize::MAX)) {
                if bytes >= bytes_max {
                    (page.up_to, page.more) = (number - 1, true);
                    return Ok(page);
                }
                looked_at += 1;
                if event.account == *account && is_told(head.category, &event) {
                    bytes += event.record.len();
                    page.events.push((head.category, event));
                }
            }
            continue;
        }
        looked_at += 1;
        page.lost |= is_loss(page.up_to, number);
        page.up_to = number;
        if segments::account_of(&value) != Some(account.as_str().as_bytes()) {
            continue;
        }
        let Some(event) = view.get(&prefix.key(&value))? else {
            page.lost = true;
            continue;
        };
        let event: Event = from_stored(&event).map_err(|e| corrupt(&e))?;
        let category = segments::category_of(&value).ok_or_else(|| corrupt("a category"))?;
        if is_told(category, &event) {
            bytes += event.record.len();
            page.events.push((category, event));
        }
    }
    Ok(page)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::tests::{Replica, block_of, event, keep};

    #[test]
    fn pages_end_within_blocks_and_nothing_is_told_twice() {
        let replica = Replica::new();
        let of = |ids: std::ops::Range<u128>| ids.map(|id| event(id as i64, id, true)).collect::<Vec<_>>();
        replica.tell(&[block_of(1, 1, &of(0..10)), keep(0, &of(10..12)), block_of(1, 11, &of(12..40))]);
        let view = replica.store.snapshot().unwrap();
        let account = event(0, 0, true).account;
        for bytes_max in [1, 5, 11, 1_000] {
            let (mut after, mut ids, mut more) = (0, Vec::new(), true);
            while more {
                let read = page(&*view, &replica.prefix, &replica.machine.segments, &account, after, bytes_max);
                let read = read.unwrap();
                assert!(!read.lost && read.up_to > after || !read.more);
                ids.extend(read.events.iter().map(|(_, event)| event.id));
                (after, more) = (read.up_to, read.more);
            }
            assert_eq!((ids, after), ((0..40).collect(), 40));
        }
        let stranger = AccountId::new("444455556666").unwrap();
        let read = page(&*view, &replica.prefix, &replica.machine.segments, &stranger, 0, 1).unwrap();
        assert_eq!((read.events.len(), read.up_to, read.more), (0, 40, false));
    }

    #[test]
    fn an_error_in_a_block_says_nothing_where_the_change_took_place() {
        let replica = Replica::new();
        replica.tell(&[keep(0, &[event(5, 1, true)]), block_of(1, 1, &[event(5, 1, false), event(5, 2, false)])]);
        let view = replica.store.snapshot().unwrap();
        let account = event(0, 0, true).account;
        let read = page(&*view, &replica.prefix, &replica.machine.segments, &account, 0, 1_000).unwrap();
        let told: Vec<_> = read.events.iter().map(|(_, event)| (event.id, event.done)).collect();
        assert_eq!(told, [(1, true), (2, false)]);
    }
}
