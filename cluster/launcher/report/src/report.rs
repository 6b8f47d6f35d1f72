//! The results of all scenarios, and the wording that the three reports share.

use crate::causes::{Cause, Evidence};
use crate::{Analysis, Failure, Limits, Recording, Scenario, count, seconds};

pub struct Report {
    /// The method and the URL, or the command, without secrets.
    pub subject: String,
    /// As `2026-01-31T09:30:00`, in UTC.
    pub started: String,
    pub duration_s: f64,
    pub account: String,
    pub scale: f64,
    pub seed: u64,
    /// Requests a second.
    pub rate: f64,
    pub timeout_s: f64,
    pub limits: Limits,
    /// What the account runs, by kind.
    pub resources: Vec<(&'static str, Vec<String>)>,
    pub entries: Vec<Entry>,
}

pub struct Entry {
    pub scenario: Scenario,
    /// What was done to which resources, as a sentence. It is empty if the scenario doesn't apply.
    pub fault: String,
    pub outcome: Outcome,
    /// What happened before or after the scenario, such as a restart of the application.
    pub notes: Vec<String>,
}

pub enum Outcome {
    Evaluated(Box<Evaluation>),
    /// The scenario doesn't apply, or wasn't selected.
    Skipped(String),
    /// The scenario should have run, so the rehearsal is incomplete.
    NotRun(String),
}

pub struct Evaluation {
    pub(crate) recording: Recording,
    pub(crate) analysis: Analysis,
    pub(crate) violations: Vec<String>,
    pub(crate) causes: Vec<Cause>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    Passed,
    Failed,
    NotRun,
    Skipped,
}

impl Status {
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            Status::Passed => "passed",
            Status::Failed => "failed",
            Status::NotRun => "not run",
            Status::Skipped => "skipped",
        }
    }
}

impl Evaluation {
    /// `single_points` are the resources that the fault took away, and that have no substitute.
    #[must_use]
    pub fn new(scenario: Scenario, recording: Recording, limits: &Limits, single_points: &[String]) -> Evaluation {
        let analysis = Analysis::new(scenario, &recording);
        let violations = limits.violations(scenario, &analysis);
        let causes = Evidence { scenario, recording: &recording, analysis: &analysis, single_points }.causes();
        Evaluation { recording, analysis, violations, causes }
    }

    #[must_use]
    pub fn has_recovered(&self) -> bool {
        self.analysis.recovery_s.is_some()
    }

    pub(crate) fn figures(&self, scenario: Scenario) -> [(&'static str, String); 5] {
        let analysis = &self.analysis;
        let has_fault = scenario != Scenario::Steady;
        let recovery = match analysis.recovery_s {
            None => "no".to_owned(),
            Some(recovery_s) if analysis.errors == 0 && analysis.pause_s.max(recovery_s) < 2.0 => {
                "unaffected".to_owned()
            }
            Some(recovery_s) => format!("after {}", seconds(recovery_s)),
        };
        [
            ("Outage", if has_fault { seconds(analysis.outage_s) } else { "none".to_owned() }),
            ("Errors", format!("{} of {}", analysis.errors, analysis.requests)),
            ("Hung", analysis.hung.to_string()),
            ("Longest pause", seconds(analysis.pause_s)),
            ("Recovered", recovery),
        ]
    }

    /// Each kind of error with its count, and its first message or an empty text.
    pub(crate) fn errors(&self) -> impl Iterator<Item = (Failure, usize, &str)> {
        let example = |failure| self.recording.examples.get(failure).map_or("", String::as_str);
        self.analysis.errors_by_kind.iter().map(move |(failure, count)| (*failure, *count, example(failure)))
    }
}

impl Entry {
    #[must_use]
    pub fn status(&self) -> Status {
        match &self.outcome {
            Outcome::Evaluated(evaluation) if evaluation.violations.is_empty() => Status::Passed,
            Outcome::Evaluated(_) => Status::Failed,
            Outcome::Skipped(_) => Status::Skipped,
            Outcome::NotRun(_) => Status::NotRun,
        }
    }
}

impl Report {
    pub(crate) fn count(&self, status: Status) -> usize {
        self.entries.iter().filter(|entry| entry.status() == status).count()
    }

    /// A rehearsal in which no scenario ran hasn't passed.
    #[must_use]
    pub fn status(&self) -> Status {
        let mut worst_first = [Status::Failed, Status::NotRun, Status::Passed].into_iter();
        worst_first.find(|status| self.count(*status) > 0).unwrap_or(Status::NotRun)
    }

    /// As `2 of 7 scenarios failed`.
    pub(crate) fn headline(&self) -> String {
        let selected = count(self.entries.len() - self.count(Status::Skipped), "scenario");
        let not_run = self.count(Status::NotRun);
        match self.status() {
            Status::Failed if not_run > 0 => {
                format!("{} of {selected} failed, and {not_run} didn't run", self.count(Status::Failed))
            }
            Status::Failed => format!("{} of {selected} failed", self.count(Status::Failed)),
            Status::Passed => format!("{selected} passed"),
            _ if not_run == 0 => "No scenario ran".to_owned(),
            _ => format!("{not_run} of {selected} didn't run"),
        }
    }

    pub(crate) fn settings(&self) -> [(&'static str, String); 5] {
        let duration_s = self.duration_s.round() as u64;
        [
            ("Account", self.account.clone()),
            (
                "Time",
                format!("{} UTC, for {} min {} s", self.started.replace('T', " "), duration_s / 60, duration_s % 60),
            ),
            ("Load", format!("{} a second, with a timeout of {}", self.rate, seconds(self.timeout_s))),
            ("Limits", self.limits.to_string()),
            ("Repeat with", format!("--scale {} --seed {}", self.scale, self.seed)),
        ]
    }

    pub(crate) fn warning(&self) -> Option<String> {
        (self.scale < 1.0).then(|| {
            format!(
                "At scale {} outages are shorter than at AWS, while the application's timeouts are unchanged. Confirm a \
                 pass at scale 1.",
                self.scale
            )
        })
    }
}
