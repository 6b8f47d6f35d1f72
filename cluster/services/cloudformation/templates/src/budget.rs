//! The limits of one evaluation of a template.

use crate::{TemplateError, invalid};
use serde_json::Value;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

/// The limit of nested values, functions and conditions.
const DEPTH_MAX: usize = 200;
/// The limit of all evaluated values: nested functions can grow exponentially.
const BYTES_MAX: usize = 16 << 20;
/// The cost of a step, and the overhead of a value. It limits an evaluation to 262,144 steps.
pub(crate) const STEP_BYTES: usize = 64;

/// The work that an evaluation has done so far. Scopes that share it share its limits and its evaluated conditions.
#[derive(Default)]
pub struct Budget {
    /// `None` while a condition is being evaluated.
    pub(crate) conditions: RefCell<BTreeMap<String, Option<bool>>>,
    depth: Cell<usize>,
    bytes: Cell<usize>,
}

impl Budget {
    /// Accounts for memory before it is allocated.
    pub(crate) fn reserve(&self, bytes: usize) -> Result<(), TemplateError> {
        self.bytes.set(self.bytes.get().saturating_add(bytes));
        match self.bytes.get() > BYTES_MAX {
            true => invalid(format!("Template error: the template's values have more than {BYTES_MAX} bytes")),
            false => Ok(()),
        }
    }

    /// Accounts for a copy of a value.
    pub(crate) fn reserve_copy(&self, value: &Value) -> Result<(), TemplateError> {
        let mut pending = vec![value];
        while let Some(value) = pending.pop() {
            let bytes = match value {
                Value::String(text) => text.len(),
                // JSON numbers keep all of their digits.
                Value::Number(number) => number.as_str().len(),
                Value::Array(values) => {
                    pending.extend(values);
                    0
                }
                Value::Object(members) => {
                    pending.extend(members.values());
                    members.keys().map(String::len).sum()
                }
                Value::Null | Value::Bool(_) => 0,
            };
            self.reserve(bytes + STEP_BYTES)?;
        }
        Ok(())
    }

    /// Runs one step, one level deeper.
    pub(crate) fn step<T, E: From<TemplateError>>(&self, step: impl FnOnce() -> Result<T, E>) -> Result<T, E> {
        if self.depth.get() == DEPTH_MAX {
            return invalid("Template error: the template's functions are nested too deeply").map_err(E::from);
        }
        self.reserve(STEP_BYTES)?;
        self.depth.set(self.depth.get() + 1);
        let outcome = step();
        self.depth.set(self.depth.get() - 1);
        outcome
    }
}
