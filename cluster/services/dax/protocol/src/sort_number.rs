//! Encodes sort keys of type N as bytes that sort in numeric order.
//!
//! A number is ±0.d₁d₂… × 10^E. A header holds the sign and E. It is followed by units of ten bits with three digits
//! each, and by a final unit that gives the number of significant digits in the one before it.

use crate::cbor::Malformed;
use crate::number::{self, Digits};

const ZERO: u8 = 0x80;
const NEGATIVE_ZERO: u8 = 0x7f;
/// Headers of exponents that don't fit in one byte; the exponent follows in four.
const POSITIVE_SMALL: u8 = 0x81;
const POSITIVE_LARGE: u8 = 0xfe;
const NEGATIVE_SMALL: u8 = 0x7e;
const NEGATIVE_LARGE: u8 = 0x01;
/// One-byte headers are offsets from these bases.
const POSITIVE_BASE: i32 = 0xc0;
const NEGATIVE_BASE: i32 = 0x3f;
const SHORT_EXPONENTS: std::ops::RangeInclusive<i32> = -62..=61;
/// A long exponent is XORed with a mask so that its bytes sort correctly.
const POSITIVE_MASK: u32 = 0x8000_0000;
const NEGATIVE_MASK: u32 = 0x7fff_ffff;

const UNIT_BITS: u32 = 10;
const UNIT_MAX: u16 = (1 << UNIT_BITS) - 1;
/// Units below this end the digits.
const DIGITS_BASE: u16 = 12;
/// This is more digits than any DynamoDB number has.
const DIGITS_MAX: usize = 512;

/// Encodes a number given as DynamoDB's text. Returns `None` if it isn't a valid DynamoDB number.
pub(crate) fn write(text: &str, out: &mut Vec<u8>) -> Option<()> {
    let Digits { negative, digits, exponent } = Digits::of(text)?;
    if digits == "0" {
        out.push(ZERO);
        return Some(());
    }
    let exponent = i32::try_from(digits.len()).ok()? + exponent;
    if SHORT_EXPONENTS.contains(&exponent) {
        let header = if negative { NEGATIVE_BASE - exponent } else { POSITIVE_BASE + exponent };
        out.push(u8::try_from(header).ok()?);
    } else {
        let (header, mask) = match (negative, exponent < 0) {
            (false, true) => (POSITIVE_SMALL, POSITIVE_MASK),
            (false, false) => (POSITIVE_LARGE, POSITIVE_MASK),
            (true, true) => (NEGATIVE_SMALL, NEGATIVE_MASK),
            (true, false) => (NEGATIVE_LARGE, NEGATIVE_MASK),
        };
        out.push(header);
        out.extend((exponent as u32 ^ mask).to_be_bytes());
    }

    let last = match digits.len() % 3 {
        0 => 2,
        rest => rest as u16 - 1,
    };
    let groups = digits.as_bytes().chunks(3).map(|group| {
        let digit = |position: usize| group.get(position).map_or(0, |digit| u16::from(digit - b'0'));
        digit(0) * 100 + digit(1) * 10 + digit(2) + DIGITS_BASE
    });
    let (mut bits, mut count) = (0u32, 0);
    for unit in groups.chain([last]) {
        let unit = if negative { UNIT_MAX - unit } else { unit };
        bits = bits << UNIT_BITS | u32::from(unit);
        count += UNIT_BITS;
        while count >= 8 {
            count -= 8;
            out.push((bits >> count) as u8);
        }
    }
    if count > 0 {
        out.push((bits << (8 - count)) as u8);
    }
    Some(())
}

/// Decodes a client's sort key to DynamoDB's text.
pub(crate) fn read(bytes: &[u8]) -> Result<String, Malformed> {
    const ERROR: Malformed = Malformed("the sort key is not a number");
    let (header, rest) = bytes.split_first().ok_or(ERROR)?;
    let long = |mask| {
        let (exponent, rest) = rest.split_first_chunk::<4>().ok_or(ERROR)?;
        Ok(((u32::from_be_bytes(*exponent) ^ mask) as i32, rest))
    };
    let (negative, (exponent, rest)) = match *header {
        ZERO | NEGATIVE_ZERO => return Ok("0".to_owned()),
        POSITIVE_SMALL | POSITIVE_LARGE => (false, long(POSITIVE_MASK)?),
        NEGATIVE_SMALL | NEGATIVE_LARGE => (true, long(NEGATIVE_MASK)?),
        // These bytes mean null, which is not a valid key.
        0x00 | 0xff => return Err(ERROR),
        header if header > ZERO => (false, (i32::from(header) - POSITIVE_BASE, rest)),
        header => (true, (NEGATIVE_BASE - i32::from(header), rest)),
    };

    let mut digits = String::new();
    let (mut bits, mut count) = (0u32, 0);
    for byte in rest {
        bits = bits << 8 | u32::from(*byte);
        count += 8;
        if count < UNIT_BITS {
            continue;
        }
        count -= UNIT_BITS;
        let unit = (bits >> count) as u16 & UNIT_MAX;
        let unit = if negative { UNIT_MAX - unit } else { unit };
        match unit {
            DIGITS_BASE.. if digits.len() < DIGITS_MAX => digits.push_str(&format!("{:03}", unit - DIGITS_BASE)),
            0..=2 if !digits.is_empty() => {
                digits.truncate(digits.len() - 2 + usize::from(unit));
                let sign = if negative { "-" } else { "" };
                return Ok(number::canonical(&format!("{sign}0.{digits}"), i64::from(exponent)));
            }
            _ => return Err(ERROR),
        }
    }
    Err(ERROR)
}

#[cfg(test)]
mod tests;
