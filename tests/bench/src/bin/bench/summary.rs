//! Combines the rounds of one workload on one server.

use crate::load::{Round, WINDOW_S};
use serde::Serialize;
use std::collections::BTreeMap;

/// The rate is that of the median round. Everything else is computed over the requests of all rounds, because a stall
/// in one round belongs to the tail.
#[derive(Serialize)]
pub struct Summary {
    pub per_second: f64,
    pub p50_us: f64,
    pub p99_us: f64,
    pub p999_us: f64,
    pub max_us: f64,
    pub requests: usize,
    pub errors: u64,
    /// Per request, by kind of process.
    pub cpu_us: BTreeMap<String, f64>,
    pub generator_cpu_us: f64,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub windows_per_second: Vec<f64>,
}

/// Returns the smallest value that at least `permille` thousandths of the values don't exceed.
pub fn percentile(sorted: &[u32], permille: usize) -> f64 {
    let rank = (sorted.len() * permille).div_ceil(1_000);
    sorted.get(rank.saturating_sub(1)).map_or(f64::NAN, |value| f64::from(*value))
}

impl Summary {
    pub fn of(rounds: Vec<Round>) -> Summary {
        let mut rates: Vec<f64> = rounds.iter().map(Round::per_second).collect();
        rates.sort_by(f64::total_cmp);
        let mut latencies_us: Vec<u32> = rounds.iter().flat_map(|round| &round.latencies_us).copied().collect();
        latencies_us.sort_unstable();
        let requests = latencies_us.len().max(1) as f64;
        let mut cpu_us = BTreeMap::new();
        for (kind, used_us) in rounds.iter().flat_map(|round| &round.server_cpu_us) {
            *cpu_us.entry(kind.clone()).or_insert(0.0) += used_us / requests;
        }
        let windows = rounds.iter().flat_map(|round| &round.windows);
        Summary {
            per_second: rates.get(rates.len() / 2).copied().unwrap_or(f64::NAN),
            p50_us: percentile(&latencies_us, 500),
            p99_us: percentile(&latencies_us, 990),
            p999_us: percentile(&latencies_us, 999),
            max_us: percentile(&latencies_us, 1_000),
            requests: latencies_us.len(),
            errors: rounds.iter().map(|round| round.errors).sum(),
            cpu_us,
            generator_cpu_us: rounds.iter().map(|round| round.generator_cpu_us).sum::<f64>() / requests,
            windows_per_second: windows.map(|count| *count as f64 / WINDOW_S as f64).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn a_stall_in_the_slowest_round_shows_in_the_tail() {
        let round = |latencies_us| Round { latencies_us, elapsed: Duration::from_secs(1), ..Round::default() };
        let summary = Summary::of(vec![round(vec![1; 600]), round(vec![70, 80, 90]), round(vec![2; 397])]);
        assert_eq!(summary.per_second, 397.0);
        assert_eq!([summary.p50_us, summary.p99_us, summary.p999_us, summary.max_us], [1.0, 2.0, 80.0, 90.0]);
    }
}
