//! The names and values of a request's expressions.

use std::collections::HashMap;

use serde_json::{Map, Value};

#[derive(Default)]
pub(crate) struct Placeholders {
    /// From `#0` to the name.
    names: Map<String, Value>,
    by_name: HashMap<String, String>,
    /// From `:0` to the value.
    values: Map<String, Value>,
}

impl Placeholders {
    /// Appends the name's placeholder. All expressions of a request share one placeholder per name.
    pub(super) fn name(&mut self, name: &str, text: &mut String) {
        let placeholder = self.by_name.entry(name.to_owned()).or_insert_with(|| {
            let placeholder = format!("#{}", self.names.len());
            self.names.insert(placeholder.clone(), name.into());
            placeholder
        });
        text.push_str(placeholder);
    }

    pub(super) fn value(&mut self, value: Value) -> String {
        let placeholder = format!(":{}", self.values.len());
        self.values.insert(placeholder.clone(), value);
        placeholder
    }

    /// Adds the names and values to the request. Empty maps are omitted, because DynamoDB rejects them.
    pub(crate) fn finish(self, request: &mut Map<String, Value>) {
        for (name, entries) in [("ExpressionAttributeNames", self.names), ("ExpressionAttributeValues", self.values)] {
            if !entries.is_empty() {
                request.insert(name.to_owned(), entries.into());
            }
        }
    }
}
