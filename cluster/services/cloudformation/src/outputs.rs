//! A stack's outputs.

use crate::record::Output;
use breakwater_templates::{Scope, Template, TemplateError, text};
use serde_json::Value;

/// The limit of all names and values.
const BYTES_MAX: usize = 64 << 10;

/// Resolves the outputs whose condition is true.
pub fn of(template: &Template, scope: &Scope<'_>) -> Result<Vec<Output>, TemplateError> {
    let (mut all, mut bytes) = (Vec::new(), 0);
    for output in &template.outputs {
        if !scope.holds(output.condition.as_deref())? {
            continue;
        }
        let resolved = |value: &Value| -> Result<Option<String>, TemplateError> {
            match scope.resolve(value)?.unwrap_or_default() {
                // Lists are joined with commas.
                Value::Array(values) => Ok(Some(values.iter().filter_map(text).collect::<Vec<_>>().join(","))),
                value => Ok(text(&value)),
            }
        };
        let Some(value) = resolved(&output.value)? else {
            return Err(TemplateError(format!("Template format error: Output {} is malformed.", output.name)));
        };
        let export = output.export.as_ref().map(resolved).transpose()?.flatten();
        bytes += output.name.len() + value.len() + export.as_ref().map_or(0, String::len);
        if bytes > BYTES_MAX {
            return Err(TemplateError(format!("Template error: the outputs have more than {BYTES_MAX} bytes")));
        }
        all.push(Output { name: output.name.clone(), value, description: output.description.clone(), export });
    }
    Ok(all)
}
