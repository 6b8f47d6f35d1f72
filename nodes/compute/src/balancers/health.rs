//! Decides from the results of checks which targets are healthy, and which get requests. Pure: no clock, no network.

use breakwater_balancer_contract::targets::{Health, HealthCheck};
use std::time::{Duration, Instant};

/// A new target is checked this often, so that it enters service as soon as it is ready.
const INITIAL_INTERVAL: Duration = Duration::from_millis(900);
/// The same while it refuses connections, which costs it nothing.
const INITIAL_REFUSED_INTERVAL: Duration = Duration::from_millis(400);
const PROBE_INTERVAL: Duration = Duration::from_millis(900);

#[derive(Clone, Debug)]
pub struct TargetState {
    pub health: Health,
    /// Whether a new target is treated as at AWS: it gets no additional checks, and stays the last resort if it fails one.
    pub is_strict: bool,
    /// A request has failed on it, and no probe has connected since. This takes it out of service, but isn't reported.
    is_suspect: bool,
    /// The number of consecutive results that contradict `health`.
    streak: u32,
    first_failure: Option<Instant>,
    last_result: Option<Health>,
    check: Schedule,
    probe: Schedule,
}

#[derive(Clone, Debug, Default)]
struct Schedule {
    started: Option<Instant>,
    is_running: bool,
}

impl Schedule {
    fn start_if_due(&mut self, interval: Duration, now: Instant) -> bool {
        let is_due = !self.is_running && self.started.is_none_or(|started| now >= started + interval);
        if is_due {
            *self = Schedule { started: Some(now), is_running: true };
        }
        is_due
    }
}

impl TargetState {
    pub fn new(health: Health) -> TargetState {
        let (check, probe) = Default::default();
        TargetState {
            health,
            is_strict: false,
            is_suspect: false,
            streak: 0,
            first_failure: None,
            last_result: None,
            check,
            probe,
        }
    }

    pub fn has_result(&self) -> bool {
        self.health != Health::Initial || self.last_result.is_some()
    }

    /// Returns whether the caller must run a check now.
    pub fn start_check(&mut self, check: &HealthCheck, now: Instant) -> bool {
        let interval = match (self.health, self.last_result) {
            (Health::Initial, Some(Health::ConnectionFailed)) if !self.is_strict => INITIAL_REFUSED_INTERVAL,
            (Health::Initial, _) if !self.is_strict => INITIAL_INTERVAL,
            _ => Duration::from_secs(check.interval_s.into()),
        };
        self.check.start_if_due(interval, now)
    }

    pub fn finish_check(&mut self, result: Health, check: &HealthCheck, now: Instant) {
        // The check may belong to an earlier registration of the target.
        if !std::mem::take(&mut self.check.is_running) {
            return;
        }
        self.last_result = Some(result);
        let is_pass = result == Health::Healthy;
        let is_decided = if self.health == Health::Initial && self.is_strict {
            self.streak += 1;
            is_pass || self.streak >= check.unhealthy_threshold
        } else if self.health == Health::Initial {
            // The additional checks of a new target don't shorten the time that it has to start.
            let grace_s = u64::from(check.interval_s) * u64::from(check.unhealthy_threshold.saturating_sub(1));
            is_pass || now.duration_since(*self.first_failure.get_or_insert(now)).as_secs() >= grace_s
        } else if is_pass == (self.health == Health::Healthy) {
            true
        } else {
            self.streak += 1;
            self.streak >= if is_pass { check.healthy_threshold } else { check.unhealthy_threshold }
        };
        if is_decided {
            (self.health, self.streak) = (result, 0);
        }
    }

    pub fn suspect(&mut self) {
        self.is_suspect = true;
    }

    /// Returns whether the caller must try to connect now.
    pub fn start_probe(&mut self, now: Instant) -> bool {
        self.is_suspect && self.probe.start_if_due(PROBE_INTERVAL, now)
    }

    pub fn finish_probe(&mut self, is_connected: bool) {
        self.probe.is_running = false;
        self.is_suspect &= !is_connected;
    }

    /// Only the targets of the lowest rank in a group get requests, so unhealthy ones do only if none is healthy, as at
    /// AWS. None for a new target that has failed a check. One whose first check is still running is the last resort,
    /// because a node may learn of it only together with the removal of the target that it replaces.
    pub fn rank(&self, is_preferred_zone: bool) -> Option<(bool, bool, bool, bool)> {
        let is_new = self.health == Health::Initial;
        let rank = (is_new, self.health != Health::Healthy, self.is_suspect, !is_preferred_zone);
        (!is_new || self.is_strict || self.last_result.is_none()).then_some(rank)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Health::{ConnectionFailed, Healthy, Initial, TimedOut, WrongStatus};

    const CHECK: HealthCheck = HealthCheck {
        path: String::new(),
        port: None,
        interval_s: 10,
        timeout_s: 5,
        healthy_threshold: 3,
        unhealthy_threshold: 2,
        statuses: Vec::new(),
    };

    /// Runs a check at each of these seconds, and returns the health after each.
    fn run(first: Health, results: &[(u64, Health)]) -> Vec<Health> {
        let (mut state, start) = (TargetState::new(first), Instant::now());
        let step = |(second, result): &(u64, Health)| {
            let now = start + Duration::from_secs(*second);
            assert!(state.start_check(&CHECK, now) && !state.start_check(&CHECK, now));
            state.finish_check(*result, &CHECK, now);
            state.health
        };
        results.iter().map(step).collect()
    }

    #[test]
    fn a_new_target_is_healthy_at_its_first_pass_and_unhealthy_only_after_the_usual_time() {
        assert_eq!(run(Initial, &[(0, ConnectionFailed), (1, TimedOut), (2, Healthy)]), [Initial, Initial, Healthy]);
        assert_eq!(run(Initial, &[(0, TimedOut), (9, TimedOut), (10, TimedOut)]), [Initial, Initial, TimedOut]);
    }

    #[test]
    fn a_strict_new_target_is_checked_only_at_its_group_s_interval() {
        let start = Instant::now();
        for (second_result, expected) in [(Healthy, Healthy), (TimedOut, TimedOut)] {
            let mut state = TargetState { is_strict: true, ..TargetState::new(Initial) };
            assert!(state.start_check(&CHECK, start));
            state.finish_check(ConnectionFailed, &CHECK, start);
            assert!(state.health == Initial && state.rank(true) > TargetState::new(TimedOut).rank(true));
            assert!(!state.start_check(&CHECK, start + Duration::from_secs(9)));
            assert!(state.start_check(&CHECK, start + Duration::from_secs(10)));
            state.finish_check(second_result, &CHECK, start + Duration::from_secs(10));
            assert_eq!(state.health, expected);
        }
    }

    #[test]
    fn only_consecutive_results_reach_a_threshold() {
        let results = [(0, TimedOut), (10, Healthy), (20, TimedOut), (30, WrongStatus(500)), (40, WrongStatus(404))];
        assert_eq!(run(Healthy, &results), [Healthy, Healthy, Healthy, WrongStatus(500), WrongStatus(404)]);
        assert_eq!(run(TimedOut, &[(0, Healthy), (10, Healthy), (20, Healthy)]), [TimedOut, TimedOut, Healthy]);
    }

    #[test]
    fn a_suspect_target_ranks_between_healthy_and_unhealthy_until_a_probe_connects() {
        let rank = |health| TargetState::new(health).rank(true);
        let mut state = TargetState::new(Healthy);
        assert!(!state.start_probe(Instant::now()));
        state.suspect();
        assert!(state.start_probe(Instant::now()));
        state.finish_probe(false);
        assert!(TargetState::new(Healthy).rank(false) < state.rank(true) && state.rank(true) < rank(TimedOut));
        state.finish_probe(true);
        assert_eq!(state.rank(true), rank(Healthy));
    }

    #[test]
    fn a_new_target_is_the_last_resort_until_it_fails_a_check() {
        let mut state = TargetState::new(Initial);
        assert!(state.start_check(&CHECK, Instant::now()));
        assert!(state.rank(true) > TargetState::new(TimedOut).rank(false));
        state.finish_check(ConnectionFailed, &CHECK, Instant::now());
        assert_eq!(state.rank(true), None);
    }
}
