//! What nodes report to `breakwater doctor` about the machine.
//!
//! A node's program that gets [`STEP`] as its first argument runs the node's own checks without joining a region, and
//! prints a list of [`Report`]s as JSON. With [`TRIALS_STEP`] it also starts the servers and sandboxes that it reports.
//!
//! This crate must not: know what any node needs.

pub mod programs;

use serde::{Deserialize, Serialize};
use std::fmt;
use std::process::ExitCode;

pub const STEP: &str = "requirements";
pub const TRIALS_STEP: &str = "trials";

/// A part of a region that works or fails independently of the others, except that all need [`Feature::Region`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Feature {
    Region,
    Postgresql,
    EncryptedDatabases,
    Redis,
    Memcached,
    Instances,
    LoadBalancers,
    Mariadb,
    Mysql,
    Functions,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    pub feature: Feature,
    /// What was found, and limitations that don't keep the feature from working.
    pub notes: Vec<String>,
    pub problems: Vec<Problem>,
}

impl Report {
    pub fn new(feature: Feature) -> Report {
        Report { feature, notes: Vec::new(), problems: Vec::new() }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    pub text: String,
    /// The package of Debian and Ubuntu whose installation solves it.
    pub package: Option<String>,
}

impl Problem {
    pub fn new(text: impl Into<String>) -> Problem {
        Problem { text: text.into(), package: None }
    }

    pub fn missing(text: impl Into<String>, package: &str) -> Problem {
        Problem { text: text.into(), package: Some(package.to_owned()) }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.package {
            Some(package) => write!(f, "{}: install the package {package}", self.text),
            None => f.write_str(&self.text),
        }
    }
}

impl std::error::Error for Problem {}

/// Whether this process was started for [`STEP`] or [`TRIALS_STEP`].
pub fn is_requested() -> bool {
    has_trials() || std::env::args_os().nth(1).is_some_and(|step| step == STEP)
}

pub fn has_trials() -> bool {
    std::env::args_os().nth(1).is_some_and(|step| step == TRIALS_STEP)
}

/// Joins problems into one sentence for an error message.
pub fn join(problems: &[Problem]) -> String {
    Vec::from_iter(problems.iter().map(Problem::to_string)).join("; ")
}

pub fn print(reports: &[Report]) -> ExitCode {
    if serde_json::to_writer(std::io::stdout(), reports).is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Compares the leading numbers of versions such as `2.4.24-0ubuntu0.22.04.1` and `2.6`.
pub fn is_older(version: &str, minimum: &str) -> bool {
    let numbers = |text: &str| -> Vec<u32> {
        let numeric = text.split(|c: char| !c.is_ascii_digit() && c != '.').next().unwrap_or_default();
        numeric.split('.').map_while(|number| number.parse().ok()).collect()
    };
    numbers(version) < numbers(minimum)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_compared_by_their_numbers() {
        for older in ["2.4.24-0ubuntu0.22.04.1", "1.9", "2.5-dev7", ""] {
            assert!(is_older(older, "2.6"), "{older}");
        }
        for recent in ["2.6", "2.6.12-1+deb12u1", "2.10.1", "3.0-dev1", "18beta1"] {
            assert!(!is_older(recent, "2.6"), "{recent}");
        }
    }
}
