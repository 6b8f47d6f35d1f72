//! AWS's schedule expressions, in any time zone: `cron(0 9 ? * MON-FRI *)`, `rate(10 minutes)` and
//! `at(2026-12-24T18:00:00)`. Times are seconds since 1970.
//!
//! This crate must not: read the clock or the machine's time zones. The time zone database is bundled, so that all nodes
//! of one version agree.
//!
//! When daylight saving begins, a fixed time that doesn't exist occurs at the end of the gap. When it ends, a fixed time
//! that exists twice occurs the first time. Expressions with a wildcard or a step in their time follow the clock.

mod cron;

use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use jiff::{Span, Timestamp};

const RATE_COUNT_MAX: i64 = 100_000;
const DAY_S: i64 = 86_400;
/// Daylight saving moves a time by at most this much.
const CLOCK_CHANGE_S_MAX: i64 = 7_200;

/// A message for the user.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Invalid(String);

/// The form of an expression. Each service has its own limits on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    At,
    Rate { count: i64, unit: Unit },
    Cron { has_seconds: bool },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    Minute,
    Hour,
    Day,
}

impl Unit {
    pub fn seconds(self) -> i64 {
        match self {
            Unit::Minute => 60,
            Unit::Hour => 3_600,
            Unit::Day => DAY_S,
        }
    }
}

#[derive(Clone, Debug)]
enum Expression {
    At(DateTime),
    Rate { count: i64, unit: Unit },
    Cron { cron: Box<croner::Cron>, has_seconds: bool },
}

#[derive(Clone, Debug)]
pub struct Schedule {
    expression: Expression,
    zone: TimeZone,
    origin: i64,
    offset_days: u8,
}

fn parse_at(text: &str) -> Result<Expression, Invalid> {
    let time = DateTime::strptime("%Y-%m-%dT%H:%M:%S", text.strip_prefix('+').unwrap_or(text));
    time.map(Expression::At).map_err(|_| Invalid("An at expression has the form at(yyyy-mm-ddThh:mm:ss).".to_owned()))
}

fn parse_rate(text: &str) -> Result<Expression, Invalid> {
    let invalid = || Invalid(format!("A rate is 1 to {RATE_COUNT_MAX} minutes, hours or days, as in rate(7 days)."));
    let (count, unit) = text.split_once(' ').ok_or_else(invalid)?;
    let unit = match unit.trim_end_matches('s') {
        "minute" => Unit::Minute,
        "hour" => Unit::Hour,
        "day" => Unit::Day,
        _ => return Err(invalid()),
    };
    let count = count.parse().ok().filter(|count| (1..=RATE_COUNT_MAX).contains(count)).ok_or_else(invalid)?;
    Ok(Expression::Rate { count, unit })
}

/// Parses an ISO 8601 time, as `2026-04-07T14:29:00-08:00`. Without an offset, it is in UTC.
pub fn parse_time(text: &str) -> Option<i64> {
    let in_utc = || TimeZone::UTC.to_timestamp(text.parse().ok()?).ok();
    text.parse::<Timestamp>().ok().or_else(in_utc).map(Timestamp::as_second)
}

impl Schedule {
    /// The schedule is in UTC until [`Schedule::in_zone`].
    pub fn parse(text: &str) -> Result<Schedule, Invalid> {
        let parts = text.trim().strip_suffix(')').and_then(|text| text.split_once('('));
        let expression = match parts.map(|(form, inner)| (form, inner.trim())) {
            Some(("at", inner)) => parse_at(inner)?,
            Some(("rate", inner)) => parse_rate(inner)?,
            Some(("cron", inner)) => {
                let (cron, has_seconds) = cron::parse(inner)?;
                Expression::Cron { cron: Box::new(cron), has_seconds }
            }
            _ => return Err(Invalid("A schedule is cron(fields), rate(value unit) or at(time).".to_owned())),
        };
        Ok(Schedule { expression, zone: TimeZone::UTC, origin: 0, offset_days: 0 })
    }

    /// `name` is from IANA's database, as `Europe/Berlin`.
    pub fn in_zone(self, name: &str) -> Result<Schedule, Invalid> {
        let zone = TimeZone::get(name).ok().filter(|zone| !zone.is_unknown());
        let zone = zone.ok_or_else(|| Invalid(format!("{name} is not the name of an IANA time zone.")))?;
        Ok(Schedule { zone, ..self })
    }

    /// Sets the first occurrence of a rate. Other expressions don't depend on it.
    #[must_use]
    pub fn counting_from(self, origin: i64) -> Schedule {
        Schedule { origin, ..self }
    }

    /// Moves each occurrence of a cron expression to the same time, some days later.
    pub fn with_offset(self, offset_days: u8) -> Result<Schedule, Invalid> {
        match self.expression {
            Expression::Cron { .. } => Ok(Schedule { offset_days, ..self }),
            _ => Err(Invalid("Only a cron expression can have a schedule offset.".to_owned())),
        }
    }

    pub fn form(&self) -> Form {
        match self.expression {
            Expression::At(_) => Form::At,
            Expression::Rate { count, unit } => Form::Rate { count, unit },
            Expression::Cron { has_seconds, .. } => Form::Cron { has_seconds },
        }
    }

    /// Returns the first occurrence that is later than `time`.
    pub fn next_after(&self, time: i64) -> Option<i64> {
        match &self.expression {
            Expression::At(at) => self.resolve(*at).filter(|at| *at > time),
            Expression::Rate { .. } if time < self.origin => Some(self.origin),
            Expression::Rate { count, unit } => self.last_until(time)?.checked_add(count * unit.seconds()),
            Expression::Cron { cron, .. } => {
                let next = |time: i64| {
                    let from = Timestamp::from_second(time).ok()?.to_zoned_datetime(self.zone.clone());
                    Some(cron.find_next_occurrence(&from, false).ok()?.timestamp().as_second())
                };
                let first = next(time.checked_sub(self.offset_s() + self.margin_s())?);
                let matches = std::iter::successors(first, |time| next(*time));
                matches.map_while(|time| self.add_offset(time)).find(|occurrence| *occurrence > time)
            }
        }
    }

    /// Returns the last occurrence that isn't later than `time`.
    pub fn last_until(&self, time: i64) -> Option<i64> {
        match &self.expression {
            Expression::At(at) => self.resolve(*at).filter(|at| *at <= time),
            Expression::Rate { count, unit } => {
                let elapsed = time.checked_sub(self.origin).filter(|elapsed| *elapsed >= 0)?;
                Some(time - elapsed % (count * unit.seconds()))
            }
            Expression::Cron { cron, .. } => {
                let last = |time: i64| {
                    let from = Timestamp::from_second(time).ok()?.to_zoned_datetime(self.zone.clone());
                    Some(cron.find_previous_occurrence(&from, true).ok()?.timestamp().as_second())
                };
                let first = last(time.checked_sub(self.offset_s() - self.margin_s())?);
                let matches = std::iter::successors(first, |time| last(time - 1));
                matches.map_while(|time| self.add_offset(time)).find(|occurrence| *occurrence <= time)
            }
        }
    }

    /// Formats a time in the schedule's zone, as `2026-12-24T18:00:00+01:00`, or with `Z` for UTC.
    pub fn format(&self, time: i64) -> Option<String> {
        let time = Timestamp::from_second(time).ok()?;
        let offset = self.zone.to_offset(time);
        Some(if offset.seconds() == 0 { time.to_string() } else { time.display_with_offset(offset).to_string() })
    }

    fn resolve(&self, time: DateTime) -> Option<i64> {
        self.zone.to_timestamp(time).ok().map(Timestamp::as_second)
    }

    fn offset_s(&self) -> i64 {
        i64::from(self.offset_days) * DAY_S
    }

    /// The days of an offset may be longer or shorter than 24 hours, so a search begins this much earlier.
    fn margin_s(&self) -> i64 {
        if self.offset_days == 0 { 0 } else { CLOCK_CHANGE_S_MAX }
    }

    fn add_offset(&self, time: i64) -> Option<i64> {
        if self.offset_days == 0 {
            return Some(time);
        }
        let local = self.zone.to_datetime(Timestamp::from_second(time).ok()?);
        self.resolve(local.checked_add(Span::new().days(i64::from(self.offset_days))).ok()?)
    }
}
