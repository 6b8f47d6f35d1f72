use proptest::prelude::*;
use serde_json::json;

use super::*;
use crate::cbor::Budget;

fn encode(value: &Value) -> Vec<u8> {
    let mut out = Writer::default();
    write(value, &mut out).unwrap();
    out.out
}

fn decode(bytes: &[u8]) -> Result<Value, Failure> {
    let budget = Budget::default();
    let mut reader = Reader::new(bytes, &budget);
    let value = read(&mut reader)?;
    reader.finish()?;
    Ok(value)
}

/// A number in DynamoDB's text.
pub(crate) fn numbers() -> impl Strategy<Value = String> {
    (any::<bool>(), "[0-9]{1,38}", -130i32..=88).prop_filter_map("out of range", |(negative, digits, exponent)| {
        let text = format!("{}{digits}E{exponent}", if negative { "-" } else { "" });
        text.parse::<breakwater_items::Number>().ok().map(|number| number.to_string())
    })
}

fn values() -> impl Strategy<Value = Value> {
    let bytes = || any::<Vec<u8>>().prop_map(|bytes| BASE64_STANDARD.encode(bytes));
    let scalar = prop_oneof![
        any::<String>().prop_map(|text| json!({"S": text})),
        numbers().prop_map(|number| json!({"N": number})),
        bytes().prop_map(|bytes| json!({"B": bytes})),
        any::<bool>().prop_map(|flag| json!({"BOOL": flag})),
        Just(json!({"NULL": true})),
        proptest::collection::vec(any::<String>(), 1..4).prop_map(|set| json!({"SS": set})),
        proptest::collection::vec(numbers(), 1..4).prop_map(|set| json!({"NS": set})),
        proptest::collection::vec(bytes(), 1..4).prop_map(|set| json!({"BS": set})),
    ];
    scalar.prop_recursive(5, 32, 4, |inner| {
        prop_oneof![
            proptest::collection::vec(inner.clone(), 0..4).prop_map(|list| json!({"L": list})),
            proptest::collection::btree_map(any::<String>(), inner, 0..4).prop_map(|map| json!({"M": map})),
        ]
    })
}

#[test]
fn nesting_is_bounded_as_in_dynamodb() {
    let nested = |lists: usize| [vec![0x81; lists], vec![0xf6]].concat();
    let value = decode(&nested(NESTING_MAX - 1)).unwrap();
    assert_eq!(encode(&value), nested(NESTING_MAX - 1));
    assert!(decode(&nested(NESTING_MAX)).unwrap_err().message.starts_with("Nesting Levels have exceeded"));
    assert!(write(&typed("L", vec![value]), &mut Writer::default()).is_err());
}

#[test]
fn elements_are_bounded() {
    let budget = Budget::default();
    let read = |bytes| read(&mut Reader::new(bytes, &budget));
    while budget.left() > 4 {
        budget.take().unwrap();
    }
    assert!(read(&[0x82, 0xf6, 0xf6]).is_ok());
    assert_eq!(read(&[0x82, 0xf6, 0xf6]).unwrap_err().message, "malformed message: too many elements");
}

#[test]
fn malformed_values() {
    for bytes in [&[][..], &[0xff], &[0x9f, 0x00], &[0xa1, 0x00, 0x00], &[0x61, 0xff], &[0xd9, 0x0c, 0xfc, 0x00]] {
        assert!(decode(bytes).is_err(), "{bytes:?}");
    }
    for value in [json!(null), json!({}), json!({"S": 1}), json!({"N": "x"}), json!({"S": "a", "N": "1"})] {
        assert_eq!(write(&value, &mut Writer::default()), Err(NO_VALUE));
    }
}

proptest! {
    #[test]
    fn values_round_trip(value in values()) {
        prop_assert_eq!(decode(&encode(&value)), Ok(value));
    }

    #[test]
    fn arbitrary_bytes_do_not_panic(bytes: Vec<u8>) {
        let _ = decode(&bytes);
    }
}
