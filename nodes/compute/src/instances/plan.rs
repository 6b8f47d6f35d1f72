//! Decides the next step for one instance, from its record and from what runs on the host.

use breakwater_compute_contract::instances::InstanceState;

#[derive(Clone, Copy, Debug)]
pub struct Desired {
    pub state: InstanceState,
    pub generation: u64,
    pub is_forced: bool,
}

/// The numbers are the generation that was booted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Observed {
    Up(u64),
    ShuttingDown,
    /// Processes exist that can't or mustn't shut down cleanly.
    Doomed,
    /// No process is left, but volumes or cgroups may be.
    Exited,
    Off,
    PoweredOff(u64),
    /// `chaos` has killed the instance.
    Killed(u64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Wait,
    Boot,
    ShutDown,
    Kill,
    Release,
    ReportStarted,
    ReportStopped,
    ReportPoweredOff,
    /// Removes the instance's files and ends its task.
    Remove,
}

/// `desired` is None if the host has no such instance any more.
pub fn next_action(desired: Option<Desired>, observed: Observed, is_host_shutting_down: bool) -> Action {
    use InstanceState::{Pending, Running, ShuttingDown, Stopped, Stopping, Terminated};
    let has_processes = match observed {
        Observed::Doomed => return Action::Kill,
        Observed::Exited => return Action::Release,
        Observed::Up(_) | Observed::ShuttingDown => true,
        Observed::Off | Observed::PoweredOff(_) | Observed::Killed(_) => false,
    };
    let Some(Desired { state, generation, is_forced }) = desired else {
        return if has_processes { Action::Kill } else { Action::Remove };
    };
    match state {
        Stopped | Terminated if has_processes => Action::Kill,
        Stopped | Terminated => Action::Wait,
        Stopping | ShuttingDown if !has_processes => Action::ReportStopped,
        Stopping | ShuttingDown if is_forced => Action::Kill,
        Stopping | ShuttingDown => Action::ShutDown,
        Pending | Running if has_processes && (is_host_shutting_down || observed != Observed::Up(generation)) => {
            if is_forced && !is_host_shutting_down {
                Action::Kill
            } else {
                Action::ShutDown
            }
        }
        Pending if has_processes || observed == Observed::PoweredOff(generation) => Action::ReportStarted,
        Running if observed == Observed::PoweredOff(generation) => Action::ReportPoweredOff,
        Pending | Running if has_processes || is_host_shutting_down || observed == Observed::Killed(generation) => {
            Action::Wait
        }
        Pending | Running => Action::Boot,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use InstanceState::{Pending, Running, ShuttingDown, Stopped, Stopping, Terminated};

    const OBSERVED: [Observed; 10] = [
        Observed::Up(1),
        Observed::Up(2),
        Observed::ShuttingDown,
        Observed::Doomed,
        Observed::Exited,
        Observed::Off,
        Observed::PoweredOff(1),
        Observed::PoweredOff(2),
        Observed::Killed(1),
        Observed::Killed(2),
    ];

    fn desired(state: InstanceState, is_forced: bool) -> Option<Desired> {
        Some(Desired { state, generation: 2, is_forced })
    }

    /// Carries out the actions up to the first that waits or reports.
    fn actions(desired: Option<Desired>, mut observed: Observed, is_host_shutting_down: bool) -> Vec<Action> {
        let mut actions = Vec::new();
        loop {
            actions.push(next_action(desired, observed, is_host_shutting_down));
            assert!(actions.len() < 10, "{actions:?}");
            observed = match actions[actions.len() - 1] {
                Action::Boot => Observed::Up(2),
                Action::ShutDown | Action::Kill => Observed::Exited,
                Action::Release => Observed::Off,
                _ => return actions,
            };
        }
    }

    #[test]
    fn a_new_generation_reboots_and_revives() {
        use Action::{Boot, Release, ShutDown, Wait};
        let running = desired(Running, false);
        assert_eq!(actions(running, Observed::Up(2), false), [Wait]);
        assert_eq!(actions(running, Observed::Up(1), false), [ShutDown, Release, Boot, Wait]);
        assert_eq!(actions(running, Observed::Killed(2), false), [Wait]);
        assert_eq!(actions(running, Observed::Killed(1), false), [Boot, Wait]);
        assert_eq!(actions(running, Observed::PoweredOff(1), false), [Boot, Wait]);
    }

    #[test]
    fn a_power_off_is_reported_after_the_start() {
        assert_eq!(actions(desired(Pending, false), Observed::PoweredOff(2), false), [Action::ReportStarted]);
        assert_eq!(actions(desired(Running, false), Observed::PoweredOff(2), false), [Action::ReportPoweredOff]);
    }

    #[test]
    fn a_stop_is_reported_after_the_release_and_force_interrupts_a_shutdown() {
        use Action::{Kill, Release, ReportStopped, ShutDown};
        assert_eq!(actions(desired(Stopping, false), Observed::Up(1), false), [ShutDown, Release, ReportStopped]);
        assert_eq!(actions(desired(Stopping, true), Observed::ShuttingDown, false), [Kill, Release, ReportStopped]);
    }

    #[test]
    fn nothing_boots_unless_it_should_run() {
        for observed in OBSERVED {
            assert_eq!(actions(None, observed, false).last(), Some(&Action::Remove));
            for state in [Pending, Running, Stopping, Stopped, ShuttingDown, Terminated] {
                assert!(!actions(desired(state, false), observed, true).contains(&Action::Boot));
                let boots = actions(desired(state, false), observed, false).contains(&Action::Boot);
                assert!(!boots || matches!(state, Pending | Running));
            }
        }
    }
}
