//! A rule that is ready to evaluate resources.

use crate::managed_rules::{self, ManagedRule, Subject};
use crate::prelude::*;
use crate::record::{Compliance, Item, Rule, Status};
use breakwater_types::Scope;

pub struct Evaluator {
    managed: &'static ManagedRule,
    scope: Value,
    parameters: Map<String, Value>,
}

impl Evaluator {
    /// Returns None if this build doesn't know the rule's source.
    pub fn new(rule: &Rule) -> Option<Evaluator> {
        let mut definition = rule.definition();
        let managed = managed_rules::find(definition["Source"]["SourceIdentifier"].as_str()?)?;
        let parameters = definition["InputParameters"].as_str().and_then(|text| serde_json::from_str(text).ok());
        Some(Evaluator { managed, scope: definition["Scope"].take(), parameters: parameters.unwrap_or_default() })
    }

    pub fn applies_to(&self, kind: &str) -> bool {
        self.managed.applies_to(kind)
    }

    /// Returns the compliance and its annotation, or None if the rule doesn't apply to the resource.
    pub fn evaluate(&self, account: &Scope, item: &Item, now_unix_ms: i64) -> Option<(Compliance, String)> {
        if item.status == Status::Deleted || !managed_rules::is_in_scope(self.managed, &self.scope, item) {
            return None;
        }
        let subject = Subject::new(account, item, &self.parameters, now_unix_ms);
        let (compliance, annotation) = self.managed.evaluate(&subject);
        (compliance != Compliance::NotApplicable).then(|| (compliance, annotation.to_owned()))
    }
}
