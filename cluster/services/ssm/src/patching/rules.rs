//! Applies a baseline to a node's packages, by AWS's rules for Debian.
//!
//! Source: "How patch baseline rules work on Debian Server" and "Patch compliance state values" in AWS's user guide.

use super::record::{Definition, PatchFilter};
use crate::inventory::compliance::Severity;
use breakwater_commands_contract::patches::{Condition, PackageVersion, ScannedPackage};
use serde::{Deserialize, Serialize};

pub const FILTER_KEYS: &[&str] = &["PRODUCT", "PRIORITY", "SECTION"];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum PatchState {
    Installed,
    InstalledOther,
    InstalledPendingReboot,
    InstalledRejected,
    Missing,
    Failed,
}

impl PatchState {
    pub const ALL: [PatchState; 6] = [
        PatchState::Installed,
        PatchState::InstalledOther,
        PatchState::InstalledPendingReboot,
        PatchState::InstalledRejected,
        PatchState::Missing,
        PatchState::Failed,
    ];

    /// The spelling in filters and compliance details, and that in DescribeInstancePatches.
    pub fn names(self) -> (&'static str, &'static str) {
        match self {
            PatchState::Installed => ("Installed", "INSTALLED"),
            PatchState::InstalledOther => ("InstalledOther", "INSTALLED_OTHER"),
            PatchState::InstalledPendingReboot => ("InstalledPendingReboot", "INSTALLED_PENDING_REBOOT"),
            PatchState::InstalledRejected => ("InstalledRejected", "INSTALLED_REJECTED"),
            PatchState::Missing => ("Missing", "MISSING"),
            PatchState::Failed => ("Failed", "FAILED"),
        }
    }

    pub fn parse(name: &str) -> Option<PatchState> {
        PatchState::ALL.into_iter().find(|state| name == state.names().0 || name == state.names().1)
    }

    pub fn is_compliant(self) -> bool {
        matches!(self, PatchState::Installed | PatchState::InstalledOther)
    }
}

pub struct Evaluation<'p> {
    pub state: PatchState,
    pub level: Severity,
    /// The approved update if there is one, or else the installed version.
    pub version: &'p PackageVersion,
}

pub struct Rules {
    pub definition: Definition,
    /// The node's release, as `Debian12`.
    pub product: String,
}

impl Rules {
    fn matches(&self, filters: &[PatchFilter], version: &PackageVersion) -> bool {
        filters.iter().all(|PatchFilter { key, values }| {
            let actual = match key.as_str() {
                "PRODUCT" => &self.product,
                "PRIORITY" => &version.priority,
                "SECTION" => &version.section,
                _ => return false,
            };
            // A section outside of the main archive is written as `contrib/utils`.
            let spellings = ["*", actual, actual.rsplit('/').next().unwrap_or(actual)];
            values.iter().any(|value| spellings.iter().any(|spelling| value.eq_ignore_ascii_case(spelling)))
        })
    }

    fn is_rejected(&self, name: &str) -> bool {
        self.definition.rejected.iter().any(|rejected| rejected == name)
    }

    /// Returns the highest compliance level that a version is approved with.
    fn approval(&self, name: &str, version: &PackageVersion) -> Option<Severity> {
        let definition = &self.definition;
        let is_listed = definition.approved.iter().any(|approved| approved == name)
            && (version.is_security || definition.approved_includes_non_security);
        let rules = definition.rules.iter().filter(|rule| {
            (version.is_security || rule.includes_non_security)
                && self.matches(&definition.global_filters, version)
                && self.matches(&rule.filters, version)
        });
        let levels = rules.map(|rule| rule.level).chain(is_listed.then_some(definition.approved_level));
        levels.min().filter(|_| !self.is_rejected(name))
    }

    pub fn approved_update<'p>(&self, package: &'p ScannedPackage) -> Option<(&'p PackageVersion, Severity)> {
        let update = package.update.as_ref()?;
        Some((update, self.approval(&package.name, update)?))
    }

    /// The packages that must not be installed even as dependencies.
    pub fn blocked(&self) -> &[String] {
        if self.definition.blocks_rejected { &self.definition.rejected } else { &[] }
    }

    pub fn evaluate<'p>(&self, package: &'p ScannedPackage) -> Evaluation<'p> {
        let update = self.approved_update(package);
        let installed_level = self.approval(&package.name, &package.installed);
        let state = match package.condition {
            Condition::Failed => PatchState::Failed,
            _ if update.is_some() => PatchState::Missing,
            _ if self.blocked().contains(&package.name) => PatchState::InstalledRejected,
            Condition::PendingReboot => PatchState::InstalledPendingReboot,
            Condition::Installed if installed_level.is_some() => PatchState::Installed,
            Condition::Installed => PatchState::InstalledOther,
        };
        let (version, level) = update.unwrap_or((&package.installed, installed_level.unwrap_or_default()));
        Evaluation { state, level, version }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::patching::record::Rule;
    use rand::rngs::StdRng;
    use rand::seq::IndexedRandom;
    use rand::{Rng, SeedableRng};

    fn filter(key: &str, value: &str) -> Vec<PatchFilter> {
        vec![PatchFilter { key: key.into(), values: vec![value.into()] }]
    }

    fn outdated(is_security: bool) -> ScannedPackage {
        let version = |version: &str, is_security| PackageVersion {
            version: version.into(),
            section: "contrib/utils".into(),
            priority: "optional".into(),
            is_security,
        };
        ScannedPackage {
            name: "tool".into(),
            architecture: "all".into(),
            installed: version("1", false),
            installed_unix_ms: 0,
            update: Some(version("2", is_security)),
            condition: Condition::Installed,
        }
    }

    fn evaluate(definition: &Definition, package: &ScannedPackage) -> (PatchState, Severity) {
        let evaluation = Rules { definition: definition.clone(), product: "Debian12".into() }.evaluate(package);
        (evaluation.state, evaluation.level)
    }

    #[test]
    fn a_rule_approves_security_updates_that_match_its_filters() {
        for (key, value, expected) in [
            ("PRIORITY", "Optional", PatchState::Missing),
            ("PRIORITY", "Required", PatchState::InstalledOther),
            ("SECTION", "utils", PatchState::Missing),
            ("SECTION", "*", PatchState::Missing),
            ("PRODUCT", "Debian12", PatchState::Missing),
            ("PRODUCT", "Debian11", PatchState::InstalledOther),
        ] {
            let rules = vec![Rule { filters: filter(key, value), after_days: Some(360), ..Rule::default() }];
            let definition = Definition { rules, ..Definition::default() };
            assert_eq!(evaluate(&definition, &outdated(true)).0, expected, "{key} {value}");
            assert_eq!(evaluate(&definition, &outdated(false)).0, PatchState::InstalledOther);
        }
    }

    #[test]
    fn global_filters_limit_rules_but_not_the_approved_list() {
        let mut definition = Definition {
            global_filters: filter("SECTION", "net"),
            rules: vec![Rule { level: Severity::Critical, ..Rule::default() }],
            approved_level: Severity::Low,
            ..Definition::default()
        };
        assert_eq!(evaluate(&definition, &outdated(true)).0, PatchState::InstalledOther);
        definition.approved = vec!["tool".into()];
        assert_eq!(evaluate(&definition, &outdated(true)), (PatchState::Missing, Severity::Low));
        assert_eq!(evaluate(&definition, &outdated(false)).0, PatchState::InstalledOther);
        definition.global_filters.clear();
        assert_eq!(evaluate(&definition, &outdated(true)), (PatchState::Missing, Severity::Critical));
    }

    #[test]
    fn rejection_wins_and_installing_an_approved_update_makes_it_installed() {
        let mut random = StdRng::seed_from_u64(35);
        let filters = [vec![], filter("SECTION", "net"), filter("SECTION", "utils"), filter("PRIORITY", "*")];
        let names = [vec![], vec!["tool".to_owned()], vec!["tools".to_owned()]];
        for _ in 0..2_000 {
            let rule = Rule {
                filters: filters.choose(&mut random).unwrap().clone(),
                includes_non_security: random.random(),
                ..Rule::default()
            };
            let definition = Definition {
                global_filters: filters.choose(&mut random).unwrap().clone(),
                rules: vec![rule],
                approved: names.choose(&mut random).unwrap().clone(),
                approved_includes_non_security: random.random(),
                rejected: names.choose(&mut random).unwrap().clone(),
                blocks_rejected: random.random(),
                ..Definition::default()
            };
            let mut package = outdated(random.random());
            let state = evaluate(&definition, &package).0;
            match (definition.rejected == ["tool"], definition.blocks_rejected) {
                (true, true) => assert_eq!(state, PatchState::InstalledRejected),
                (true, false) => assert_eq!(state, PatchState::InstalledOther),
                (false, _) => {
                    package.installed = package.update.take().unwrap();
                    let after = evaluate(&definition, &package).0;
                    assert_eq!(after == PatchState::Installed, state == PatchState::Missing, "{definition:?}");
                }
            }
        }
    }
}
