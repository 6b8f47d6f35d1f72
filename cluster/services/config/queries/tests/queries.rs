//! Queries over a few documents.

use breakwater_config_queries::{Query, QueryError, Results};
use breakwater_evaluation::{Budget, Limits};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde_json::{Value, json};

fn run_on(query: &str, documents: &[Value]) -> Result<Value, QueryError> {
    let query = Query::parse(query)?;
    let budget = Budget::new(Limits { steps: 500_000, bytes: 1 << 20 });
    let mut results = Results::new(&query, &budget);
    documents.iter().try_for_each(|document| results.add(document))?;
    Ok(results.into_rows()?.iter().map(|row| serde_json::from_str::<Value>(row).unwrap()).collect())
}

fn run(query: &str) -> Result<Value, QueryError> {
    let tags = |keys: &[&str]| keys.iter().map(|key| json!({"key": key, "value": "1"})).collect::<Value>();
    let documents = [
        json!({"id": "v1", "type": "volume", "c": {"size": 8, "encrypted": true}, "tags": tags(&["a", "b"])}),
        json!({"id": "v2", "type": "volume", "c": {"size": 100, "encrypted": false}, "tags": tags(&["b"])}),
        json!({"id": "it's", "type": "bucket", "c": {}, "tags": []}),
    ];
    run_on(query, &documents)
}

#[test]
fn conditions_select_documents() {
    for (condition, ids) in [
        ("type = 'volume' and c.size > 10", vec!["v2"]),
        ("c.encrypted = false OR id = 'it''s'", vec!["v2", "it's"]),
        ("c.encrypted = 'true'", vec!["v1"]),
        ("c.size BETWEEN 8 AND 99 AND c.size IN (8, 9)", vec!["v1"]),
        ("tags.key = 'b' AND NOT (tags.key = 'a')", vec!["v2"]),
        ("type != 'volume'", vec!["it's"]),
        ("id LIKE 'v_' AND type NOT LIKE '%x%'", vec!["v1", "v2"]),
        ("id = 'v1' OR id = 'v2' AND c.size < 0", vec!["v1"]),
        ("type >= 'bucket' ORDER BY c.size DESC", vec!["v2", "v1", "it's"]),
    ] {
        let expected: Value = ids.iter().map(|id| json!({"id": id})).collect();
        assert_eq!(run(&format!("SELECT id WHERE {condition}")), Ok(expected), "{condition}");
    }
}

#[test]
fn rows_keep_the_nesting_of_their_properties() {
    let expected = json!([{"c": {"size": 8, "encrypted": true}, "tags": [{"key": "a"}, {"key": "b"}]}]);
    assert_eq!(run("select c.size, c.encrypted, c.none.x, tags.key where id = 'v1';"), Ok(expected));
    assert_eq!(run("SELECT * WHERE id = 'v2'"), Ok(json!([{"id": "v2", "type": "volume"}])));
}

#[test]
fn aggregates_are_computed_for_each_group() {
    let expected = json!([{"type": "bucket", "COUNT(*)": 1, "SUM(c.size)": 0}, {"type": "volume", "COUNT(*)": 2, "SUM(c.size)": 108}]);
    assert_eq!(run("SELECT type, count(*), SUM(c.size) GROUP BY type ORDER BY COUNT(*)"), Ok(expected));
    let expected = json!([{"MIN(c.size)": 8, "MAX(id)": "v2", "AVG(c.size)": 54.0}]);
    assert_eq!(run("SELECT MIN(c.size), MAX(id), AVG(c.size)"), Ok(expected));
    assert_eq!(run("SELECT COUNT(*) WHERE id = 'none'"), Ok(json!([{"COUNT(*)": 0}])));
    let expected = json!([{"tags": {"key": "a"}, "COUNT(*)": 1}, {"tags": {"key": "b"}, "COUNT(*)": 2}]);
    assert_eq!(run("SELECT tags.key, COUNT(*) GROUP BY tags.key"), Ok(expected));
}

#[test]
fn a_string_is_also_its_own_value() {
    let documents = [json!({"state": "available", "zones": ["a", "b"]}), json!({"state": {"name": "available"}})];
    let run = |query| run_on(query, &documents).unwrap();
    assert_eq!(run("SELECT state.value WHERE state.value = 'available'"), json!([{"state": {"value": "available"}}]));
    assert_eq!(run("SELECT state, state.value WHERE state = 'available'"), json!([{"state": "available"}]));
    assert_eq!(run("SELECT zones.value WHERE zones.value = 'b'"), json!([{"zones": [{"value": "a"}, {"value": "b"}]}]));
    assert_eq!(run("SELECT COUNT(state.value)"), json!([{"COUNT(state.value)": 1}]));
}

#[test]
fn a_time_compares_as_a_string_and_in_seconds() {
    let documents = [json!({"at": "1970-01-02T00:00:00Z"}), json!({"at": 86_400.5}), json!({"at": 7})];
    for literal in ["3600", "'1970-01-01T01:00:00Z'"] {
        assert_eq!(run_on(&format!("SELECT COUNT(*) WHERE at > {literal}"), &documents), Ok(json!([{"COUNT(*)": 2}])));
    }
}

#[test]
fn errors_name_their_cause() {
    for (query, message) in [
        ("SELECT id FROM items", "Expected the end of the query, but found FROM."),
        ("SELECT id WHERE id IS NULL", "Expected an operator, but found IS."),
        ("SELECT id, COUNT(*)", "id doesn't match the query's GROUP BY."),
        ("SELECT id WHERE id = 'a", "A string has no closing quote."),
        (&format!("SELECT id WHERE {}", "(".repeat(1_000)), "A condition has at most 32 levels."),
    ] {
        assert_eq!(run(query).unwrap_err().to_string(), message);
    }
}

#[test]
fn what_a_query_expands_to_counts_against_its_budget() {
    let tags: Value = (0..40).map(|n| json!({"key": n, "value": n})).collect();
    let documents = vec![json!({"tags": tags, "c": {"text": "a".repeat(5_000)}}); 20];
    for (query, reason) in [
        ("SELECT COUNT(*) GROUP BY tags.key, tags.value, c".to_owned(), "bytes"),
        (format!("SELECT tags ORDER BY c.text{}", ", c.text".repeat(20)), "bytes"),
        (format!("SELECT tags.key{} GROUP BY tags.key", ", MAX(c.text)".repeat(20)), "bytes"),
        (format!("SELECT tags WHERE c.text LIKE '%{}b'", "a".repeat(200)), "steps"),
    ] {
        let message = run_on(&query, &documents).unwrap_err().to_string();
        assert!(message.starts_with("The query is too large") && message.contains(reason), "{query}: {message}");
    }
    // Neither repeated fields nor objects as sort keys are retained.
    let repeated = format!("SELECT c{0} ORDER BY c{0}", ", c".repeat(20));
    assert_eq!(run_on(&repeated, &documents).unwrap().as_array().map(Vec::len), Some(20));
}

fn is_like(text: &[u8], pattern: &[u8]) -> bool {
    match pattern {
        [] => text.is_empty(),
        [b'%', rest @ ..] => (0..=text.len()).any(|skipped| is_like(&text[skipped..], rest)),
        [first, rest @ ..] => text.first().is_some_and(|c| c == first || *first == b'_') && is_like(&text[1..], rest),
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(37), cases: 2_000, ..ProptestConfig::default() })]

    #[test]
    fn like_agrees_with_its_definition(text in "[ab]{0,6}", pattern in "[ab%_]{0,5}") {
        let rows = run_on(&format!("SELECT a WHERE a LIKE '{pattern}'"), &[json!({"a": text})]).unwrap();
        prop_assert_eq!(rows != json!([]), is_like(text.as_bytes(), pattern.as_bytes()));
    }
}
