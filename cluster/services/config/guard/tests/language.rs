//! The meaning of each part of the language, and its limits.

use breakwater_evaluation::Budget;
use breakwater_guard_language::Status::{Fail, Pass, Skip};
use breakwater_guard_language::{GuardError, LIMITS, Policy, Report};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde_json::{Value, json};

fn item() -> Value {
    json!({
        "resourceType": "AWS::EC2::SecurityGroup",
        "tags": {"team": "shop", "aws:stack": "s"},
        "configuration": {
            "groupName": "web", "size": 20, "ratio": 0.5, "encrypted": false, "key": null, "none": [],
            "zones": ["a", "b"],
            "rules": [{"port": 22, "ranges": ["10.0.0.0/8"]}, {"port": 443, "ranges": ["0.0.0.0/0"]}],
        },
        "CONFIG_RULE_PARAMETERS": {"names": ["web", "db"], "name": "web"},
        "Resources": {"One": {"Type": "AWS::S3::Bucket", "Size": 1}, "Two": {"Type": "AWS::SNS::Topic", "Uses": "One"}},
    })
}

fn report(policy: &str) -> Result<Report, GuardError> {
    Policy::parse(policy)?.evaluate(&item(), &Budget::new(LIMITS))
}

#[test]
fn clauses_have_the_expected_status() {
    let cases = [
        ("configuration.size == 20", Pass),
        ("configuration.size in r[1, 20)", Fail),
        ("configuration.size IN r(1,20]", Pass),
        ("configuration.ratio < 1", Pass),
        ("configuration.size == '20'", Fail),
        ("configuration.size != '20'", Fail),
        ("configuration.missing != 1", Fail),
        ("configuration.missing !exists", Pass),
        ("configuration.key exists  configuration.key is_null  configuration.key == null", Pass),
        ("configuration.none empty  configuration.missing empty  configuration.zones not empty", Pass),
        ("configuration.none[*] == 1", Fail),
        ("not configuration.encrypted == true", Pass),
        ("configuration.groupName == /^W/ or configuration.groupName == /(?i)^W/", Pass),
        (r"configuration.groupName != /{{a}}\{/  configuration.groupName == /^\p{L}{3}$/", Pass),
        ("configuration.zones == 'a'", Fail),
        ("some configuration.zones[*] == 'a'", Pass),
        ("configuration.zones == ['a', 'b']  configuration.zones.1 == 'b'  configuration.zones[0] == 'a'", Pass),
        ("configuration.zones in ['a', 'b', 'c']", Pass),
        ("configuration.zones not in ['a']", Fail),
        ("configuration.groupName in CONFIG_RULE_PARAMETERS.names", Pass),
        ("configuration.groupName == CONFIG_RULE_PARAMETERS.name", Pass),
        ("configuration.groupName == CONFIG_RULE_PARAMETERS.missing", Fail),
        ("configuration.rules[ port == 22 ].ranges[*] != '0.0.0.0/0'", Pass),
        ("configuration.rules[ port == 23 ].ranges[*] != '0.0.0.0/0'", Skip),
        ("configuration.rules[ some ranges[*] == '0.0.0.0/0' port != 443 ] empty", Pass),
        ("configuration.rules[ port == 23 ] !empty { port > 0 }", Fail),
        ("configuration.rules[*] { when port < 100 { ranges[*] == /^10\\./ } }", Pass),
        ("some configuration.rules[*] { port == 22  this.ranges == ['0.0.0.0/0'] }", Fail),
        ("tags['aws:stack'] == 's'  tags.\"aws:stack\" exists", Pass),
        ("tags[ keys == /^aws:/ ] == 's'  tags[ keys in ['cost'] ] empty", Pass),
        ("tags == {team: 'shop', 'aws:stack': 's'}", Pass),
        ("Configuration.group_name == 'web'", Pass),
        ("let used = some Resources.*.Uses  Resources.%used.Size == 1", Pass),
        ("let found = Resources[ id | Size exists ]  rule a when %found !empty { %id == 'One' }", Pass),
        ("AWS::S3::Bucket { Size == 1 }  AWS::SQS::Queue Size == 2", Pass),
        ("rule a when resourceType == 'AWS::S3::Bucket' { tags.cost exists }", Skip),
        ("rule a { tags.team exists }\nrule b when a { not c }\nrule c when tags.cost exists { tags empty }", Pass),
        ("rule small(value, limit) { %value <= %limit }  rule a { small(configuration.size, 10) }", Fail),
        ("\u{feff}# comment\r\nrule a {\r\n  tags exists # comment\r\n}\r\n", Pass),
    ];
    for (policy, status) in cases {
        assert_eq!(report(policy).map(|report| report.status), Ok(status), "{policy}");
    }
}

#[test]
fn failures_have_the_messages_of_the_clauses_that_decided() {
    let policy = "rule a {\n tags.cost exists or tags.team exists\n configuration.encrypted == true <<\n Encrypt\n it. >>\n\
                  configuration.rules[ port > 1 ] { port == 0 } }";
    assert_eq!(report(policy).unwrap().failures, ["Encrypt it.", "The check failed: port == 0"]);
}

#[test]
fn syntax_errors_name_their_position_and_cause() {
    for (policy, message) in [
        ("", "line 1, column 1: expected a rule"),
        ("rule a {\n  b.c\n}", "line 3, column 1: expected an operator"),
        ("rule a { b }", "line 1, column 10: expected an operator after b, or a rule of that name"),
        ("rule a { %b exists }", "line 1, column 10: there is no variable b"),
        ("rule a { b exists", "line 1, column 18: expected '}'"),
        ("a == 'b", "line 1, column 6: the closing ' is missing"),
        ("let n = count(a)", "line 1, column 9: Guard 2 has no functions, such as count"),
    ] {
        assert_eq!(report(policy).unwrap_err().to_string(), message);
    }
}

#[test]
fn cycles_and_excessive_work_are_errors() {
    for cycle in ["rule a { a }", "let a = %b  let b = %a  %a exists", "rule f(x) { f(%x) }  rule a { f(1) }"] {
        assert_eq!(report(cycle), Err(GuardError::TooDeep), "{cycle}");
    }
    let doubling = (0..40).map(|n| format!("rule f{n}(x) {{ f{0}(%x) f{0}(%x) }}\n", n + 1)).collect::<String>();
    assert_eq!(
        report(&format!("{doubling} rule f40(x) {{ %x exists }} rule a {{ f0(1) }}")),
        Err(GuardError::TooComplex)
    );
    for (opening, start) in [("[", "a == "), ("a[", ""), ("a {", ""), ("when a[", ""), ("f(a[", ""), ("{a:", "a == ")] {
        let error = report(&format!("{start}{}", opening.repeat(5_000))).unwrap_err();
        assert!(error.to_string().contains("levels of nesting"), "{opening}: {error}");
    }
}

const TOKENS: &[&str] = &[
    "rule",
    "a",
    "when",
    "{",
    "}",
    "[",
    "]",
    "(",
    ")",
    "let",
    "=",
    "%a",
    ".",
    "*",
    "configuration",
    "rules",
    "zones",
    "==",
    "in",
    "<",
    "!",
    "empty",
    "exists",
    "or",
    "some",
    "this",
    "keys",
    "|",
    ",",
    "1",
    "'é'",
    "/a/",
    "<<",
    ">>",
    "#",
];

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(37), cases: 2_000, ..ProptestConfig::default() })]

    #[test]
    fn a_policy_has_failures_exactly_if_it_fails(tokens in prop::collection::vec(prop::sample::select(TOKENS), 0..9)) {
        if let Ok(report) = report(&format!("configuration {}", tokens.join(" "))) {
            prop_assert_eq!(report.status == Fail, !report.failures.is_empty());
        }
    }

    #[test]
    fn a_comparison_of_numbers_is_the_opposite_of_its_negation(limit in 15..25, operator in 0..6usize) {
        let clause = format!("configuration.size {} {limit}", ["==", "!=", "<", "<=", ">", ">="][operator]);
        let holds = [20 == limit, 20 != limit, 20 < limit, 20 <= limit, 20 > limit, 20 >= limit][operator];
        prop_assert_eq!(report(&clause).unwrap().status == Pass, holds);
        prop_assert_eq!(report(&format!("not {clause}")).unwrap().status == Fail, holds);
    }
}
