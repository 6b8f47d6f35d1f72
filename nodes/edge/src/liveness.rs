//! Decides from probe results which front doors get new connections and which have hung. Pure: no clock, no network.
//!
//! A missing response doesn't distinguish a paused process from an overloaded machine, so each front door is compared
//! with the others. The last one that may be alive is never dropped.

use std::time::Duration;

/// A front door that doesn't respond for longer gets no new connections, unless the others are about as slow.
const SLOW: Duration = Duration::from_millis(400);
/// The shortest silence after which a front door counts as hung.
pub const HUNG_MIN: Duration = Duration::from_millis(800);
/// The longest silence that a front door's own recent delays excuse.
const OWN_DELAY_MAX: Duration = Duration::from_secs(5);

/// The result of the latest probe that has finished.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Reported {
    Ready,
    /// Starting, or draining: it finishes the requests that it has.
    NotReady,
    /// The connection was refused or reset.
    #[default]
    Down,
}

#[derive(Clone, Copy, Debug)]
pub struct Observation {
    pub reported: Reported,
    /// How long a response has been overdue.
    pub silence: Duration,
    /// The longest silence that has ended recently.
    pub recent_delay: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Liveness {
    /// Gets new connections.
    Accepting,
    /// Keeps its connections.
    Alive,
    /// Keeps the connections that make progress.
    Hung,
    Down,
}

/// Returns the liveness of `all[index]`. `load` returns how many times slower than normal this machine is.
pub fn evaluate(all: &[Observation], index: usize, load: impl Fn() -> f64) -> Liveness {
    let this = all[index];
    let others = || all.iter().enumerate().filter(|(n, other)| *n != index && other.reported == Reported::Ready);
    let least_silence = others().map(|(_, other)| other.silence).min();
    let least_delay = others().map(|(_, other)| other.silence.max(other.recent_delay)).min();
    let excused = (2 * this.recent_delay).clamp(HUNG_MIN, OWN_DELAY_MAX);
    let is_late = least_delay.is_some_and(|delay| this.silence > excused.max(4 * delay));
    match this.reported {
        Reported::Down => Liveness::Down,
        // An overloaded machine wakes idle front doors on time, and starves the one that has work.
        _ if is_late && this.silence > HUNG_MIN.mul_f64(load()) => Liveness::Hung,
        Reported::Ready if least_silence.is_none_or(|least| this.silence <= SLOW.max(2 * least)) => Liveness::Accepting,
        Reported::Ready | Reported::NotReady => Liveness::Alive,
    }
}

#[cfg(test)]
mod tests {
    use super::Liveness::{Accepting, Alive, Down, Hung};
    use super::*;

    fn ready(silence_ms: u64, recent_delay_ms: u64) -> Observation {
        let (silence, recent_delay) = (Duration::from_millis(silence_ms), Duration::from_millis(recent_delay_ms));
        Observation { reported: Reported::Ready, silence, recent_delay }
    }

    fn of_all(all: [Observation; 3]) -> [Liveness; 3] {
        [0, 1, 2].map(|index| evaluate(&all, index, || 1.0))
    }

    #[test]
    fn a_paused_front_door_is_avoided_and_then_counts_as_hung() {
        assert_eq!(of_all([ready(500, 0), ready(0, 0), ready(0, 0)]), [Alive, Accepting, Accepting]);
        assert_eq!(of_all([ready(900, 0), ready(0, 0), ready(0, 0)]), [Hung, Accepting, Accepting]);
        // An earlier pause of another one doesn't delay that.
        assert_eq!(of_all([ready(900, 0), ready(0, 9_000), ready(0, 0)]), [Hung, Accepting, Accepting]);
    }

    #[test]
    fn an_overloaded_machine_is_slow_not_down() {
        assert_eq!(of_all([ready(3_000, 0), ready(2_500, 0), ready(4_000, 0)]), [Accepting; 3]);
        assert_eq!(of_all([ready(3_000, 0), ready(0, 2_000), ready(0, 1_000)]), [Alive, Accepting, Accepting]);
        assert_eq!(of_all([ready(3_000, 2_000), ready(0, 0), ready(0, 0)]), [Alive, Accepting, Accepting]);
    }

    #[test]
    fn the_only_busy_front_door_of_an_overloaded_machine_gets_more_time() {
        let after = |silence_ms| evaluate(&[ready(silence_ms, 0), ready(0, 0), ready(0, 0)], 0, || 4.0);
        assert_eq!([after(3_000), after(3_300)], [Alive, Hung]);
    }

    #[test]
    fn the_last_front_door_is_never_dropped() {
        let down = Observation { reported: Reported::Down, ..ready(0, 0) };
        let stopping = Observation { reported: Reported::NotReady, ..ready(0, 0) };
        assert_eq!(of_all([ready(600_000, 0), down, stopping]), [Accepting, Down, Alive]);
        let silences = [0, 300, 900, 5_000, 600_000];
        for n in 0..silences.len().pow(3) {
            let all = [n % 5, n / 5 % 5, n / 25].map(|at| ready(silences[at], 0));
            assert!(of_all(all).contains(&Accepting), "{all:?}");
        }
    }
}
