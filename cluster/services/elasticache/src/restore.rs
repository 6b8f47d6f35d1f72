//! Seeds a new cache from a snapshot. A group in cluster mode starts with the snapshot's shards, each of which loads one
//! copy. If the request has another number of shards, the group is then resharded like any other.

use crate::parameters::server_databases;
use crate::prelude::*;
use crate::resharding::balance;
use crate::shards::NewShard;
use crate::snapshot_record::{SnapshotRecord, SnapshotShard};
use breakwater_cache_contract::copies::CompleteCopy;
use breakwater_cache_contract::keys::WrappedKey;
use breakwater_cache_contract::servers::DATABASES;
use breakwater_cache_contract::shards::{Range, expand, ranges};
use std::collections::BTreeSet;

/// An available snapshot.
pub struct Seed {
    pub snapshot: SnapshotRecord,
    /// In the order of the snapshot's shards.
    pub copies: Vec<CompleteCopy>,
    pub key: Option<WrappedKey>,
}

fn normalized(slots: &[Range]) -> Vec<Range> {
    ranges(&expand(slots).collect())
}

/// Gives the requested shards the slots of the `stored` ones. Surplus requested shards start without slots. If there
/// are too few, temporary ones are added, whose numbers are returned.
fn assign_slots(
    stored: &[SnapshotShard],
    shards: &mut Vec<NewShard>,
    has_slots: bool,
) -> Result<BTreeSet<u16>, AwsError> {
    if has_slots {
        shards.iter_mut().for_each(|shard| shard.slots = normalized(&shard.slots));
        let is_stored = |shard: &NewShard| stored.iter().any(|other| normalized(&other.slots) == shard.slots);
        return match shards.iter().all(is_stored) {
            true => Ok(BTreeSet::new()),
            false => Err(invalid_combination(
                "The Slots in NodeGroupConfiguration must be those of the snapshot. Omit them to change the number of \
                 node groups.",
            )),
        };
    }
    let free = (1..=u16::MAX).filter(|n| !shards.iter().any(|shard| shard.n == *n));
    let temporary: BTreeSet<u16> = free.take(stored.len().saturating_sub(shards.len())).collect();
    let count = shards.first().map_or(1, |shard| shard.count);
    shards.extend(temporary.iter().map(|n| NewShard { n: *n, slots: vec![], count, zones: vec![] }));
    for (index, shard) in shards.iter_mut().enumerate() {
        shard.slots = stored.get(index).map(|stored| normalized(&stored.slots)).unwrap_or_default();
    }
    Ok(temporary)
}

impl Seed {
    /// Adapts the requested shards to the snapshot, and returns the numbers of the temporary ones. `has_slots` is true
    /// if the request assigns the slots itself.
    pub fn plan_shards(&self, shards: &mut Vec<NewShard>, has_slots: bool) -> Result<BTreeSet<u16>, AwsError> {
        let SnapshotRecord { name, shards: stored, .. } = &self.snapshot;
        match (stored.len(), shards.is_empty()) {
            (0 | 1, true) => Ok(BTreeSet::new()),
            (_, true) => Err(invalid_combination(format!(
                "Snapshot {name} has several node groups, so it needs a replication group in cluster mode."
            ))),
            // Its keys may be in databases that cluster mode lacks.
            (0, false) => Err(not_in_cluster_mode("Restoring a snapshot that was taken without cluster mode")),
            (_, false) => assign_slots(stored, shards, has_slots),
        }
    }

    /// Fails if a server with these settings might not load the snapshot.
    pub fn check_settings(&self, settings: &[(String, String)]) -> Result<(), AwsError> {
        // In cluster mode all keys are in the first database.
        let needed =
            if self.snapshot.shards.is_empty() { self.snapshot.databases.unwrap_or(server_databases(&[])) } else { 1 };
        match server_databases(settings) < needed {
            true => Err(invalid_combination(format!(
                "Snapshot {} needs a parameter group in which {DATABASES} is at least {needed}.",
                self.snapshot.name
            ))),
            false => Ok(()),
        }
    }

    /// Gives each shard the copy with its slots, and requests the resharding that leads to the requested shards.
    pub fn apply(&self, config: &mut CacheConfig, servers: &mut [CacheRecord], temporary: &BTreeSet<u16>) {
        for record in servers.iter_mut() {
            let index = record.shard.as_ref().map_or(Some(0), |shard| {
                self.snapshot.shards.iter().position(|stored| normalized(&stored.slots) == shard.slots)
            });
            record.seed = index.and_then(|index| self.copies.get(index)).cloned();
            record.seed_key = self.key.clone().filter(|_| record.seed.is_some());
        }
        if servers.len() - temporary.len() != self.copies.len() {
            balance(servers, temporary);
            config.moving_slots = servers.iter().map(|shard| shard.leaving_slots().len() as u16).sum();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shards::requested_shards;

    fn stored() -> [SnapshotShard; 2] {
        [(1, (0, 99)), (4, (100, 16_383))].map(|(n, range)| SnapshotShard {
            n,
            slots: vec![range],
            copy: String::new(),
            member: String::new(),
            replicas: 0,
        })
    }

    #[test]
    fn a_group_starts_with_the_slots_of_its_snapshot() {
        for (count, temporary) in [(1, vec![2]), (2, vec![]), (3, vec![])] {
            let mut shards = requested_shards(Some(count), None, &[]).unwrap();
            assert_eq!(Vec::from_iter(assign_slots(&stored(), &mut shards, false).unwrap()), temporary);
            let slots: Vec<Vec<Range>> = shards.into_iter().map(|shard| shard.slots).collect();
            assert_eq!(slots, [vec![(0, 99)], vec![(100, 16_383)], vec![]][..count.max(2)]);
        }
    }

    #[test]
    fn requested_slots_must_be_those_of_the_snapshot() {
        let mut shards = requested_shards(Some(2), None, &[]).unwrap();
        assert!(assign_slots(&stored(), &mut shards, true).is_err());
        (shards[0].slots, shards[1].slots) = (vec![(100, 16_383)], vec![(50, 99), (0, 49)]);
        assert!(assign_slots(&stored(), &mut shards, true).unwrap().is_empty());
        assert_eq!(shards[1].slots, [(0, 99)]);
    }
}
