//! A limit on the work of one decision. Matching takes up to the product of the sizes of the patterns and of the values, and a
//! caller can choose both.

use std::cell::Cell;

/// A step is about one byte compared. Ordinary decisions take hundreds.
const STEPS_MAX: usize = 20_000_000;

pub(crate) struct Budget {
    steps_left: Cell<usize>,
}

impl Budget {
    pub(crate) fn new() -> Budget {
        Budget { steps_left: Cell::new(STEPS_MAX) }
    }

    /// Returns false when the budget is exhausted. From then on, the result of a match means nothing.
    pub(crate) fn spend(&self, steps: usize) -> bool {
        self.steps_left.set(self.steps_left.get().saturating_sub(steps));
        !self.is_exhausted()
    }

    pub(crate) fn is_exhausted(&self) -> bool {
        self.steps_left.get() == 0
    }
}
