//! Turns reports into commands that a user can run.

use super::FEATURES;
use crate::programs::is_installed;
use breakwater_requirements::{Feature, Problem, Report};
use std::collections::{BTreeMap, BTreeSet};

/// Fedora's names of the packages that Debian names differently.
const FEDORA_PACKAGES: [(&str, &str); 9] = [
    ("debian-archive-keyring", "debian-keyring"),
    ("fuse2fs", "e2fsprogs"),
    ("iproute2", "iproute"),
    ("mariadb-client", "mariadb"),
    ("mariadb-server-core", "mariadb-server"),
    ("mount", "util-linux"),
    ("postgresql", "postgresql-server postgresql-contrib"),
    ("redis-server", "valkey"),
    ("uidmap", "shadow-utils"),
];

pub fn missing_packages<'a>(reports: impl Iterator<Item = &'a Report>) -> BTreeSet<&'a str> {
    reports.flat_map(|report| &report.problems).filter_map(|problem| problem.package.as_deref()).collect()
}

/// Returns the command that installs the missing packages, if there are any. It is Debian's unless the system has dnf.
pub fn install_command<'a>(reports: impl Iterator<Item = &'a Report>) -> Option<String> {
    let packages = missing_packages(reports);
    let has_dnf = is_installed("dnf") && !is_installed("apt-get");
    let fedora = BTreeMap::from(FEDORA_PACKAGES);
    let names = packages.iter().map(|name| *fedora.get(name).filter(|_| has_dnf).unwrap_or(name));
    let names = Vec::from_iter(names).join(" ");
    let sudo = if rustix::process::geteuid().is_root() { "" } else { "sudo " };
    (!packages.is_empty()).then(|| format!("{sudo}{} install {names}", if has_dnf { "dnf" } else { "apt-get" }))
}

/// Returns one line that names the features that won't work, with the remedies.
pub fn one_line(reports: &[Report]) -> Option<String> {
    // Debian has no MySQL, and its packages conflict with MariaDB's, so few machines have it.
    let is_expected = |report: &Report| report.feature == Feature::Mysql;
    let failed = FEATURES.iter().zip(reports).filter(|(_, report)| !report.problems.is_empty() && !is_expected(report));
    let (names, reports): (Vec<&str>, Vec<&Report>) =
        failed.map(|(description, report)| (description.name, report)).unzip();
    let install = install_command(reports.iter().copied()).map(|command| format!("run `{command}`"));
    let is_other = |problem: &&Problem| problem.package.is_none() && !problem.text.starts_with(super::PREREQUISITE);
    let mut remedies = Vec::from_iter(install);
    for problem in reports.iter().flat_map(|report| &report.problems).filter(is_other) {
        if !remedies.contains(&problem.text) {
            remedies.push(problem.text.replace('\n', " "));
        }
    }
    (!names.is_empty())
        .then(|| format!("Won't work on this machine: {}. Remedy: {}", names.join(", "), remedies.join("; ")))
}
