//! Timestamps: Unix seconds in canonical values, and three text formats on the wire.

use crate::model::TimestampFormat;
use serde_json::Number;
use time::format_description::BorrowedFormatItem;
use time::format_description::well_known::{Iso8601, Rfc2822};
use time::macros::format_description;
use time::{Date, OffsetDateTime, PrimitiveDateTime, Time};

const NANOS: i128 = 1_000_000_000;
/// The HTTP date format: RFC 822 with a four-digit year.
const HTTP_DATE: &[BorrowedFormatItem<'_>] =
    format_description!("[weekday repr:short], [day] [month repr:short] [year] [hour]:[minute]:[second] GMT");
const SECONDS: &[BorrowedFormatItem<'_>] = format_description!("[year]-[month]-[day]T[hour]:[minute]:[second]");

/// Returns None if the time is out of range. The fraction is parsed as digits, since a double would lose precision.
pub(crate) fn moment(seconds: &Number) -> Option<OffsetDateTime> {
    let text = seconds.as_str();
    let (digits, sign) = text.strip_prefix('-').map_or((text, 1), |digits| (digits, -1));
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let nanos = if digits.contains(['e', 'E']) {
        let micros = (seconds.as_f64()? * 1e6).round();
        // This bound is far beyond any valid date and well within `i128`.
        (micros.abs() < 1e20).then(|| micros as i128 * 1_000)?
    } else {
        let fraction = fraction.get(..9).unwrap_or(fraction);
        let scale = 10_i128.pow(9 - u32::try_from(fraction.len()).ok()?);
        let fraction: i128 = if fraction.is_empty() { 0 } else { fraction.parse().ok()? };
        sign * (i128::from(whole.parse::<i64>().ok()?) * NANOS + fraction * scale)
    };
    OffsetDateTime::from_unix_timestamp_nanos(nanos).ok()
}

fn seconds(moment: OffsetDateTime) -> Option<Number> {
    let nanos = moment.unix_timestamp_nanos();
    let (whole, fraction) = (nanos.unsigned_abs() / NANOS.unsigned_abs(), nanos.unsigned_abs() % NANOS.unsigned_abs());
    let sign = if nanos < 0 { "-" } else { "" };
    let text = format!("{sign}{whole}.{fraction:09}");
    text.trim_end_matches('0').trim_end_matches('.').parse().ok()
}

/// Parses any of the formats, because clients do not always use the one in the model.
pub(crate) fn parse(text: &str) -> Option<Number> {
    let text = text.trim();
    if let Ok(number) = text.parse::<Number>() {
        return moment(&number).map(|_| number);
    }
    let iso = || {
        let utc = || PrimitiveDateTime::parse(text, &Iso8601::DEFAULT).ok().map(PrimitiveDateTime::assume_utc);
        let day = || Date::parse(text, &Iso8601::DEFAULT).ok().map(|day| day.with_time(Time::MIDNIGHT).assume_utc());
        OffsetDateTime::parse(text, &Iso8601::DEFAULT).ok().or_else(utc).or_else(day)
    };
    seconds(iso().or_else(|| OffsetDateTime::parse(text, &Rfc2822).ok())?)
}

pub(crate) fn format(seconds: &Number, format: TimestampFormat) -> Option<String> {
    let moment = moment(seconds)?;
    match format {
        TimestampFormat::UnixTimestamp => Some(seconds.to_string()),
        TimestampFormat::Rfc822 => moment.format(HTTP_DATE).ok(),
        TimestampFormat::Iso8601 => {
            let whole = moment.format(SECONDS).ok()?;
            // AWS writes milliseconds or none.
            Some(match (moment.nanosecond(), moment.microsecond()) {
                (0, _) => format!("{whole}Z"),
                (_, micros) if micros % 1_000 == 0 => format!("{whole}.{:03}Z", micros / 1_000),
                (_, micros) => format!("{whole}.{micros:06}Z"),
            })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn number(text: &str) -> Number {
        text.parse().unwrap()
    }

    #[test]
    fn times_in_all_formats_are_the_same_seconds() {
        for (text, expected) in [
            ("2018-01-02T05:04:05Z", "1514869445"),
            ("2018-01-02T05:04:05.120Z", "1514869445.12"),
            ("2018-01-02T06:04:05.000001+01:00", "1514869445.000001"),
            ("2018-01-02T05:04:05", "1514869445"),
            ("2018-01-02", "1514851200"),
            ("Tue, 02 Jan 2018 05:04:05 GMT", "1514869445"),
            ("1514869445.5", "1514869445.5"),
            ("1969-12-31T23:59:58.5Z", "-1.5"),
        ] {
            assert_eq!(parse(text), Some(number(expected)), "{text}");
        }
        for bad in ["", "yesterday", "2018-13-01", "1e300", "99999999999999999999", "2018-01-02T05:04:05Zx"] {
            assert_eq!(parse(bad), None, "{bad}");
        }
    }

    #[test]
    fn times_are_written_as_aws_does() {
        for (seconds, iso, http) in [
            ("1514869445", "2018-01-02T05:04:05Z", "Tue, 02 Jan 2018 05:04:05 GMT"),
            ("1514869445.12", "2018-01-02T05:04:05.120Z", "Tue, 02 Jan 2018 05:04:05 GMT"),
            ("1.514869445123E9", "2018-01-02T05:04:05.123Z", "Tue, 02 Jan 2018 05:04:05 GMT"),
            ("-1.5", "1969-12-31T23:59:58.500Z", "Wed, 31 Dec 1969 23:59:58 GMT"),
            ("0.1234567", "1970-01-01T00:00:00.123456Z", "Thu, 01 Jan 1970 00:00:00 GMT"),
        ] {
            let seconds = number(seconds);
            assert_eq!(format(&seconds, TimestampFormat::Iso8601).as_deref(), Some(iso));
            assert_eq!(format(&seconds, TimestampFormat::Rfc822).as_deref(), Some(http));
            assert_eq!(format(&seconds, TimestampFormat::UnixTimestamp), Some(seconds.to_string()));
        }
        assert_eq!(format(&number("1e20"), TimestampFormat::Iso8601), None);
    }
}
