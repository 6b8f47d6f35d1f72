//! Daily backups: when the next one is due, and how it is named.

use breakwater_types::rfc3339;

const DAY_MS: i64 = 86_400_000;
const MINUTE_MS: i64 = 60_000;

/// Returns when a daily window, such as `03:00-03:30`, last began.
pub fn window_began(window: &str, now_unix_ms: i64) -> i64 {
    let start = window.split('-').next().and_then(|start| start.split_once(':'));
    let minutes =
        start.and_then(|(hours, minutes)| Some(hours.parse::<i64>().ok()? * 60 + minutes.parse::<i64>().ok()?));
    let at = minutes.unwrap_or_default().clamp(0, 24 * 60 - 1) * MINUTE_MS;
    (now_unix_ms - at).div_euclid(DAY_MS) * DAY_MS + at
}

/// Appends the current minute to a name, as in `orders-2026-12-21-03-00`.
pub fn name_with_time(name: &str, now_unix_ms: i64) -> String {
    let minute: String = rfc3339(now_unix_ms.div_euclid(1_000)).chars().take(16).collect();
    format!("{name}-{}", minute.replace(['T', ':'], "-"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_window_begins_once_a_day() {
        let day = 20_000 * DAY_MS;
        let three = day + 180 * MINUTE_MS;
        assert_eq!(window_began("03:00-03:30", three - 1), three - DAY_MS);
        assert_eq!(window_began("03:00-03:30", three), three);
        assert_eq!(window_began("03:00-03:30", three + DAY_MS - 1), three);
        assert_eq!(window_began("", day + 5), day);
        assert_eq!(name_with_time("a", three), "a-2024-10-04-03-00");
    }
}
