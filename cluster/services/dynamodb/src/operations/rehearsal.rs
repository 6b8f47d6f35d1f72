//! Rehearsal mode's `partial-batches` and `pages`. The calls of services and of the console are spared.

use crate::node::Context;
use breakwater_aws::Call;
use breakwater_rehearsal::{Behaviour, Draw};
use std::collections::BTreeSet;

/// A batch of this size always leaves items unprocessed, and a smaller one sometimes.
const LARGE_BATCH: usize = 10;
const SMALL_BATCH_CHANCE: f64 = 0.3;
/// With at most a quarter of a batch, this lets any batch finish in three calls.
const UNPROCESSED_MAX: usize = 6;
/// No page of 1 MB ends before its third item, because an item has at most 400 KB.
const PAGE_ITEMS_MIN: u32 = 3;
const FIRST_PAGE_ITEMS_MAX: u32 = 10;
/// At AWS a page of small items reaches such a limit, on which queries for the latest few items rely.
const HONOURED_LIMIT_MAX: u32 = 100;
const LATER_PAGE_CHANCE: f64 = 0.5;

fn draw(ctx: &Context, call: &Call, behaviour: Behaviour, resource: &str) -> Option<Draw> {
    if !call.provenance.is_from_client {
        return None;
    }
    ctx.settings.rehearsals.next_draw(&call.scope.account, behaviour, resource)
}

/// Removes the items that a batch leaves unprocessed from the lists of its tables, and returns them by table. The
/// result is empty if the behaviour is off.
pub fn withhold<'l, T: 'l>(
    ctx: &Context,
    call: &Call,
    operation: &str,
    lists: impl Iterator<Item = &'l mut Vec<T>>,
) -> Vec<Vec<T>> {
    match draw(ctx, call, Behaviour::PartialBatches, operation) {
        Some(draw) => remove_unprocessed(draw, lists.collect()),
        None => Vec::new(),
    }
}

fn remove_unprocessed<T>(mut draw: Draw, lists: Vec<&mut Vec<T>>) -> Vec<Vec<T>> {
    let total: usize = lists.iter().map(|list| list.len()).sum();
    let mut chosen = BTreeSet::new();
    if total >= LARGE_BATCH || total > 1 && draw.chance(SMALL_BATCH_CHANCE) {
        let count = 1 + draw.index((total / 4).min(UNPROCESSED_MAX));
        chosen.extend((0..count).map(|_| draw.index(total)));
    }
    let mut positions = 0..total;
    let mut is_chosen = |_: &mut T| positions.next().is_some_and(|position| chosen.contains(&position));
    lists.into_iter().map(|list| list.extract_if(.., &mut is_chosen).collect()).collect()
}

/// Returns the number of items after which a page of a query or a scan ends.
pub fn page_limit(ctx: &Context, call: &Call, table: &str, limit: Option<u32>, is_first: bool) -> Option<u32> {
    draw(ctx, call, Behaviour::Pages, table).map_or(limit, |draw| shorter_limit(draw, limit, is_first))
}

/// A short first page adds one call to a listing, and later pages have at least half of their limit.
fn shorter_limit(mut draw: Draw, limit: Option<u32>, is_first: bool) -> Option<u32> {
    let (least, most) = match limit {
        Some(..=HONOURED_LIMIT_MAX) => return limit,
        _ if is_first => (PAGE_ITEMS_MIN, FIRST_PAGE_ITEMS_MAX),
        Some(limit) if draw.chance(LATER_PAGE_CHANCE) => (limit.div_ceil(2), limit - 1),
        _ => return limit,
    };
    Some(least + draw.index((most - least) as usize + 1) as u32)
}

#[cfg(test)]
mod tests {
    use super::*;
    use breakwater_rehearsal::Rehearsal;

    fn draws() -> impl Iterator<Item = Draw> {
        let rehearsal = Rehearsal {
            account: None,
            behaviours: Behaviour::Pages.into(),
            scale: 1.0,
            seed: 7,
            started_unix_ms: 0,
            changed_unix_ms: 0,
            source: String::new(),
        };
        (0..).map(move |counter| rehearsal.draw(Behaviour::Pages, "orders", counter))
    }

    #[test]
    fn a_batch_loses_no_item_and_finishes_in_three_calls() {
        let mut draws = draws();
        for total in (1..=100).cycle().take(2_000) {
            let mut left = vec![Vec::from_iter(0..total / 3), Vec::from_iter(total / 3..total)];
            let mut done = Vec::new();
            for call in 0..3 {
                let unprocessed = remove_unprocessed(draws.next().unwrap(), left.iter_mut().collect());
                if call == 0 {
                    assert!(!left.concat().is_empty());
                    assert!(total < LARGE_BATCH || !unprocessed.concat().is_empty());
                }
                done.extend(std::mem::replace(&mut left, unprocessed).concat());
            }
            done.sort_unstable();
            assert_eq!(done, Vec::from_iter(0..total));
        }
    }

    #[test]
    fn first_pages_are_short_and_later_ones_have_half_of_their_limit() {
        for (draw, limit) in draws().zip((1..200).chain([u32::MAX]).cycle()).take(2_000) {
            let first = shorter_limit(draw.clone(), Some(limit), true).unwrap();
            let later = shorter_limit(draw.clone(), Some(limit), false).unwrap();
            match limit {
                ..=HONOURED_LIMIT_MAX => assert_eq!([first, later], [limit; 2]),
                _ => assert!((PAGE_ITEMS_MIN..limit).contains(&first) && (limit / 2..=limit).contains(&later)),
            }
            assert!(shorter_limit(draw.clone(), None, true).is_some_and(|limit| limit <= FIRST_PAGE_ITEMS_MAX));
            assert_eq!(shorter_limit(draw, None, false), None);
        }
    }
}
