//! `breakwater doctor`.

use super::RegionArgs;
use super::output::{print, say};
use crate::doctor::remedies::{install_command, missing_packages};
use crate::doctor::{self, Depth, Description, FEATURES};
use crate::{PORT_OFFSET_MAX, StartOptions};
use anyhow::{Result, ensure};
use breakwater_requirements::{Feature, Report};
use clap::builder::PossibleValuesParser;
use clap::{Args, value_parser};
use std::collections::BTreeSet;
use std::process::ExitCode;

const ALL: &str = "all";
/// The packages of the first two conflict, and not every system has one of Lambda's runtimes.
const EXCLUDED_FROM_ALL: [Feature; 3] = [Feature::Mariadb, Feature::Mysql, Feature::Functions];

const EXIT_STATUS: &str = "\
Exit status:
  0 if a region can start and the features of --require work, else 1.";

#[derive(Args)]
#[command(after_help = EXIT_STATUS)]
pub struct Doctor {
    /// Fail unless these features work too. `all` leaves out mariadb, mysql and functions.
    #[arg(long, value_name = "FEATURE,…", value_delimiter = ',', value_parser = feature_names())]
    require: Vec<String>,
    /// Print only the missing packages of Debian and Ubuntu, one in each line, and exit with 0. With --require, print
    /// only those for its features.
    #[arg(long)]
    packages: bool,
    /// Check the ports that `up --port-offset N` would use.
    #[arg(long, value_name = "N", value_parser = value_parser!(u16).range(..=i64::from(PORT_OFFSET_MAX)))]
    port_offset: Option<u16>,
}

fn feature_names() -> PossibleValuesParser {
    PossibleValuesParser::new(FEATURES.iter().map(|description| description.name).chain([ALL]))
}

impl Doctor {
    pub fn run(&self, args: &RegionArgs) -> Result<ExitCode> {
        ensure!(!args.docker, "containers bring their own programs: `status --docker` shows what their hosts lack");
        let options = StartOptions { port_offset: self.port_offset, ..StartOptions::default() };
        let region = args.open(options.settings(&args.name))?;
        region.must_have(&options)?;
        if !self.packages {
            // The trials get the cgroup that `up` would give the hosts.
            crate::scope::place(std::process::id(), None);
        }
        let reports = doctor::examine(&region, if self.packages { Depth::Programs } else { Depth::Trials });
        let required = self.required_features();
        let is_required = |report: &&Report| required.contains(&report.feature);
        if self.packages {
            let selected = reports.iter().filter(|report| self.require.is_empty() || is_required(report));
            missing_packages(selected).into_iter().try_for_each(print)?;
            return Ok(ExitCode::SUCCESS);
        }
        for (description, report) in FEATURES.iter().zip(&reports) {
            say(&section(description, report));
        }
        say(&summary(&reports));
        let works = reports.iter().filter(is_required).all(|report| report.problems.is_empty());
        Ok(if works { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    }

    fn required_features(&self) -> BTreeSet<Feature> {
        let is_named = |description: &&Description| {
            let is_in_all = !EXCLUDED_FROM_ALL.contains(&description.feature);
            self.require.iter().any(|name| name == description.name || (name == ALL && is_in_all))
        };
        let named = FEATURES.iter().filter(is_named).flat_map(|named| [Some(named.feature), named.prerequisite]);
        named.flatten().chain([Feature::Region]).collect()
    }
}

fn section(description: &Description, report: &Report) -> String {
    let state = if report.problems.is_empty() { "ok" } else { "missing" };
    let header = format!("{state:<9}{}: {}", description.name, description.purpose);
    let notes = report.notes.iter().map(|note| format!("\n           {note}"));
    let problems = report.problems.iter().map(|problem| format!("\n         ! {problem}"));
    std::iter::once(header).chain(notes).chain(problems).collect()
}

fn summary(reports: &[Report]) -> String {
    let failed: Vec<_> = FEATURES.iter().zip(reports).filter(|(_, report)| !report.problems.is_empty()).collect();
    let names: Vec<&str> = failed.iter().map(|(description, _)| description.name).collect();
    let result = match failed.first() {
        None => "Everything works.".to_owned(),
        Some((first, _)) if first.feature == Feature::Region => "A region can't start.".to_owned(),
        Some(_) => format!("A region can start, without: {}.", names.join(", ")),
    };
    match install_command(reports.iter()) {
        Some(command) => format!("\n{result}\nTo install the missing packages:\n  {command}"),
        None => format!("\n{result}"),
    }
}
