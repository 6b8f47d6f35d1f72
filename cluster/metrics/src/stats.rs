//! The statistics of the values in one period.

use serde::{Deserialize, Serialize};
use std::borrow::Cow;

/// The number of distinct values that are stored exactly. Beyond it, values are rounded to about half a percent.
const EXACT_MAX: usize = 64;
/// The ratio between the bounds of a histogram bucket.
const BUCKET_RATIO: f64 = 1.01;

/// Statistics can be merged in any order.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Stats {
    pub count: f64,
    pub sum: f64,
    pub minimum: f64,
    pub maximum: f64,
    /// Sorted pairs of value and count, for percentiles. Empty if all values are equal, or if the distribution is
    /// unknown: CloudWatch has no percentiles for statistic sets or negative values.
    pub values: Vec<(f64, f64)>,
}

impl Stats {
    pub fn of(value: f64) -> Stats {
        Stats::counted(value, 1.0)
    }

    /// The same value several times.
    pub fn counted(value: f64, count: f64) -> Stats {
        Stats { count, sum: value * count, minimum: value, maximum: value, values: vec![] }
    }

    pub fn average(&self) -> f64 {
        if self.count == 0.0 { 0.0 } else { self.sum / self.count }
    }

    /// Returns sorted pairs of value and count, if the distribution is known.
    pub fn distribution(&self) -> Option<Cow<'_, [(f64, f64)]>> {
        if self.minimum < 0.0 {
            None
        } else if !self.values.is_empty() {
            Some(Cow::Borrowed(&self.values))
        } else if self.minimum == self.maximum {
            Some(Cow::Owned(vec![(self.minimum, self.count)]))
        } else {
            None
        }
    }

    pub fn add(&mut self, other: &Stats) {
        if self.count == 0.0 {
            *self = other.clone();
            return;
        }
        if other.count == 0.0 {
            return;
        }
        let is_one_value =
            self.minimum == other.minimum && self.maximum == other.maximum && self.minimum == self.maximum;
        self.values = match (self.distribution(), other.distribution()) {
            (Some(ours), Some(theirs)) if !is_one_value => merged(&ours, &theirs),
            _ => vec![],
        };
        self.count += other.count;
        self.sum = cleaned(self.sum + other.sum);
        self.minimum = self.minimum.min(other.minimum);
        self.maximum = self.maximum.max(other.maximum);
    }
}

fn merged(ours: &[(f64, f64)], theirs: &[(f64, f64)]) -> Vec<(f64, f64)> {
    let mut all = [ours, theirs].concat();
    joined(&mut all);
    if all.len() > EXACT_MAX {
        for (value, _) in &mut all {
            *value = rounded(*value);
        }
        joined(&mut all);
    }
    all
}

/// Sorts, and adds the counts of equal values.
fn joined(all: &mut Vec<(f64, f64)>) {
    all.sort_by(|(a, _), (b, _)| a.total_cmp(b));
    all.dedup_by(|(value, count), (previous, previous_count)| {
        let is_same = value == previous;
        if is_same {
            *previous_count += *count;
        }
        is_same
    });
}

/// Rounds a value to the midpoint of its bucket. Rounding again doesn't change it.
fn rounded(value: f64) -> f64 {
    if value <= 0.0 {
        return value;
    }
    let group = (value.ln() / BUCKET_RATIO.ln() + 1e-9).floor();
    let middle = BUCKET_RATIO.powf(group + 0.5);
    if middle.is_finite() && middle > 0.0 { middle } else { value }
}

/// Removes the rounding error of adding decimals: `0.30000000000000004` becomes `0.3`.
fn cleaned(sum: f64) -> f64 {
    let mut scale = 1.0;
    for _ in 0..7 {
        let integer = (sum * scale).round();
        if integer.abs() > 1e15 {
            return sum;
        }
        let decimal = integer / scale;
        if (decimal - sum).abs() <= sum.abs() * 1e-15 {
            return decimal;
        }
        scale *= 10.0;
    }
    sum
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn all(values: &[f64]) -> Stats {
        let mut stats = Stats::default();
        for value in values {
            stats.add(&Stats::of(*value));
        }
        stats
    }

    #[test]
    fn merging_preserves_the_distribution() {
        let stats = all(&[2.0, 1.0, 2.0, 0.1]);
        assert_eq!((stats.count, stats.sum, stats.minimum, stats.maximum), (4.0, 5.1, 0.1, 2.0));
        assert_eq!(stats.distribution().as_deref(), Some(&[(0.1, 1.0), (1.0, 1.0), (2.0, 2.0)][..]));
        let same = all(&[7.0; 100]);
        assert_eq!((same.values.len(), same.distribution().as_deref()), (0, Some(&[(7.0, 100.0)][..])));
        assert!(all(&[-1.0, 1.0]).distribution().is_none());
        // A statistic set has bounds but no distribution.
        let set = Stats { count: 5.0, sum: 9.0, minimum: 1.0, maximum: 3.0, values: vec![] };
        let mut both = Stats::of(2.0);
        both.add(&set);
        assert!(set.distribution().is_none() && both.distribution().is_none());
        assert_eq!((both.count, both.sum), (6.0, 11.0));
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 64, rng_seed: proptest::test_runner::RngSeed::Fixed(21), ..ProptestConfig::default() })]

        #[test]
        fn rounded_values_stay_within_one_percent(values in prop::collection::vec(0.001f64..1e9, 1..600), at in 0usize..600) {
            let stats = all(&values);
            let distribution = stats.distribution().unwrap().into_owned();
            prop_assert!((distribution.iter().map(|(_, count)| count).sum::<f64>() - values.len() as f64).abs() < 1e-6);
            let mut sorted = values.clone();
            sorted.sort_by(f64::total_cmp);
            let at = at % sorted.len();
            let mut seen = 0.0;
            let found = distribution.iter().find(|(_, count)| { seen += count; seen > at as f64 }).unwrap().0;
            prop_assert!((found / sorted[at] - 1.0).abs() < 0.0101, "{found} for {}", sorted[at]);
        }
    }
}
