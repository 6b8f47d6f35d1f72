//! The figures of one scenario.

use crate::{Failure, Limits, Recording, Sample, Scenario};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The application has recovered once all requests succeed for this long.
const STABLE_S: f64 = 5.0;
/// A request hangs if it has no response this long after the outage. That leaves time for a timeout and a retry.
pub(crate) const HUNG_AFTER_OUTAGE_S: f64 = 20.0;
/// It also hangs if it waits this long, and much longer than the application takes to give up on other requests. A load
/// balancer ends a request after 60 s, which is often before the outage ends.
const OVERTAKEN_S: f64 = 45.0;
const GIVE_UPS_MIN: usize = 3;
/// The nodes of a load balancer don't remove a target at the same moment.
const REMOVAL_SPREAD_S: f64 = 5.0;

#[derive(Clone, Debug, PartialEq)]
pub struct Analysis {
    /// Those that have a result.
    pub requests: usize,
    pub errors: usize,
    /// The most frequent comes first.
    pub errors_by_kind: Vec<(Failure, usize)>,
    /// The longest time in which no request succeeded.
    pub pause_s: f64,
    pub outage_s: f64,
    /// From the outage's end to the first lasting success. None if the application didn't recover.
    pub recovery_s: Option<f64>,
    pub hung: usize,
    /// The median time after which the application returned an error during the outage, and the number of those errors.
    pub give_ups: Option<(f64, usize)>,
    hung_rule: HungRule,
}

#[derive(Clone, Copy, Debug, PartialEq)]
struct HungRule {
    /// Earlier requests may have been sent to a dead target.
    start_s_min: f64,
    duration_s_max: f64,
}

impl HungRule {
    fn new(scenario: Scenario, recording: &Recording, give_ups_s: &[f64]) -> HungRule {
        let slow_give_up_s = quantile(give_ups_s, 0.9).filter(|_| give_ups_s.len() >= GIVE_UPS_MIN);
        let loses_requests = scenario.loses_requests() && !recording.is_outside_region;
        HungRule {
            start_s_min: if loses_requests { recording.outage_end_s + REMOVAL_SPREAD_S } else { 0.0 },
            duration_s_max: slow_give_up_s.map_or(f64::INFINITY, |slow_s| OVERTAKEN_S.max(2.0 * slow_s + 10.0)),
        }
    }

    fn matches(self, recording: &Recording, sample: &Sample) -> bool {
        let after_outage_s = recording.end_of(sample) - sample.start_s.max(recording.outage_end_s);
        sample.is_unanswered()
            && sample.start_s >= self.start_s_min
            && (after_outage_s >= HUNG_AFTER_OUTAGE_S || recording.duration_of(sample) >= self.duration_s_max)
    }
}

pub(crate) fn sorted(values: impl Iterator<Item = f64>) -> Vec<f64> {
    let mut values = Vec::from_iter(values);
    values.sort_by(f64::total_cmp);
    values
}

pub(crate) fn quantile(sorted: &[f64], share: f64) -> Option<f64> {
    sorted.get((sorted.len() as f64 * share) as usize).copied()
}

fn longest_pause_s(recording: &Recording) -> f64 {
    let successes = recording.affected().filter(|sample| recording.has_succeeded(sample));
    let ends = successes.map(|sample| recording.end_of(sample));
    let times = sorted(ends.chain([recording.fault_s, recording.end_s]));
    times.windows(2).map(|pair| pair[1] - pair[0]).fold(0.0, f64::max)
}

fn recovery_s(recording: &Recording) -> Option<f64> {
    let first = recording.stable_from(recording.outage_end_s, STABLE_S)?;
    Some(recording.end_of(first) - recording.outage_end_s)
}

impl Analysis {
    #[must_use]
    pub fn new(scenario: Scenario, recording: &Recording) -> Analysis {
        let results = || recording.affected().filter_map(|sample| recording.result_of(sample));
        let mut counts = BTreeMap::new();
        for failure in results().filter_map(Result::err) {
            *counts.entry(failure).or_insert(0) += 1;
        }
        let mut errors_by_kind = Vec::from_iter(counts);
        errors_by_kind.sort_by_key(|(_, count)| Reverse(*count));
        let in_outage = recording.affected().filter(|sample| sample.start_s < recording.outage_end_s);
        let given_up = in_outage.filter(|sample| sample.failure().is_some_and(Failure::is_of_application));
        let give_ups_s = sorted(given_up.map(|sample| recording.duration_of(sample)));
        let hung_rule = HungRule::new(scenario, recording, &give_ups_s);
        Analysis {
            requests: results().count(),
            errors: errors_by_kind.iter().map(|(_, count)| count).sum(),
            errors_by_kind,
            pause_s: longest_pause_s(recording),
            outage_s: recording.outage_s(),
            recovery_s: recovery_s(recording),
            hung: recording.affected().filter(|sample| hung_rule.matches(recording, sample)).count(),
            give_ups: quantile(&give_ups_s, 0.5).map(|median_s| (median_s, give_ups_s.len())),
            hung_rule,
        }
    }

    pub(crate) fn is_hung(&self, recording: &Recording, sample: &Sample) -> bool {
        self.hung_rule.matches(recording, sample)
    }
}

/// Whether a scenario whose outage has ended needs more requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    Undecided,
    Decided,
}

impl Progress {
    #[must_use]
    pub fn of(scenario: Scenario, recording: &Recording, limits: &Limits) -> Progress {
        let elapsed_s = recording.end_s - recording.outage_end_s;
        let is_decided = match recording.stable_from(recording.outage_end_s, STABLE_S) {
            Some(first) => {
                let start_s_min = HungRule::new(scenario, recording, &[]).start_s_min;
                let mut earlier =
                    recording.samples.iter().filter(|it| (start_s_min..first.start_s).contains(&it.start_s));
                earlier.all(|sample| sample.end.is_some()) || elapsed_s >= limits.recovery_s.max(HUNG_AFTER_OUTAGE_S)
            }
            // A run of successes that began within the limit may still turn out to be long enough.
            None => {
                let is_promising = recording.stable_from(recording.outage_end_s, 0.0).is_some();
                let extension_s = if is_promising { HUNG_AFTER_OUTAGE_S } else { 0.0 };
                elapsed_s >= limits.recovery_s + STABLE_S + extension_s
            }
        };
        if is_decided { Progress::Decided } else { Progress::Undecided }
    }
}
