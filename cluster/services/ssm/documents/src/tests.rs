use super::*;
use breakwater_commands_contract::orders::{Action, Flow};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde_json::json;

const GREET: &str = "schemaVersion: 2.2
description: 인사 👋
parameters:
  Name: {type: String, default: world}
mainSteps:
  - name: greet
    action: aws:runShellScript
    inputs:
      runCommand:
        - |
          cd /tmp
          echo {{ Name }}
";

fn given(values: &[(&str, &[&str])]) -> Given {
    values.iter().map(|(name, all)| ((*name).to_owned(), all.iter().map(|one| (*one).to_owned()).collect())).collect()
}

fn command(parameters: &Value, steps: &Value) -> Result<Document, Invalid> {
    let body = json!({"schemaVersion": "2.2", "parameters": parameters, "mainSteps": steps});
    let document = Document::parse(&body.to_string(), Format::Json)?;
    document.validate_command().map(|()| document)
}

fn shell(name: &str, line: &str) -> Value {
    json!({"name": name, "action": "aws:runShellScript", "inputs": {"runCommand": [line]}})
}

fn steps(document: &Document, given: &Given) -> Result<Vec<Step>, Invalid> {
    let stored = Stored::from([("/app/port".to_owned(), "5432 {{ A }}".to_owned())]);
    document.command_steps(&document.bind(given, &stored)?, &stored)
}

fn script(document: &Document, given: &Given) -> String {
    match steps(document, given).unwrap().remove(0).action {
        Action::Shell { script, .. } => script,
        other => panic!("{other:?}"),
    }
}

fn bind_one(declaration: &Value, values: &[&str]) -> Result<Value, String> {
    let document = command(&json!({"P": declaration}), &json!([shell("s", "true")])).map_err(|e| e.0)?;
    document.bind(&given(&[("P", values)]), &Stored::new()).map(|bound| bound["P"].clone()).map_err(|e| e.0)
}

#[test]
fn byte_order_marks_and_line_endings_change_nothing() {
    for text in [format!("\u{feff}{GREET}"), GREET.replace('\n', "\r\n"), GREET.replace('\n', "\r")] {
        let document = Document::parse(&text, Format::Yaml).unwrap();
        assert_eq!(document.body["description"], "인사 👋");
        assert_eq!(script(&document, &Given::new()), "cd /tmp\necho world\n\n");
    }
    let document = command(&json!({"L": {"type": "StringList"}}), &json!([shell("s", "{{L}}")])).unwrap();
    assert_eq!(script(&document, &given(&[("L", &["a\r\nb\r", "c\r"])])), "a\nb\nc\n");
}

#[test]
fn syntax_errors_name_their_line_and_cause() {
    let nested = format!("a: {}", "[".repeat(200));
    for (text, format, expected) in [
        ("a:\n\tb: 1", Format::Yaml, "Line 2 is indented with a tab"),
        ("a: 1\nb: 2\na: 3", Format::Yaml, "line 3, column 1: the key \"a\" appears twice"),
        ("a: &x 1\nb: *x", Format::Yaml, "line 2, column 4: aliases"),
        ("a:\n  - ! grep x", Format::Yaml, "begins with !"),
        ("a: {{ Name }}", Format::Yaml, "begins with {{"),
        ("a: 1\n---\nb: 2", Format::Yaml, "more than one document"),
        ("a: 1\n\0b: 2", Format::Yaml, "Line 2 has a NUL"),
        (nested.as_str(), Format::Yaml, "nested too deeply"),
        ("{\n\"a\": 1,\n}", Format::Json, "trailing comma at line 3"),
        (GREET, Format::Json, "set DocumentFormat to YAML"),
        ("a: 1\nb:\u{a0}2\nc: 3", Format::Yaml, "Line 2 has a no-break space"),
        ("```json\n{}\n```", Format::Json, "Line 1 is a Markdown fence"),
        ("[]", Format::Yaml, "is a map"),
        ("{}", Format::Json, "schemaVersion"),
    ] {
        let message = Document::parse(text, format).unwrap_err().0;
        assert!(message.contains(expected), "{text:?}: {message}");
    }
}

#[test]
fn a_wrong_step_is_named() {
    let with = |key: &str, value: Value| {
        let mut step = shell("second", "true");
        step[key] = value;
        command(&json!({}), &json!([shell("first", "true"), step])).unwrap_err().0
    };
    assert_eq!(with("action", json!("aws:runScript")), "Step \"second\": Unknown plugin name: aws:runScript");
    assert_eq!(with("inputs", json!({})), "Step \"second\": The input runCommand is missing.");
    assert_eq!(with("inputs", json!({"runCommand": "{{ X }}"})), "Step \"second\": Parameter \"X\" is not declared.");
    assert_eq!(with("name", json!("first")), "Two steps have the name \"first\".");
    assert!(with("name", json!("a b")).starts_with("Step 2 needs a name"));
    assert!(with("inputs", json!({"runCommand": [{"echo a": "b"}]})).contains("Put quotes"));
    assert!(with("inputs", json!({"runCommand": "x", "onFailure": "abort"})).ends_with("exit or successAndExit."));
    assert!(with("timeoutSeconds", json!(0)).contains("from 1 to 172800"));
    assert!(with("precondition", json!({"StringEquals": ["a", "b"]})).contains("has a parameter"));
    assert!(with("input", json!({})).contains("unknown property \"input\""));
}

#[test]
fn values_get_their_declared_types() {
    let of = |type_name: &str, values: &[&str]| bind_one(&json!({"type": type_name}), values);
    assert_eq!(of("String", &["007"]), Ok(json!("007")));
    assert_eq!(of("Integer", &["-7"]), Ok(json!(-7)));
    assert_eq!(of("Boolean", &["True"]), Ok(json!(true)));
    assert_eq!(of("StringList", &["a", "b"]), Ok(json!(["a", "b"])));
    assert_eq!(of("StringMap", &["{\"a\": 1}"]), Ok(json!({"a": 1})));
    assert_eq!(of("MapList", &["{}", "{}"]), Ok(json!([{}, {}])));
    for (type_name, values) in
        [("Integer", &["1.5"][..]), ("String", &["a", "b"]), ("String", &[]), ("StringMap", &["1"])]
    {
        assert!(of(type_name, values).unwrap_err().starts_with("Parameter \"P\""), "{type_name}");
    }
    assert!(bind_one(&json!({"type": "Integer", "default": "many"}), &[]).unwrap_err().contains("has a default"));
}

#[test]
fn constraints_hold_for_every_item_and_the_whole_value() {
    let list = json!({"type": "StringList", "allowedPattern": "[a-z]+", "maxItems": 2, "minChars": 2});
    assert_eq!(bind_one(&list, &["ab", "cd"]), Ok(json!(["ab", "cd"])));
    for values in [&["ab", "cd; id"][..], &["ab\nid"], &["ab\n"], &["a"], &["ab", "cd", "ef"]] {
        assert!(bind_one(&list, values).is_err(), "{values:?}");
    }
    let choice = json!({"type": "String", "allowedValues": [true, "b"], "default": ""});
    assert_eq!([&["true"][..], &[], &["c"]].map(|values| bind_one(&choice, values).is_ok()), [true, true, false]);
    assert!(
        bind_one(&json!({"type": "String", "allowedPatern": "a"}), &["a"]).unwrap_err().contains("unknown property")
    );
}

#[test]
fn parameter_store_values_are_inserted_once_and_checked() {
    let parameters = json!({
        "A": {"type": "String", "default": "{{ssm:/app/port}}"},
        "B": {"type": "String", "default": "1", "allowedPattern": "[0-9]+|\\{\\{.*"},
    });
    let document = command(&parameters, &json!([shell("s", "{{A}}, {{ ssm:/app/port }}, {{.State}}")])).unwrap();
    assert_eq!(document.stored_names(&given(&[("B", &["{{ssm:b:2}}"])])), ["/app/port", "b:2"]);
    assert_eq!(script(&document, &Given::new()), "5432 {{ A }}, 5432 {{ A }}, {{.State}}\n");
    let refusal = |value: &str| steps(&document, &given(&[("B", &[value])])).unwrap_err().0;
    assert!(refusal("{{ssm:/app/port}}").contains("must match"));
    assert!(refusal("{{ssm:other}}").contains("does not exist"));
    assert!(refusal("{{ssm-secure:key}}").contains("SecureString"));
}

#[test]
fn preconditions_skip_steps_and_only_plugins_that_would_run_are_refused() {
    let step = |name: &str, left: &str, right: &str| json!({"name": name, "action": "aws:runPowerShellScript", "precondition": {"StringEquals": [left, right]}});
    let all =
        json!([step("windows", "platformType", "Windows"), step("optional", "{{ Mode }}", "on"), shell("s", "id")]);
    let document = command(&json!({"Mode": {"type": "String", "default": "off"}}), &all).unwrap();
    let skipped =
        steps(&document, &Given::new()).unwrap().into_iter().map(|step| matches!(step.action, Action::Skip(_)));
    assert_eq!(skipped.collect::<Vec<_>>(), [true, true, false]);
    assert_eq!(
        steps(&document, &given(&[("Mode", &["on"])])).unwrap_err().0,
        "Step \"optional\": The plugin aws:runPowerShellScript is not supported in this Region."
    );
    let windows_only = command(&json!({}), &json!([step("windows", "Windows", "platformType")])).unwrap();
    assert_eq!(windows_only.command_platforms(), ["Windows"]);
}

#[test]
fn flow_and_timeouts_come_from_the_inputs() {
    let inputs =
        json!({"runCommand": "id", "onFailure": "successAndExit", "finallyStep": true, "timeoutSeconds": "{{T}}"});
    let step = |name: &str| json!({"name": name, "action": "aws:runShellScript", "inputs": inputs});
    let document = command(&json!({"T": {"type": "Integer", "default": 9}}), &json!([step("a"), step("b")])).unwrap();
    let all = steps(&document, &Given::new()).unwrap();
    let flows: Vec<_> = all.iter().map(|one| (one.timeout_s, one.on_success, one.on_failure, one.is_finally)).collect();
    assert_eq!(flows, [false, true].map(|is_finally| (9, Flow::Continue, Flow::SucceedAndExit, is_finally)));
}

#[test]
fn a_step_can_set_variables() {
    let mut step = shell("s", "env");
    step["inputs"]["environment"] = json!({"PORT": "{{ P }}"});
    let document = command(&json!({"P": {"type": "Integer", "default": 80}}), &json!([step])).unwrap();
    let action = steps(&document, &Given::new()).unwrap().remove(0).action;
    assert!(
        matches!(action, Action::Shell { environment, .. } if environment == [("PORT".to_owned(), "80".to_owned())])
    );
}

#[test]
fn inserted_text_is_bounded() {
    let document = command(&json!({"A": {"type": "String"}}), &json!([shell("s", &"{{A}}".repeat(5_000))])).unwrap();
    assert!(steps(&document, &given(&[("A", &[&"x".repeat(4_000)])])).unwrap_err().0.contains("add more than"));
}

fn any_value() -> impl Strategy<Value = Value> {
    let text = || prop_oneof!["(?s).{0,12}", "true|no|~|1|1\\.10|- a|a: b|#"];
    let leaf = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        any::<i64>().prop_map(Value::from),
        text().prop_map(Value::from),
    ];
    leaf.prop_recursive(4, 40, 5, move |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..5).prop_map(Value::from),
            prop::collection::vec((text(), inner), 0..5).prop_map(|members| members.into_iter().collect::<Value>()),
        ]
    })
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn conversion_to_yaml_keeps_the_value(value in any_value()) {
        let body = json!({"schemaVersion": "0.3", "any": value});
        let yaml = Document::parse(&body.to_string(), Format::Json).unwrap().to_text(Format::Yaml);
        prop_assert_eq!(Document::parse(&yaml, Format::Yaml).map(|document| document.body), Ok(body), "{}", yaml);
    }

    #[test]
    fn a_value_is_never_read_as_a_placeholder(value in "(\\{\\{|\\}\\}|\\{\\{ ?[ABE] ?\\}\\}|[ABE $;'é]){0,8}") {
        let text = json!({"type": "String"});
        let parameters = json!({"A": text, "B": text, "E": {"type": "String", "interpolationType": "ENV_VAR"}});
        let document = command(&parameters, &json!([shell("s", "{{{A}}} {{ B }} \"{{ E }}\"")])).unwrap();
        let action = steps(&document, &given(&[("A", &[&value]), ("B", &["b"]), ("E", &[&value])])).unwrap().remove(0).action;
        let script = format!("{{{value}}} b \"${{SSM_E}}\"\n");
        let environment = vec![("SSM_E".to_owned(), value)];
        prop_assert_eq!(action, Action::Shell { script, working_directory: String::new(), environment });
    }
}
