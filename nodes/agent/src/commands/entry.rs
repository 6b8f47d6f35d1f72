//! The state of one command, as the sum of its events, and what has to happen next. It does no IO.

use super::output;
use breakwater_commands_contract::orders::{Flow, Order, Report, Status, Step, StepResult};
use serde::{Deserialize, Serialize};

/// A control node stores a report in one record. Later steps show less of their output once this is used up.
const REPORT_OUTPUT_BYTES_MAX: usize = 512 << 10;

/// Events are stored, so variants are only appended. Each concerns the first step that hasn't ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Event {
    Started {
        unix_ms: i64,
    },
    /// The step runs again in the next boot.
    RebootRequested {
        boot_id: String,
    },
    Ended {
        result: Outcome,
        stdout: String,
        stderr: String,
        unix_ms: i64,
    },
    /// The command was cancelled between two steps.
    Cancelled,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    Exited(i32),
    TimedOut,
    Cancelled,
    Skipped,
    /// The step couldn't start, or its result is lost.
    Aborted,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Next {
    Start,
    /// The step has started, and its result is yet to be collected.
    Collect,
    /// The step waits for the end of this boot.
    Reboot(String),
    /// An earlier step has ended the document.
    Skip,
    Finish(Status),
}

#[derive(Debug, PartialEq, Eq)]
pub struct Entry {
    pub order: Order,
    ended: Vec<StepResult>,
    current: Option<CurrentStep>,
    has_exited: bool,
    is_cancelled: bool,
    events: u32,
}

#[derive(Debug, PartialEq, Eq)]
struct CurrentStep {
    started_unix_ms: i64,
    reboots: u32,
    awaits_end_of_boot: Option<String>,
}

impl Outcome {
    /// The exit codes are those of AWS's agent.
    fn status_and_exit_code(self) -> (Status, i32) {
        match self {
            Outcome::Exited(0) => (Status::Success, 0),
            Outcome::Exited(code) => (Status::Failed, code),
            Outcome::TimedOut => (Status::TimedOut, 137),
            Outcome::Cancelled => (Status::Cancelled, 137),
            Outcome::Skipped => (Status::Skipped, 0),
            Outcome::Aborted => (Status::Failed, 1),
        }
    }
}

impl Entry {
    pub fn new(order: Order) -> Entry {
        Entry { order, ended: Vec::new(), current: None, has_exited: false, is_cancelled: false, events: 0 }
    }

    pub fn step_index(&self) -> usize {
        self.ended.len()
    }

    /// The first step that hasn't ended.
    pub fn step(&self) -> Option<&Step> {
        self.order.steps.get(self.step_index())
    }

    /// How often the current step has asked for a reboot.
    pub fn reboots(&self) -> u32 {
        self.current.as_ref().map_or(0, |current| current.reboots)
    }

    pub fn apply(&mut self, event: Event) {
        self.events += 1;
        match event {
            Event::Started { unix_ms } => {
                let first_run = CurrentStep { started_unix_ms: unix_ms, reboots: 0, awaits_end_of_boot: None };
                self.current.get_or_insert(first_run).awaits_end_of_boot = None;
            }
            Event::RebootRequested { boot_id } => {
                if let Some(current) = &mut self.current {
                    current.reboots += 1;
                    current.awaits_end_of_boot = Some(boot_id);
                }
            }
            Event::Ended { result, stdout, stderr, unix_ms } => self.end_step(result, stdout, stderr, unix_ms),
            Event::Cancelled => self.is_cancelled = true,
        }
    }

    fn end_step(&mut self, outcome: Outcome, stdout: String, stderr: String, unix_ms: i64) {
        let Some(step) = self.step() else { return };
        let (mut status, exit_code) = outcome.status_and_exit_code();
        let flow = match status {
            Status::Success => step.on_success,
            Status::Failed | Status::TimedOut => step.on_failure,
            Status::InProgress | Status::Cancelled | Status::Skipped => Flow::Continue,
        };
        if flow == Flow::SucceedAndExit {
            status = Status::Success;
        }
        self.has_exited |= flow != Flow::Continue;
        self.is_cancelled |= status == Status::Cancelled;
        let used: usize = self.ended.iter().map(|step| step.stdout.len() + step.stderr.len()).sum();
        let room = REPORT_OUTPUT_BYTES_MAX.saturating_sub(used);
        // A character has up to four bytes.
        let fit = |text: String| if text.len() > room / 2 { output::truncate(&text, room / 8) } else { text };
        let started_unix_ms = self.current.take().map_or(unix_ms, |current| current.started_unix_ms);
        let (stdout, stderr) = (fit(stdout), fit(stderr));
        self.ended.push(StepResult {
            status,
            exit_code,
            stdout,
            stderr,
            started_unix_ms,
            ended_unix_ms: Some(unix_ms),
        });
    }

    pub fn next(&self) -> Next {
        if self.is_cancelled {
            return Next::Finish(Status::Cancelled);
        }
        let Some(step) = self.step() else {
            let has = |status: &Status| self.ended.iter().any(|step| step.status == *status);
            return Next::Finish([Status::Failed, Status::TimedOut].into_iter().find(has).unwrap_or(Status::Success));
        };
        match &self.current {
            Some(CurrentStep { awaits_end_of_boot: Some(boot_id), .. }) => Next::Reboot(boot_id.clone()),
            Some(_) => Next::Collect,
            None if self.has_exited && !step.is_finally => Next::Skip,
            None => Next::Start,
        }
    }

    pub fn report(&self) -> Report {
        let current = self.current.as_ref().map(|current| StepResult {
            status: Status::InProgress,
            exit_code: -1,
            stdout: String::new(),
            stderr: String::new(),
            started_unix_ms: current.started_unix_ms,
            ended_unix_ms: None,
        });
        Report {
            command_id: self.order.command_id.clone(),
            sequence: self.events,
            status: if let Next::Finish(status) = self.next() { status } else { Status::InProgress },
            steps: self.ended.iter().cloned().chain(current).collect(),
        }
    }
}

#[cfg(test)]
pub mod tests {
    use super::*;
    use breakwater_commands_contract::orders::Action;

    pub fn order(id: &str, step_count: usize) -> Order {
        let step = |index| Step {
            name: format!("step{index}"),
            action: Action::Inventory,
            timeout_s: 60,
            on_success: Flow::Continue,
            on_failure: Flow::Continue,
            is_finally: false,
        };
        Order {
            command_id: id.to_owned(),
            instance_id: "i-1".to_owned(),
            region: "us-east-1".to_owned(),
            steps: (0..step_count).map(step).collect(),
            uploads_output: false,
        }
    }

    pub fn ended(result: Outcome) -> Event {
        Event::Ended { result, stdout: "out".to_owned(), stderr: String::new(), unix_ms: 9 }
    }

    /// Gives each step that starts the next outcome. Returns the command's status and those of its steps.
    fn play(order: Order, outcomes: &[Outcome]) -> (Status, Vec<Status>) {
        let (mut entry, mut outcomes) = (Entry::new(order), outcomes.iter());
        loop {
            let sequence = entry.report().sequence;
            match entry.next() {
                Next::Start => entry.apply(Event::Started { unix_ms: 1 }),
                Next::Collect => entry.apply(ended(*outcomes.next().unwrap())),
                Next::Skip => entry.apply(ended(Outcome::Skipped)),
                Next::Reboot(_) => unreachable!(),
                Next::Finish(status) => return (status, entry.report().steps.iter().map(|step| step.status).collect()),
            }
            assert!(entry.report().sequence > sequence);
        }
    }

    #[test]
    fn a_failure_fails_the_command_and_later_steps_still_run() {
        use Status::{Failed, Success, TimedOut};
        assert_eq!(play(order("c", 2), &[Outcome::Exited(3), Outcome::Exited(0)]), (Failed, vec![Failed, Success]));
        assert_eq!(play(order("c", 2), &[Outcome::TimedOut, Outcome::Exited(0)]), (TimedOut, vec![TimedOut, Success]));
        assert_eq!(play(order("c", 1), &[Outcome::Skipped]).0, Success);
    }

    #[test]
    fn an_exit_skips_all_but_the_finally_step() {
        use Status::{Failed, Skipped, Success};
        let with = |on_success, on_failure| {
            let mut order = order("c", 3);
            (order.steps[0].on_success, order.steps[0].on_failure) = (on_success, on_failure);
            order.steps[2].is_finally = true;
            order
        };
        let (failing, succeeding) = ([Outcome::Exited(1), Outcome::Exited(0)], [Outcome::Exited(0); 2]);
        assert_eq!(play(with(Flow::Continue, Flow::Exit), &failing), (Failed, vec![Failed, Skipped, Success]));
        let skipped = (Success, vec![Success, Skipped, Success]);
        assert_eq!(play(with(Flow::Continue, Flow::SucceedAndExit), &failing), skipped);
        assert_eq!(play(with(Flow::Exit, Flow::Continue), &succeeding), skipped);
    }

    #[test]
    fn a_cancelled_step_ends_the_command() {
        assert_eq!(play(order("c", 2), &[Outcome::Cancelled]), (Status::Cancelled, vec![Status::Cancelled]));
    }

    #[test]
    fn a_step_keeps_its_start_time_across_a_reboot() {
        let mut entry = Entry::new(order("c", 1));
        entry.apply(Event::Started { unix_ms: 1 });
        entry.apply(Event::RebootRequested { boot_id: "first".to_owned() });
        assert_eq!(entry.next(), Next::Reboot("first".to_owned()));
        entry.apply(Event::Started { unix_ms: 5 });
        assert_eq!((entry.next(), entry.reboots()), (Next::Collect, 1));
        entry.apply(ended(Outcome::Exited(0)));
        assert_eq!((entry.report().status, entry.report().steps[0].started_unix_ms), (Status::Success, 1));
    }

    #[test]
    fn the_output_of_many_steps_fits_into_one_record() {
        let mut entry = Entry::new(order("c", 100));
        for _ in 0..100 {
            let (stdout, stderr) = ("🌊".repeat(24_000), "🌊".repeat(8_000));
            entry.apply(Event::Ended { result: Outcome::Exited(0), stdout, stderr, unix_ms: 1 });
        }
        let report = entry.report();
        assert_eq!(report.steps[0].stdout.chars().count(), 24_000);
        assert!(postcard::to_stdvec(&report).unwrap().len() < REPORT_OUTPUT_BYTES_MAX + 10_000);
    }
}
