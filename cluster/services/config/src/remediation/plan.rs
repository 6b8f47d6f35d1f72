//! Decides which resources of a rule are remediated next. It does no I/O.

use super::record::{Batch, Exception, ResourceKey, Run, RunState};
use std::collections::{BTreeMap, BTreeSet};

/// The bound of one rule's concurrent runs. An account can run 100 executions of runbooks at once.
const CONCURRENCY_MAX: usize = 50;
const RETRY_DELAY_MS_MIN: i64 = 1_000;
const RETRY_DELAY_MS_MAX: i64 = 300_000;
/// After a successful run, the recorder gets this long to replace a result from the middle of that run.
const SETTLE_MS: i64 = 20_000;
/// How long a caller's permissions are used after the call, as in Automation.
const CALLER_VALID_MS: i64 = 12 * 3_600_000;
/// How long the run of a resource without a result is retained.
const RETENTION_MS: i64 = 30 * 86_400_000;

pub struct Policy {
    pub generation: u64,
    pub is_automatic: bool,
    pub attempts_max: u32,
    /// `RetryAttemptSeconds`.
    pub window_ms: i64,
    pub concurrency_percent: usize,
    pub error_percent: usize,
}

/// The times of a NON_COMPLIANT result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Violation {
    pub captured_unix_ms: i64,
    pub recorded_unix_ms: i64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Resource {
    pub has_result: bool,
    pub violation: Option<Violation>,
    pub run: Option<Run>,
    pub exception: Option<Exception>,
}

pub type Resources = BTreeMap<ResourceKey, Resource>;

/// Queues, starts and abandons runs, and adds and expires exceptions. Returns the time at which more is due even if
/// nothing changes. New runs form the batch `batch_id`.
pub fn plan(policy: &Policy, resources: &mut Resources, now_unix_ms: i64, batch_id: u64) -> Option<i64> {
    resources.values_mut().for_each(|resource| remove_obsolete(policy, resource, now_unix_ms));
    abandon_failing_batches(policy, resources, now_unix_ms);
    let retry = queue_automatic(policy, resources, now_unix_ms, batch_id);
    start_queued(policy, resources, now_unix_ms);
    let expirations = resources.values().filter_map(|resource| resource.exception.as_ref()?.expires_unix_ms);
    expirations.chain(retry).min()
}

fn runs(resources: &mut Resources, state: RunState) -> impl Iterator<Item = &mut Run> {
    resources.values_mut().filter_map(|resource| resource.run.as_mut()).filter(move |run| run.state == state)
}

fn remove_obsolete(policy: &Policy, resource: &mut Resource, now_unix_ms: i64) {
    resource.exception.take_if(|exception| exception.has_expired(now_unix_ms));
    let Some(run) = &mut resource.run else { return };
    let (is_outdated, age_ms) = (run.generation != policy.generation, now_unix_ms - run.updated_unix_ms);
    match (run.state, run.caller.is_some()) {
        (RunState::Queued, false) if is_outdated || resource.violation.is_none() || resource.exception.is_some() => {
            resource.run = None;
        }
        // The caller's permissions must not be used for a runbook that was configured later.
        (RunState::Queued, true) if is_outdated => {
            run.fail("The remediation configuration changed while the run was queued.".to_owned(), now_unix_ms);
        }
        (RunState::Queued, true) if age_ms > CALLER_VALID_MS => {
            run.fail("The run was queued for more than 12 hours.".to_owned(), now_unix_ms);
        }
        (RunState::Succeeded | RunState::Failed, _) if !resource.has_result && age_ms > RETENTION_MS => {
            resource.run = None;
        }
        _ => {}
    }
}

fn abandon_failing_batches(policy: &Policy, resources: &mut Resources, now_unix_ms: i64) {
    let mut failures: BTreeMap<Batch, usize> = BTreeMap::new();
    runs(resources, RunState::Failed).for_each(|run| *failures.entry(run.batch).or_default() += 1);
    for run in runs(resources, RunState::Queued) {
        if failures.get(&run.batch).is_some_and(|failed| *failed > run.batch.size * policy.error_percent / 100) {
            let reason =
                format!("The run was not started, because more than {}% of the runs failed.", policy.error_percent);
            run.fail(reason, now_unix_ms);
        }
    }
}

/// Returns the time at which a noncompliant resource is to be remediated, and the number of attempts that precede that
/// one in a row. None if the latest run covers the result.
fn next_attempt(policy: &Policy, violation: Violation, latest: Option<&Run>) -> Option<(i64, u32)> {
    let Some(run) = latest else { return Some((0, 0)) };
    let is_in_a_row = violation.recorded_unix_ms - run.updated_unix_ms <= policy.window_ms;
    let attempts = if is_in_a_row { run.attempts } else { 0 };
    let retry_delay_ms =
        (policy.window_ms / i64::from(policy.attempts_max)).clamp(RETRY_DELAY_MS_MIN, RETRY_DELAY_MS_MAX);
    match run.state {
        RunState::Queued | RunState::InProgress => None,
        _ if run.generation != policy.generation => Some((0, 0)),
        RunState::Failed if attempts >= policy.attempts_max => Some((0, attempts)),
        RunState::Failed => Some((run.updated_unix_ms + retry_delay_ms, attempts)),
        RunState::Succeeded if violation.recorded_unix_ms == run.result_unix_ms => None,
        RunState::Succeeded if violation.captured_unix_ms <= run.updated_unix_ms => {
            Some((run.updated_unix_ms + SETTLE_MS, attempts))
        }
        RunState::Succeeded => Some((0, attempts)),
    }
}

/// Returns the time of the earliest attempt that isn't due yet.
fn queue_automatic(policy: &Policy, resources: &mut Resources, now_unix_ms: i64, batch_id: u64) -> Option<i64> {
    // A failure counts against its batch until the whole batch has started.
    let open_batches: BTreeSet<Batch> = runs(resources, RunState::Queued).map(|run| run.batch).collect();
    let (mut queued, mut later) = (Vec::new(), Vec::new());
    for (key, resource) in resources.iter_mut().filter(|_| policy.is_automatic) {
        let Some(violation) = resource.violation.filter(|_| resource.exception.is_none()) else { continue };
        let Some((due_unix_ms, attempts)) = next_attempt(policy, violation, resource.run.as_ref()) else { continue };
        if due_unix_ms > now_unix_ms {
            later.push(due_unix_ms);
        } else if attempts >= policy.attempts_max {
            let message =
                format!("Automatic remediation stopped after {attempts} attempts. Delete this exception to resume it.");
            resource.exception =
                Some(Exception { resource: key.clone(), message: Some(message), expires_unix_ms: None });
            resource.run.iter_mut().for_each(|run| run.attempts = 0);
        } else if resource.run.as_ref().is_none_or(|run| !open_batches.contains(&run.batch)) {
            queued.push(resource.run.insert(Run {
                resource: key.clone(),
                generation: policy.generation,
                result_unix_ms: violation.recorded_unix_ms,
                attempts,
                invoked_unix_ms: now_unix_ms,
                updated_unix_ms: now_unix_ms,
                ..Run::default()
            }));
        }
    }
    let batch = Batch { id: batch_id, size: queued.len() };
    queued.into_iter().for_each(|run| run.batch = batch);
    later.into_iter().min()
}

fn start_queued(policy: &Policy, resources: &mut Resources, now_unix_ms: i64) {
    let noncompliant = resources.values().filter(|resource| resource.violation.is_some()).count();
    let concurrency = (noncompliant * policy.concurrency_percent).div_ceil(100).clamp(1, CONCURRENCY_MAX);
    let free = concurrency.saturating_sub(runs(resources, RunState::InProgress).count());
    let mut queued: Vec<&mut Run> = runs(resources, RunState::Queued).collect();
    queued.sort_by_key(|run| (run.caller.is_none(), run.attempts, run.invoked_unix_ms));
    for run in queued.into_iter().take(free) {
        (run.state, run.updated_unix_ms) = (RunState::InProgress, now_unix_ms);
        run.attempts += u32::from(run.caller.is_none());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::rngs::StdRng;
    use rand::{Rng, SeedableRng};

    const POLICY: Policy = Policy {
        generation: 1,
        is_automatic: true,
        attempts_max: 3,
        window_ms: 60_000,
        concurrency_percent: 10,
        error_percent: 50,
    };

    fn violation(unix_ms: i64) -> Option<Violation> {
        Some(Violation { captured_unix_ms: unix_ms, recorded_unix_ms: unix_ms })
    }

    fn noncompliant(count: usize) -> Resources {
        let resource = Resource { has_result: true, violation: violation(1), ..Resource::default() };
        (0..count).map(|id| (ResourceKey { kind: "T".to_owned(), id: id.to_string() }, resource.clone())).collect()
    }

    /// Ends the runs that are in progress, and returns their number.
    fn end(resources: &mut Resources, state: RunState, unix_ms: i64) -> usize {
        let mut count = 0;
        for run in runs(resources, RunState::InProgress) {
            (run.state, run.updated_unix_ms, count) = (state, unix_ms, count + 1);
        }
        count
    }

    fn only(resources: &mut Resources) -> &mut Resource {
        resources.values_mut().next().unwrap()
    }

    #[test]
    fn a_success_is_repeated_only_for_a_new_result() {
        let mut resources = noncompliant(1);
        plan(&POLICY, &mut resources, 10, 1);
        assert_eq!(end(&mut resources, RunState::Succeeded, 20), 1);
        assert_eq!((plan(&POLICY, &mut resources, 900_000, 2), end(&mut resources, RunState::Failed, 0)), (None, 0));
        only(&mut resources).violation = violation(15);
        assert_eq!(plan(&POLICY, &mut resources, 30, 3), Some(20 + SETTLE_MS));
        only(&mut resources).violation = violation(25);
        plan(&POLICY, &mut resources, 30, 4);
        assert_eq!(end(&mut resources, RunState::Succeeded, 40), 1);
    }

    #[test]
    fn failures_end_in_an_exception_and_its_removal_starts_again() {
        let mut resources = noncompliant(1);
        for now in [10, 20_010, 40_010] {
            plan(&POLICY, &mut resources, now, 1);
            assert_eq!(end(&mut resources, RunState::Failed, now), 1);
            assert_eq!(plan(&POLICY, &mut resources, now, 1), Some(now + 20_000).filter(|_| now < 40_000));
        }
        assert!(only(&mut resources).exception.take().is_some());
        plan(&POLICY, &mut resources, 70_000, 1);
        assert_eq!(
            only(&mut resources).run.as_ref().map(|run| (run.state, run.attempts)),
            Some((RunState::InProgress, 1))
        );
    }

    #[test]
    fn an_exception_blocks_runs_until_it_expires() {
        let mut resources = noncompliant(1);
        let exception = Exception { resource: ResourceKey::default(), message: None, expires_unix_ms: Some(50) };
        only(&mut resources).exception = Some(exception);
        assert_eq!((plan(&POLICY, &mut resources, 10, 1), only(&mut resources).run.is_none()), (Some(50), true));
        assert_eq!((plan(&POLICY, &mut resources, 50, 1), end(&mut resources, RunState::Succeeded, 60)), (None, 1));
    }

    #[test]
    fn a_batch_stops_at_the_fifth_error_of_ten_with_forty_percent() {
        let (policy, mut resources, mut started) = (Policy { error_percent: 40, ..POLICY }, noncompliant(10), 0);
        for now in 10..30 {
            plan(&policy, &mut resources, now, now.unsigned_abs());
            started += end(&mut resources, RunState::Failed, now);
        }
        assert_eq!((started, runs(&mut resources, RunState::Failed).count()), (5, 10));
    }

    #[test]
    fn remediation_that_never_helps_comes_to_rest_within_its_limits() {
        for seed in 0..200 {
            let mut rng = StdRng::seed_from_u64(seed);
            let policy = Policy {
                attempts_max: rng.random_range(1..6),
                concurrency_percent: rng.random_range(1..=100),
                error_percent: rng.random_range(1..=100),
                ..POLICY
            };
            let count = rng.random_range(1..20);
            let (mut resources, mut now, mut started) = (noncompliant(count), 10, BTreeMap::new());
            for batch_id in 0.. {
                let due = plan(&policy, &mut resources, now, batch_id);
                let running = runs(&mut resources, RunState::InProgress).count();
                assert!(running <= (count * policy.concurrency_percent).div_ceil(100), "seed {seed}");
                now = match (running, due) {
                    (0, None) => break,
                    (0, Some(due)) => due,
                    _ => now + rng.random_range(1..200_000),
                };
                for (key, resource) in &mut resources {
                    let Some(run) = resource.run.as_mut().filter(|run| run.state == RunState::InProgress) else {
                        continue;
                    };
                    run.state = if rng.random() { RunState::Succeeded } else { RunState::Failed };
                    (run.updated_unix_ms, resource.violation) = (now, violation(now + rng.random_range(0..2)));
                    let attempts = started.entry(key.clone()).or_insert(0);
                    *attempts += 1;
                    assert!(*attempts <= policy.attempts_max, "seed {seed}");
                }
                now += 2;
            }
            assert!(resources.values().all(|resource| resource.exception.is_some()), "seed {seed}");
        }
    }
}
