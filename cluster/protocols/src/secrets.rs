//! Members that hold secrets, which audit events, logs and error messages must not repeat.

use crate::limits::DEPTH_MAX;
use crate::model::{Kind, Member, Model, Operation, Shape};
use serde_json::Value;

/// Selects an operation's input or output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    Input,
    Output,
}

impl Operation<'_> {
    /// An input or output without its secrets, for events and logs. Members that the model lacks are left out too.
    pub fn without_secrets(self, side: Side, value: Value) -> Value {
        let shape = match side {
            Side::Input => self.input(),
            Side::Output => self.output(),
        };
        shape.map_or(Value::Null, |shape| without_secrets(self.model(), shape, value))
    }
}

/// Whether the entire value must be redacted, because the member or all of its elements are secret.
pub(crate) fn is_hidden<'m>(model: &'m Model, mut member: &'m Member) -> bool {
    // Descend through nested collections. A recursive one is treated as secret.
    for _ in 0..DEPTH_MAX {
        match &model.shape(member.shape).kind {
            _ if member.secret => return true,
            Kind::List(element) | Kind::Map { value: element, .. } => member = element,
            _ => return false,
        }
    }
    true
}

fn without_secrets(model: &Model, shape: &Shape, value: Value) -> Value {
    match (&shape.kind, value) {
        (Kind::Structure(structure), Value::Object(members)) => {
            let retained = members.into_iter().filter_map(|(name, value)| {
                let member = structure.member(&name).filter(|member| !is_hidden(model, member))?;
                Some((name, without_secrets(model, model.shape(member.shape), value)))
            });
            Value::Object(retained.collect())
        }
        (Kind::List(element), Value::Array(elements)) => {
            let element = model.shape(element.shape);
            elements.into_iter().map(|value| without_secrets(model, element, value)).collect()
        }
        (Kind::Map { value: element, .. }, Value::Object(entries)) => {
            let retained =
                entries.into_iter().filter(|(key, _)| !shape.secret_keys.iter().any(|secret| **secret == **key));
            let element = model.shape(element.shape);
            Value::Object(retained.map(|(key, value)| (key, without_secrets(model, element, value))).collect())
        }
        // A message that doesn't fit the model could hold anything.
        (Kind::Structure(_) | Kind::List(_) | Kind::Map { .. }, _) => Value::Null,
        (_, Value::Array(_) | Value::Object(_)) if !matches!(shape.kind, Kind::Document) => Value::Null,
        (_, scalar) => scalar,
    }
}
