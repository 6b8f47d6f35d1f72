//! Requests that clients don't send, or send in more than one form.

use breakwater_dax_protocol::{Request, item_key};
use serde_json::json;

use crate::region::{Region, operation};

fn request(sent: &str) -> Request {
    operation(sent).request(&Region::captured()).unwrap()
}

/// A query of Ranks for the game go with these parameters.
fn query(parameters: &str) -> Request {
    request(&format!("013a3781c2ae4552616e6b73528301830082126467616d658211008162676f{parameters}"))
}

#[test]
fn default_parameters_are_omitted() {
    // None, an empty map, and Go's defaults: no capacity, all attributes, forward, not consistent.
    let plain = query("f6");
    for parameters in ["a0", "bfff", "a40300 0f01 0e01 0200", "bf0b f6 ff", "bf 18ff 00 ff"] {
        assert_eq!(query(&parameters.replace(' ', "")), plain, "{parameters}");
    }
}

#[test]
fn requests_that_are_refused() {
    let region = Region::captured();
    for (sent, message) in [
        ("011a0fb0cc6a 444e6f7065 427531 f6", "Requested resource not found"),
        ("011a0fb0cc6a 455573657273 41ff f6", "The provided key element does not match the schema"),
        ("011a0fb0cc6a 455573657273 427531 a10307", "Unknown value of ReturnConsumedCapacity: 7"),
        ("013a7d8e7e56 455573657273 427531 421863 f6", "Unknown attribute list id"),
        ("013a7d8e7e56 455573657273 427531 4108 f6", "malformed message: a value is incomplete"),
        ("013a7d8e7e56 455573657273 427531 43080102 f6", "malformed message: unexpected bytes after a value"),
    ] {
        let failure = operation(&sent.replace(' ', "")).request(&region).unwrap_err();
        assert_eq!((failure.status, &*failure.message), (400, message));
    }
}

#[test]
fn operations_list_their_tables_and_attribute_lists() {
    let put = operation("013a7d8e7e564555736572734275314308181ef6");
    assert_eq!((put.tables(), put.attribute_lists()), (["Users"].into(), [8].into()));
    let batch = operation("011a06ed585fa1655573657273864275314308181e4275324101427533f6bf0301ff");
    assert_eq!((batch.tables(), batch.attribute_lists()), (["Users"].into(), [8].into()));
}

#[test]
fn keys_of_cached_items() {
    let region = Region::captured();
    // Number 42, written as 42 and as 42.0.
    let keys = ["42182a", "46c482201901a4"]
        .map(|key| operation(&format!("011a0fb0cc6a444e756d73{key}f6")).item_keys(&region).unwrap());
    assert_eq!(keys[0], keys[1]);
    let schema = breakwater_dax_protocol::Lookups::key_schema(&region, "Nums").unwrap();
    let item = json!({"other": {"S": "x"}, "n": {"N": "42"}});
    assert_eq!(item_key("Nums", &schema, item.as_object().unwrap()).as_ref(), keys[0].first());
    assert_eq!(operation("013a6fc8309b45426c6f6273f6").item_keys(&region), Ok(Vec::new()));
}

#[test]
fn keys_of_cached_pages() {
    let key = |parameters: &str| query(parameters).page_key();
    assert!(key("f6").is_some());
    // ReturnConsumedCapacity doesn't matter, Limit does, and the order of parameters doesn't.
    assert_eq!(key("a10301"), key("f6"));
    assert_ne!(key("a10d01"), key("f6"));
    assert_eq!(key("a20d010e00"), key("a20e000d01"));
    // A filter for a map with x and y, in either order.
    let filter = |map: &str| key(&format!("a10a53830183008212616182110081a2{map}"));
    assert_eq!(filter("617801617902"), filter("617902617801"));
    // Consistent reads are never cached.
    assert_eq!(key("a10201"), None);
    assert_eq!(request("011a0fb0cc6a455573657273427531f6").page_key(), None);
}
