//! `MaxConcurrency` and `MaxErrors`, which commands, runbooks, associations and maintenance windows share.

use serde::{Deserialize, Serialize};

/// Each limit is a number, or a percentage of the targets. The model has checked its pattern.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RateControl {
    pub max_concurrency: String,
    pub max_errors: String,
}

impl RateControl {
    /// How many of `targets` may run at once: at least one.
    pub fn concurrency(&self, targets: usize) -> usize {
        resolve(&self.max_concurrency, targets).max(1)
    }

    /// Whether no further target may start. That takes one error more than the limit.
    pub fn is_exceeded(&self, errors: usize, targets: usize) -> bool {
        errors > resolve(&self.max_errors, targets)
    }
}

fn resolve(limit: &str, targets: usize) -> usize {
    match limit.strip_suffix('%') {
        Some(percent) => targets.saturating_mul(percent.parse().unwrap_or(0)) / 100,
        None => limit.parse().unwrap_or(0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_are_numbers_or_shares_of_the_targets() {
        let rate = RateControl { max_concurrency: "10%".into(), max_errors: "10%".into() };
        assert_eq!((rate.concurrency(50), rate.concurrency(3)), (5, 1));
        assert_eq!((rate.is_exceeded(5, 50), rate.is_exceeded(6, 50)), (false, true));
        let rate = RateControl { max_concurrency: "10".into(), max_errors: "0".into() };
        assert_eq!((rate.concurrency(3), rate.is_exceeded(0, 3), rate.is_exceeded(1, 3)), (10, false, true));
    }
}
