use super::*;
use breakwater_items::expression::{Condition, RangeCondition};
use breakwater_items::key::PrimaryKey;
use breakwater_items::schema::{IndexProjection, KeyAttribute, KeySchema, KeyType, LocalIndex, TableSchema};
use breakwater_items::{AttributeValue, Item};
use proptest::prelude::*;

fn schema() -> TableSchema {
    let attribute = |name: &str, key_type| KeyAttribute { name: name.to_owned(), key_type };
    TableSchema {
        key: KeySchema { hash: attribute("pk", KeyType::S), range: Some(attribute("sk", KeyType::N)) },
        local_indexes: vec![LocalIndex {
            name: "by_a".to_owned(),
            range: attribute("a", KeyType::N),
            projection: IndexProjection::All,
        }],
    }
}

fn parse(text: &str) -> Statement {
    Statement::parse(text, &[]).unwrap_or_else(|e| panic!("{text}: {e}"))
}

fn error(text: &str) -> String {
    match Statement::parse(text, &[]).and_then(|statement| statement.plan(&schema(), &[])) {
        Ok(plan) => panic!("{text}: {plan:?}"),
        Err(e) => e.to_string(),
    }
}

fn reading(text: &str) -> Reading {
    match parse(text).plan(&schema(), &[]) {
        Ok(Plan::Read(reading)) => reading,
        other => panic!("{text}: {other:?}"),
    }
}

fn write(text: &str) -> Write {
    match parse(text).plan(&schema(), &[]) {
        Ok(Plan::Write(write)) => write,
        other => panic!("{text}: {other:?}"),
    }
}

fn keys(reading: &Reading) -> Vec<String> {
    let Reads::Keys(keys) = &reading.reads else { return vec!["scan".to_owned()] };
    let text = |key: &PrimaryKey| match (&key.hash, &key.range) {
        (AttributeValue::S(hash), Some(AttributeValue::N(range))) => format!("{hash}/{range}"),
        (AttributeValue::S(hash), None) => hash.clone(),
        other => panic!("{other:?}"),
    };
    keys.iter().map(text).collect()
}

fn n(value: i64) -> AttributeValue {
    AttributeValue::from(value)
}

#[test]
fn a_condition_on_the_partition_key_reads_keys_and_any_other_scans() {
    let read = |condition: &str| keys(&reading(&format!("SELECT * FROM tab WHERE {condition}")));
    assert_eq!(keys(&reading("SELECT * FROM tab")), ["scan"]);
    for (condition, expected) in [
        ("pk = 'a'", &["a"][..]),
        ("'a' = pk AND sk > 1", &["a"]),
        ("pk = 'a' AND sk = 1", &["a/1"]),
        ("pk IN ['b', 'a', 'b']", &["a", "b"]),
        ("pk IN ('a', 'b') AND sk IN [2, 1]", &["a/1", "a/2", "b/1", "b/2"]),
        ("pk = 'a' OR pk = 'b' AND sk = 3", &["a", "b/3"]),
        ("pk = 'a' AND (sk = 1 OR x = 2)", &["a"]),
        ("pk = 'a' AND pk = 'b'", &[]),
        ("pk = 'a' OR x = 1", &["scan"]),
        ("pk > 'a'", &["scan"]),
        ("NOT pk = 'a'", &["scan"]),
        ("begins_with(pk, 'a')", &["scan"]),
        ("sk = 1", &["scan"]),
    ] {
        assert_eq!(read(condition), expected, "{condition}");
    }
}

#[test]
fn a_condition_on_the_sort_key_narrows_the_read() {
    let read = |condition: &str| {
        let reading = reading(&format!("SELECT * FROM tab WHERE pk = 'a' AND {condition}"));
        let Reads::Keys(keys) = &reading.reads else { panic!("{condition}") };
        let read = reading.key_read(&keys[0]);
        (read.condition.range, read.filter)
    };
    assert_eq!(read("sk > 1"), (Some(RangeCondition::Greater(n(1))), None));
    assert_eq!(read("1 > sk"), (Some(RangeCondition::Less(n(1))), None));
    assert_eq!(read("sk BETWEEN 1 AND 5"), (Some(RangeCondition::Between(n(1), n(5))), None));
    assert_eq!(read("sk >= 1 AND sk <= 5"), (Some(RangeCondition::Between(n(1), n(5))), None));
    let (range, filter) = read("x = 1 AND sk > 1 AND sk < 5");
    assert_eq!(range, Some(RangeCondition::Greater(n(1))));
    assert!(matches!(filter, Some(Condition::All(rest)) if rest.len() == 2));
    assert_eq!(read("sk <> 3").0, None);
}

#[test]
fn indexes_have_their_own_sort_key() {
    let by_a = reading("SELECT * FROM \"tab\".\"by_a\" WHERE pk = 'x' AND a = 2");
    assert_eq!((keys(&by_a), by_a.index, by_a.item_key()), (vec!["x/2".to_owned()], Some(Index::Local(0)), None));
    assert_eq!(error("SELECT * FROM \"tab\".\"other\""), "The table does not have the specified index");
}

#[test]
fn order_by_sorts_keys() {
    let ordered = |rest: &str| {
        let reading = reading(&format!("SELECT * FROM tab WHERE {rest}"));
        (keys(&reading), reading.forward)
    };
    assert_eq!(ordered("pk = 'a' ORDER BY sk DESC"), (vec!["a".to_owned()], false));
    let both = ordered("pk IN ['a', 'b'] AND sk IN [1, 2] ORDER BY pk DESC, sk");
    assert_eq!(both.0, ["b/1", "b/2", "a/1", "a/2"]);
    assert_eq!(ordered("pk = 'a' AND sk IN [1, 2] ORDER BY sk DESC").0, ["a/2", "a/1"]);
    for (rest, expected) in [
        ("ORDER BY sk", "Must have WHERE clause in the statement when using ORDER BY clause."),
        ("WHERE pk = 'a' ORDER BY x", "Attribute x in ORDER BY clause must be part of the primary key"),
        (
            "WHERE x = 1 ORDER BY sk",
            "Must have at least one non-optional hash key condition in WHERE clause when using ORDER BY clause.",
        ),
        (
            "WHERE pk IN ['a', 'b'] ORDER BY sk",
            "Must have hash key in ORDER BY clause when more than one hash key condition specified in WHERE clause.",
        ),
    ] {
        assert_eq!(error(&format!("SELECT * FROM tab {rest}")), expected);
    }
}

#[test]
fn selected_paths_come_back_under_their_last_names() {
    let item = Item::from([
        ("m".to_owned(), AttributeValue::M(Item::from([("k".to_owned(), AttributeValue::L(vec![n(1), n(2)]))]))),
        ("x".to_owned(), n(3)),
    ]);
    let shaped = reading("SELECT m.k[1], x, absent FROM tab").shape(item.clone());
    assert_eq!(shaped, Item::from([("k[1]".to_owned(), n(2)), ("x".to_owned(), n(3))]));
    assert_eq!(reading("SELECT m['k'] FROM tab").shape(item).keys().collect::<Vec<_>>(), ["k"]);
    assert_eq!(error("SELECT x, m.x FROM tab"), "Duplicate identifiers in select clause: x");
    assert_eq!(error("SELECT COUNT(*) FROM tab"), "Unexpected path component at 1:8:5");
}

#[test]
fn writes_name_one_item() {
    let update = write(
        "UPDATE tab SET x = x + 1, l = list_append(l, [1]) SET s = set_add(s, <<'a'>>) REMOVE y WHERE pk = 'a' AND sk = 1",
    );
    let WriteAction::Update(changes) = &update.action else { panic!("{update:?}") };
    assert_eq!((changes.actions().len(), &update.key.hash), (4, &AttributeValue::from("a")));
    assert!(matches!(update.condition, Some(Condition::Exists(_))));
    let delete = write("DELETE FROM tab WHERE pk = 'a' AND sk = 1 AND x = 2 RETURNING ALL OLD *");
    assert_eq!(delete.returning, Some(Returning::AllOld));
    // A DELETE of a missing item does nothing, whatever its condition is.
    assert!(delete.condition.unwrap().evaluate(None).unwrap());
    let insert = write("INSERT INTO tab VALUE {'pk': 'a', 'sk': -1.5, 'm': {'l': [null, true, <<1, 2>>]}}");
    assert!(matches!(insert.action, WriteAction::Insert(item) if item.len() == 3));
    let no_key = "Where clause does not contain a mandatory equality on all key attributes";
    for text in [
        "UPDATE tab SET x = 1",
        "UPDATE tab SET x = 1 WHERE pk = 'a'",
        "DELETE FROM tab WHERE pk = 'a' AND sk > 1",
        "DELETE FROM tab WHERE pk IN ['a', 'b'] AND sk = 1",
        "DELETE FROM tab WHERE pk = 'a' AND sk = 1 OR x = 1",
    ] {
        assert_eq!(error(text), no_key, "{text}");
    }
}

#[test]
fn parameters_stand_for_whole_values() {
    let one = [AttributeValue::from("a")];
    let select = "SELECT * FROM tab WHERE pk = ?";
    let plan = Statement::parse(select, &one).unwrap().plan(&schema(), &[]).unwrap();
    assert_eq!(plan.partition_keys(), Some(&one[..]));
    let count = "Number of parameters in request and statement don't match.";
    assert_eq!(error(select), count);
    // An extra parameter is reported only by planning, because authorization comes first.
    let more = Statement::parse("SELECT * FROM tab", &one).unwrap();
    assert_eq!(more.plan(&schema(), &[]).unwrap_err().to_string(), count);
    let nested = Statement::parse("INSERT INTO tab VALUE {'pk': ?, 'w': {'k': ?}}", &[one[0].clone(), n(1)]);
    assert_eq!(nested.unwrap_err().to_string(), "Unsupported data type: Parameter under key root.k at 1:44:1");
}

#[test]
fn errors_match_aws() {
    let syntax = |reason: &str| format!("Statement wasn't well formed, can't be processed: {reason}");
    for (text, reason) in [
        ("", "Expected data manipulation"),
        ("SELEC * FROM tab", "Expected data manipulation"),
        ("SELECT *", "Expected FROM after SELECT list"),
        ("SELECT * FROM", "Unexpected term"),
        ("SELECT * FROM WHERE pk = 'a'", "Unexpected keyword"),
        ("SELECT * FROM tab WHERE", "Unexpected term"),
        ("SELECT * FROM tab WHERE pk = 'a' AND", "Missing right-hand side expression of infix operator"),
        ("SELECT * FROM tab WHERE pk = 'a' AND value = 1", "Unexpected keyword"),
        ("SELECT * FROM tab WHERE pk = 'a' b", "Unexpected token after expression"),
        ("SELECT * FROM tab WHERE (pk = 'a'", "Expected RIGHT_PAREN"),
        ("SELECT * FROM tab WHERE x BETWEEN 1", "Expected AND keyword"),
        ("SELECT * FROM tab WHERE pk = 'a", ""),
        ("SELECT * FROM tab WHERE pk = 'a' # note", ""),
        ("SELECT * FROM tab WHERE x IS FOO", "Expected type name"),
        ("DELETE FROM WHERE pk = 'a'", "Expected identifier for simple path"),
        ("INSERT INTO tab", "Unexpected term"),
    ] {
        assert_eq!(error(text), syntax(reason), "{text}");
    }
    let name_rule =
        "Table name should be within the length [3, 255] and only contain 'a-z', 'A-Z', '0-9', '-', '_', '.'.";
    for (text, message) in [
        ("SELECT * FROM ab", name_rule),
        ("SELECT * FROM \"arn:aws:dynamodb:us-east-1:111122223333:table/tab\"", name_rule),
        ("SELECT * FROM \"\"", "Path component cannot be an empty string"),
        ("SELECT * FROM tab t WHERE pk = 'a'", "Aliasing is not supported"),
        ("UPDATE \"tab\".\"by_a\" SET x = 1", "This operation is not supported on an index"),
        (
            "SELECT * FROM tab WHERE pk = 1",
            "Key attribute's data type should match its data type in table's schema: Key pk",
        ),
        ("SELECT * FROM tab WHERE pk = 'a' AND x + 1 = 2", "Unsupported operator in Condition Expression. Operator: +"),
        ("SELECT * FROM tab WHERE x", "WHERE clause must contain an expression that resolves to a boolean"),
        ("SELECT * FROM tab LIMIT 1", "Unsupported clause: LIMIT"),
        (
            "SELECT * FROM tab WHERE pk.x = 1",
            "Key attributes must be scalars; list random access '[]' and map lookup '.' are not allowed: Key pk",
        ),
        (
            "SELECT * FROM tab WHERE begins_with(x, 1)",
            "Incorrect operand type for operator or function; operator or function: begins_with, operand type: N",
        ),
        ("INSERT INTO tab VALUE {'pk': 'a'}", "Key attribute should be present in the item: Key sk"),
        ("INSERT INTO tab VALUE {'pk': 'a', 'sk': 1, 's': <<>>}", "Empty bags are not supported"),
        ("INSERT INTO tab VALUE {'pk': 'a', 'sk': 1, 's': <<1, 1.0>>}", "Input collection contains duplicates"),
        (
            "INSERT INTO tab VALUE {'pk': 'a', 'sk': 1e126}",
            "Number overflow. Attempting to store a number with magnitude larger than supported range under root",
        ),
        (
            "UPDATE tab SET pk = 'b' WHERE pk = 'a' AND sk = 1",
            "One or more parameter values were invalid: Cannot update attribute pk. This attribute is part of the key",
        ),
        (
            "UPDATE tab SET x = 1, x = 2 WHERE pk = 'a' AND sk = 1",
            "Two document paths overlap with each other; must remove or rewrite one of these paths; path one: [x], \
             path two: [x]",
        ),
        (
            "UPDATE tab SET x = x * 2 WHERE pk = 'a' AND sk = 1",
            "Unsupported operator in Update Expression. Operator: *",
        ),
        (
            "DELETE FROM tab WHERE pk = 'a' AND sk = 1 RETURNING ALL NEW *",
            "Invalid returning clause: RETURNING ALL NEW *. Only RETURNING ALL OLD * is allowed in DELETE statements.",
        ),
        ("EXISTS(SELECT * FROM tab)", "EXISTS can only be used in ExecuteTransaction write requests."),
    ] {
        assert_eq!(error(text), message, "{text}");
    }
}

#[test]
fn statements_are_bounded() {
    let nested = |depth: usize| format!("SELECT * FROM tab WHERE {}x = 1{}", "(".repeat(depth), ")".repeat(depth));
    parse(&nested(NESTING_MAX));
    assert_eq!(error(&nested(NESTING_MAX + 1)), "The statement has too many nesting levels");
    for repeated in ["[", "(", "{'a':", "NOT ", "- ", "size(", "<<"] {
        let text = format!("SELECT * FROM tab WHERE x = {}", repeated.repeat(8_000 / repeated.len()));
        assert!(Statement::parse(&text, &[]).is_err());
    }
    for joined in [" OR x = 1", " + 1", " = 1"] {
        let text = format!("SELECT * FROM tab WHERE x = 1{}", joined.repeat(301));
        assert_eq!(error(&text), "The expression contains too many operators; operator count: 301");
    }
    let values: Vec<String> = (0..51).map(|n| format!("'{n}'")).collect();
    let many = format!("SELECT * FROM tab WHERE pk IN [{}]", values.join(","));
    assert_eq!(error(&many), "Too many decomposed read operations for a given query.");
    assert_eq!(keys(&reading(&format!("{many} OR x = 1"))), ["scan"]);
    let large = vec![AttributeValue::S("x".repeat(PARAMETERS_BYTES_MAX)), n(1)];
    assert!(Statement::parse("SELECT * FROM tab WHERE x = ?", &large[..1]).is_ok());
    let error_of_large = Statement::parse("SELECT * FROM tab WHERE x = ? AND y = ?", &large).unwrap_err();
    assert_eq!(error_of_large.to_string(), "The parameters have more than 2 MB");
    let deep = format!("INSERT INTO tab VALUE {{'pk': 'a', 'sk': 1, 'd': {}1{}}}", "[".repeat(32), "]".repeat(32));
    assert!(error(&deep).starts_with("Nesting Levels have exceeded supported limits"));
}

#[test]
fn redaction_keeps_only_key_values() {
    let redact = |text: &str| redacted(text, |table, name| (table, name) == ("tab", "pk"));
    for (text, expected) in [
        (
            "SELECT * FROM tab WHERE pk = 'a' AND x = 'secret' -- note",
            "SELECT * FROM tab WHERE pk = 'a' AND x = ***(Redacted)",
        ),
        (
            "INSERT INTO tab VALUE {'pk': 'a', 'x': 12, 'm': {'pk': 'secret'}}",
            "INSERT INTO tab VALUE {'pk': 'a', 'x': ***(Redacted), 'm': {'pk': ***(Redacted)}}",
        ),
        ("SELECT * FROM \"other\" WHERE pk = 'secret'", "SELECT * FROM \"other\" WHERE pk = ***(Redacted)"),
        ("UPDATE tab SET m.\"pk\" = 'secret'", "UPDATE tab SET m.\"pk\" = ***(Redacted)"),
        ("SELECT 'unterminated", "***(Redacted)"),
    ] {
        assert_eq!(redact(text), expected);
    }
}

/// A condition over three attributes with few values, so that items often match.
fn condition() -> impl Strategy<Value = String> {
    let text = prop_oneof![Just("'a'"), Just("'b'"), Just("'c'")];
    let number = 0..3i64;
    let comparator = prop_oneof![Just("="), Just("="), Just("<>"), Just("<"), Just("<="), Just(">"), Just(">=")];
    let leaf = prop_oneof![
        3 => (comparator.clone(), text.clone()).prop_map(|(c, v)| format!("pk {c} {v}")),
        2 => (comparator.clone(), number.clone()).prop_map(|(c, v)| format!("sk {c} {v}")),
        1 => (comparator, number.clone()).prop_map(|(c, v)| format!("{v} {c} sk")),
        1 => number.clone().prop_map(|v| format!("x = {v}")),
        1 => (text.clone(), text).prop_map(|(one, two)| format!("pk IN [{one}, {two}]")),
        1 => (number.clone(), number).prop_map(|(one, two)| format!("sk IN [{one}, {two}]")),
        1 => Just("x IS MISSING".to_owned()),
        1 => Just("sk BETWEEN 1 AND 2".to_owned()),
    ];
    leaf.prop_recursive(4, 16, 3, |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 2..4).prop_map(|parts| format!("({})", parts.join(" AND "))),
            prop::collection::vec(inner.clone(), 2..4).prop_map(|parts| format!("({})", parts.join(" OR "))),
            inner.prop_map(|part| format!("NOT ({part})")),
        ]
    })
}

/// Every combination of the values that [`condition`] uses.
fn items() -> Vec<Item> {
    let mut items = Vec::new();
    for pk in ["a", "b", "c"] {
        for sk in 0..3 {
            let mut item = Item::from([("pk".to_owned(), pk.into()), ("sk".to_owned(), n(sk))]);
            items.push(item.clone());
            item.insert("x".to_owned(), n(sk));
            items.push(item);
        }
    }
    items
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    #[test]
    fn a_plan_finds_each_item_that_matches_once(condition in condition()) {
        let statement = parse(&format!("SELECT * FROM tab WHERE {condition}"));
        let Action::Select { condition: Some(whole), .. } = &statement.action else { panic!() };
        let Plan::Read(reading) = statement.plan(&schema(), &[]).unwrap() else { panic!() };
        let Reads::Keys(keys) = &reading.reads else { return Ok(()) };
        for item in items() {
            let found = keys.iter().map(|key| reading.key_read(key)).filter(|read| {
                let range = read.condition.range.as_ref();
                read.condition.hash == item["pk"]
                    && range.is_none_or(|range| range.matches(&item["sk"]))
                    && read.filter.as_ref().is_none_or(|filter| filter.evaluate(Some(&item)).unwrap())
            });
            prop_assert_eq!(found.count(), usize::from(whole.evaluate(Some(&item)).unwrap()), "{:?}", item);
        }
        // The keys that are authorized include all keys that are read.
        let authorized = reading_keys(&reading);
        prop_assert!(keys.iter().all(|key| authorized.contains(&key.hash)));
    }

    #[test]
    fn no_text_panics(text in "(SELECT|INSERT INTO|UPDATE|DELETE FROM|FROM|WHERE|SET|tab|\"t.b\"|'é'|VALUE|[0-9.e+-]{1,3}|[(){}<>=,.:;*?'\"\\[\\]-]| |AND|OR|NOT|IN|IS|a|pk|ORDER BY|/\\*|\\n|é){0,40}") {
        if let Ok(statement) = Statement::parse(&text, &[n(1)]) {
            let _ = statement.plan(&schema(), &[]);
        }
        redacted(&text, |_, _| true);
    }

    #[test]
    fn mutated_statements_do_not_panic(at in 0usize..150, with in "[ -~é]{0,3}") {
        for text in [
            "SELECT a, m.k[1] FROM \"tab\".\"by_a\" WHERE pk IN ['a', 'b'] AND a BETWEEN 1 AND 2.5e1 ORDER BY pk DESC, a",
            "UPDATE tab SET x = if_not_exists(x, 0) - 1 REMOVE l[0] WHERE pk = 'a' AND sk = 1 AND size(s) > 2 RETURNING ALL NEW *",
            "INSERT INTO tab VALUE {'pk': 'a', 'sk': 1, 'm': {'l': [1, 'x', <<'a', 'b'>>, null, true]}}",
        ] {
            let at = at.min(text.len());
            let changed = format!("{}{with}{}", &text[..at], &text[(at + 1).min(text.len())..]);
            if let Ok(statement) = Statement::parse(&changed, &[]) {
                let _ = statement.plan(&schema(), &[]);
            }
            redacted(&changed, |_, _| true);
        }
    }
}

fn reading_keys(reading: &Reading) -> Vec<AttributeValue> {
    Plan::Read(reading.clone()).partition_keys().unwrap_or_default().to_vec()
}
