//! Schedules, in UTC: `at(2026-12-24T18:00:00)`, `rate(10 minutes)`, `cron(0 9 ? * MON-FRI *)`.

use time::macros::format_description;
use time::{OffsetDateTime, PrimitiveDateTime};

#[derive(Clone, Debug, PartialEq)]
pub enum Schedule {
    /// All times and intervals here are in minutes, and times count from 1970.
    At(i64),
    Rate(i64),
    /// The matching values of minute, hour, day of the month, month, day of the week (1 is Sunday) and year. None
    /// matches every value.
    Cron([Option<Vec<u16>>; 6]),
}

const MONTHS: [&str; 12] = ["JAN", "FEB", "MAR", "APR", "MAY", "JUN", "JUL", "AUG", "SEP", "OCT", "NOV", "DEC"];
const DAYS: [&str; 7] = ["SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT"];
/// The first and last value of each field, and the names of its values if it has any.
const FIELDS: [(u16, u16, &[&str]); 6] =
    [(0, 59, &[]), (0, 23, &[]), (1, 31, &[]), (1, 12, &MONTHS), (1, 7, &DAYS), (1_970, 2_199, &[])];

/// Parses a field such as `*/5`, `9-17`, `MON-FRI` or `1,15`.
fn field(text: &str, (first, last, names): (u16, u16, &[&str])) -> Option<Option<Vec<u16>>> {
    if text == "*" || text == "?" {
        return Some(None);
    }
    let value = |text: &str| {
        let named = names.iter().position(|name| name.eq_ignore_ascii_case(text)).and_then(|at| u16::try_from(at).ok());
        named.map(|at| at + first).or_else(|| text.parse().ok()).filter(|value| (first..=last).contains(value))
    };
    let mut values = Vec::new();
    for part in text.split(',') {
        let (range, step) = match part.split_once('/') {
            Some((range, step)) => (range, step.parse::<usize>().ok().filter(|step| *step > 0)?),
            None => (part, 1),
        };
        let (from, to) = match range.split_once('-') {
            Some((from, to)) => (value(from)?, value(to)?),
            None if range == "*" => (first, last),
            None if part.contains('/') => (value(range)?, last),
            None => (value(range)?, value(range)?),
        };
        if from > to {
            return None;
        }
        values.extend((from..=to).step_by(step));
    }
    // Ranges may overlap, and the list is searched for each minute.
    values.sort_unstable();
    values.dedup();
    Some(Some(values))
}

impl Schedule {
    pub fn parse(text: &str) -> Option<Schedule> {
        let (kind, rest) = text.trim().split_once('(')?;
        let inner = rest.strip_suffix(')')?.trim();
        match kind {
            "at" => {
                let format = format_description!("[year]-[month]-[day]T[hour]:[minute]:[second]");
                let at = PrimitiveDateTime::parse(inner, &format).ok()?.assume_utc();
                Some(Schedule::At(at.unix_timestamp().div_euclid(60)))
            }
            "rate" => {
                let (count, unit) = inner.split_once(' ')?;
                let minutes = match unit.trim_end_matches('s') {
                    "minute" => 1,
                    "hour" => 60,
                    "day" => 1_440,
                    _ => return None,
                };
                count
                    .parse::<i64>()
                    .ok()
                    .filter(|count| (1..=100_000).contains(count))
                    .map(|count| Schedule::Rate(count * minutes))
            }
            "cron" => {
                let parts: Vec<&str> = inner.split_whitespace().collect();
                let [a, b, c, d, e, f] = parts[..] else { return None };
                let fields = [a, b, c, d, e, f];
                let mut values: [Option<Vec<u16>>; 6] = Default::default();
                for (n, text) in fields.into_iter().enumerate() {
                    values[n] = field(text, FIELDS[n])?;
                }
                Some(Schedule::Cron(values))
            }
            _ => None,
        }
    }

    /// Whether the schedule is due in this minute. A rate counts from the minute in which its action was created.
    pub fn is_due(&self, minute: i64, created_minute: i64) -> bool {
        match self {
            Schedule::At(at) => *at == minute,
            Schedule::Rate(interval) => minute > created_minute && (minute - created_minute) % interval == 0,
            Schedule::Cron(fields) => {
                let Ok(at) = OffsetDateTime::from_unix_timestamp(minute * 60) else { return false };
                let now = [
                    u16::from(at.minute()),
                    u16::from(at.hour()),
                    u16::from(at.day()),
                    u16::from(u8::from(at.month())),
                    u16::from(at.weekday().number_from_sunday()),
                    u16::try_from(at.year()).unwrap_or(0),
                ];
                fields.iter().zip(now).all(|(field, now)| field.as_ref().is_none_or(|values| values.contains(&now)))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2026-12-21 is a Monday.
    fn minute(day: i64, hour: i64, minute: i64) -> i64 {
        29_963_520 + (day - 21) * 1_440 + hour * 60 + minute
    }

    #[test]
    fn schedules_are_due_at_their_minutes() {
        for (text, due, not) in [
            ("at(2026-12-24T18:00:00)", minute(24, 18, 0), minute(24, 18, 1)),
            ("cron(0 9 ? * MON-FRI *)", minute(21, 9, 0), minute(20, 9, 0)),
            ("cron(*/15 9-17 * * ? 2026)", minute(22, 17, 45), minute(22, 18, 0)),
            ("cron(0 0 1,15,21 DEC ? *)", minute(21, 0, 0), minute(22, 0, 0)),
            ("rate(2 hours)", minute(21, 2, 0), minute(21, 1, 0)),
        ] {
            let schedule = Schedule::parse(text).unwrap();
            assert!(schedule.is_due(due, minute(21, 0, 0)) && !schedule.is_due(not, minute(21, 0, 0)), "{text}");
        }
    }

    #[test]
    fn invalid_schedules_are_rejected() {
        for text in [
            "",
            "rate(0 days)",
            "rate(5 years)",
            "cron(0 9 * *)",
            "cron(60 * * * * *)",
            "cron(5-1 * * * * *)",
            "at(tomorrow)",
            "cron(*/0 * * * * *)",
        ] {
            assert_eq!(Schedule::parse(text), None, "{text}");
        }
    }
}
