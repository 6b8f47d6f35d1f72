//! New evaluators of users' input go through this crate. Both lists of exceptions may only shrink.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// The files of services that start blocking work themselves. Nearly all of it is I/O, compression or cryptography.
const BLOCKING: &[&str] = &[
    "cloudtrail/src/delivery/keys.rs",
    "cloudtrail/src/delivery/round.rs",
    "cloudtrail/src/lookup_events.rs",
    "cloudwatch/src/context.rs",
    "config/src/delivery.rs",
    "config/src/tasks/events.rs",
    "dynamodb/management/src/backups/files.rs",
    "dynamodb/management/src/transfers/export.rs",
    "dynamodb/src/node/replica.rs",
    "dynamodb/src/node/replicas.rs",
    "dynamodb/src/node/split_parent.rs",
    "ec2/src/instances/key_pairs.rs",
    "iam/src/passwords/hash.rs",
    "inspector2/src/scanner/mod.rs",
    "rds/src/snapshots/peer_copy.rs",
    "rds/src/tasks/copy_backups.rs",
    "s3/src/encryption/cipher.rs",
    "sns/src/signing.rs",
    "sts/src/assume_role_with_saml.rs",
    "sts/src/assume_role_with_saml/known.rs",
];

/// The files that count steps in a budget of their own. They are on the path of every request, with small limits.
const OWN_BUDGETS: &[&str] = &["policy/src/budget.rs", "services/dax/protocol/src/cbor/reader.rs"];

fn sources(folder: &Path) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let all = paths.flat_map(|path| if path.is_dir() { sources(&path) } else { vec![path] });
    all.filter(|path| path.extension().is_some_and(|extension| extension == "rs")).collect()
}

/// Asserts that exactly the exceptions among the files in a folder of `cluster/` break a rule.
fn check(folder: &str, breaks_rule: fn(&str) -> bool, exceptions: &[&str], advice: &str) {
    let own = Path::new(env!("CARGO_MANIFEST_DIR"));
    let root = own.ancestors().nth(2).unwrap().join(folder);
    let files = sources(&root);
    let found: BTreeSet<&str> = files
        .iter()
        .filter(|path| !path.starts_with(own) && breaks_rule(&std::fs::read_to_string(path).unwrap()))
        .map(|path| path.strip_prefix(&root).unwrap().to_str().unwrap())
        .collect();
    let exceptions = BTreeSet::from_iter(exceptions.iter().copied());
    assert!(found.is_subset(&exceptions), "{:?}: {advice}", found.difference(&exceptions).collect::<Vec<_>>());
    assert_eq!(found, exceptions, "remove the exceptions that are no longer needed");
}

#[test]
fn services_start_no_blocking_work_of_their_own() {
    let blocks = |source: &str| source.contains("spawn_blocking") || source.contains("block_in_place");
    check("services", blocks, BLOCKING, "use breakwater_resources::evaluate");
}

/// A type that wraps this crate's budget, as for other units or errors, is not a budget of its own.
#[test]
fn no_crate_has_a_budget_of_its_own() {
    let has_own = |source: &str| {
        let mut names = source.split("struct ").skip(1).filter_map(|rest| rest.split([' ', '(', '<', ';']).next());
        names.any(|name| name.ends_with("Budget"))
            && !source.contains("breakwater_evaluation::")
            && !source.contains("breakwater_resources::{Budget")
    };
    check("", has_own, OWN_BUDGETS, "use breakwater_evaluation::Budget");
}
