//! The order of versions, against dpkg's.

use breakwater_advisories::compare_versions;
use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed};
use std::cmp::Ordering;
use std::process::Command;

/// Two valid versions with a common start, so that their later parts decide.
fn pair() -> impl Strategy<Value = (String, String)> {
    let end = "(0|00|1|9|10|99999999999999999999|[aZ.+~]){0,4}(-(0|1|10|[a.+~]){1,3}){0,2}";
    ("([012]:)?[01][01.a~]{0,2}", "([01]:)?", end, end).prop_map(|(start, epoch, a, b)| {
        let epoch = if start.contains(':') { "" } else { &epoch };
        (format!("{start}{a}"), format!("{epoch}{start}{b}"))
    })
}

proptest! {
    #![proptest_config(Config { cases: 1_000, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Config::default() })]

    #[test]
    fn dpkg_agrees((a, b) in pair()) {
        let relation = match compare_versions(&a, &b) {
            Ordering::Less => "lt",
            Ordering::Equal => "eq",
            Ordering::Greater => "gt",
        };
        match Command::new("dpkg").args(["--compare-versions", &a, relation, &b]).status() {
            Ok(status) => prop_assert!(status.success(), "dpkg denies {a} {relation} {b}"),
            // Other distributions have no dpkg.
            Err(error) => prop_assert_eq!(error.kind(), std::io::ErrorKind::NotFound),
        }
    }

    #[test]
    fn any_texts_are_totally_ordered(mut texts in prop::array::uniform3("[01a:~é-]{0,5}")) {
        texts.sort_by(|a, b| compare_versions(a, b));
        let [low, _, high] = &texts;
        prop_assert!(compare_versions(low, high).is_le());
        prop_assert_eq!(compare_versions(high, low), compare_versions(low, high).reverse());
    }
}
