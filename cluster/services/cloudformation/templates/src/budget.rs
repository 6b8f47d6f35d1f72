//! The limits of one evaluation of a template.

use crate::{TemplateError, invalid};
use breakwater_evaluation::{Exceeded, Limits, VALUE_BYTES};
use serde_json::Value;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

/// The limit of nested values, functions and conditions.
const DEPTH_MAX: usize = 200;
/// The limit of all evaluated values: nested functions can grow exponentially.
const BYTES_MAX: usize = 16 << 20;
/// The cost of a step, and the overhead of a value. It limits an evaluation to 262,144 steps.
pub(crate) const STEP_BYTES: usize = VALUE_BYTES;

/// The work that an evaluation has done so far. Scopes that share it share its limits and its evaluated conditions.
pub struct Budget {
    /// `None` while a condition is being evaluated.
    pub(crate) conditions: RefCell<BTreeMap<String, Option<bool>>>,
    depth: Cell<usize>,
    work: breakwater_evaluation::Budget,
}

impl Default for Budget {
    fn default() -> Budget {
        let work = breakwater_evaluation::Budget::new(Limits::bytes(BYTES_MAX));
        Budget { conditions: RefCell::default(), depth: Cell::new(0), work }
    }
}

fn exceeded(excess: Exceeded) -> TemplateError {
    match excess {
        Exceeded::Bytes => {
            TemplateError(format!("Template error: the template's values have more than {BYTES_MAX} bytes"))
        }
        Exceeded::Steps | Exceeded::Interrupted => too_complex(excess),
    }
}

pub(crate) fn too_complex(excess: Exceeded) -> TemplateError {
    TemplateError(format!("Template error: the template is too complex: {excess}"))
}

impl Budget {
    /// Accounts for memory before it is allocated.
    pub(crate) fn reserve(&self, bytes: usize) -> Result<(), TemplateError> {
        self.work.reserve(bytes).map_err(exceeded)
    }

    /// Accounts for a copy of a value.
    pub(crate) fn reserve_copy(&self, value: &Value) -> Result<(), TemplateError> {
        self.work.reserve_copy(value).map_err(exceeded)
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
