//! Collects the references in a value of a template.

use crate::Scope;
use crate::sub::{Part, parts};
use serde_json::{Map, Value};
use std::collections::BTreeSet;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct References {
    /// Arguments of `Ref`: parameters, pseudo parameters and resources.
    pub names: BTreeSet<String>,
    /// Resources in `Fn::GetAtt`.
    pub resources: BTreeSet<String>,
    /// Resources with their attributes, where those are constant.
    pub attributes: BTreeSet<(String, String)>,
    pub conditions: BTreeSet<String>,
}

impl References {
    pub fn of(value: &Value) -> References {
        let mut all = References::default();
        all.add(value);
        all
    }

    pub fn add(&mut self, value: &Value) {
        match value {
            Value::Array(values) => values.iter().for_each(|value| self.add(value)),
            Value::Object(members) => {
                // Functions are objects with one member.
                if let (1, Some((name, argument))) = (members.len(), members.iter().next()) {
                    self.function(name, argument);
                }
                members.values().for_each(|value| self.add(value));
            }
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
        }
    }

    /// Like [`References::add`], but follows only the branch of each `Fn::If` that its condition selects.
    pub fn add_selected(&mut self, scope: &Scope<'_>, value: &Value) {
        match value {
            Value::Array(values) => values.iter().for_each(|value| self.add_selected(scope, value)),
            Value::Object(members) => self.add_selected_members(scope, members),
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
        }
    }

    pub fn add_selected_members(&mut self, scope: &Scope<'_>, members: &Map<String, Value>) {
        if let (1, Some((name, argument))) = (members.len(), members.iter().next()) {
            self.function(name, argument);
            if let ("Fn::If", Some([Value::String(condition), yes, no])) =
                (name.as_str(), argument.as_array().map(Vec::as_slice))
            {
                // A condition that can't be evaluated selects nothing.
                if let Ok(holds) = scope.holds(Some(condition)) {
                    self.add_selected(scope, if holds { yes } else { no });
                }
                return;
            }
        }
        members.values().for_each(|value| self.add_selected(scope, value));
    }

    fn function(&mut self, name: &str, argument: &Value) {
        match (name, argument) {
            ("Ref", Value::String(name)) => drop(self.names.insert(name.clone())),
            ("Condition", Value::String(name)) => drop(self.conditions.insert(name.clone())),
            ("Fn::If", Value::Array(parts)) => {
                self.conditions.extend(parts.first().and_then(Value::as_str).map(str::to_owned))
            }
            ("Fn::GetAtt", Value::Array(parts)) => {
                self.resources.extend(parts.first().and_then(Value::as_str).map(str::to_owned));
                if let [Value::String(resource), Value::String(attribute)] = &parts[..] {
                    self.attribute((resource, attribute));
                }
            }
            ("Fn::GetAtt", Value::String(text)) => text.split_once('.').into_iter().for_each(|one| self.attribute(one)),
            ("Fn::Sub", Value::String(text)) => self.sub(text, None),
            ("Fn::Sub", Value::Array(values)) => {
                self.sub(values.first().and_then(Value::as_str).unwrap_or_default(), values.get(1));
            }
            _ => {}
        }
    }

    fn sub(&mut self, text: &str, given: Option<&Value>) {
        for part in parts(text).unwrap_or_default() {
            let Part::Name(name) = part else { continue };
            if given.is_some_and(|given| given.get(name).is_some()) {
                continue;
            }
            match name.split_once('.') {
                Some(attribute) => self.attribute(attribute),
                None => drop(self.names.insert(name.to_owned())),
            }
        }
    }

    fn attribute(&mut self, (resource, attribute): (&str, &str)) {
        self.resources.insert(resource.to_owned());
        self.attributes.insert((resource.to_owned(), attribute.to_owned()));
    }
}
