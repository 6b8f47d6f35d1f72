//! The report as JUnit XML, with a test case for each scenario.

use crate::text::printable_lines;
use crate::{Entry, Outcome, Report, Status};
use maud::{Markup, html};

const SUITE: &str = "breakwater.rehearse";

fn test_case(entry: &Entry) -> Markup {
    let duration_s = if let Outcome::Evaluated(evaluation) = &entry.outcome { evaluation.recording.end_s } else { 0.0 };
    html! {
        testcase classname=(SUITE) name=(entry.scenario.name()) time=(format!("{duration_s:.3}")) {
            @match &entry.outcome {
                Outcome::Evaluated(evaluation) if evaluation.violations.is_empty() => { system-out { (entry.text()) } }
                Outcome::Evaluated(evaluation) => {
                    failure message=(evaluation.violations.join("; ")) { (entry.text()) }
                }
                Outcome::Skipped(reason) => { skipped message=(reason) {} }
                Outcome::NotRun(reason) => { error message=(reason) { (entry.text()) } }
            }
        }
        "\n"
    }
}

impl Report {
    #[must_use]
    pub fn junit(&self) -> String {
        let properties = [
            ("subject", self.subject.clone()),
            ("account", self.account.clone()),
            ("scale", self.scale.to_string()),
            ("seed", self.seed.to_string()),
            ("limits", self.limits.to_string()),
        ];
        let suites = html! {
            testsuites {
                testsuite name=(SUITE) tests=(self.entries.len()) failures=(self.count(Status::Failed))
                    errors=(self.count(Status::NotRun)) skipped=(self.count(Status::Skipped))
                    time=(format!("{:.3}", self.duration_s)) timestamp=(self.started) {
                    properties { @for (name, value) in properties { property name=(name) value=(value) {} } }
                    "\n"
                    @for entry in &self.entries { (test_case(entry)) }
                }
            }
        };
        printable_lines(&format!("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n{}\n", suites.into_string()))
    }
}
