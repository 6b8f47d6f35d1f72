//! The states of invocations, and the status of a command that follows from them. AWS's user guide defines both under
//! "Understanding command statuses".

use super::records::Command;
use crate::rate_control::RateControl;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum InvocationState {
    /// MaxConcurrency holds it back.
    Waiting,
    /// It is in its node's queue, and the agent hasn't acknowledged it.
    Sent,
    Delayed,
    InProgress,
    Cancelling,
    Success,
    Failed,
    ExecutionTimedOut,
    DeliveryTimedOut,
    Cancelled,
    Undeliverable,
    /// It was still waiting when the command exceeded MaxErrors.
    Terminated,
    AccessDenied,
}

/// AWS's `Status` and `StatusDetails`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Status {
    pub name: &'static str,
    pub details: &'static str,
    pub has_ended: bool,
}

impl Status {
    const fn running(name: &'static str) -> Status {
        Status { name, details: name, has_ended: false }
    }

    const fn ended(name: &'static str, details: &'static str) -> Status {
        Status { name, details, has_ended: true }
    }
}

impl InvocationState {
    pub fn status(self) -> Status {
        match self {
            Self::Waiting | Self::Sent => Status::running("Pending"),
            Self::Delayed => Status::running("Delayed"),
            Self::InProgress => Status::running("InProgress"),
            Self::Cancelling => Status::running("Cancelling"),
            Self::Success => Status::ended("Success", "Success"),
            Self::Failed => Status::ended("Failed", "Failed"),
            Self::ExecutionTimedOut => Status::ended("TimedOut", "ExecutionTimedOut"),
            Self::DeliveryTimedOut => Status::ended("TimedOut", "DeliveryTimedOut"),
            Self::Cancelled => Status::ended("Cancelled", "Cancelled"),
            Self::Undeliverable => Status::ended("Failed", "Undeliverable"),
            Self::Terminated => Status::ended("Failed", "Terminated"),
            Self::AccessDenied => Status::ended("Failed", "AccessDenied"),
        }
    }

    pub fn has_ended(self) -> bool {
        self.status().has_ended
    }

    pub fn is_in_queue(self) -> bool {
        self != Self::Waiting && !self.has_ended()
    }

    pub fn is_unacknowledged(self) -> bool {
        matches!(self, Self::Sent | Self::Delayed)
    }

    /// The state that cancelling leads to, if it changes anything.
    pub fn cancelled(self) -> Option<Self> {
        match self {
            Self::Waiting | Self::Sent | Self::Delayed => Some(Self::Cancelled),
            Self::InProgress => Some(Self::Cancelling),
            _ => None,
        }
    }
}

/// How far a command has come.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tally {
    ended: BTreeMap<InvocationState, usize>,
    pub has_started: bool,
    pub is_cancelled: bool,
    pub is_rate_exceeded: bool,
}

impl Tally {
    pub fn rate_exceeded() -> Tally {
        Tally { is_rate_exceeded: true, ..Tally::default() }
    }

    /// Counts that an invocation has started or ended.
    pub fn add(&mut self, state: InvocationState) {
        use InvocationState::{ExecutionTimedOut, Failed, InProgress, Success};
        // A short command may be reported only once, when it has ended.
        self.has_started |= matches!(state, InProgress | Success | Failed | ExecutionTimedOut);
        if state.has_ended() {
            *self.ended.entry(state).or_default() += 1;
        }
    }

    pub fn count(&self, state: InvocationState) -> usize {
        self.ended.get(&state).copied().unwrap_or(0)
    }

    pub fn completed(&self) -> usize {
        self.ended.values().sum()
    }

    /// Only these count against MaxErrors.
    pub fn errors(&self) -> usize {
        self.count(InvocationState::Failed) + self.count(InvocationState::ExecutionTimedOut)
    }

    pub fn status(&self, rate: &RateControl, targets: usize) -> Status {
        use InvocationState::{
            AccessDenied, Cancelled, DeliveryTimedOut, ExecutionTimedOut, Failed, Success, Undeliverable,
        };
        if self.is_rate_exceeded {
            return Status::ended("Failed", "RateExceeded");
        }
        if self.completed() < targets {
            return Status::running(match (self.is_cancelled, self.has_started) {
                (true, _) => "Cancelling",
                (false, true) => "InProgress",
                (false, false) => "Pending",
            });
        }
        // Nodes that could never get the command count only if there are no others.
        let reachable = targets.saturating_sub(self.count(Undeliverable) + self.count(AccessDenied));
        let cancelled = self.count(Cancelled);
        if targets == 0 {
            Status::ended("Success", "NoInstancesInTag")
        } else if cancelled > 0 && (self.is_cancelled || cancelled == reachable) {
            Cancelled.status()
        } else if rate.is_exceeded(self.errors(), targets) {
            if self.count(Failed) > 0 { Failed.status() } else { ExecutionTimedOut.status() }
        } else if reachable == 0 {
            if self.count(AccessDenied) == targets { AccessDenied.status() } else { Failed.status() }
        } else if self.count(Success) == reachable {
            Success.status()
        } else if self.count(DeliveryTimedOut) == reachable {
            DeliveryTimedOut.status()
        } else {
            Status::ended("Failed", "Incomplete")
        }
    }
}

impl Command {
    pub fn status(&self, tally: &Tally) -> Status {
        tally.status(&self.rate, self.target_count)
    }
}

#[cfg(test)]
mod tests {
    use super::InvocationState::*;
    use super::*;

    fn details(max_errors: &str, states: &[InvocationState]) -> &'static str {
        let mut tally = Tally::default();
        states.iter().for_each(|state| tally.add(*state));
        let rate = RateControl { max_concurrency: "50".to_owned(), max_errors: max_errors.to_owned() };
        tally.status(&rate, states.len()).details
    }

    #[test]
    fn a_command_has_the_status_that_aws_documents() {
        let cases: &[(&str, &[InvocationState], &str)] = &[
            ("0", &[], "NoInstancesInTag"),
            ("0", &[Sent, Waiting], "Pending"),
            ("0", &[Failed, InProgress], "InProgress"),
            ("0", &[Success, Success], "Success"),
            ("0", &[Success, Failed, Terminated], "Failed"),
            ("1", &[Success, Failed], "Incomplete"),
            ("1", &[Failed, ExecutionTimedOut], "Failed"),
            ("0", &[ExecutionTimedOut], "ExecutionTimedOut"),
            ("0", &[DeliveryTimedOut], "DeliveryTimedOut"),
            ("0", &[DeliveryTimedOut, Success], "Incomplete"),
            ("0", &[Undeliverable, Undeliverable], "Failed"),
            ("0", &[Undeliverable, AccessDenied, Success], "Success"),
            ("0", &[AccessDenied], "AccessDenied"),
            ("0", &[Cancelled], "Cancelled"),
            ("0", &[Cancelled, Success], "Incomplete"),
        ];
        for (max_errors, states, expected) in cases {
            assert_eq!(details(max_errors, states), *expected, "{states:?}");
        }
    }
}
