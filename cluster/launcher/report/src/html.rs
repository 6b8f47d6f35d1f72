//! The report as one page, which needs no script and no other file.

use crate::chart::chart;
use crate::text::printable_lines;
use crate::{Entry, Evaluation, Outcome, Report, Status};
use maud::{DOCTYPE, Markup, PreEscaped, html};
use std::collections::BTreeMap;

const STYLE: &str = include_str!("report.css");

fn class_of(status: Status) -> String {
    status.word().replace(' ', "-")
}

fn badge(status: Status) -> Markup {
    html! { span class={ "badge " (class_of(status)) } { (status.word()) } }
}

fn overview(entries: &[Entry]) -> Markup {
    let evaluated = entries.iter().find_map(|entry| match &entry.outcome {
        Outcome::Evaluated(evaluation) => Some(evaluation.figures(entry.scenario)),
        _ => None,
    });
    html! {
        section.card.scroll {
            table.overview {
                thead { tr {
                    th { "Scenario" }
                    th { "Result" }
                    @for (name, _) in evaluated.iter().flatten() { th.number { (name) } }
                } }
                tbody {
                    @for entry in entries.iter().filter(|entry| entry.status() != Status::Skipped) { (overview_row(entry)) }
                }
            }
        }
    }
}

fn overview_row(entry: &Entry) -> Markup {
    html! {
        tr {
            @match &entry.outcome {
                Outcome::Evaluated(evaluation) => {
                    td {
                        a href={ "#" (entry.scenario.name()) } { (entry.scenario.title()) }
                        @if let Some(cause) = evaluation.causes.first() { div.faint { (cause.title) } }
                    }
                    td { (badge(entry.status())) }
                    @for (_, value) in evaluation.figures(entry.scenario) { td.number { (value) } }
                }
                Outcome::Skipped(reason) | Outcome::NotRun(reason) => {
                    td { (entry.scenario.title()) }
                    td { (badge(entry.status())) }
                    td.faint colspan="5" { (reason) @for note in &entry.notes { div { (note) } } }
                }
            }
        }
    }
}

fn details(entry: &Entry, evaluation: &Evaluation) -> Markup {
    html! {
        section.card id=(entry.scenario.name()) {
            h2 { (badge(entry.status())) (entry.scenario.title()) code { (entry.scenario.name()) } }
            p.faint { (entry.fault) }
            @if !evaluation.violations.is_empty() {
                ul.violations { @for violation in &evaluation.violations { li { (violation) } } }
            }
            dl.figures { @for (name, value) in evaluation.figures(entry.scenario) { div { dt { (name) } dd { (value) } } } }
            (chart(entry.scenario, evaluation))
            @for cause in &evaluation.causes {
                div.cause {
                    h3 { (cause.title) }
                    p { (cause.explanation) }
                    p { strong { "Remedy. " } (cause.remedy) }
                }
            }
            @if evaluation.analysis.errors > 0 {
                table.errors {
                    thead { tr { th.number { "Errors" } th { "Kind" } th { "First message" } } }
                    tbody {
                        @for (failure, count, example) in evaluation.errors() {
                            tr { td.number { (count) } td { (failure.kind.to_string()) } td { samp { (example) } } }
                        }
                    }
                }
            }
            @for note in &entry.notes { p.note { (note) } }
        }
    }
}

impl Report {
    /// The names of the skipped scenarios, by reason.
    fn skipped(&self) -> BTreeMap<&str, Vec<&'static str>> {
        let mut skipped = BTreeMap::<_, Vec<_>>::new();
        for entry in &self.entries {
            if let Outcome::Skipped(reason) = &entry.outcome {
                skipped.entry(reason.as_str()).or_default().push(entry.scenario.name());
            }
        }
        skipped
    }

    fn appendix(&self) -> Markup {
        html! {
            @if self.count(Status::Skipped) > 0 {
                section.card {
                    h2 { "Skipped" }
                    ul.skipped {
                        @for (reason, names) in self.skipped() { li { code { (names.join(", ")) } ": " (reason) } }
                    }
                }
            }
            section.card {
                h2 { "This rehearsal" }
                dl.facts {
                    @for (name, value) in self.settings() { dt { (name) } dd { (value) } }
                    @for (kind, names) in &self.resources { dt { (kind) } dd { (names.join(", ")) } }
                }
            }
            p.faint {
                "An outage lasts from the fault until the region has done its part, such as a failover. Recovery is counted "
                "from its end. A request has hung if the application never responded, although it could have. A pause is a "
                "time in which no request succeeded."
            }
        }
    }

    #[must_use]
    pub fn html(&self) -> String {
        let page = html! {
            (DOCTYPE)
            html lang="en" {
                head {
                    meta charset="utf-8";
                    meta name="viewport" content="width=device-width, initial-scale=1";
                    meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'";
                    title { (self.headline()) " · Breakwater rehearsal" }
                    style { (PreEscaped(STYLE)) }
                }
                body {
                    main {
                        header {
                            p.brand { "Breakwater rehearsal" }
                            h1 class=(class_of(self.status())) { (self.headline()) }
                            p.subject { code { (self.subject) } }
                            @if let Some(warning) = self.warning() { p.note { (warning) } }
                        }
                        (overview(&self.entries))
                        @for status in [Status::Failed, Status::Passed] {
                            @for entry in self.entries.iter().filter(|entry| entry.status() == status) {
                                @if let Outcome::Evaluated(evaluation) = &entry.outcome { (details(entry, evaluation)) }
                            }
                        }
                        (self.appendix())
                    }
                }
            }
        };
        printable_lines(&(page.into_string() + "\n"))
    }
}
