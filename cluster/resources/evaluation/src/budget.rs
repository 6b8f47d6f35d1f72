//! The steps and bytes that one evaluation may use.

use crate::interrupt;
use serde_json::Value;
use std::cell::Cell;

/// The memory that a JSON value or a member's name takes, without its text.
pub const VALUE_BYTES: usize = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// A step is a small, constant amount of work, such as visiting a value.
    pub steps: usize,
    /// What the input expands to in memory.
    pub bytes: usize,
}

impl Limits {
    pub const DEFAULT: Limits = Limits { steps: 20_000_000, bytes: 64 << 20 };

    pub const fn steps(steps: usize) -> Limits {
        Limits { steps, ..Limits::DEFAULT }
    }

    pub const fn bytes(bytes: usize) -> Limits {
        Limits { bytes, ..Limits::DEFAULT }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Exceeded {
    #[error("it takes too many steps")]
    Steps,
    #[error("it expands to too many bytes")]
    Bytes,
    /// The deadline has passed, or the caller no longer waits.
    #[error("it takes too long")]
    Interrupted,
}

/// What an evaluation may still use. After the first excess, every charge fails.
#[derive(Debug)]
pub struct Budget {
    steps_left: Cell<usize>,
    bytes_left: Cell<usize>,
    exceeded: Cell<Option<Exceeded>>,
}

impl Default for Budget {
    fn default() -> Budget {
        Budget::new(Limits::DEFAULT)
    }
}

impl Budget {
    pub const fn new(limits: Limits) -> Budget {
        Budget { steps_left: Cell::new(limits.steps), bytes_left: Cell::new(limits.bytes), exceeded: Cell::new(None) }
    }

    /// Accounts for work before it is done.
    #[inline]
    pub fn charge(&self, steps: usize) -> Result<(), Exceeded> {
        self.take(&self.steps_left, steps, Exceeded::Steps, steps)
    }

    /// Accounts for memory before it is allocated.
    #[inline]
    pub fn reserve(&self, bytes: usize) -> Result<(), Exceeded> {
        self.take(&self.bytes_left, bytes, Exceeded::Bytes, 1 + bytes / VALUE_BYTES)
    }

    /// Returns reserved memory that has been freed.
    pub fn release(&self, bytes: usize) {
        self.bytes_left.set(self.bytes_left.get().saturating_add(bytes));
    }

    /// Accounts for a copy of a value: its bytes, and a step for each value in it.
    pub fn reserve_copy(&self, value: &Value) -> Result<(), Exceeded> {
        let mut pending = Vec::new();
        let mut next = Some(value);
        while let Some(value) = next {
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
            self.charge(1)?;
            self.reserve(bytes + VALUE_BYTES)?;
            next = pending.pop();
        }
        Ok(())
    }

    /// Clones a value if the budget allows it.
    pub fn copy(&self, value: &Value) -> Result<Value, Exceeded> {
        self.reserve_copy(value).map(|()| value.clone())
    }

    /// The first excess, if there was one.
    pub fn exceeded(&self) -> Option<Exceeded> {
        self.exceeded.get()
    }

    /// What is left, to continue in a later evaluation.
    pub fn left(&self) -> Limits {
        Limits { steps: self.steps_left.get(), bytes: self.bytes_left.get() }
    }

    #[inline]
    fn take(&self, left: &Cell<usize>, amount: usize, excess: Exceeded, work: usize) -> Result<(), Exceeded> {
        if let Some(exceeded) = self.exceeded.get() {
            return Err(exceeded);
        }
        let exceeded = match left.get().checked_sub(amount) {
            None => excess,
            Some(_) if interrupt::is_due(work) => Exceeded::Interrupted,
            Some(rest) => {
                left.set(rest);
                return Ok(());
            }
        };
        self.exceeded.set(Some(exceeded));
        Err(exceeded)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn every_charge_fails_after_the_first_excess() {
        let budget = Budget::new(Limits { steps: 10, bytes: 100 });
        assert_eq!(budget.charge(10), Ok(()));
        assert_eq!(budget.reserve(100), Ok(()));
        budget.release(40);
        assert_eq!(budget.left(), Limits { steps: 0, bytes: 40 });
        assert_eq!(budget.reserve(usize::MAX), Err(Exceeded::Bytes));
        assert_eq!(budget.charge(0), Err(Exceeded::Bytes));
    }

    #[test]
    fn a_copy_costs_its_values_and_their_text() {
        let value = json!({"ab": ["cde", 12, null]});
        let bytes = 5 * VALUE_BYTES + 7;
        assert_eq!(Budget::new(Limits { steps: 5, bytes }).copy(&value).as_ref(), Ok(&value));
        assert_eq!(Budget::new(Limits::bytes(bytes - 1)).copy(&value), Err(Exceeded::Bytes));
        assert_eq!(Budget::new(Limits::steps(4)).copy(&value), Err(Exceeded::Steps));
    }
}
