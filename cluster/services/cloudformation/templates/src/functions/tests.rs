use super::*;
use serde_json::json;

struct FakeResolver;
impl Resolver for FakeResolver {
    fn reference(&self, name: &str) -> Option<Value> {
        (name == "A").then(|| "a-1".into())
    }
    fn attribute(&self, resource: &str, attribute: &str) -> Result<Value, TemplateError> {
        Ok(format!("{resource}/{attribute}").into())
    }
    fn import(&self, export: &str) -> Option<String> {
        (export == "e").then(|| "exported".to_owned())
    }
    fn zones(&self) -> Vec<String> {
        vec!["one".to_owned(), "two".to_owned()]
    }
}

fn outcome(value: &str) -> Result<Option<Value>, String> {
    let text = format!(
        "Parameters: {{P: {{Type: String}}, L: {{Type: CommaDelimitedList}}}}\nMappings: {{M: {{k: {{v: found}}}}}}\n\
         Conditions:\n  Yes: !Equals [!Ref P, '1']\n  No: !Not [!Condition Yes]\n  Both: !And [!Condition Yes, !Condition No]\n\
         Resources: {{A: {{Type: T}}, B: {{Type: T, Properties: {{X: {value}}}}}}}"
    );
    let template = Template::read(&text).map_err(|e| e.0)?;
    let parameters = Values::from([("P".to_owned(), json!(1)), ("L".to_owned(), json!(["x", "y"]))]);
    let scope = Scope::new(&template, &parameters, &FakeResolver);
    scope.resolve(&template.resources["B"].properties["X"]).map_err(|e| e.0)
}

#[test]
fn functions() {
    let cases = [
        ("!Ref A", json!("a-1")),
        ("!GetAtt A.B.C", json!("A/B.C")),
        ("!Sub '${P}-${A.Arn}-${!P}'", json!("1-A/Arn-${P}")),
        ("!Sub ['${P}${X}', {P: !Ref A, X: 2}]", json!("a-12")),
        ("!Join [',', !Ref L]", json!("x,y")),
        ("!Select [1, !GetAZs '']", json!("two")),
        ("{'Fn::GetAZs': null}", json!(["one", "two"])),
        ("!Split ['-', a-b]", json!(["a", "b"])),
        ("!Base64 ab", json!("YWI=")),
        ("!FindInMap [M, k, v]", json!("found")),
        ("!If [Yes, 1, 2]", json!(1)),
        ("!If [No, 1, 2]", json!(2)),
        ("!If [Both, 1, !Ref L]", json!(["x", "y"])),
        ("!ImportValue e", json!("exported")),
        ("{a: !Ref 'AWS::NoValue', b: [1, !Ref 'AWS::NoValue']}", json!({"b": [1]})),
        ("{Ref: x, b: 2}", json!({"Ref": "x", "b": 2})),
    ];
    for (text, expected) in cases {
        assert_eq!(outcome(text), Ok(Some(expected)), "{text}");
    }
    assert_eq!(outcome("!Ref 'AWS::NoValue'"), Ok(None));
}

#[test]
fn what_cannot_be_resolved() {
    let message = |text| outcome(text).unwrap_err();
    assert_eq!(message("!FindInMap [M, k, w]"), "Template error: Unable to get mapping for M::k::w");
    assert_eq!(message("!Select [2, !Ref L]"), "Template error: Fn::Select cannot select nonexistent value at index 2");
    assert_eq!(message("!ImportValue f"), "No export named f found.");
    assert!(message("!Join [',', x]").starts_with("Template error: every Fn::Join object requires two parameters"));
    assert!(message("!Foo x").contains("unsupported function: Fn::Foo"));
}

#[test]
fn what_is_written_twice_at_each_level_takes_no_longer() {
    let conditions = (1..60).map(|n| format!("C{n}: !And [!Condition C{0}, !Condition C{0}]", n - 1));
    let text = format!(
        "Conditions: {{C0: !Equals [1, 1], {}}}\nResources: {{A: {{Type: T, Condition: C59}}}}",
        Vec::from_iter(conditions).join(", ")
    );
    let (template, parameters) = (Template::read(&text).unwrap(), Values::new());
    assert_eq!(Scope::new(&template, &parameters, &FakeResolver).holds(Some("C59")), Ok(true));
    let mut value = "x".to_owned();
    for _ in 0..40 {
        value = format!("!Sub ['${{a}}${{a}}', {{a: {value}}}]");
    }
    assert_eq!(outcome(&value).unwrap_err(), "Template error: the template's values have more than 16777216 bytes");
}

#[test]
fn a_condition_of_itself() {
    for condition in ["!Not [!Condition C]", "!Equals [!If [C, a, b], a]"] {
        let text = format!("Conditions: {{C: {condition}}}\nResources: {{A: {{Type: T, Condition: C}}}}");
        let (template, parameters) = (Template::read(&text).unwrap(), Values::new());
        let refused = Scope::new(&template, &parameters, &FakeResolver).holds(Some("C")).unwrap_err();
        assert_eq!(refused.0, "Template error: circular dependency of condition C");
    }
}

#[test]
fn long_chains_and_many_large_lists_are_refused() {
    let chain = (1..2_000).map(|n| format!("C{n}: !Equals [!If [C{}, a, b], a]", n - 1));
    let text = format!(
        "Conditions: {{C0: !Equals [1, 1], {}}}\nResources: {{A: {{Type: T}}}}",
        Vec::from_iter(chain).join(", ")
    );
    let (template, parameters) = (Template::read(&text).unwrap(), Values::new());
    let refused = Scope::new(&template, &parameters, &FakeResolver).holds(Some("C1999")).unwrap_err();
    assert_eq!(refused.0, "Template error: the template's functions are nested too deeply");
    let lists = vec!["!Split [',', !Join [',', !Ref L]]"; 2_000].join(", ");
    let text = format!(
        "Parameters: {{L: {{Type: CommaDelimitedList}}}}\nResources: {{A: {{Type: T, Properties: {{X: [{lists}]}}}}}}"
    );
    let (template, parameters) =
        (Template::read(&text).unwrap(), Values::from([("L".to_owned(), json!(vec![""; 2_000]))]));
    let refused =
        Scope::new(&template, &parameters, &FakeResolver).members(&template.resources["A"].properties).unwrap_err();
    assert!(refused.0.starts_with("Template error: the template's values have more than"));
}
