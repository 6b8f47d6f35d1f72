//! The stored throughput limits of a table or global index, besides its provisioned capacity.

use super::record::{Billing, TableRecord};
use breakwater_types::TableScaling;
use serde::{Deserialize, Serialize};

/// Declared throughput never calls for more partitions than this. Size and load may.
const PARTITIONS_MAX: u32 = 256;
/// A new on-demand table of AWS serves 12,000 read units or 4,000 write units a second, which takes four partitions.
const ON_DEMAND_PARTITIONS: u32 = 4;

/// A table's own enforcement mode, which an operator sets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Enforcement {
    /// The region's setting decides.
    #[default]
    Region,
    Enforce,
    /// As `Enforce`, but unused provisioned capacity isn't saved for bursts.
    NoBurst,
}

/// All rates are in units a second. It may get fields at its end.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ThroughputLimits {
    /// `OnDemandThroughput`. Only an on-demand table or index has maximums.
    pub read_units_max: Option<u64>,
    pub write_units_max: Option<u64>,
    /// Whether the maximums apply only while the table's throughput is enforced. This holds for the overrides of
    /// RestoreTableFromBackup, which earlier releases accepted and ignored.
    pub is_advisory: bool,
    /// `WarmThroughput`, where a request has set it.
    pub warm_read_units: Option<u64>,
    pub warm_write_units: Option<u64>,
    /// The table's value applies to its indexes too. Theirs is unused.
    pub enforcement: Enforcement,
    /// Whether an update has raised the declared throughput beyond the partitions. Only then do they split for it, so
    /// that tables of earlier releases don't split merely because of the upgrade.
    pub was_raised: bool,
    /// The partitions that declared throughput has called for, if fewer groups carry them ([`super::logical`]), or else 0.
    /// From the format `LOGICAL_PARTITIONS`.
    pub logical_partitions: u32,
}

impl ThroughputLimits {
    /// Returns the limits of a table or index that is restored from one with these limits.
    pub fn restored(&self, billing: Billing) -> ThroughputLimits {
        let ThroughputLimits { read_units_max, write_units_max, is_advisory, .. } = *self;
        match billing {
            Billing::OnDemand => {
                ThroughputLimits { read_units_max, write_units_max, is_advisory, ..ThroughputLimits::default() }
            }
            Billing::Provisioned { .. } => ThroughputLimits::default(),
        }
    }
}

/// Returns the billing of a global index with this provisioned throughput.
pub fn index_billing(throughput: Option<(u64, u64)>) -> Billing {
    throughput.map_or(Billing::OnDemand, |(read_units, write_units)| Billing::Provisioned { read_units, write_units })
}

/// Returns the number of partitions that declared throughput needs. Provisioned reads and writes must be possible
/// together. Warm throughput promises either its reads or its writes.
pub fn partitions_needed(billing: Billing, limits: &ThroughputLimits, scaling: &TableScaling) -> u32 {
    let for_reads = |units: u64| units as f64 / scaling.partition_read_units.max(1) as f64;
    let for_writes = |units: u64| units as f64 / scaling.partition_write_units.max(1) as f64;
    let provisioned = match billing {
        Billing::OnDemand => 0.0,
        Billing::Provisioned { read_units, write_units } => for_reads(read_units) + for_writes(write_units),
    };
    let warm = for_reads(limits.warm_read_units.unwrap_or(0)).max(for_writes(limits.warm_write_units.unwrap_or(0)));
    (provisioned.max(warm).ceil() as u32).clamp(1, PARTITIONS_MAX)
}

/// Returns the number of partitions that a new table or global index starts with.
pub fn initial_partitions(billing: Billing, limits: &ThroughputLimits, scaling: &TableScaling) -> u32 {
    let needed = partitions_needed(billing, limits, scaling);
    if billing == Billing::OnDemand && scaling.enforces_throughput { needed.max(ON_DEMAND_PARTITIONS) } else { needed }
}

impl TableRecord {
    /// Whether requests above the provisioned throughput or a partition's limit are refused, rather than only counted.
    pub fn is_enforced(&self, scaling: &TableScaling) -> bool {
        scaling.enforces_throughput || self.limits.enforcement != Enforcement::Region
    }

    /// Returns the billing and the limits of the table, or of the global index with this number.
    pub fn throughput_of(&self, index: Option<u32>) -> Option<(Billing, &ThroughputLimits)> {
        match index {
            None => Some((self.billing, &self.limits)),
            Some(number) => self.global_index(number).map(|index| (index_billing(index.throughput), &index.limits)),
        }
    }

    /// Returns [`partitions_needed`] for the table, or for the global index with this number.
    pub fn partitions_needed(&self, index: Option<u32>, scaling: &TableScaling) -> u32 {
        self.throughput_of(index).map_or(1, |(billing, limits)| partitions_needed(billing, limits, scaling))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn declared_throughput_decides_the_number_of_partitions() {
        let (scaling, none) = (TableScaling::default(), ThroughputLimits::default());
        let provisioned = |read_units, write_units| Billing::Provisioned { read_units, write_units };
        assert_eq!(partitions_needed(provisioned(1_500, 500), &none, &scaling), 1);
        assert_eq!(partitions_needed(provisioned(3_000, 1_000), &none, &scaling), 2);
        assert_eq!(partitions_needed(provisioned(u64::MAX, 1), &none, &scaling), PARTITIONS_MAX);
        let warm = ThroughputLimits { warm_read_units: Some(12_000), warm_write_units: Some(4_001), ..none.clone() };
        assert_eq!(partitions_needed(Billing::OnDemand, &warm, &scaling), 5);

        let enforcing = TableScaling { enforces_throughput: true, ..scaling };
        assert_eq!(initial_partitions(Billing::OnDemand, &none, &scaling), 1);
        assert_eq!(initial_partitions(Billing::OnDemand, &none, &enforcing), 4);
        assert_eq!(initial_partitions(provisioned(5, 5), &none, &enforcing), 1);
        assert_eq!(partitions_needed(Billing::OnDemand, &none, &enforcing), 1);
    }
}
