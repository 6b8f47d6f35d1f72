//! What hosts have said of their servers, and for how long that holds. Times come from the caller.

use crate::{Decision, ServerState};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// A host that doesn't answer for so long is away. Whether its server is too, its standby says.
const SILENT: Duration = Duration::from_millis(1_500);
/// How often in a row a standby has to be away until its primary goes on without it.
const LONELY_MIN: u32 = 3;

/// `N` names a host, `H` is what it answers.
pub struct HostReports<N, H> {
    since: Option<Instant>,
    /// When they were last asked.
    asked: Option<Instant>,
    hosts: BTreeMap<N, (Instant, H)>,
}

impl<N, H> Default for HostReports<N, H> {
    fn default() -> Self {
        HostReports { since: None, asked: None, hosts: BTreeMap::new() }
    }
}

impl<N: Ord, H> HostReports<N, H> {
    /// All that have answered this time.
    pub fn record(&mut self, now: Instant, answers: impl IntoIterator<Item = (N, H)>) {
        self.since.get_or_insert(now);
        self.asked = Some(now);
        self.hosts.extend(answers.into_iter().map(|(host, answer)| (host, (now, answer))));
    }

    /// What `read` finds in the host's last answer. None where that isn't known yet: what a host said before isn't compared with
    /// what another says now.
    pub fn server_state(&self, now: Instant, host: &N, read: impl FnOnce(&H) -> ServerState) -> Option<ServerState> {
        let heard = self.hosts.get(host);
        if let Some((_, answer)) = heard.filter(|(at, _)| Some(*at) == self.asked) {
            return Some(read(answer));
        }
        let last = heard.map(|(at, _)| *at).or(self.since);
        last.is_some_and(|last| now.duration_since(last) >= SILENT).then_some(ServerState::Unreachable)
    }

    /// What a host says that isn't away, or whether it is.
    pub fn recent(&self, now: Instant, host: &N) -> Result<&H, bool> {
        match self.hosts.get(host).filter(|(at, _)| now.duration_since(*at) < SILENT) {
            Some((_, answer)) => Ok(answer),
            None => Err(self.since.is_some_and(|since| now.duration_since(since) >= SILENT)),
        }
    }
}

/// How often in a row the same was decided about a group.
#[derive(Clone, Copy, Debug, Default)]
pub struct DecisionDebouncer {
    last: Option<(Decision, u32)>,
    times: u32,
}

impl DecisionDebouncer {
    /// The decision, once it has been made often enough. A primary that has just died looks alive for a moment, to a host that
    /// says so before it dies too. `at_least`: how often a change has to be wanted. What was seen under another limit doesn't
    /// count: a standby can't reach a primary that restarts, and needs a moment afterwards.
    pub fn confirm(&mut self, decision: Decision, at_least: u32) -> Decision {
        self.times = if self.last == Some((decision, at_least)) { self.times + 1 } else { 1 };
        self.last = Some((decision, at_least));
        let needed = match decision {
            Decision::NoChange => 0,
            Decision::DropStandby => at_least.max(LONELY_MIN),
            Decision::Promote => at_least,
        };
        if self.times < needed { Decision::NoChange } else { decision }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_is_away_only_when_it_was_silent_for_long() {
        let (start, mut heard) = (Instant::now(), HostReports::default());
        let at = |ms| start + Duration::from_millis(ms);
        let seen =
            |heard: &HostReports<_, _>, ms, host| heard.server_state(at(ms), &host, |_: &()| ServerState::Primary);
        heard.record(at(0), [("a", ())]);
        assert_eq!((seen(&heard, 0, "a"), seen(&heard, 0, "b")), (Some(ServerState::Primary), None));
        heard.record(at(1_000), [("b", ())]);
        assert_eq!((seen(&heard, 1_000, "a"), seen(&heard, 1_000, "b")), (None, Some(ServerState::Primary)));
        heard.record(at(1_600), [("b", ())]);
        assert_eq!(
            (seen(&heard, 1_600, "a"), seen(&heard, 1_600, "c")),
            (Some(ServerState::Unreachable), Some(ServerState::Unreachable))
        );
        assert_eq!((heard.recent(at(1_600), &"a"), heard.recent(at(1_600), &"b")), (Err(true), Ok(&())));
        assert_eq!(HostReports::<&str, ()>::default().recent(at(0), &"a"), Err(false));
    }

    #[test]
    fn one_look_is_not_enough_to_drop_a_standby() {
        let mut again = DecisionDebouncer::default();
        let mut decide = |decision| again.confirm(decision, 1);
        assert_eq!(
            [(); 3].map(|()| decide(Decision::DropStandby)),
            [Decision::NoChange, Decision::NoChange, Decision::DropStandby]
        );
        assert_eq!((decide(Decision::Promote), decide(Decision::DropStandby)), (Decision::Promote, Decision::NoChange));
        assert_eq!(DecisionDebouncer::default().confirm(Decision::Promote, 2), Decision::NoChange);
    }

    #[test]
    fn a_restart_of_the_primary_keeps_its_standby() {
        let mut again = DecisionDebouncer::default();
        let mut kept = |at_least| again.confirm(Decision::DropStandby, at_least) == Decision::NoChange;
        assert!((0..5).all(|_| kept(6)), "while it restarts");
        assert!(kept(1) && kept(1) && !kept(1), "afterwards it counts from the start");
        assert!((0..5).all(|_| kept(6)) && !kept(6), "a standby that stays away is dropped");
    }
}
