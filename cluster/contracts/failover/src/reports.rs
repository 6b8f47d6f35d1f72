//! The latest report of each host, and the debouncing of decisions. The caller supplies the time.

use crate::{Decision, ServerState};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// A host that hasn't responded for this long is unreachable. The standby's report shows whether its server is too.
const UNREACHABLE_TIMEOUT: Duration = Duration::from_millis(1_500);
/// The number of consecutive polls in which a standby must be unavailable before it is dropped.
const DROP_STANDBY_POLLS_MIN: u32 = 3;

/// `N` names a host, and `H` is its report.
pub struct HostReports<N, H> {
    first_poll: Option<Instant>,
    last_poll: Option<Instant>,
    hosts: BTreeMap<N, (Instant, H)>,
}

impl<N, H> Default for HostReports<N, H> {
    fn default() -> Self {
        HostReports { first_poll: None, last_poll: None, hosts: BTreeMap::new() }
    }
}

impl<N: Ord, H> HostReports<N, H> {
    /// Records the responses to one poll.
    pub fn record(&mut self, now: Instant, reports: impl IntoIterator<Item = (N, H)>) {
        self.first_poll.get_or_insert(now);
        self.last_poll = Some(now);
        self.hosts.extend(reports.into_iter().map(|(host, report)| (host, (now, report))));
    }

    /// Applies `read` to the host's report from the last poll. Returns None if the host missed that poll but hasn't
    /// timed out, so that a stale report is never compared with another host's current one.
    pub fn server_state(&self, now: Instant, host: &N, read: impl FnOnce(&H) -> ServerState) -> Option<ServerState> {
        let latest = self.hosts.get(host);
        if let Some((_, report)) = latest.filter(|(at, _)| Some(*at) == self.last_poll) {
            return Some(read(report));
        }
        let last = latest.map(|(at, _)| *at).or(self.first_poll);
        last.is_some_and(|last| now.duration_since(last) >= UNREACHABLE_TIMEOUT).then_some(ServerState::Unreachable)
    }

    /// Returns the host's report if it is recent. The error is true if the host is unreachable, and false if polling
    /// has only just begun.
    pub fn recent(&self, now: Instant, host: &N) -> Result<&H, bool> {
        match self.hosts.get(host).filter(|(at, _)| now.duration_since(*at) < UNREACHABLE_TIMEOUT) {
            Some((_, report)) => Ok(report),
            None => {
                Err(self.first_poll.is_some_and(|first_poll| now.duration_since(first_poll) >= UNREACHABLE_TIMEOUT))
            }
        }
    }
}

/// Counts how many consecutive polls led to the same decision for a group.
#[derive(Clone, Copy, Debug, Default)]
pub struct DecisionDebouncer {
    last: Option<(Decision, u32)>,
    count: u32,
}

impl DecisionDebouncer {
    /// Returns the decision once at least `polls_min` consecutive polls have led to it. A primary that has just crashed
    /// can still appear healthy in its host's last report. The count restarts when `polls_min` changes, because a
    /// standby can't reach a restarting primary and needs a moment to reconnect afterwards.
    pub fn confirm(&mut self, decision: Decision, polls_min: u32) -> Decision {
        self.count = if self.last == Some((decision, polls_min)) { self.count + 1 } else { 1 };
        self.last = Some((decision, polls_min));
        let needed = match decision {
            Decision::NoChange => 0,
            Decision::DropStandby => polls_min.max(DROP_STANDBY_POLLS_MIN),
            Decision::Promote => polls_min,
        };
        if self.count < needed {
            return Decision::NoChange;
        }
        // No decisions arrive while the group has no standby, and this count must not be held against the next one.
        self.last = None;
        decision
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_is_unreachable_only_after_the_timeout() {
        let (start, mut latest) = (Instant::now(), HostReports::default());
        let at = |ms| start + Duration::from_millis(ms);
        let state =
            |latest: &HostReports<_, _>, ms, host| latest.server_state(at(ms), &host, |_: &()| ServerState::Primary);
        latest.record(at(0), [("a", ())]);
        assert_eq!((state(&latest, 0, "a"), state(&latest, 0, "b")), (Some(ServerState::Primary), None));
        latest.record(at(1_000), [("b", ())]);
        assert_eq!((state(&latest, 1_000, "a"), state(&latest, 1_000, "b")), (None, Some(ServerState::Primary)));
        latest.record(at(1_600), [("b", ())]);
        assert_eq!(
            (state(&latest, 1_600, "a"), state(&latest, 1_600, "c")),
            (Some(ServerState::Unreachable), Some(ServerState::Unreachable))
        );
        assert_eq!((latest.recent(at(1_600), &"a"), latest.recent(at(1_600), &"b")), (Err(true), Ok(&())));
        assert_eq!(HostReports::<&str, ()>::default().recent(at(0), &"a"), Err(false));
    }

    #[test]
    fn one_poll_is_not_enough_to_drop_a_standby() {
        let mut debouncer = DecisionDebouncer::default();
        let mut decide = |decision| debouncer.confirm(decision, 1);
        assert_eq!(
            [(); 3].map(|()| decide(Decision::DropStandby)),
            [Decision::NoChange, Decision::NoChange, Decision::DropStandby]
        );
        assert_eq!((decide(Decision::Promote), decide(Decision::DropStandby)), (Decision::Promote, Decision::NoChange));
        assert_eq!(DecisionDebouncer::default().confirm(Decision::Promote, 2), Decision::NoChange);
    }

    #[test]
    fn a_standby_that_has_returned_is_not_dropped_after_one_poll() {
        let mut debouncer = DecisionDebouncer::default();
        for _ in 0..2 {
            let is_dropped = [(); 3].map(|()| debouncer.confirm(Decision::DropStandby, 1) == Decision::DropStandby);
            assert_eq!(is_dropped, [false, false, true]);
        }
    }

    #[test]
    fn a_restart_of_the_primary_keeps_its_standby() {
        let mut debouncer = DecisionDebouncer::default();
        let mut is_retained = |polls_min| debouncer.confirm(Decision::DropStandby, polls_min) == Decision::NoChange;
        assert!((0..5).all(|_| is_retained(6)), "while it restarts");
        assert!(is_retained(1) && is_retained(1) && !is_retained(1), "the count restarts afterwards");
        assert!((0..5).all(|_| is_retained(6)) && !is_retained(6), "a standby that stays unreachable is dropped");
    }
}
