//! The durations of `aws:sleep`.

const DATE_UNITS: &[(char, f64)] = &[('W', 604_800.0), ('D', 86_400.0)];
const TIME_UNITS: &[(char, f64)] = &[('H', 3_600.0), ('M', 60.0), ('S', 1.0)];

/// Parses an ISO 8601 duration, as `PT10M` or `P1DT0.5S`. Months and years have no fixed length, so they are refused.
pub fn duration_ms(text: &str) -> Option<i64> {
    let text = text.trim().to_ascii_uppercase();
    let rest = text.strip_prefix('P').filter(|rest| !rest.is_empty() && !rest.ends_with('T'))?;
    let (date, time) = rest.split_once('T').unwrap_or((rest, ""));
    let seconds = sum(date, DATE_UNITS)? + sum(time, TIME_UNITS)?;
    // The conversion saturates.
    Some((seconds * 1_000.0).round() as i64)
}

fn sum(mut text: &str, units: &[(char, f64)]) -> Option<f64> {
    let mut seconds = 0.0;
    for (unit, unit_s) in units {
        let Some((amount, rest)) = text.split_once(*unit) else { continue };
        if !amount.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.') {
            return None;
        }
        seconds += amount.parse::<f64>().ok()? * unit_s;
        text = rest;
    }
    text.is_empty().then_some(seconds)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_have_days_and_smaller_units_in_order() {
        for (text, ms) in [("PT10M", 600_000), ("P1DT1H1M1S", 90_061_000), ("pt0.25s", 250), ("P1W", 604_800_000)] {
            assert_eq!(duration_ms(text), Some(ms), "{text}");
        }
        for text in ["", "P", "PT", "10", "PT-1S", "P1M", "PT1S1M", "PT1e3S", "PTS", "PT1"] {
            assert_eq!(duration_ms(text), None, "{text}");
        }
    }
}
