//! Texts that are no templates, or nearly one, end in an error.

use breakwater_templates::{Resolver, Scope, Template, TemplateError, Values};
use proptest::prelude::*;
use serde_json::Value;

const TEMPLATE: &str = "
Parameters: {P: {Type: String, Default: a, AllowedPattern: '[a-z]+'}, L: {Type: CommaDelimitedList, Default: 'a,b'}}
Mappings: {M: {a: {b: [1, 2]}}}
Conditions: {C: !Or [!Equals [!Ref P, a], !Not [!Condition D]], D: !Equals [!Ref P, b]}
Resources:
  A: {Type: T, Properties: {X: !Sub ['${P}-${!x}-${Y}', {Y: !Select [0, !Ref L]}], Z: !If [C, !Ref 'AWS::NoValue', {a: ~}]}}
  B: {Type: T, DependsOn: A, Condition: C, Properties: {X: !GetAtt A.B.C, Y: !Join [',', !FindInMap [M, !Ref P, b]]}}
Outputs: {O: {Value: !Base64 '1', Export: {Name: !Split ['a', bab]}}}
";

struct EmptyResolver;

impl Resolver for EmptyResolver {
    fn reference(&self, _: &str) -> Option<Value> {
        None
    }
    fn attribute(&self, _: &str, attribute: &str) -> Result<Value, TemplateError> {
        Ok(attribute.into())
    }
    fn import(&self, _: &str) -> Option<String> {
        None
    }
    fn zones(&self) -> Vec<String> {
        vec![]
    }
}

fn try_all(text: &str) {
    let Ok(template) = Template::read(text) else { return };
    let Ok(texts) = template.parameters_of(&Default::default()) else { return };
    let parameters: Values =
        template.parameters.iter().map(|one| (one.name.clone(), one.value(&texts[&one.name]))).collect();
    let scope = Scope::new(&template, &parameters, &EmptyResolver);
    assert_eq!(template.order().map(|order| order.len()), Ok(template.resources.len()));
    for resource in template.resources.values() {
        let _ = (scope.holds(resource.condition.as_deref()), scope.members(&resource.properties));
    }
    for output in &template.outputs {
        let _ = scope.resolve(&output.value);
    }
}

proptest! {
    #[test]
    fn any_text(text: String) {
        try_all(&text);
    }

    /// Parts of it are left out, doubled, or put elsewhere.
    #[test]
    fn nearly_a_template(changes in prop::collection::vec((0..TEMPLATE.len(), 0..40_usize, 0..TEMPLATE.len()), 1..5)) {
        let mut text = TEMPLATE.to_owned();
        for (from, length, to) in changes {
            let part: String = TEMPLATE.chars().skip(from).take(length).collect();
            let at = to.min(text.len());
            if length % 2 == 0 {
                text.insert_str(at, &part);
            } else {
                text.replace_range(at..(at + length).min(text.len()), &part);
            }
        }
        try_all(&text);
    }
}

#[test]
fn the_template_itself_is_one() {
    assert_eq!(Template::read(&TEMPLATE.replace("{a: ~}", "1")).map(|template| template.resources.len()), Ok(2));
}
