//! Limits on the time and memory of one request, or of one evaluation of an alarm.

use std::cell::Cell;

/// A step is one data point that is read, copied or computed.
const REQUEST_STEPS_MAX: usize = 30_000_000;
/// Alarms are evaluated one after another, every minute.
const ALARM_STEPS_MAX: usize = 5_000_000;
/// In memory at the same time, at about 20 bytes each: 60 times what one response can hold.
const POINTS_MAX: usize = 6_000_000;

pub struct Budget {
    steps_left: Cell<usize>,
    points: Cell<usize>,
    is_exceeded: Cell<bool>,
}

impl Budget {
    pub fn new(steps: usize) -> Budget {
        Budget { steps_left: Cell::new(steps), points: Cell::new(0), is_exceeded: Cell::new(false) }
    }

    pub fn for_request() -> Budget {
        Budget::new(REQUEST_STEPS_MAX)
    }

    pub fn for_alarm() -> Budget {
        Budget::new(ALARM_STEPS_MAX)
    }

    pub fn is_exceeded(&self) -> bool {
        self.is_exceeded.get()
    }

    /// Fails from the first excess on.
    pub fn spend(&self, steps: usize) -> Result<(), String> {
        match self.steps_left.get().checked_sub(steps) {
            Some(left) if !self.is_exceeded() => {
                self.steps_left.set(left);
                Ok(())
            }
            _ => {
                self.is_exceeded.set(true);
                Err("too many data points to compute. Use fewer metrics or expressions, a shorter time range or a longer period".to_owned())
            }
        }
    }

    /// Call this before that many points are created.
    pub fn reserve(&self, points: usize) -> Result<(), String> {
        self.points.set(self.points.get().saturating_add(points));
        if self.points.get() > POINTS_MAX {
            self.is_exceeded.set(true);
        }
        self.spend(points)
    }

    pub(super) fn reserved(&self) -> usize {
        self.points.get()
    }

    /// Intermediate results have been dropped, and this many points remain.
    pub(super) fn release_to(&self, points: usize) {
        self.points.set(points);
    }
}
