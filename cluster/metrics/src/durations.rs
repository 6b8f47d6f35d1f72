//! Collects the durations of frequent events without an allocation for each.

use crate::stats::Stats;
use std::collections::BTreeMap;
use std::time::Duration;

/// For percentiles, a duration keeps this many leading bits of its microseconds, and is at most 3 % too low.
const PRECISION_BITS: u32 = 6;

#[derive(Debug, Default)]
pub(crate) struct Durations {
    sum_us: u64,
    minimum_us: u64,
    maximum_us: u64,
    /// By the rounded microseconds.
    counts: BTreeMap<u64, u64>,
}

impl Durations {
    pub fn add(&mut self, duration: Duration) {
        let us = u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        self.minimum_us = if self.counts.is_empty() { us } else { self.minimum_us.min(us) };
        self.maximum_us = self.maximum_us.max(us);
        self.sum_us = self.sum_us.saturating_add(us);
        let dropped_bits = (u64::BITS - us.leading_zeros()).saturating_sub(PRECISION_BITS);
        *self.counts.entry(us >> dropped_bits << dropped_bits).or_default() += 1;
    }

    pub fn in_milliseconds(&self) -> Stats {
        let ms = |us: u64| us as f64 / 1e3;
        let values = self.counts.iter().map(|(us, count)| (ms(self.minimum_us.max(*us)), *count as f64));
        Stats {
            count: self.counts.values().sum::<u64>() as f64,
            sum: ms(self.sum_us),
            minimum: ms(self.minimum_us),
            maximum: ms(self.maximum_us),
            values: if self.minimum_us == self.maximum_us { Vec::new() } else { values.collect() },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_distribution_is_rounded() {
        let mut durations = Durations::default();
        for us in [1_001, 1_002, 5_000, 2_000_000] {
            durations.add(Duration::from_micros(us));
        }
        let stats = durations.in_milliseconds();
        assert_eq!((stats.count, stats.sum, stats.minimum, stats.maximum), (4.0, 2_007.003, 1.001, 2_000.0));
        assert_eq!(stats.values, [(1.001, 2.0), (4.992, 1.0), (1_998.848, 1.0)]);
    }
}
