//! Counts the units of a replica's reads or writes, and samples their hashes.

use super::stats::Rate;
use parking_lot::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// The number of samples that a window aims at.
const SAMPLES: u64 = 64;
const SAMPLES_MAX: usize = 128;
/// Units are counted in fractions, so that a window of few units can still have enough samples.
const STEPS_PER_UNIT: f64 = 64.0;

#[derive(Debug, Default)]
struct Samples {
    /// The mean number of steps between two samples.
    stride: u64,
    hashes: Vec<u128>,
}

/// Without sampling, a call costs one atomic addition and one load.
#[derive(Debug)]
pub(super) struct Meter {
    steps: AtomicU64,
    /// The value of `steps` at which the next sample is due.
    next_sample: AtomicU64,
    samples: Mutex<Samples>,
}

impl Default for Meter {
    fn default() -> Self {
        Meter { steps: AtomicU64::new(0), next_sample: AtomicU64::new(u64::MAX), samples: Mutex::default() }
    }
}

/// Strides are random, so that samples can't fall in step with a client that cycles through its keys.
fn random_stride(mean: u64) -> u64 {
    rand::random_range(1..=mean.max(1).saturating_mul(2))
}

impl Meter {
    /// Returns whether these are the first units of the window.
    pub(super) fn add(&self, units: f64, hash: impl Fn() -> Option<u128>) -> bool {
        let steps = (units * STEPS_PER_UNIT) as u64;
        let total = self.steps.fetch_add(steps, Relaxed) + steps;
        if total >= self.next_sample.load(Relaxed) {
            let mut samples = self.samples.lock();
            let mut next = self.next_sample.load(Relaxed);
            while next <= total {
                samples.hashes.extend(hash());
                let is_full = samples.hashes.len() >= SAMPLES_MAX;
                next = if is_full { u64::MAX } else { next.saturating_add(random_stride(samples.stride)) };
            }
            self.next_sample.store(next, Relaxed);
        }
        total == steps
    }

    pub(super) fn is_zero(&self) -> bool {
        self.steps.load(Relaxed) == 0
    }

    /// Ends a window of this length. The next one takes no samples unless [`Meter::sample`] is called.
    pub(super) fn take(&self, window: Duration) -> Rate {
        let mut samples = self.samples.lock();
        self.next_sample.store(u64::MAX, Relaxed);
        let units = self.steps.swap(0, Relaxed) as f64 / STEPS_PER_UNIT;
        Rate { units_per_second: units / window.as_secs_f64(), hashes: std::mem::take(&mut samples.hashes) }
    }

    /// Takes samples in this window, which is expected to have about these units.
    pub(super) fn sample(&self, expected_units: f64) {
        let mut samples = self.samples.lock();
        samples.stride = (expected_units * STEPS_PER_UNIT) as u64 / SAMPLES;
        self.next_sample.store(random_stride(samples.stride), Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WINDOW: Duration = Duration::from_secs(2);

    #[test]
    fn a_meter_counts_units_and_samples_only_on_request() {
        let meter = Meter::default();
        assert!(meter.add(0.5, || panic!("no hash is needed")));
        assert!(!meter.add(2.5, || panic!("no hash is needed")));
        assert_eq!(meter.take(WINDOW), Rate { units_per_second: 1.5, hashes: vec![] });
        assert!(meter.is_zero());
    }

    #[test]
    fn samples_follow_units_rather_than_calls() {
        let (meter, mut hashes) = (Meter::default(), Vec::new());
        for _ in 0..50 {
            meter.sample(10_000.0);
            for _ in 0..1_000 {
                meter.add(9.0, || Some(1));
                meter.add(1.0, || Some(2));
            }
            hashes.extend(meter.take(WINDOW).hashes);
        }
        let share = hashes.iter().filter(|hash| **hash == 1).count() as f64 / hashes.len() as f64;
        assert!((2_500..4_000).contains(&hashes.len()) && (0.85..0.95).contains(&share), "{} {share}", hashes.len());
    }

    #[test]
    fn samples_are_bounded_when_load_jumps() {
        let meter = Meter::default();
        meter.sample(0.0);
        meter.add(1e6, || Some(7));
        assert_eq!(meter.take(WINDOW).hashes.len(), SAMPLES_MAX);
    }
}
