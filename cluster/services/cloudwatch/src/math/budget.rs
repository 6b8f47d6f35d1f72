//! Limits on the time and memory of one request, or of one evaluation of an alarm.

use breakwater_resources::{Budget, Evaluator, Limits};
use std::cell::Cell;

/// In memory at the same time: 60 times what one response can hold.
const POINTS_MAX: usize = 6_000_000;
const POINT_BYTES: usize = 20;

/// A step is one data point that is read, copied or computed.
const fn limits(steps: usize) -> Limits {
    Limits { steps, bytes: POINTS_MAX * POINT_BYTES }
}

pub const REQUEST: Evaluator = Evaluator::new("cloudwatch.metric_data").with_limits(limits(30_000_000));
/// All alarms are evaluated every minute.
pub const ALARM: Evaluator = Evaluator::new("cloudwatch.alarm").with_limits(limits(5_000_000));

/// An evaluation's budget, counted in data points.
pub struct PointBudget<'b> {
    budget: &'b Budget,
    points: Cell<usize>,
}

fn too_many_points<E>(_: E) -> String {
    "too many data points to compute. Use fewer metrics or expressions, a shorter time range or a longer period"
        .to_owned()
}

impl<'b> PointBudget<'b> {
    pub fn new(budget: &'b Budget) -> PointBudget<'b> {
        PointBudget { budget, points: Cell::new(0) }
    }

    /// Fails from the first excess on.
    pub fn spend(&self, steps: usize) -> Result<(), String> {
        self.budget.charge(steps).map_err(too_many_points)
    }

    /// Call this before that many points are created.
    pub fn reserve(&self, points: usize) -> Result<(), String> {
        self.hold(self.points.get().saturating_add(points))?;
        self.spend(points)
    }

    pub(super) fn reserved(&self) -> usize {
        self.points.get()
    }

    /// Sets the number of points that are in memory, as after intermediate results have been dropped.
    pub(super) fn hold(&self, points: usize) -> Result<(), String> {
        let before = self.points.get();
        self.budget.reserve(points.saturating_sub(before).saturating_mul(POINT_BYTES)).map_err(too_many_points)?;
        self.budget.release(before.saturating_sub(points) * POINT_BYTES);
        self.points.set(points);
        Ok(())
    }
}
