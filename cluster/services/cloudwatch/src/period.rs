//! Aggregates the points of a series by period.

use crate::context::Reader;
use crate::math::PointBudget;
use crate::prelude::*;
use breakwater_metrics::{MetricName, Stats, Unit};
use breakwater_metrics_store::{FIVE_MINUTES_DAYS, MINUTES_DAYS, Point, Range, SECONDS_S};

const DAY_S: i64 = 86_400;
/// Times are clamped to this distance from 1970, some 30,000 years, so that their differences can't overflow.
const TIME_MAX_S: i64 = 1 << 40;
/// The number of series in one read.
const BATCH: usize = 100;

/// A time range, divided into periods from its start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Window {
    pub start_s: i64,
    pub end_s: i64,
    pub period_s: i64,
}

pub fn check(period_s: i64) -> Result<(), AwsError> {
    if period_s < 60 && ![1, 5, 10, 20, 30].contains(&period_s) {
        return Err(invalid("The parameter Period must be a value in the set [1, 5, 10, 20, 30]."));
    }
    match period_s >= 60 && period_s % 60 != 0 {
        true => Err(invalid("The parameter Period must be a multiple of 60.")),
        false => Ok(()),
    }
}

impl Window {
    /// Rounds the start down to the resolution at which data of that age is retained.
    pub fn new(start_s: i64, end_s: i64, period_s: i64, now_s: i64) -> Window {
        let [start_s, end_s] = [start_s, end_s].map(|at| at.clamp(-TIME_MAX_S, TIME_MAX_S));
        let age_s = now_s - start_s;
        let step_s = if period_s < 60 {
            period_s
        } else if age_s > FIVE_MINUTES_DAYS * DAY_S {
            3_600
        } else if age_s > MINUTES_DAYS * DAY_S {
            300
        } else {
            60
        };
        Window { start_s: start_s - start_s.rem_euclid(step_s), end_s, period_s }
    }

    /// Returns the oldest time whose data is retained at a resolution that this period can use.
    fn oldest_s(self, now_s: i64) -> i64 {
        let retention_s = if self.period_s % 60 != 0 {
            SECONDS_S
        } else if self.period_s % 300 != 0 {
            MINUTES_DAYS * DAY_S
        } else if self.period_s % 3_600 != 0 {
            FIVE_MINUTES_DAYS * DAY_S
        } else {
            return i64::MIN;
        };
        now_s - retention_s
    }

    /// Returns the aggregated periods of each series.
    pub fn read(self, reader: &Reader, metrics: &[MetricName]) -> Result<Vec<Periods>, AwsError> {
        let oldest_s = self.oldest_s(reader.now_s);
        let found = reader.read(metrics, self.range(oldest_s, reader.now_s)).map_err(AwsError::internal)?;
        Ok(found.into_iter().map(|points| self.collect(points, oldest_s)).collect())
    }

    /// Reads like [`Window::read`], but in batches that count against the budget, and passes each series on.
    pub fn for_each(
        self,
        reader: &Reader,
        metrics: &[MetricName],
        budget: &PointBudget<'_>,
        each: &mut dyn FnMut(&MetricName, &Periods) -> Result<(), String>,
    ) -> Result<(), AwsError> {
        let oldest_s = self.oldest_s(reader.now_s);
        let refused = |reason| AwsError::validation(format!("Error in reading metrics: {reason}"));
        for batch in metrics.chunks(BATCH) {
            let series = reader.read(batch, self.range(oldest_s, reader.now_s)).map_err(AwsError::internal)?;
            for (metric, points) in batch.iter().zip(series) {
                budget.spend(points.len()).map_err(refused)?;
                each(metric, &self.collect(points, oldest_s)).map_err(refused)?;
            }
        }
        Ok(())
    }

    /// The part of the window that can have values: reading takes time for each hour of it.
    fn range(self, oldest_s: i64, now_s: i64) -> Range {
        let from_s = self.start_s.max(oldest_s);
        Range { from_s, to_s: self.end_s.min(now_s + DAY_S).max(from_s), by_second: self.period_s < 60 }
    }

    fn collect(self, points: Vec<Point>, oldest_s: i64) -> Periods {
        let mut periods = Periods::new();
        for point in points.into_iter().filter(|point| point.unix_s >= oldest_s) {
            let at = point.unix_s - (point.unix_s - self.start_s).rem_euclid(self.period_s);
            periods.entry(point.unit).or_default().entry(at).or_default().add(&point.stats);
        }
        periods
    }
}

/// Statistics by unit, then by the start of the period.
pub type Periods = BTreeMap<Unit, BTreeMap<i64, Stats>>;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn periods_are_counted_from_the_rounded_start() {
        let now = 100 * DAY_S;
        let window = Window::new(now - 7_000, now, 3_600, now);
        assert_eq!(window.start_s % 60, 0);
        let point = |unix_s| Point { unix_s, unit: Unit::NONE, stats: Stats::of(1.0) };
        let points = vec![point(window.start_s), point(window.start_s + 3_599), point(window.start_s + 3_600)];
        let periods = window.collect(points, i64::MIN);
        let counts: Vec<(i64, f64)> =
            periods[&Unit::NONE].iter().map(|(at, stats)| (*at - window.start_s, stats.count)).collect();
        assert_eq!(counts, [(0, 2.0), (3_600, 1.0)]);
    }

    #[test]
    fn only_hours_that_can_have_values_are_read() {
        let now = 20_000 * DAY_S;
        let read = |start_s, end_s| {
            let window = Window { start_s, end_s, period_s: 1 };
            let range = window.range(window.oldest_s(now), now);
            (range.from_s - now, range.to_s - now)
        };
        assert_eq!(read(0, 250_000_000_000), (-SECONDS_S, DAY_S));
        assert_eq!(read(now - 60, now), (-60, 0));
        assert_eq!(read(now + 9 * DAY_S, now + 10 * DAY_S), (9 * DAY_S, 9 * DAY_S));
    }

    #[test]
    fn a_period_that_is_too_short_for_old_values_gets_none_of_them() {
        let (now, day) = (1_000 * DAY_S, DAY_S);
        let oldest = |period_s| now - Window { start_s: 0, end_s: now, period_s }.oldest_s(now).max(0);
        assert_eq!((oldest(10), oldest(60), oldest(300), oldest(3_600)), (SECONDS_S, 15 * day, 63 * day, now));
        assert_eq!(Window::new(now - 20 * day + 299, now, 300, now).start_s, now - 20 * day);
        assert_eq!(Window::new(now - 70 * day + 3_599, now, 3_600, now).start_s, now - 70 * day);
        assert!([1, 5, 30, 60, 120, 86_400].iter().all(|period| check(*period).is_ok()));
        assert!([7, 90, 61].iter().all(|period| check(*period).is_err()));
    }
}
