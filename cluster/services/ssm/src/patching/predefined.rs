//! The baselines that every account has. Each is the default of its operating system until another is registered.

use super::DEBIAN;
use super::record::{Baseline, Definition, PatchFilter, Rule};
use breakwater_types::Scope;

/// The account in the ARNs of AWS's baselines.
const OWNER: &str = "075727635805";
/// 2026-01-01.
const CREATED_UNIX_MS: i64 = 1_767_225_600_000;
const DEBIAN_PRIORITIES: [&str; 5] = ["Required", "Important", "Standard", "Optional", "Extra"];

/// A baseline's position gives its id, so new ones go at the end. Only Debian's is ever applied. The others exist because
/// clients restore a default by registering the predefined baseline.
const NAMES: &[(&str, &str)] = &[
    (DEBIAN, "Debian"),
    ("WINDOWS", ""),
    ("AMAZON_LINUX", "AmazonLinux"),
    ("AMAZON_LINUX_2", "AmazonLinux2"),
    ("AMAZON_LINUX_2022", "AmazonLinux2022"),
    ("AMAZON_LINUX_2023", "AmazonLinux2023"),
    ("UBUNTU", "Ubuntu"),
    ("REDHAT_ENTERPRISE_LINUX", "RedHat"),
    ("SUSE", "Suse"),
    ("CENTOS", "CentOS"),
    ("ORACLE_LINUX", "OracleLinux"),
    ("MACOS", "MacOS"),
    ("RASPBIAN", "Raspbian"),
    ("ROCKY_LINUX", "RockyLinux"),
    ("ALMA_LINUX", "AlmaLinux"),
];

pub fn all(scope: &Scope) -> impl Iterator<Item = Baseline> {
    NAMES.iter().enumerate().map(|(index, &(operating_system, name))| {
        let (description, rules) = if operating_system == DEBIAN {
            let priorities = PatchFilter { key: "PRIORITY".into(), values: DEBIAN_PRIORITIES.map(Into::into).into() };
            let rule = Rule { filters: vec![priorities], after_days: Some(0), ..Rule::default() };
            ("Approves every security update at once.", vec![rule])
        } else {
            ("Approves nothing. No node of this region has this operating system.", Vec::new())
        };
        Baseline {
            id: format!("arn:aws:ssm:{}:{OWNER}:patchbaseline/pb-{:017x}", scope.region, index + 1),
            operating_system: operating_system.to_owned(),
            definition: Definition {
                name: format!("AWS-{name}DefaultPatchBaseline"),
                description: Some(description.to_owned()),
                rules,
                ..Definition::default()
            },
            created_unix_ms: CREATED_UNIX_MS,
            modified_unix_ms: CREATED_UNIX_MS,
            tags: Default::default(),
        }
    })
}
