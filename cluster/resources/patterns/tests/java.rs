//! Patterns mean what they mean in Java, and their cost is bounded.

use breakwater_patterns::{Budget, Pattern, PatternError};

fn matches(pattern: &str, value: &str) -> Result<bool, PatternError> {
    let budget = &Budget::default();
    Pattern::new(pattern, budget)?.matches(value, budget)
}

#[test]
fn patterns_match_whole_values() {
    let cases: &[(&str, &[&str], &[&str])] = &[
        (r"\d+|x", &["12", "x"], &["12x", "١"]),
        (r"(?!.*--)[a-z-]+", &["a-b"], &["a--b", "A"]),
        (r"\p{Alnum}+", &["aZ9"], &["é", "_"]),
        (r"[\w-.]+", &["a-b.c"], &["a/b", "é"]),
        (r"^(?=.*\d)(?=.*[A-Z])(?!.*\s).{4,}$", &["abC1"], &["abc1", "a C1", "C1"]),
        (r"[a-z-]+(?<!-)", &["a-b"], &["a-"]),
        (r".*(?<=ab|c)", &["xab", "c"], &["xb"]),
        (r"(?!.*(.)\1).*", &["aba"], &["abb"]),
        (r"(?<q>['x])a*\k<q>", &["'aa'"], &["'ax"]),
        (r"[a-z&&[^aeiou]]+", &["xyz"], &["xa"]),
        (r"[]a]+[^]]", &["]ab"], &["a]"]),
        (r"\Qa.b\E+\/\<", &["a.bb/<"], &["axb/<"]),
        (r"a*+a|(?>b+)b|c+?", &["cc"], &["aa", "bb"]),
        (r"(?i)ä[a-c](?-i:x)", &["äBx"], &["ÄBx", "äBX"]),
        (r"(?iu)ä", &["Ä"], &["a"]),
        (r"(?U)\w\p{IsGreek}\p{L}\P{L}", &["éβж1"], &["ébж1"]),
        (r"[\u0020-\uD7FF\uD800\uDC00-\uDBFF\uDFFF]\x41\0101", &["😀AA"], &["\u{E000}AA"]),
        ("(?x) a b # comment\n c", &["abc"], &["a b c"]),
        (r"a$\s?", &["a", "a\n"], &["a "]),
        (r"(a|)*(b*)*\2c", &["aabbc"], &["ab"]),
        (r"[[:alpha:]]+(?P<n>1)", &["xy1"], &[":1"]),
    ];
    for (pattern, matching, others) in cases {
        for value in matching.iter().chain(*others) {
            assert_eq!(matches(pattern, value), Ok(matching.contains(value)), "{pattern} with {value:?}");
        }
    }
}

#[test]
fn a_search_matches_part_of_a_value() {
    let budget = &Budget::default();
    let pattern = Pattern::new(r"\bb+\b", budget).unwrap();
    assert_eq!(["a bb c", "abb"].map(|value| pattern.is_found_in(value, budget)), [Ok(true), Ok(false)]);
}

#[test]
fn invalid_patterns_are_refused() {
    for pattern in
        ["(", ")", "[", "[]", "*", "a**", "a{", "a{2,1}", "[b-a]", r"\", r"\y", r"\p{Nope}", "(?z)", r"\k<a>"]
    {
        assert!(matches!(matches(pattern, ""), Err(PatternError::Invalid(_))), "{pattern}");
    }
}

#[test]
fn ambiguous_patterns_and_long_values_fit_the_budget() {
    let value = "a".repeat(4_096);
    for (pattern, expected) in
        [("(a+)+b", false), ("(a|aa)*b|a*", true), ("[^b]{1,4096}", true), ("(?!(a*)*b).*", true)]
    {
        assert_eq!(matches(pattern, &value), Ok(expected), "{pattern}");
    }
    let budget = &Budget::default();
    for _ in 0..200 {
        assert_eq!(Pattern::new(r"[\p{L}+=,.@-]{1,128}", budget).unwrap().matches(&value[..128], budget), Ok(true));
    }
}

#[test]
fn expensive_patterns_are_refused() {
    let large = ["a".repeat(9_000), "(".repeat(4_000), "[".repeat(4_000), r"(?iu)\p{Any}".repeat(600)];
    let slow = ["(a{1000}){1000}", "(?:(?:){99999}){99999}", r"(a+)+\1b", "((?=((?=a*$)a)*$)a)*"];
    for pattern in large.iter().map(String::as_str).chain(slow) {
        assert_eq!(matches(pattern, &"a".repeat(4_096)), Err(PatternError::TooComplex), "{pattern:.40}");
    }
}
