//! Random numbers that depend only on the seed and on what they are for.

use crate::Behaviour;
use breakwater_types::hash::stable_hash;
use std::ops::RangeInclusive;
use std::time::Duration;

/// A SplitMix64 generator, which gives the same numbers in every build.
#[derive(Clone, Debug)]
pub struct Draw(u64);

fn mix(mut bits: u64) -> u64 {
    bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    bits ^ (bits >> 31)
}

impl Draw {
    pub(crate) fn new(seed: u64, behaviour: Behaviour, resource: &str, counter: u64) -> Draw {
        let parts = [stable_hash(behaviour.name().as_bytes()), stable_hash(resource.as_bytes()), counter];
        Draw(parts.into_iter().fold(mix(seed), |state, part| mix(state ^ part)))
    }

    pub fn number(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        mix(self.0)
    }

    /// From 0 up to, but not including, 1.
    pub fn fraction(&mut self) -> f64 {
        (self.number() >> 11) as f64 / (1_u64 << 53) as f64
    }

    /// True with this probability, which is from 0 to 1.
    pub fn chance(&mut self, probability: f64) -> bool {
        self.fraction() < probability
    }

    /// Less than `count`, or 0 if that is 0.
    pub fn index(&mut self, count: usize) -> usize {
        (self.fraction() * count as f64) as usize
    }

    /// The result isn't scaled.
    pub fn duration(&mut self, range: &RangeInclusive<Duration>) -> Duration {
        *range.start() + range.end().saturating_sub(*range.start()).mul_f64(self.fraction())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_input_changes_the_draw_and_nothing_else_does() {
        let number = |seed, behaviour, resource, counter| Draw::new(seed, behaviour, resource, counter).number();
        let first = number(7, Behaviour::RdsOutage, "shop", 0);
        assert_eq!(first, number(7, Behaviour::RdsOutage, "shop", 0));
        let others = [
            number(8, Behaviour::RdsOutage, "shop", 0),
            number(7, Behaviour::ReplicaLag, "shop", 0),
            number(7, Behaviour::RdsOutage, "shoq", 0),
            number(7, Behaviour::RdsOutage, "shop", 1),
        ];
        assert!(!others.contains(&first));
    }

    #[test]
    fn durations_cover_their_range_evenly() {
        let range = Duration::from_secs(60)..=Duration::from_secs(120);
        let mut tenths = [0; 10];
        for counter in 0..10_000 {
            let duration = Draw::new(7, Behaviour::RdsOutage, "shop", counter).duration(&range);
            tenths[(duration.as_secs() as usize - 60) / 6] += 1;
        }
        assert!(tenths.iter().all(|count| (850..1_150).contains(count)), "{tenths:?}");
    }
}
