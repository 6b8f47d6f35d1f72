//! The report as text.

use crate::text::printable_lines;
use crate::{Entry, Outcome, Report, Status};

const WIDTH: usize = 110;

/// Begins with `prefix`, and indents further lines as far.
fn wrapped(prefix: &str, text: &str) -> String {
    let indent = prefix.chars().count();
    let mut lines = prefix.to_owned();
    let mut column = indent;
    for word in text.split(' ') {
        let length = word.chars().count();
        // A number stays with its unit.
        let is_unit = matches!(word.trim_end_matches([',', '.']), "s" | "ms" | "%");
        if column > indent && column + 1 + length > WIDTH && !is_unit {
            lines.push('\n');
            lines.push_str(&" ".repeat(indent));
            column = indent;
        } else if column > indent {
            lines.push(' ');
            column += 1;
        }
        lines.push_str(word);
        column += length;
    }
    lines + "\n"
}

impl Entry {
    /// The result of one scenario.
    #[must_use]
    pub fn text(&self) -> String {
        let word = self.status().word();
        let label = if self.status() == Status::Failed { word.to_uppercase() } else { word.to_owned() };
        let heading = format!("{label:<8} {}: ", self.scenario);
        let mut text = match &self.outcome {
            Outcome::Evaluated(_) => wrapped(&heading, self.scenario.title()),
            Outcome::Skipped(reason) | Outcome::NotRun(reason) => wrapped(&heading, reason),
        };
        let mut add = |label: &str, line: &str| text.push_str(&wrapped(&format!("  {label:<6} "), line));
        if let Outcome::Evaluated(evaluation) = &self.outcome {
            add("fault", &self.fault);
            let figures =
                evaluation.figures(self.scenario).map(|(name, value)| format!("{}: {value}", name.to_lowercase()));
            add("result", &figures.join(", "));
            for violation in &evaluation.violations {
                add("limit", violation);
            }
            for (failure, count, example) in evaluation.errors() {
                add(
                    "errors",
                    &format!("{count} × {}{}{example}", failure.kind, if example.is_empty() { "" } else { ": " }),
                );
            }
            for cause in &evaluation.causes {
                add("cause", &format!("{}. {}", cause.title, cause.explanation));
                add("remedy", cause.remedy);
            }
        }
        for note in &self.notes {
            add("note", note);
        }
        printable_lines(&text)
    }
}

impl Report {
    /// The subject, and what the account runs.
    #[must_use]
    pub fn text_header(&self) -> String {
        let mut text = format!("Rehearsal of {}\n", self.subject);
        text.push_str(&format!("  Account {}, --scale {} --seed {}\n", self.account, self.scale, self.seed));
        for (kind, names) in &self.resources {
            text.push_str(&wrapped(&format!("  {kind}: "), &names.join(", ")));
        }
        printable_lines(&text)
    }

    /// A table of the scenarios that ran, the result and the settings.
    #[must_use]
    pub fn text_summary(&self) -> String {
        let mut text = String::new();
        for entry in &self.entries {
            let Outcome::Evaluated(evaluation) = &entry.outcome else { continue };
            let figures = evaluation.figures(entry.scenario);
            let row = |first: &str, second: &str, cells: [&str; 5]| {
                let [outage, errors, hung, pause, recovered] = cells;
                format!("{first:<19} {second:<7} {outage:>7} {errors:>13} {hung:>5} {pause:>14}  {recovered}\n")
            };
            if text.is_empty() {
                text = row("Scenario", "Result", figures.each_ref().map(|(name, _)| *name));
            }
            let values = figures.each_ref().map(|(_, value)| value.as_str());
            text.push_str(&row(entry.scenario.name(), entry.status().word(), values));
        }
        text.push_str(&format!("{}{}.\n", if text.is_empty() { "" } else { "\n" }, self.headline()));
        for (name, value) in self.settings() {
            text.push_str(&wrapped(&format!("  {name:<12} "), &value));
        }
        text.extend(self.warning().map(|warning| wrapped("", &warning)));
        printable_lines(&text)
    }

    #[must_use]
    pub fn text(&self) -> String {
        let entries = self.entries.iter().map(Entry::text);
        Vec::from_iter([self.text_header()].into_iter().chain(entries).chain([self.text_summary()])).join("\n")
    }
}
