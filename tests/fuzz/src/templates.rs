//! Fuzzes the parsing, transforms, ordering and evaluation of CloudFormation templates.

use breakwater_templates::{Resolver, Scope, Template, TemplateError, UNKNOWN, Values};
use serde_json::Value;

/// A stack in which every resource and export exists, and attributes named `Later` aren't known yet.
struct Stack;

impl Resolver for Stack {
    fn reference(&self, name: &str) -> Option<Value> {
        Some(name.into())
    }
    fn attribute(&self, _: &str, attribute: &str) -> Result<Value, TemplateError> {
        Ok(if attribute == "Later" { UNKNOWN } else { attribute }.into())
    }
    fn import(&self, name: &str) -> Option<String> {
        Some(name.to_owned())
    }
    fn zones(&self) -> Vec<String> {
        vec!["az-a".to_owned(), "az-b".to_owned()]
    }
    fn has_unknowns(&self) -> bool {
        true
    }
}

/// A template that is accepted has an order of all its resources, and evaluates to values or errors.
pub(crate) fn run(data: &[u8]) {
    let Ok(body) = std::str::from_utf8(data) else { return };
    let Ok(mut template) = Template::read(body) else { return };
    let Ok(texts) = template.parameters_of(&Default::default()) else { return };
    let parameters: Values =
        template.parameters.iter().map(|one| (one.name.clone(), one.value(&texts[&one.name]))).collect();
    if !template.transforms.is_empty() {
        // Each snippet has its location as its text.
        let locations = template.snippet_locations(body, &parameters, &Stack).unwrap_or_default();
        let snippets = locations.into_iter().map(|location| (location.clone(), location)).collect();
        let processed = template.process(body, &parameters, &Stack, &snippets);
        let Ok(processed) = processed.and_then(|text| Template::read_processed(&text)) else { return };
        template = processed;
    }
    assert_eq!(template.order().map(|order| order.len()), Ok(template.resources.len()));
    let scope = Scope::new(&template, &parameters, &Stack);
    let lookups = template.rule_lookups().expect("the rules were validated").into_iter();
    let _ = scope.check_rules(&lookups.map(|lookup| (lookup, [("a".to_owned(), "b".to_owned())].into())).collect());
    for resource in template.resources.values() {
        let _ = (scope.holds(resource.condition.as_deref()), scope.members(&resource.properties));
    }
    for output in &template.outputs {
        let _ = scope.resolve(&output.value);
    }
}
