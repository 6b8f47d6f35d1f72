//! One node's copy of the buckets of a table and its global indexes. Times are seconds of a monotonic clock.
//!
//! A hot partition key is limited by a bucket of its own, at the rate of a partition, and only a share of what it
//! consumes is debited from its partition. So it doesn't throttle the partition's other keys. This stands in for AWS's
//! adaptive capacity, which moves such a key to a partition of its own.

use super::bucket::{Bucket, Rate};
use super::rules::{BucketId, BucketKind, Limit, Rules, Usage};
use breakwater_types::GroupId;
use std::collections::HashMap;

/// Above this many buckets, further keys get none, and are debited from their partition in full.
const BUCKETS_MAX: usize = 4_096;
/// A bucket's balance is requested from the holder for this long after its last use.
const ACTIVE_S: f64 = 2.0;
/// A key that consumes fewer tokens between two exchanges isn't hot, and its debits aren't sent.
const KEY_REPORT_MIN: f64 = 0.01;

/// Debits on their way to the holder, or balances on their way back.
pub type Tokens = Vec<(BucketId, f64)>;

/// What a read or write is debited from.
#[derive(Clone, Copy, Debug)]
pub struct Target {
    pub index: Option<u32>,
    pub group: GroupId,
    /// The number of the group's logical partition.
    pub part: u32,
    /// The hash of the partition key. A scan has none.
    pub hash: Option<u128>,
    pub usage: Usage,
}

impl Target {
    fn partition_bucket(self) -> BucketKind {
        match self.part {
            0 => BucketKind::Partition(self.group),
            part => BucketKind::Logical(self.group, part),
        }
    }
}

struct Entry {
    bucket: Bucket,
    /// Debits that the holder doesn't have yet.
    unreported: f64,
    used_s: f64,
}

/// A bucket that is absent is full.
#[derive(Default)]
pub struct Buckets {
    pub rules: Rules,
    entries: HashMap<BucketId, Entry>,
    /// No index refuses writes after this time.
    index_debt_until_s: f64,
    used_s: f64,
}

impl Buckets {
    fn entry(&mut self, id: BucketId, rate: Rate, now_s: f64) -> &mut Entry {
        let full = || Entry { bucket: Bucket::new(rate.capacity(), now_s), unreported: 0.0, used_s: f64::MIN };
        self.entries.entry(id).or_insert_with(full)
    }

    fn has_room_for(&self, id: BucketId) -> bool {
        !id.is_of_key() || self.entries.len() < BUCKETS_MAX || self.entries.contains_key(&id)
    }

    fn balance(&self, id: BucketId, rate: Rate, now_s: f64) -> f64 {
        self.entries.get(&id).map_or(rate.capacity(), |entry| entry.bucket.balance(rate, now_s))
    }

    /// Whether a debt of this bucket refuses the table's writes to an index.
    fn blocks_index_writes(id: BucketId) -> bool {
        id.index.is_some() && !matches!(id.kind, BucketKind::Total(Usage::Read) | BucketKind::KeyShare(_))
    }

    fn set_balance(&mut self, id: BucketId, rate: Rate, balance: f64, now_s: f64) -> &mut Entry {
        if balance <= 0.0 && Self::blocks_index_writes(id) {
            self.index_debt_until_s = self.index_debt_until_s.max(now_s - balance / rate.per_second);
        }
        let entry = self.entry(id, rate, now_s);
        entry.bucket = Bucket::new(balance, now_s);
        entry
    }

    fn debit(&mut self, id: BucketId, tokens: f64, now_s: f64) {
        let Some((_, rate)) = self.rules.rate(id) else { return };
        self.used_s = now_s;
        let entry = self.set_balance(id, rate, self.balance(id, rate, now_s) - tokens, now_s);
        entry.unreported += tokens;
        entry.used_s = now_s;
    }

    /// Returns the limit that refuses a request. `pending_units` were admitted before it, and aren't debited yet.
    pub fn check(&mut self, target: Target, pending_units: f64, now_s: f64) -> Result<(), Limit> {
        let Target { index, hash, usage, .. } = target;
        self.used_s = now_s;
        let total = (BucketKind::Total(usage), pending_units);
        let partition = (target.partition_bucket(), self.rules.partition_tokens(usage, pending_units));
        for (kind, pending) in [total, partition].into_iter().chain(hash.map(|hash| (BucketKind::Key(hash), 0.0))) {
            let id = BucketId { index, kind };
            let Some((limit, rate)) = self.rules.rate(id) else { continue };
            if !id.is_of_key() {
                self.entry(id, rate, now_s).used_s = now_s;
            }
            if self.balance(id, rate, now_s) <= pending {
                return Err(limit);
            }
        }
        Ok(())
    }

    pub fn may_have_index_debt(&self, now_s: f64) -> bool {
        now_s <= self.index_debt_until_s
    }

    /// Debits the provisioned capacity or the on-demand maximum of the table or of an index.
    pub fn debit_total(&mut self, index: Option<u32>, usage: Usage, units: f64, now_s: f64) {
        self.debit(BucketId { index, kind: BucketKind::Total(usage) }, units, now_s);
    }

    /// Debits the limit of a partition, and that of the key.
    pub fn debit_partition(&mut self, target: Target, units: f64, now_s: f64) {
        let Target { index, hash, usage, .. } = target;
        let id = |kind| BucketId { index, kind };
        let mut tokens = self.rules.partition_tokens(usage, units);
        if let Some(hash) = hash
            && let Some((_, rate)) = self.rules.rate(id(BucketKind::KeyShare(hash)))
            && self.has_room_for(id(BucketKind::Key(hash)))
        {
            self.debit(id(BucketKind::Key(hash)), tokens, now_s);
            tokens = tokens.min(self.balance(id(BucketKind::KeyShare(hash)), rate, now_s).max(0.0));
            self.debit(id(BucketKind::KeyShare(hash)), tokens, now_s);
        }
        self.debit(id(target.partition_bucket()), tokens, now_s);
    }

    pub fn is_active(&self, now_s: f64) -> bool {
        now_s < self.used_s + ACTIVE_S
    }

    /// Takes the debits for the holder, with an entry for each bucket whose balance is needed, and evicts full buckets.
    pub fn take_debits(&mut self, now_s: f64) -> Tokens {
        let mut debits = Vec::new();
        self.entries.retain(|id, entry| {
            let Some((_, rate)) = self.rules.rate(*id) else { return false };
            let (tokens, balance) = (std::mem::take(&mut entry.unreported), entry.bucket.balance(rate, now_s));
            let is_reported = match id.is_of_key() {
                true => tokens >= KEY_REPORT_MIN || balance < rate.capacity() / 2.0,
                false => tokens > 0.0 || now_s < entry.used_s + ACTIVE_S,
            };
            if is_reported {
                debits.push((*id, tokens));
            }
            is_reported || balance < rate.capacity()
        });
        debits
    }

    /// On the holder: applies another node's debits, and returns their balances. It adds those of indexes in debt,
    /// because the other node may write to the table without having a replica of the index.
    pub fn apply_debits(&mut self, debits: &Tokens, now_s: f64) -> Tokens {
        self.used_s = now_s;
        let mut balances = HashMap::new();
        for (id, tokens) in debits.iter().filter(|(_, tokens)| tokens.is_finite() && *tokens >= 0.0) {
            let Some((_, rate)) = self.rules.rate(*id).filter(|_| self.has_room_for(*id)) else { continue };
            let balance = self.balance(*id, rate, now_s) - tokens;
            self.set_balance(*id, rate, balance, now_s);
            balances.insert(*id, balance);
        }
        if self.may_have_index_debt(now_s) {
            let of_indexes = self.entries.keys().filter(|id| Self::blocks_index_writes(**id));
            let all = of_indexes.filter_map(|id| Some((*id, self.balance(*id, self.rules.rate(*id)?.1, now_s))));
            balances.extend(all.filter(|(_, balance)| *balance <= 0.0));
        }
        balances.into_iter().collect()
    }

    /// Adopts the holder's balances, less what was debited here since the debits were taken.
    pub fn adopt_balances(&mut self, balances: &Tokens, now_s: f64) {
        for (id, balance) in balances.iter().filter(|(_, balance)| balance.is_finite()) {
            let Some((_, rate)) = self.rules.rate(*id).filter(|_| self.has_room_for(*id)) else { continue };
            let unreported = self.entries.get(id).map_or(0.0, |entry| entry.unreported);
            self.set_balance(*id, rate, balance - unreported, now_s);
        }
    }

    /// For a limit that isn't enforced: debits the tokens of a whole interval, and returns how many were too many.
    pub(super) fn observe(&mut self, id: BucketId, tokens: f64, interval_s: f64, now_s: f64) -> Option<(Limit, f64)> {
        let (limit, rate) = self.rules.rate(id)?;
        let rate = Rate { burst_s: rate.burst_s + interval_s, ..rate };
        let bucket = &mut self.entry(id, rate, now_s).bucket;
        let excess = -bucket.debit(rate, tokens, now_s);
        (excess > 0.0).then(|| {
            *bucket = Bucket::new(0.0, now_s);
            (limit, excess)
        })
    }

    /// Evicts the buckets of partitions that no longer exist.
    pub(super) fn retain_partitions(&mut self, exists: impl Fn(GroupId) -> bool) {
        self.entries.retain(|id, _| !matches!(id.kind, BucketKind::Partition(group) if !exists(group)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const STEP_S: f64 = 0.001;
    const STEPS_PER_EXCHANGE: usize = 100;

    fn provisioned(per_second: f64, burst_s: f64) -> Rules {
        let total = |index| (index, Usage::Write, Limit::Provisioned, Rate { per_second, burst_s });
        Rules { totals: vec![total(None), total(Some(1))], partition: None }
    }

    fn partition() -> Rules {
        Rules { totals: Vec::new(), partition: Some((300.0, 100.0)) }
    }

    fn target(usage: Usage, hash: u128) -> Target {
        Target { index: None, group: GroupId(7), part: 0, hash: Some(hash), usage }
    }

    /// The first node is the holder.
    struct Cluster {
        nodes: Vec<Buckets>,
        steps: usize,
    }

    impl Cluster {
        fn new(count: usize, rules: &Rules) -> Cluster {
            let node = |_| Buckets { rules: rules.clone(), ..Buckets::default() };
            Cluster { nodes: (0..count).map(node).collect(), steps: 0 }
        }

        fn now_s(&self) -> f64 {
            1.0 + self.steps as f64 * STEP_S
        }

        fn request(&mut self, node: usize, target: Target, units: f64) -> Result<(), Limit> {
            let now_s = self.now_s();
            self.nodes[node].check(target, 0.0, now_s)?;
            self.nodes[node].debit_total(target.index, target.usage, units, now_s);
            self.nodes[node].debit_partition(target, units, now_s);
            Ok(())
        }

        fn step(&mut self) {
            self.steps += 1;
            let now_s = self.now_s();
            for node in 0..self.nodes.len() {
                if (self.steps + 13 * node).is_multiple_of(STEPS_PER_EXCHANGE) {
                    let debits = self.nodes[node].take_debits(now_s);
                    if node > 0 {
                        let balances = self.nodes[0].apply_debits(&debits, now_s);
                        self.nodes[node].adopt_balances(&balances, now_s);
                    }
                }
            }
        }
    }

    #[test]
    fn unused_capacity_is_saved_for_a_burst() {
        let mut cluster = Cluster::new(1, &provisioned(2.0, 300.0));
        let burst = |cluster: &mut Cluster| {
            (0..).take_while(|_| cluster.request(0, target(Usage::Write, 1), 1.0).is_ok()).count()
        };
        assert_eq!(burst(&mut cluster), 600);
        cluster.steps += 10_000;
        assert_eq!(burst(&mut cluster), 20);
        cluster.steps += 1_000_000;
        assert_eq!(burst(&mut cluster), 600);
        assert_eq!(cluster.request(0, target(Usage::Read, 1), 1.0), Ok(()));
    }

    #[test]
    fn reads_and_writes_share_the_limit_of_a_partition() {
        let mut cluster = Cluster::new(1, &partition());
        assert_eq!(cluster.request(0, target(Usage::Read, 1), 150.0), Ok(()));
        assert_eq!(cluster.request(0, target(Usage::Write, 2), 50.0), Ok(()));
        assert_eq!(cluster.request(0, target(Usage::Read, 3), 1.0), Err(Limit::Partition));
        assert_eq!(cluster.request(0, Target { part: 1, ..target(Usage::Read, 4) }, 1.0), Ok(()));
        assert_eq!(cluster.request(0, Target { group: GroupId(8), ..target(Usage::Read, 3) }, 1.0), Ok(()));
    }

    #[test]
    fn a_key_that_is_hot_on_three_replicas_does_not_throttle_other_keys() {
        let mut cluster = Cluster::new(3, &partition());
        let mut admitted = 0;
        for step in 0..30_000 {
            match cluster.request(step % 3, target(Usage::Read, 0), 1.0) {
                Ok(()) => admitted += 1,
                Err(limit) => assert_eq!(limit, Limit::Key),
            }
            if step % 20 == 0 {
                assert_eq!(cluster.request(step % 3, target(Usage::Read, 1 + step as u128), 1.0), Ok(()));
            }
            cluster.step();
        }
        assert!((9_000..9_500).contains(&admitted), "{admitted}");
    }

    #[test]
    fn the_number_of_buckets_is_bounded() {
        let mut buckets = Buckets { rules: partition(), ..Buckets::default() };
        (0..100_000).for_each(|hash| buckets.debit_partition(target(Usage::Read, hash), 0.5, 1.0));
        assert!(buckets.entries.len() <= BUCKETS_MAX + 2);
        assert_eq!(buckets.check(target(Usage::Read, 0), 0.0, 160.0), Err(Limit::Partition));
        buckets.take_debits(1_000.0);
        buckets.take_debits(1_000.0);
        assert!(buckets.entries.is_empty());
    }

    #[test]
    fn the_debt_of_an_index_reaches_a_node_that_never_wrote_to_it() {
        let mut cluster = Cluster::new(3, &provisioned(10.0, 1.0));
        let index = Target { index: Some(1), ..target(Usage::Write, 1) };
        assert_eq!(cluster.request(1, index, 50.0), Ok(()));
        (0..300).for_each(|_| cluster.step());
        assert!(cluster.nodes[2].may_have_index_debt(cluster.now_s()));
        assert_eq!(cluster.request(2, index, 1.0), Err(Limit::Provisioned));
        (0..5_000).for_each(|_| cluster.step());
        assert!(!cluster.nodes[2].may_have_index_debt(cluster.now_s()));
    }

    #[test]
    fn an_observed_limit_counts_the_excess_and_leaves_no_debt() {
        let mut buckets = Buckets { rules: provisioned(10.0, 1.0), ..Buckets::default() };
        let id = BucketId { index: None, kind: BucketKind::Total(Usage::Write) };
        assert_eq!(buckets.observe(id, 500.0, 10.0, 10.0), Some((Limit::Provisioned, 390.0)));
        assert_eq!(buckets.observe(id, 100.0, 10.0, 20.0), None);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(16))]

        #[test]
        fn six_nodes_admit_the_provisioned_total_under_any_skew(nodes in prop::collection::vec(0usize..6, 1..20)) {
            let mut cluster = Cluster::new(6, &provisioned(100.0, 1.0));
            let mut admitted = 0;
            for node in nodes.iter().cycle().take(30_000) {
                admitted += usize::from(cluster.request(*node, target(Usage::Write, 1), 1.0).is_ok());
                cluster.step();
            }
            prop_assert!((3_000..3_300).contains(&admitted), "{}", admitted);
        }
    }
}
