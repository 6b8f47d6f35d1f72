//! Decides which of a node's findings open, change, close and expire.

use super::matching::{Match, Matches, source_of};
use crate::findings::record::{self, Details, Finding, PAGE_DIGITS, VulnerablePackage};
use crate::prelude::*;
use crate::scans::Outcome;
use breakwater_advisories::{Severity, compare_versions, is_identifier, shorten};
use breakwater_commands_contract::inventory::{Advisories, Fix, Package};
use breakwater_meta::Entry;
use std::collections::{BTreeMap, BTreeSet};

const CLOSED_RETENTION_MS: i64 = 30 * 86_400_000;
/// Root in an instance controls its inventory and advisories, so what they expand to is bounded.
const FINDINGS_MAX: usize = 20_000;
const AFFECTED_PACKAGES_MAX: usize = 100_000;
const DESCRIPTION_BYTES_MAX: usize = 1_024;
const URGENCY_BYTES_MAX: usize = 32;

pub enum Observed {
    NodeGone,
    NoInventory,
    UnknownRelease,
    Feed { packages: Vec<Package>, matches: Matches },
    Changelogs { packages: Vec<Package>, advisories: Option<Advisories> },
}

pub struct Plan {
    /// The writes of the pages that change.
    pub ops: Vec<Op>,
    pub outcome: Outcome,
    pub next_expiry_unix_ms: Option<i64>,
}

/// By the vulnerability's id.
type Findings = BTreeMap<String, Finding>;
type Open = BTreeMap<String, Details>;

pub fn plan(
    account: &AccountId,
    digits: &str,
    pages: &[Entry],
    observed: Observed,
    now_ms: i64,
) -> Result<Plan, AwsError> {
    let (mut previous, mut stored_pages) = (Findings::new(), BTreeMap::new());
    for entry in pages {
        let page = record::decode_page(entry)?;
        previous.extend(page.iter().map(|finding| (finding.details.vulnerability_id.clone(), finding.clone())));
        stored_pages.insert(entry.key.to_vec(), page);
    }
    let (open, outcome) = evaluate(observed, &previous);
    let plan_with = |open, outcome| -> Result<Plan, AwsError> {
        let findings = reconcile(previous.clone(), open, now_ms);
        let closed = findings.values().filter(|finding| finding.is_closed);
        let next_expiry_unix_ms = closed.map(|finding| finding.updated_unix_ms + CLOSED_RETENTION_MS).min();
        let by_id: BTreeMap<String, Finding> =
            findings.into_iter().map(|(id, finding)| (record::finding_id(digits, &id), finding)).collect();
        let mut pages: BTreeMap<_, Vec<Finding>> = stored_pages.keys().map(|key| (key.clone(), Vec::new())).collect();
        for (id, finding) in by_id {
            pages.entry(record::key(account, &id[..PAGE_DIGITS])).or_default().push(finding);
        }
        let changed = pages.into_iter().filter(|(key, page)| stored_pages.get(key) != Some(page));
        let write = |(key, page): (_, Vec<_>)| match page.is_empty() {
            true => Ok(Op::Delete { key }),
            false => record::put_page(key, &page),
        };
        Ok(Plan { ops: changed.map(write).collect::<Result<_, _>>()?, outcome, next_expiry_unix_ms })
    };
    plan_with(open, outcome).or_else(|_too_large| match outcome {
        Outcome::NodeGone => {
            let ops = stored_pages.keys().map(|key| Op::Delete { key: key.clone() }).collect();
            Ok(Plan { ops, outcome, next_expiry_unix_ms: None })
        }
        _ => plan_with(None, Outcome::TooManyFindings),
    })
}

/// Returns the findings that are open now, or None if that is unknown.
fn evaluate(observed: Observed, previous: &Findings) -> (Option<Open>, Outcome) {
    let (open, outcome) = match observed {
        Observed::NodeGone => return (Some(Open::new()), Outcome::NodeGone),
        Observed::NoInventory => return (None, Outcome::NoInventory),
        Observed::UnknownRelease => return (None, Outcome::UnknownRelease),
        Observed::Feed { packages, matches } => (group(&packages, &matches, false), Outcome::Scanned),
        Observed::Changelogs { packages, advisories } => {
            let outcome = match &advisories {
                None => Outcome::NoAdvisories,
                Some(Advisories { problem: Some(_), .. }) => Outcome::SourcesUnreachable,
                Some(_) => Outcome::Scanned,
            };
            let mut fixes = advisories.unwrap_or_default().fixes;
            if outcome != Outcome::Scanned {
                // The advisories are incomplete, so an open finding closes only when its fix is installed.
                fixes.extend(previous.values().filter(|finding| !finding.is_closed).flat_map(fixes_of));
            }
            (match_fixes(&packages, &fixes).and_then(|matches| group(&packages, &matches, true)), outcome)
        }
    };
    let outcome = if open.is_some() { outcome } else { Outcome::TooManyFindings };
    (open, outcome)
}

fn fixes_of(finding: &Finding) -> Vec<Fix> {
    let details = &finding.details;
    let packages = details.packages.iter().filter(|_| details.is_from_changelog);
    let sources: BTreeSet<_> = packages.filter_map(|p| Some((&p.source, p.fixed_version.as_ref()?))).collect();
    let fix = |(source, fixed_version): (&String, &String)| Fix {
        source: source.clone(),
        fixed_version: fixed_version.clone(),
        vulnerability_id: details.vulnerability_id.clone(),
        urgency: details.urgency.clone(),
        description: details.description.clone(),
    };
    sources.into_iter().map(fix).collect()
}

/// Returns None if there are too many matches.
fn match_fixes(packages: &[Package], fixes: &[Fix]) -> Option<Matches> {
    let mut by_source: BTreeMap<&str, BTreeMap<&str, &Fix>> = BTreeMap::new();
    for fix in fixes.iter().filter(|fix| is_identifier(&fix.vulnerability_id) && is_identifier(&fix.fixed_version)) {
        by_source.entry(&fix.source).or_default().entry(&fix.vulnerability_id).or_insert(fix);
    }
    let (mut matches, mut compared) = (Matches::new(), 0);
    for (name, version) in packages.iter().map(source_of).collect::<BTreeSet<_>>() {
        let Some(fixes) = by_source.get(name.as_str()) else { continue };
        compared += fixes.len();
        if compared > 2 * FINDINGS_MAX {
            return None;
        }
        let missing = fixes.values().filter(|fix| compare_versions(&version, &fix.fixed_version).is_lt());
        let found = missing.map(|fix| Match {
            id: fix.vulnerability_id.clone(),
            description: shorten(&fix.description, DESCRIPTION_BYTES_MAX),
            urgency: shorten(&fix.urgency, URGENCY_BYTES_MAX),
            cvss: None,
            fixed_version: Some(fix.fixed_version.clone()),
        });
        let found = found.collect();
        matches.insert((name, version), found);
    }
    Some(matches)
}

/// Groups the affected packages by vulnerability. Returns None if there are too many.
fn group(packages: &[Package], matches: &Matches, is_from_changelog: bool) -> Option<Open> {
    let (mut open, mut count) = (Open::new(), 0);
    for package in packages {
        // A name becomes part of a suggested command.
        if ![&package.name, &package.version, &package.architecture, &package.source]
            .iter()
            .all(|text| is_identifier(text))
        {
            continue;
        }
        for found in matches.get(&source_of(package)).map_or(&[][..], |found| &found[..]) {
            let details = open.entry(found.id.clone()).or_insert_with(|| Details {
                vulnerability_id: found.id.clone(),
                description: found.description.clone(),
                urgency: found.urgency.clone(),
                cvss: found.cvss.clone(),
                is_from_changelog,
                packages: Vec::new(),
            });
            if Severity::of(&found.urgency, found.cvss.as_ref()) > details.severity() {
                (details.urgency, details.cvss) = (found.urgency.clone(), found.cvss.clone());
            }
            details.packages.push(VulnerablePackage {
                name: package.name.clone(),
                version: package.version.clone(),
                architecture: package.architecture.clone(),
                source: package.source.clone(),
                fixed_version: found.fixed_version.clone(),
            });
            count += 1;
            if count > AFFECTED_PACKAGES_MAX || open.len() > FINDINGS_MAX {
                return None;
            }
        }
    }
    Some(open)
}

/// With `open` unknown, findings only expire.
fn reconcile(mut findings: Findings, open: Option<Open>, now_ms: i64) -> Findings {
    findings.retain(|_, finding| !finding.is_closed || now_ms < finding.updated_unix_ms + CLOSED_RETENTION_MS);
    let Some(open) = open else { return findings };
    for (_, finding) in findings.iter_mut().filter(|(id, finding)| !finding.is_closed && !open.contains_key(*id)) {
        (finding.is_closed, finding.updated_unix_ms) = (true, now_ms);
    }
    for (id, details) in open {
        let previous = findings.get(&id);
        if previous.is_none_or(|previous| previous.is_closed || previous.details != details) {
            let first_observed_unix_ms = previous.map_or(now_ms, |previous| previous.first_observed_unix_ms);
            findings.insert(id, Finding { details, first_observed_unix_ms, updated_unix_ms: now_ms, is_closed: false });
        }
    }
    // The oldest closed findings make room for open ones.
    let mut closed: Vec<_> =
        findings.iter().filter(|(_, f)| f.is_closed).map(|(id, f)| (f.updated_unix_ms, id.clone())).collect();
    closed.sort();
    for (_, id) in closed.iter().take(findings.len().saturating_sub(FINDINGS_MAX)) {
        findings.remove(id);
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: &str = "CVE-2026-0001";

    fn scan(previous: Findings, version: &str, advisories: Advisories, now_ms: i64) -> Findings {
        let package = Package {
            name: "libsample1".to_owned(),
            version: version.to_owned(),
            architecture: "amd64".to_owned(),
            source: "sample".to_owned(),
            source_version: version.to_owned(),
            section: String::new(),
            priority: String::new(),
            maintainer: String::new(),
            summary: String::new(),
        };
        let (open, _) =
            evaluate(Observed::Changelogs { packages: vec![package], advisories: Some(advisories) }, &previous);
        reconcile(previous, open, now_ms)
    }

    fn advisories() -> Advisories {
        let fix = Fix {
            source: "sample".to_owned(),
            fixed_version: "1.10-1".to_owned(),
            vulnerability_id: ID.to_owned(),
            urgency: "high".to_owned(),
            description: "Fix an overflow.".to_owned(),
        };
        Advisories { fixes: vec![fix], problem: None }
    }

    fn state(findings: &Findings) -> (bool, i64, i64) {
        (findings[ID].is_closed, findings[ID].first_observed_unix_ms, findings[ID].updated_unix_ms)
    }

    #[test]
    fn a_finding_closes_reopens_and_expires() {
        let findings = scan(Findings::new(), "1.9-1", advisories(), 1);
        let findings = scan(findings, "1.9-1", advisories(), 2);
        assert_eq!(state(&findings), (false, 1, 1));
        let findings = scan(findings, "1.10-1", advisories(), 3);
        assert_eq!(state(&findings), (true, 1, 3));
        assert_eq!(state(&scan(findings.clone(), "1.9-1", advisories(), 4)), (false, 1, 4));
        assert!(scan(findings, "1.10-1", advisories(), 3 + CLOSED_RETENTION_MS).is_empty());
    }

    #[test]
    fn a_feed_without_the_release_closes_nothing() {
        let findings = scan(Findings::new(), "1.9-1", advisories(), 1);
        let (open, _) = evaluate(Observed::UnknownRelease, &findings);
        assert_eq!(state(&reconcile(findings, open, 2)), (false, 1, 1));
    }

    #[test]
    fn unreachable_sources_close_only_what_was_upgraded() {
        let unreachable = || Advisories { fixes: vec![], problem: Some("no route".to_owned()) };
        let findings = scan(scan(Findings::new(), "1.9-1", advisories(), 1), "1.9-1", unreachable(), 2);
        assert_eq!(state(&findings), (false, 1, 1));
        assert_eq!(state(&scan(findings, "1.10-1", unreachable(), 3)), (true, 1, 3));
    }
}
