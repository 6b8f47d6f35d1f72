//! DynamoDB's numbers as CBOR.
//!
//! Clients send the digits as the application wrote them, so one number has many encodings. Decoding normalizes it to
//! DynamoDB's text. A number outside DynamoDB's range is passed on unchanged, so that DynamoDB rejects it with its own
//! message.

use std::str::FromStr;

use bigdecimal::num_bigint::{BigInt, Sign};
use breakwater_items::Number;
use breakwater_items::number::DIGITS_MAX;

use crate::cbor::{Head, Malformed, Reader, Writer, tag};

/// The largest number, a 1 with 125 zeros, takes 53 bytes. The rest allows for fractions with trailing zeros.
const BIGNUM_BYTES_MAX: usize = 128;
/// Longer integers are written as decimal fractions, because JavaScript's client turns other big integers into floats.
const INTEGER_DIGITS_MAX: usize = 21;

/// Returns DynamoDB's text for `digits` × 10^`exponent`.
pub(crate) fn canonical(digits: &str, exponent: i64) -> String {
    let text = if exponent == 0 { digits.to_owned() } else { format!("{digits}E{exponent}") };
    Number::from_str(&text).map_or(text, |number| number.to_string())
}

/// Whether this head starts a number.
pub(crate) fn begins_with(head: Head) -> bool {
    match head {
        Head::Unsigned(_) | Head::Negative(_) | Head::Float(_) => true,
        Head::Tag(tag) => matches!(tag, tag::POSITIVE_BIGNUM | tag::NEGATIVE_BIGNUM | tag::DECIMAL),
        _ => false,
    }
}

pub(crate) fn read(reader: &mut Reader<'_>) -> Result<String, Malformed> {
    match reader.peek()? {
        Head::Float(value) if value.is_finite() => {
            reader.head()?;
            // The shortest digits that parse to the same float are the ones that the application wrote.
            Ok(canonical(&format!("{value:e}"), 0))
        }
        Head::Tag(tag::DECIMAL) => {
            reader.head()?;
            let mut left = reader.array()?;
            reader.expect(&mut left)?;
            let exponent = reader.integer()?;
            reader.expect(&mut left)?;
            let digits = read_integer(reader)?;
            reader.end(left)?;
            Ok(canonical(&digits, exponent))
        }
        _ => read_integer(reader).map(|digits| canonical(&digits, 0)),
    }
}

fn read_integer(reader: &mut Reader<'_>) -> Result<String, Malformed> {
    let bignum = |reader: &mut Reader<'_>| match reader.bytes()? {
        bytes if bytes.len() > BIGNUM_BYTES_MAX => Err(Malformed("a number has too many digits")),
        bytes => Ok(BigInt::from_bytes_be(Sign::Plus, bytes)),
    };
    match reader.head()? {
        Head::Unsigned(value) => Ok(value.to_string()),
        Head::Negative(value) => Ok((-1 - i128::from(value)).to_string()),
        Head::Tag(tag::POSITIVE_BIGNUM) => Ok(bignum(reader)?.to_string()),
        Head::Tag(tag::NEGATIVE_BIGNUM) => Ok((BigInt::from(-1) - bignum(reader)?).to_string()),
        _ => Err(Malformed("expected a number")),
    }
}

/// A number as `digits` × 10^`exponent`, in the form that clients display best.
pub(crate) struct Digits {
    pub negative: bool,
    /// There are no leading zeros, except in zero itself.
    pub digits: String,
    /// The exponent is zero for integers, unless they have more digits than the Python client accepts.
    pub exponent: i32,
}

impl Digits {
    /// Parses DynamoDB's text. Returns `None` if it isn't a valid DynamoDB number.
    pub(crate) fn of(text: &str) -> Option<Digits> {
        let plain = Number::from_str(text).ok()?.to_string();
        let (negative, magnitude) = plain.strip_prefix('-').map_or((false, &*plain), |rest| (true, rest));
        let (whole, fraction) = magnitude.split_once('.').unwrap_or((magnitude, ""));
        let all = format!("{whole}{fraction}");
        let mut digits = all.trim_start_matches('0');
        let mut exponent = -i32::try_from(fraction.len()).ok()?;
        if digits.is_empty() {
            digits = "0";
        }
        if digits.len() > DIGITS_MAX as usize {
            let significant = digits.trim_end_matches('0');
            exponent += i32::try_from(digits.len() - significant.len()).ok()?;
            digits = significant;
        }
        Some(Digits { negative, digits: digits.to_owned(), exponent })
    }
}

/// Encodes a number given as DynamoDB's text. Returns `None` if it isn't a valid DynamoDB number.
pub(crate) fn write(text: &str, out: &mut Writer) -> Option<()> {
    let Digits { negative, digits, exponent } = Digits::of(text)?;
    if exponent != 0 || digits.len() > INTEGER_DIGITS_MAX {
        out.tag(tag::DECIMAL);
        out.array(2);
        out.integer(i64::from(exponent));
    }
    if let Ok(magnitude) = digits.parse::<u64>() {
        match magnitude.checked_sub(1) {
            Some(below) if negative => out.negative(below),
            _ => out.unsigned(magnitude),
        }
        return Some(());
    }
    let magnitude = BigInt::from_str(&digits).ok()?;
    let (tag, magnitude) =
        if negative { (tag::NEGATIVE_BIGNUM, magnitude - 1) } else { (tag::POSITIVE_BIGNUM, magnitude) };
    match u64::try_from(&magnitude) {
        // Only -2^64 reaches this case.
        Ok(magnitude) => out.negative(magnitude),
        Err(_) => {
            out.tag(tag);
            out.bytes(&magnitude.to_bytes_be().1);
        }
    }
    Some(())
}

#[cfg(test)]
mod tests;
