use proptest::prelude::*;

use super::*;
use crate::cache::{item_key, packed_item_key};
use crate::value::tests::numbers;

fn schema(hash: KeyType, range: Option<KeyType>) -> KeySchema {
    let attribute = |name: &str, key_type| KeyAttribute { name: name.to_owned(), key_type };
    KeySchema { hash: attribute("pk", hash), range: range.map(|key_type| attribute("sk", key_type)) }
}

fn encode(schema: &KeySchema, key: &Map<String, Value>) -> Vec<u8> {
    let mut out = Writer::default();
    write(schema, key, &mut out).unwrap();
    out.out
}

#[test]
fn keys_of_clients() {
    use KeyType::{B, N, S};
    for (hash, range, encoded, text) in [
        (S, None, "7531", r#"{"pk":{"S":"u1"}}"#),
        (N, None, "182a", r#"{"pk":{"N":"42"}}"#),
        (B, None, "0102", r#"{"pk":{"B":"AQI="}}"#),
        (S, Some(S), "6941636d652042616e64486170707920446179", r#"{"pk":{"S":"Acme Band"},"sk":{"S":"Happy Day"}}"#),
        (S, Some(N), "62676f3eabbfd0", r#"{"pk":{"S":"go"},"sk":{"N":"-3.25"}}"#),
        (B, Some(B), "41010203", r#"{"pk":{"B":"AQ=="},"sk":{"B":"AgM="}}"#),
    ] {
        let (schema, bytes) = (schema(hash, range), hex::decode(encoded).unwrap());
        let key = read(&schema, &bytes).unwrap();
        assert_eq!(Value::Object(key.clone()).to_string(), text);
        assert_eq!(encode(&schema, &key), bytes);
    }
}

#[test]
fn keys_of_other_types_are_refused() {
    use KeyType::{B, N, S};
    for (hash, range, encoded) in
        [(S, None, "ff"), (N, None, "182a00"), (N, None, "6161"), (S, Some(S), "182a61"), (B, Some(N), "4101")]
    {
        let error = read(&schema(hash, range), &hex::decode(encoded).unwrap()).unwrap_err();
        assert_eq!(error.message, "The provided key element does not match the schema");
    }
}

/// Clients don't normalise numbers: 42 and 42.0, 100 and 1E2.
#[test]
fn one_item_has_one_cache_key() {
    let cache_key = |schema: &KeySchema, encoded: &str| {
        item_key("T", schema, &read(schema, &hex::decode(encoded).unwrap()).unwrap()).unwrap()
    };
    let number = schema(KeyType::N, None);
    assert_eq!(cache_key(&number, "182a"), cache_key(&number, "c482201901a4"));
    let sorted = schema(KeyType::S, Some(KeyType::N));
    assert_eq!(cache_key(&sorted, "6161c31c0020"), cache_key(&sorted, "6161c31c0000"));
    assert_ne!(cache_key(&sorted, "6161c31c0020"), cache_key(&sorted, "6161c21c0010"));
}

fn typed_values() -> impl Strategy<Value = (KeyType, Value)> {
    prop_oneof![
        any::<String>().prop_map(|text| (KeyType::S, typed("S", text))),
        numbers().prop_map(|number| (KeyType::N, typed("N", number))),
        any::<Vec<u8>>().prop_map(|bytes| (KeyType::B, value::binary(&bytes))),
    ]
}

proptest! {
    #[test]
    fn keys_round_trip(hash in typed_values(), range in proptest::option::of(typed_values())) {
        let schema = schema(hash.0, range.as_ref().map(|(key_type, _)| *key_type));
        let mut key = Map::from_iter([("pk".to_owned(), hash.1)]);
        key.extend(range.map(|(_, value)| ("sk".to_owned(), value)));
        prop_assert_eq!(read(&schema, &encode(&schema, &key)), Ok(key.clone()));
        prop_assert_eq!(packed_item_key("T", &schema, &encode(&schema, &key)).ok(), item_key("T", &schema, &key));

        let (mut compound, budget) = (Writer::default(), Budget::default());
        write_compound(&key, &mut compound).unwrap();
        prop_assert_eq!(read_compound(&compound.out, &budget), Ok(key));
    }
}
