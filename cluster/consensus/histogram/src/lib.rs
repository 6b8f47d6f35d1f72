//! A histogram with one bucket for each power of two, and only the interface that openraft uses.
//!
//! openraft's own dependency builds 25 MB of lookup tables in every process, also in its version 0.2.4. The statistics
//! can only be read with openraft's feature `runtime-stats`, which is off, so this coarse one loses nothing.

use std::fmt;
use std::marker::PhantomData;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Histogram<T = ()> {
    /// By the number of significant bits of a value.
    counts: Vec<u64>,
    /// openraft names the parameter.
    unused: PhantomData<T>,
}

/// Each percentile is the upper bound of its bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PercentileStats {
    pub samples: u64,
    pub p50: u64,
    pub p90: u64,
    pub p99: u64,
    pub p99_9: u64,
}

impl<T> Histogram<T> {
    pub fn new() -> Self {
        Histogram { counts: Vec::new(), unused: PhantomData }
    }

    pub fn record(&mut self, value: u64) {
        self.record_n(value, 1);
    }

    pub fn record_n(&mut self, value: u64, count: u64) {
        let bits = (u64::BITS - value.leading_zeros()) as usize;
        if self.counts.len() <= bits {
            self.counts.resize(bits + 1, 0);
        }
        self.counts[bits] += count;
    }

    pub fn percentile_stats(&self) -> PercentileStats {
        let samples = self.counts.iter().sum();
        let bound = |share: f64| {
            let mut counted = 0;
            let bits = self.counts.iter().position(|count| {
                counted += count;
                counted as f64 >= share * samples as f64
            });
            ((1_u128 << bits.unwrap_or(0)) - 1) as u64
        };
        PercentileStats { samples, p50: bound(0.5), p90: bound(0.9), p99: bound(0.99), p99_9: bound(0.999) }
    }
}

impl fmt::Display for PercentileStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} samples, p50 <= {}, p99 <= {}", self.samples, self.p50, self.p99)
    }
}

/// One line for each histogram.
#[derive(Debug, Default)]
pub struct AsciiChart(pub Vec<String>);

impl AsciiChart {
    pub fn new() -> Self {
        AsciiChart::default()
    }

    pub fn add(mut self, name: &str, histogram: Histogram) -> Self {
        self.0.push(format!("{name}: {}", histogram.percentile_stats()));
        self
    }
}

#[cfg(test)]
mod tests {
    use super::{Histogram, PercentileStats};

    #[test]
    fn percentiles_are_the_upper_bounds_of_their_buckets() {
        let mut histogram: Histogram = Histogram::new();
        assert_eq!(histogram.percentile_stats().p99, 0);
        for (value, count) in [(0, 600), (5, 350), (1_024, 45), (u64::MAX, 5)] {
            histogram.record_n(value, count);
        }
        let expected = PercentileStats { samples: 1_000, p50: 0, p90: 7, p99: 2_047, p99_9: u64::MAX };
        assert_eq!(histogram.percentile_stats(), expected);
    }
}
