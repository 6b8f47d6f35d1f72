//! Scalars as text, for forms, XML, headers and URIs. See [`crate::Protocol`] for their canonical form.

use crate::model::{Kind, TimestampFormat};
use crate::timestamp;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::{Number, Value};
use std::borrow::Cow;

const NOT_FINITE: [&str; 3] = ["NaN", "Infinity", "-Infinity"];

pub(crate) fn float(value: f64) -> Value {
    match Number::from_f64(value) {
        Some(number) => Value::Number(number),
        None if value.is_nan() => NOT_FINITE[0].into(),
        None if value > 0.0 => NOT_FINITE[1].into(),
        None => NOT_FINITE[2].into(),
    }
}

/// The double of a canonical value.
pub(crate) fn to_f64(value: &Value) -> Option<f64> {
    match value {
        Value::Number(number) => number.as_f64(),
        Value::String(text) if NOT_FINITE.contains(&&**text) => text.parse().ok(),
        _ => None,
    }
}

/// Whether a value is canonical for a scalar.
pub(crate) fn is_canonical(kind: &Kind, value: &Value) -> bool {
    match kind {
        Kind::Boolean => value.is_boolean(),
        Kind::Integer => value.as_i64().is_some_and(|number| i32::try_from(number).is_ok()),
        Kind::Long => value.is_i64(),
        Kind::Float | Kind::Double => to_f64(value).is_some(),
        Kind::String | Kind::Blob => value.is_string(),
        Kind::Timestamp => value.as_number().is_some_and(|seconds| timestamp::moment(seconds).is_some()),
        Kind::Document => true,
        Kind::List(_) | Kind::Map { .. } | Kind::Structure(_) => false,
    }
}

/// Parses a scalar. Returns None if the text is not valid for the kind.
pub(crate) fn from_text(kind: &Kind, text: &str) -> Option<Value> {
    let trimmed = text.trim();
    let value = match kind {
        Kind::String => text.into(),
        Kind::Boolean => trimmed.to_ascii_lowercase().parse::<bool>().ok()?.into(),
        Kind::Integer => trimmed.parse::<i32>().ok()?.into(),
        Kind::Long => trimmed.parse::<i64>().ok()?.into(),
        Kind::Float | Kind::Double if NOT_FINITE.contains(&trimmed) => trimmed.into(),
        // The number is stored as sent, so that no digit is lost.
        Kind::Float | Kind::Double => match trimmed.parse::<Number>() {
            Ok(number) => Value::Number(number),
            Err(_) => Value::Number(Number::from_f64(trimmed.parse().ok()?)?),
        },
        Kind::Blob => {
            let text: String = text.split_ascii_whitespace().collect();
            BASE64_STANDARD.decode(&text).ok()?;
            text.into()
        }
        Kind::Timestamp => Value::Number(timestamp::parse(text)?),
        Kind::Document | Kind::List(_) | Kind::Map { .. } | Kind::Structure(_) => return None,
    };
    is_canonical(kind, &value).then_some(value)
}

/// Formats a scalar. Returns None if the value is not canonical.
pub(crate) fn to_text<'v>(kind: &Kind, format: TimestampFormat, value: &'v Value) -> Option<Cow<'v, str>> {
    if !is_canonical(kind, value) {
        return None;
    }
    match (kind, value) {
        (Kind::Timestamp, Value::Number(seconds)) => timestamp::format(seconds, format).map(Cow::Owned),
        (_, Value::Bool(flag)) => Some(if *flag { "true" } else { "false" }.into()),
        (_, Value::Number(number)) => Some(number.as_str().into()),
        (_, Value::String(text)) => Some(text.into()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn texts_are_read_by_kind() {
        for (kind, text, expected) in [
            (Kind::String, " a ", json!(" a ")),
            (Kind::Boolean, "True", json!(true)),
            (Kind::Integer, "-2147483648", json!(-2_147_483_648_i64)),
            (Kind::Long, "9223372036854775807", json!(i64::MAX)),
            (Kind::Double, "NaN", json!("NaN")),
            (Kind::Double, ".5", json!(0.5)),
            (Kind::Blob, "YQ==\n", json!("YQ==")),
            (Kind::Timestamp, "1970-01-01T00:00:01Z", json!(1)),
        ] {
            assert_eq!(from_text(&kind, text), Some(expected), "{text}");
        }
        let precise = "0.10000000000000000000000000000001";
        assert_eq!(from_text(&Kind::Double, precise).unwrap().to_string(), precise);
        for (kind, text) in [
            (Kind::Boolean, "yes"),
            (Kind::Integer, "2147483648"),
            (Kind::Integer, "1.5"),
            (Kind::Integer, ""),
            (Kind::Double, "nan"),
            (Kind::Double, "1e999"),
            (Kind::Double, "inf"),
            (Kind::Blob, "a"),
        ] {
            assert_eq!(from_text(&kind, text), None, "{text}");
        }
    }

    #[test]
    fn values_of_another_kind_have_no_text() {
        let text = |kind, value| to_text(&kind, TimestampFormat::Iso8601, &value).map(Cow::into_owned);
        assert_eq!(text(Kind::Double, json!("-Infinity")).as_deref(), Some("-Infinity"));
        assert_eq!(text(Kind::Timestamp, json!(1.5)).as_deref(), Some("1970-01-01T00:00:01.500Z"));
        assert_eq!(text(Kind::Double, json!("1")), None);
        assert_eq!(text(Kind::Integer, json!(1.5)), None);
        assert_eq!(text(Kind::String, json!(1)), None);
        assert_eq!(text(Kind::Boolean, json!("true")), None);
    }
}
