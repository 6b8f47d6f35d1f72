//! Fuzzes the parsing, ordering and evaluation of CloudFormation templates.

use breakwater_templates::{Resolver, Scope, Template, TemplateError, Values};
use serde_json::Value;

/// A stack in which every resource and export exists.
struct Stack;

impl Resolver for Stack {
    fn reference(&self, name: &str) -> Option<Value> {
        Some(name.into())
    }
    fn attribute(&self, _: &str, attribute: &str) -> Result<Value, TemplateError> {
        Ok(attribute.into())
    }
    fn import(&self, name: &str) -> Option<String> {
        Some(name.to_owned())
    }
    fn zones(&self) -> Vec<String> {
        vec!["az-a".to_owned(), "az-b".to_owned()]
    }
}

/// A template that is accepted has an order of all its resources, and evaluates to values or errors.
pub(crate) fn run(data: &[u8]) {
    let Some(template) = std::str::from_utf8(data).ok().and_then(|text| Template::read(text).ok()) else { return };
    assert_eq!(template.order().map(|order| order.len()), Ok(template.resources.len()));
    let Ok(texts) = template.parameters_of(&Default::default()) else { return };
    let parameters: Values =
        template.parameters.iter().map(|one| (one.name.clone(), one.value(&texts[&one.name]))).collect();
    let scope = Scope::new(&template, &parameters, &Stack);
    for resource in template.resources.values() {
        let _ = (scope.holds(resource.condition.as_deref()), scope.members(&resource.properties));
    }
    for output in &template.outputs {
        let _ = scope.resolve(&output.value);
    }
}
