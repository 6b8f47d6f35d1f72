//! Makes room by evicting the oldest events of the account that has the most, so that no account can push out the events
//! of one that has fewer. The leader plans the writes, and the replicas only apply them.

use crate::machine::{Command, OVERHEAD_BYTES};
use crate::segments::{self, Segment};
use crate::{BYTES_MAX, block};
use breakwater_aws::Event;
use breakwater_consensus::KeyPrefix;
use breakwater_meta::records::{from_stored, to_stored};
use breakwater_storage::{Direction, KeyRange, SnapshotView};
use breakwater_types::AccountId;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A key with its new value, or None to delete it.
type Write = (Vec<u8>, Option<Bytes>);
type Shares = BTreeMap<AccountId, u64>;

/// Removes an account's events from a part of a segment. It is stored.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Eviction {
    pub(crate) segment: u64,
    /// It applies only while the segment has this size, because its writes were derived from that state.
    pub(crate) bytes_before: u64,
    pub(crate) bytes_after: u64,
    pub(crate) account: AccountId,
    /// The arrival number of the last event that it may remove.
    pub(crate) up_to: u64,
    pub(crate) writes: Vec<Write>,
}

/// What is stored under an arrival number.
enum Arrival {
    Block(block::Head, Bytes),
    /// With its key.
    Single(Event, Bytes),
}

pub(crate) struct Reader<'a> {
    pub(crate) view: &'a dyn SnapshotView,
    pub(crate) prefix: KeyPrefix,
}

fn without_account(mut head: block::Head, stored: &[u8], account: &AccountId) -> Result<Option<Bytes>, String> {
    head.accounts.retain(|part| part.account != *account);
    if head.accounts.is_empty() {
        return Ok(None);
    }
    // An empty event remains, because an event's arrival number follows from its position in the block.
    let empty = Event {
        account: account.clone(),
        unix_ms: 0,
        id: 0,
        done: true,
        access_key_id: String::new(),
        user_name: String::new(),
        resources: Vec::new(),
        record: String::new(),
    };
    let encode = |event: &Event| to_stored(if event.account == *account { &empty } else { event }).map(Bytes::from);
    let events = block::open(stored)?.iter().map(encode).collect::<Result<Vec<_>, _>>()?;
    block::pack(&head, events.iter()).map(Some)
}

impl Reader<'_> {
    fn for_each(
        &self,
        segment: &Segment,
        mut visit: impl FnMut(u64, Arrival) -> Result<(), String>,
    ) -> Result<(), String> {
        let key = |number| self.prefix.key(&segments::arrival_key(number));
        let range = KeyRange::new(key(segment.first), key(segment.first + segment.events));
        for found in self.view.scan(range, Direction::Forward).map_err(|e| e.to_string())? {
            let (key, value) = found.map_err(|e| e.to_string())?;
            let number = u64::from_be_bytes(*key.last_chunk().ok_or("invalid arrival key")?);
            if block::is_block(&value) {
                visit(number, Arrival::Block(block::head(&value)?, value))?;
            } else if let Some(event) = self.view.get(&self.prefix.key(&value)).map_err(|e| e.to_string())? {
                visit(number, Arrival::Single(from_stored(&event)?, value))?;
            }
        }
        Ok(())
    }

    /// The stored bytes of each account. A block's are divided by the sizes of its events.
    fn shares(&self, segment: &Segment) -> Result<Shares, String> {
        let mut shares = Shares::new();
        let mut add = |account: &AccountId, bytes: usize| *shares.entry(account.clone()).or_default() += bytes as u64;
        self.for_each(segment, |_, arrival| {
            match arrival {
                Arrival::Single(event, _) => add(&event.account, event.record.len() + OVERHEAD_BYTES),
                Arrival::Block(head, stored) if head.accounts.len() == 1 => {
                    add(&head.accounts[0].account, stored.len() + OVERHEAD_BYTES);
                }
                Arrival::Block(_, stored) => {
                    let mut events = block::open(&stored)?;
                    events.retain(|event| !event.record.is_empty());
                    let total: usize = events.iter().map(|event| event.record.len()).sum();
                    for event in &events {
                        add(&event.account, (stored.len() + OVERHEAD_BYTES) * event.record.len() / total);
                    }
                }
            }
            Ok(())
        })?;
        Ok(shares)
    }

    fn evictions(&self, number: u64, segment: &Segment, account: &AccountId) -> Result<Vec<Command>, String> {
        let start = |bytes| Eviction {
            segment: number,
            bytes_before: bytes,
            bytes_after: bytes,
            account: account.clone(),
            up_to: 0,
            writes: Vec::new(),
        };
        let (mut commands, mut eviction, mut size) = (Vec::new(), start(segment.bytes), 0);
        self.for_each(segment, |arrival_number, arrival| {
            let (other_key, stored_bytes, remainder) = match arrival {
                Arrival::Single(event, _) if event.account != *account => return Ok(()),
                Arrival::Single(event, key) => (key.to_vec(), event.record.len(), None),
                Arrival::Block(head, stored) => {
                    let Some(part) = head.accounts.iter().find(|part| part.account == *account) else { return Ok(()) };
                    let index_key = segments::block_key(number, account, part.to_ms, arrival_number);
                    (index_key, stored.len(), without_account(head, &stored, account)?)
                }
            };
            let remaining_bytes = remainder.as_ref().map_or(0, |block| block.len() + OVERHEAD_BYTES);
            let freed = (stored_bytes + OVERHEAD_BYTES).saturating_sub(remaining_bytes);
            eviction.bytes_after = eviction.bytes_after.saturating_sub(freed as u64);
            eviction.up_to = arrival_number;
            size += 2 * other_key.len() + remaining_bytes;
            eviction.writes.extend([(other_key, None), (segments::arrival_key(arrival_number), remainder)]);
            if size > BYTES_MAX {
                let next = start(eviction.bytes_after);
                commands.push(Command::Evict(std::mem::replace(&mut eviction, next)));
                size = 0;
            }
            Ok(())
        })?;
        commands.extend((size > 0).then_some(Command::Evict(eviction)));
        Ok(commands)
    }
}

/// It caches the shares of each segment, with the size that the segment had.
#[derive(Default)]
pub(crate) struct Planner(BTreeMap<u64, (u64, Shares)>);

impl Planner {
    /// Returns the commands that make room in one segment, or none if there is enough. Events after the arrival number
    /// `delivered` stay until the size is twice the limit. It blocks.
    pub(crate) fn plan(
        &mut self,
        reader: &Reader<'_>,
        segments: &BTreeMap<u64, Segment>,
        bytes_max: u64,
        delivered: u64,
    ) -> Result<Vec<Command>, String> {
        let bytes: u64 = segments.values().map(|segment| segment.bytes).sum();
        if bytes <= bytes_max {
            return Ok(Vec::new());
        }
        self.0.retain(|number, (size, _)| segments.get(number).is_some_and(|segment| segment.bytes == *size));
        for (number, segment) in segments {
            if !self.0.contains_key(number) {
                self.0.insert(*number, (segment.bytes, reader.shares(segment)?));
            }
        }
        let mut totals = BTreeMap::<&AccountId, u64>::new();
        for (account, share) in self.0.values().flat_map(|(_, shares)| shares) {
            *totals.entry(account).or_default() += share;
        }
        let Some((account, _)) = totals.into_iter().max_by_key(|(_, total)| *total) else { return Ok(Vec::new()) };
        let oldest = self.0.iter().find(|(_, (_, shares))| shares.contains_key(account));
        // The open segment counts towards the totals, but loses nothing until it is closed.
        let closed = oldest.filter(|(number, _)| segments.keys().next_back() != Some(number));
        let Some((&number, (_, shares))) = closed else { return Ok(Vec::new()) };
        let segment = &segments[&number];
        if segment.first + segment.events > delivered.saturating_add(1) && bytes <= bytes_max.saturating_mul(2) {
            return Ok(Vec::new());
        }
        if shares.len() == 1 && self.0.range(..number).all(|(_, (_, shares))| shares.is_empty()) {
            return Ok(vec![Command::Forget { before: number + 1 }]);
        }
        let commands = reader.evictions(number, segment, account);
        self.0.remove(&number);
        commands
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::tests::{Replica, block_of, event, keep};
    use crate::machine::to_format_4;
    use crate::{Lookup, arrivals};
    use breakwater_consensus::StateMachine;

    const DAY_MS: i64 = 86_400_000;

    fn make_room(replica: &Replica, bytes_max: u64, delivered: u64) {
        let mut planner = Planner::default();
        loop {
            let (view, segments) = (replica.store.snapshot().unwrap(), replica.machine.segments.read().all.clone());
            let reader = Reader { view: &*view, prefix: replica.prefix };
            let commands = planner.plan(&reader, &segments, bytes_max, delivered).unwrap();
            if commands.is_empty() {
                return;
            }
            for command in commands.iter().map(|command| to_format_4(command).unwrap()) {
                replica.tell(&[command.clone(), command]);
            }
        }
    }

    #[test]
    fn a_flood_evicts_only_the_oldest_events_of_its_own_account() {
        let replica = Replica::new();
        let (quiet, noisy) = (event(0, 0, true).account, AccountId::new("444455556666").unwrap());
        let failure = |day: i64, n: i64| {
            let record = format!("\"{}\"", String::from_iter((0..20).map(|_| rand::random::<u64>().to_string())));
            Event { account: noisy.clone(), record, ..event(day * DAY_MS + n, (1_000 * day + n) as u128, false) }
        };
        for day in 0..10 {
            let own = |n: i64| event(day * DAY_MS + n, (1_000 * day + n) as u128, true);
            let mixed = Vec::from_iter((2..50).map(|n| if n == 25 { own(n) } else { failure(day, n) }));
            let flood = Vec::from_iter((50..100).map(|n| failure(day, n)));
            let first = 1 + 100 * day.unsigned_abs();
            replica.tell(&[keep(day * DAY_MS, &[own(0), failure(day, 1)])]);
            replica.tell(&[block_of(1, first, &mixed), block_of(1, first + 48, &flood)]);
        }
        let size = || replica.machine.segments.read().bytes();
        let (full_size, limit) = (size(), size() * 6 / 10);
        make_room(&replica, limit, 0);
        assert_eq!(size(), full_size, "trails have yet to deliver them");
        make_room(&replica, limit, u64::MAX);
        replica.machine.open(&*replica.store, &replica.prefix).unwrap();
        assert!(size() <= limit);

        let (view, known) = (replica.store.snapshot().unwrap(), &replica.machine.segments);
        let look_up = |account: &AccountId| {
            let (account, to_ms) = (account.clone(), 10 * DAY_MS);
            let lookup = Lookup { account, from_ms: 0, to_ms, attribute: None, after: None, max: 2_000 };
            let page = lookup.page(&*view, &replica.prefix, known).unwrap();
            Vec::from_iter(page.events.iter().map(|(event, _)| event.unix_ms / DAY_MS))
        };
        assert_eq!(look_up(&quiet).len(), 20);
        let days = look_up(&noisy);
        assert_eq!((days.len(), days[0], days[days.len() - 1]), (5 * 98, 9, 5));
        let deliver = |account: &AccountId| {
            let page = arrivals::page(&*view, &replica.prefix, known, account, 1, usize::MAX).unwrap();
            (page.events.len(), page.lost)
        };
        assert_eq!([deliver(&quiet), deliver(&noisy)], [(19, false), (5 * 98, true)]);
    }

    #[test]
    fn a_flood_in_the_open_segment_evicts_nothing_of_another_account() {
        let replica = Replica::new();
        replica.tell(&[keep(0, &[event(0, 0, true)])]);
        let noisy = AccountId::new("444455556666").unwrap();
        let failure = |n: i64| Event { account: noisy.clone(), ..event(DAY_MS + n, n as u128, false) };
        replica.tell(&[keep(DAY_MS, &Vec::from_iter((1..20).map(failure)))]);
        make_room(&replica, 0, u64::MAX);
        assert_eq!(replica.machine.segments.read().all.len(), 2);
    }

    #[test]
    fn a_single_account_loses_entire_segments() {
        let replica = Replica::new();
        for day in 0..4 {
            replica.tell(&[keep(day * DAY_MS, &[event(day * DAY_MS, day as u128, true)])]);
        }
        make_room(&replica, 0, u64::MAX);
        assert_eq!(Vec::from_iter(replica.machine.segments.read().all.keys().copied()), [3]);
    }
}
