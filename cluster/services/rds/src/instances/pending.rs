//! Changes that wait for an instance's maintenance window. They exist only if the region has maintenance windows.

use super::options::InstanceOptions;
use crate::prelude::*;
use breakwater_types::formats::RECOVERY;

const DAYS: [&str; 7] = ["mon", "tue", "wed", "thu", "fri", "sat", "sun"];
const DAY_MINUTES: i64 = 24 * 60;
const WEEK_MINUTES: i64 = 7 * DAY_MINUTES;
/// 1970 began on a Thursday.
const EPOCH_MINUTE: i64 = 3 * DAY_MINUTES;
const WINDOW_MINUTES_MIN: i64 = 30;
/// Sunday from 04:00 to 04:30.
const DEFAULT_WINDOW: Window = Window { start: 6 * DAY_MINUTES + 4 * 60, minutes: WINDOW_MINUTES_MIN };

/// A weekly time range in UTC.
#[derive(Clone, Copy)]
struct Window {
    /// In minutes since Monday began.
    start: i64,
    minutes: i64,
}

impl Window {
    /// Parses `ddd:hh:mm-ddd:hh:mm`.
    fn parse(text: &str) -> Option<Window> {
        let minute_of_week = |text: &str| {
            let [day, hour, minute] = text.split(':').collect::<Vec<_>>()[..] else { return None };
            let (day, _) = (0..).zip(DAYS).find(|(_, name)| name.eq_ignore_ascii_case(day))?;
            let number = |text: &str, end| text.parse::<i64>().ok().filter(|number| (0..end).contains(number));
            Some(day * DAY_MINUTES + number(hour, 24)? * 60 + number(minute, 60)?)
        };
        let (start, end) = text.split_once('-')?;
        let (start, end): (i64, i64) = (minute_of_week(start)?, minute_of_week(end)?);
        Some(Window { start, minutes: (end - start).rem_euclid(WEEK_MINUTES) })
    }
}

/// A malformed window, which may have been stored while windows had no effect, counts as the default one.
pub fn is_in_window(window: &str, unix_ms: i64) -> bool {
    let window = Window::parse(window).filter(|window| window.minutes > 0).unwrap_or(DEFAULT_WINDOW);
    (unix_ms.div_euclid(60_000) + EPOCH_MINUTE - window.start).rem_euclid(WEEK_MINUTES) < window.minutes
}

pub fn check_window(text: &str) -> Result<(), AwsError> {
    match Window::parse(text) {
        None => Err(invalid_parameter("The maintenance window must have the format ddd:hh24:mi-ddd:hh24:mi.")),
        Some(window) if window.minutes < WINDOW_MINUTES_MIN => {
            Err(invalid_parameter("The maintenance window must be at least 30 minutes."))
        }
        Some(_) => Ok(()),
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingChanges {
    pub class: Option<String>,
    pub storage_gb: Option<u32>,
    pub storage_type: Option<String>,
    pub multi_az: Option<bool>,
}

impl PendingChanges {
    pub fn is_empty(&self) -> bool {
        *self == PendingChanges::default()
    }

    /// PendingModifiedValues.
    pub fn describe(&self) -> Value {
        let members = [
            ("AllocatedStorage", json!(self.storage_gb)),
            ("DBInstanceClass", json!(self.class)),
            ("MultiAZ", json!(self.multi_az)),
            ("StorageType", json!(self.storage_type)),
        ];
        members.into_iter().filter(|(_, value)| !value.is_null()).collect()
    }
}

/// Adds the instance's pending changes to the options, which take precedence. Unless they are due now, they then move
/// back into the instance. Requesting a current value cancels its pending change.
pub fn schedule(ctx: &Context, options: &mut InstanceOptions, instance: &mut InstanceRecord, is_immediate: bool) {
    let pending = std::mem::take(&mut instance.pending);
    options.class = options.class.take().or(pending.class);
    options.allocated_storage = options.allocated_storage.or(pending.storage_gb);
    options.storage_type = options.storage_type.take().or(pending.storage_type);
    options.multi_az = options.multi_az.or(pending.multi_az);
    if is_immediate || !ctx.has_maintenance_windows || ctx.formats.active() < RECOVERY {
        return;
    }
    instance.pending = PendingChanges {
        class: options.class.take().filter(|class| *class != instance.class),
        storage_gb: options.allocated_storage.take().filter(|gb| *gb != instance.storage_gb),
        storage_type: options.storage_type.take().filter(|kind| *kind != instance.storage_type),
        multi_az: options.multi_az.take().filter(|multi_az| *multi_az != instance.multi_az),
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_window_recurs_weekly_and_may_span_the_end_of_the_week() {
        // Minutes after Monday, 5 January 1970 began.
        let is_in = |window, minute: i64| is_in_window(window, (4 * DAY_MINUTES + minute) * 60_000);
        let inside = [-16, -15, 14, 15, WEEK_MINUTES].map(|minute| is_in("Sun:23:45-mon:00:15", minute));
        assert_eq!(inside, [false, true, true, false, true]);
        assert!(is_in("whenever", DEFAULT_WINDOW.start) && !is_in("whenever", 0));
    }

    #[test]
    fn a_window_needs_days_and_half_an_hour() {
        assert!(check_window("Mon:00:00-Mon:03:00").is_ok());
        for bad in ["", "03:00-03:30", "mon:03:00-mon:03:29", "mon:24:00-tue:01:00", "monday:01:00-tue:01:00"] {
            assert!(check_window(bad).is_err(), "{bad}");
        }
    }
}
