//! The recurrence of a scheduled action: a Unix cron expression with five fields, in a time zone.

use breakwater_schedules::Schedule;
use std::collections::BTreeSet;

const WEEKDAYS: [&str; 7] = ["SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT"];
const TEXT_BYTES_MAX: usize = 255;

/// It occurs whenever one of the schedules does: if Unix cron has both kinds of day, either suffices.
pub struct Recurrence(Vec<Schedule>);

/// Returns the names of the days in a field such as `1-5` or `0,SAT`. Sunday is 0 and 7.
fn weekday_names(field: &str) -> Option<String> {
    let number = |text: &str| {
        WEEKDAYS
            .iter()
            .position(|name| name.eq_ignore_ascii_case(text))
            .or_else(|| text.parse().ok().filter(|day| *day <= 7))
    };
    let mut days = BTreeSet::new();
    for item in field.split(',') {
        let (range, step) = match item.split_once('/') {
            Some((range, step)) => (range, Some(step.parse().ok().filter(|step| *step > 0)?)),
            None => (item, None),
        };
        let (first, last) = match range.split_once('-') {
            Some((first, last)) => (number(first)?, number(last)?),
            None if range == "*" => (0, 6),
            None => (number(range)?, if step.is_some() { 7 } else { number(range)? }),
        };
        let last = if last < first { last + 7 } else { last };
        days.extend((first..=last).step_by(step.unwrap_or(1)).map(|day| WEEKDAYS[day % 7]));
    }
    Some(Vec::from_iter(days).join(","))
}

impl Recurrence {
    /// The error is a message for the user.
    pub fn parse(text: &str, time_zone: Option<&str>) -> Result<Recurrence, String> {
        let invalid =
            || "Given recurrence string is not valid: it has five fields, from the minute to the weekday.".to_owned();
        let fields: Vec<&str> = text.split_whitespace().collect();
        let (&[minute, hour, day, month, weekday], true) = (&fields[..], text.len() <= TEXT_BYTES_MAX) else {
            return Err(invalid());
        };
        let mut days = Vec::new();
        if weekday != "*" {
            days.push(("?", weekday_names(weekday).ok_or_else(invalid)?));
        }
        if day != "*" || days.is_empty() {
            days.push((day, "?".to_owned()));
        }
        let schedule = |(day, weekday): (&str, String)| {
            Schedule::parse(&format!("cron({minute} {hour} {day} {month} {weekday} *)"))?
                .in_zone(time_zone.unwrap_or("UTC"))
        };
        days.into_iter().map(schedule).collect::<Result<_, _>>().map(Recurrence).map_err(|error| error.to_string())
    }

    /// Times are seconds since 1970.
    pub fn next_after(&self, time: i64) -> Option<i64> {
        self.0.iter().filter_map(|schedule| schedule.next_after(time)).min()
    }

    pub fn last_until(&self, time: i64) -> Option<i64> {
        self.0.iter().filter_map(|schedule| schedule.last_until(time)).max()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2026-12-21 at midnight, a Monday.
    const MONDAY: i64 = 1_797_811_200;

    #[test]
    fn weekdays_and_days_follow_unix_cron() {
        let hours_until =
            |text, zone| (Recurrence::parse(text, zone).unwrap().next_after(MONDAY).unwrap() - MONDAY) / 3_600;
        assert_eq!(hours_until("0 9 * * 1-5", None), 9);
        assert_eq!(hours_until("0 9 * * *", Some("Europe/Berlin")), 8);
        assert_eq!([hours_until("0 0 * * 0", None), hours_until("0 0 * * 7", None)], [144, 144]);
        assert_eq!(hours_until("0 0 * * fri-sun", None), 96);
        assert_eq!([hours_until("0 0 23 * 5", None), hours_until("0 0 30 * 5", None)], [48, 96]);
    }

    #[test]
    fn other_forms_are_rejected() {
        for text in ["", "0 9 * * ? *", "60 * * * *", "0 0 * * 8", "0 0 * * */0", "0 0 * * ,"] {
            assert!(Recurrence::parse(text, None).is_err(), "{text}");
        }
        assert!(Recurrence::parse("0 0 * * *", Some("Moon/Base")).is_err());
    }
}
