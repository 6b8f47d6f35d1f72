use proptest::prelude::*;

use super::*;

fn encode(text: &str) -> Vec<u8> {
    let mut out = Vec::new();
    write(text, &mut out).unwrap();
    out
}

#[test]
fn keys_as_clients_write_them() {
    for (text, encoded) in [
        ("0", "80"),
        ("1", "c11c0000"),
        ("-1", "3ee3fff0"),
        ("9", "c1e40000"),
        ("10", "c21c0010"),
        ("42", "c26c0010"),
        ("0.001", "be1c0000"),
        ("-100", "3ce3ffd0"),
        ("-3.25", "3eabbfd0"),
        ("123456", "c621dd4008"),
        ("100", "c31c0020"),
        ("1E62", "fe8000003f1c0000"),
        ("-1E62", "017fffffc0e3fff0"),
        ("1E-64", "817fffffc11c0000"),
        ("-1E-64", "7e8000003ee3fff0"),
        ("12345678901234567890123456789012345678", "e621dd4c8418596b2e44f690f8621dd4c60010"),
    ] {
        assert_eq!(hex::encode(encode(text)), encoded, "{text}");
        let canonical = number::canonical(text, 0);
        assert_eq!(read(&hex::decode(encoded).unwrap()), Ok(canonical));
    }
}

#[test]
fn keys_that_are_only_read() {
    for (encoded, text) in [("7f", "0"), ("c31c0000", "100")] {
        assert_eq!(read(&hex::decode(encoded).unwrap()).as_deref(), Ok(text));
    }
}

#[test]
fn malformed_keys() {
    for encoded in ["", "00", "ff", "c1", "c11c", "c1000000", "81", "c100c000", "c11c01"] {
        assert!(read(&hex::decode(encoded).unwrap()).is_err(), "{encoded}");
    }
}

fn numbers() -> impl Strategy<Value = breakwater_items::Number> {
    (any::<bool>(), "[0-9]{1,38}", -130i32..=88).prop_filter_map("in range", |(negative, digits, exponent)| {
        format!("{}{digits}E{exponent}", if negative { "-" } else { "" }).parse().ok()
    })
}

proptest! {
    #[test]
    fn order_is_that_of_numbers(one in numbers(), two in numbers()) {
        let (first, second) = (encode(&one.to_string()), encode(&two.to_string()));
        prop_assert_eq!(first.cmp(&second), one.cmp(&two));
        prop_assert_eq!(read(&first), Ok(one.to_string()));
    }

    #[test]
    fn arbitrary_bytes_do_not_panic(bytes: Vec<u8>) {
        let _ = read(&bytes);
    }
}
