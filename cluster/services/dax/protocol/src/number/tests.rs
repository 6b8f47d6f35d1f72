use proptest::prelude::*;

use super::*;
use crate::cbor::Budget;

fn decode(encoded: &str) -> Result<String, Malformed> {
    let (bytes, budget) = (hex::decode(encoded).unwrap(), Budget::default());
    let mut reader = Reader::new(&bytes, &budget);
    let text = read(&mut reader)?;
    reader.finish().map(|()| text)
}

fn encode(text: &str) -> String {
    let mut out = Writer::default();
    write(text, &mut out).unwrap();
    hex::encode(out.out)
}

#[test]
fn numbers_as_clients_write_them() {
    for (text, encoded) in [
        ("0", "00"),
        ("23", "17"),
        ("24", "1818"),
        ("-1", "20"),
        ("-25", "3818"),
        ("18446744073709551615", "1bffffffffffffffff"),
        ("-18446744073709551616", "3bffffffffffffffff"),
        ("18446744073709551616", "c249010000000000000000"),
        ("-18446744073709551617", "c349010000000000000000"),
        ("1.5", "c482200f"),
        ("-0.25", "c482213818"),
        // Python's client takes no more than 38 digits.
        (&format!("1{}", "0".repeat(125)), "c482187d01"),
        ("12345678901234567890123456789", "c48200c24c27e41b3246bec9b16e398115"),
    ] {
        assert_eq!(decode(encoded).as_deref(), Ok(text));
        assert_eq!(encode(text), encoded, "{text}");
    }
}

#[test]
fn one_number_has_many_encodings() {
    for (encoded, text) in [
        ("c482200a", "1"),
        ("c4820201", "100"),
        ("c482201901a4", "42"),
        ("fb3ff8000000000000", "1.5"),
        ("fb3fb999999999999a", "0.1"),
        ("fb8000000000000000", "0"),
        ("c24c27e41b3246bec9b16e398115", "12345678901234567890123456789"),
        ("c2420001", "1"),
    ] {
        assert_eq!(decode(encoded).as_deref(), Ok(text), "{encoded}");
    }
}

/// DynamoDB rejects these numbers itself.
#[test]
fn numbers_out_of_range_stay_as_written() {
    assert_eq!(decode("c482187e01").as_deref(), Ok("1E126"));
    let digits = "123456789012345678901234567890123456789";
    let bytes = BigInt::from_str(digits).unwrap().to_bytes_be().1;
    assert_eq!(decode(&format!("c2{:02x}{}", 0x40 + bytes.len(), hex::encode(bytes))).as_deref(), Ok(digits));
}

#[test]
fn malformed_numbers() {
    for encoded in ["", "f6", "61", "c4", "c4820001ff", "c48100", "c4830000", "fb7ff0000000000000", "c25881", "c1"] {
        assert!(decode(encoded).is_err(), "{encoded}");
    }
    assert!(decode(&format!("c25881{}", "ff".repeat(0x81))).is_err());
}

proptest! {
    #[test]
    fn numbers_round_trip(negative: bool, digits in "[1-9][0-9]{0,37}", exponent in -130i32..=88) {
        let text = format!("{}{digits}E{exponent}", if negative { "-" } else { "" });
        if let Ok(number) = Number::from_str(&text) {
            prop_assert_eq!(decode(&encode(&text)), Ok(number.to_string()));
        }
    }
}
