//! Attribute lists, capacity, metrics and errors in replies.

use std::sync::LazyLock;

use breakwater_dax_protocol::{Failure, Operation, ReplyError, attribute_list_id};
use proptest::prelude::*;
use serde_json::{Value, json};

use crate::region::{Region, operation};

/// getItem of Users u1, all attributes.
const GET: &str = "011a0fb0cc6a455573657273427531f6";
/// batchGetItem of u1 of Users.
const GET_MANY: &str = "013a29985cdba165557365727383f4f681427531f6";
/// putItem of Users u1 with an empty list of attributes, INDEXES and SIZE.
const PUT: &str = "013a7d8e7e564555736572734275314101bf03020601ff";
/// batchWriteItem that deletes u1 of Users, with SIZE.
const DELETES: &str = "011a06ed585fa165557365727382427531f6bf0601ff";
/// scan of Users.
const SCAN: &str = "013a6fc8309b455573657273f6";
/// transactGetItems of Users u1.
const TRANSACT_GET: &str = "011a6f3d49db8145557365727381427531f6f6";
/// transactWriteItems that deletes u1 of Users, INDEXES and SIZE.
const TRANSACT_WRITE: &str = "013a4524c56981078145557365727381427531f6f6f6f6f6bf03020601ff";

fn reply(sent: &str, response: Value) -> String {
    hex::encode(operation(sent).reply(Ok(&response), &Region::captured()).unwrap())
}

#[test]
fn new_attribute_lists_get_an_id_first() {
    let (mut region, get) = (Region::captured(), operation(GET));
    let response = json!({"Item": {"id": {"S": "u1"}, "z": {"S": "1"}, "a": {"S": "2"}}});
    let names = vec!["a".to_owned(), "z".to_owned()];
    assert_eq!(get.reply(Ok(&response), &region), Err(ReplyError::UnknownLists(vec![names.clone()])));
    let id = attribute_list_id(&names, 0);
    region.add_list(id, &names);
    let body = format!("1b{id:016x}61326131");
    assert_eq!(hex::encode(get.reply(Ok(&response), &region).unwrap()), format!("80a1004d{body}"));
}

#[test]
fn invalid_responses_are_errors() {
    let region = Region::captured();
    for response in [json!({"a": {"S": "no key"}}), json!({"id": {"S": "u1"}, "age": 1})] {
        let response = json!({"Responses": {"Users": [response]}});
        assert!(matches!(operation(GET_MANY).reply(Ok(&response), &region), Err(ReplyError::InvalidResponse(_))));
    }
}

#[test]
fn capacity_and_metrics_of_a_table() {
    let metrics = json!({"ItemCollectionKey": {"id": {"S": "a"}}, "SizeEstimateRangeGB": [0.0, 1.0]});
    let capacity = json!({
        "TableName": "Music", "CapacityUnits": 1.0, "Table": {"CapacityUnits": 1.0},
        "GlobalSecondaryIndexes": {"gsi1": {"CapacityUnits": 0.5}},
        "LocalSecondaryIndexes": {"lsi1": {"CapacityUnits": 0.25}},
    });
    let response = json!({"ConsumedCapacity": capacity, "ItemCollectionMetrics": metrics});
    assert_eq!(
        reply(PUT, response.clone()),
        "80a203546161fb0000000000000000fb3ff0000000000000015836654d75736963fb3ff0000000000000fb3ff0000000000000a16467736931fb3fe0000000000000a1646c736931fb3fd0000000000000"
    );
    // The request didn't specify these members, but a cached response to another request may contain them.
    assert_eq!(reply(GET, response), "80a0");
}

#[test]
fn capacity_and_metrics_of_a_transaction() {
    let units = || json!({"CapacityUnits": 2.0, "WriteCapacityUnits": 2.0});
    let response = json!({
        "ConsumedCapacity": [{
            "TableName": "Users", "CapacityUnits": 2.0, "WriteCapacityUnits": 2.0, "Table": units(),
            "GlobalSecondaryIndexes": {"gsi1": units()},
        }],
        "ItemCollectionMetrics": {
            "Users": [{"ItemCollectionKey": {"id": {"S": "q"}}, "SizeEstimateRangeGB": [0.0, 1.0]}],
        },
    });
    assert_eq!(
        reply(TRANSACT_WRITE, response),
        "80838081a50465557365727301fb400000000000000003fb400000000000000005a201fb400000000000000003fb400000000000000006a16467736931a201fb400000000000000003fb4000000000000000a165557365727381546171fb0000000000000000fb3ff0000000000000"
    );
}

#[test]
fn unprocessed_keys_and_deletes() {
    assert_eq!(
        reply(GET_MANY, json!({"Responses": {}, "UnprocessedKeys": {"Unproc": {"Keys": [{"id": {"S": "u"}}]}}})),
        "8082a0a166556e70726f6381417580"
    );
    let metrics = |id: &str| json!({"ItemCollectionKey": {"id": {"S": id}}, "SizeEstimateRangeGB": [0.0, 1.0]});
    assert_eq!(
        reply(
            DELETES,
            json!({
                "UnprocessedItems": {"Unproc": [{"DeleteRequest": {"Key": {"id": {"S": "w"}}}}]},
                "ItemCollectionMetrics": {"Unproc": [metrics("u"), metrics("w")]},
            })
        ),
        "80a166556e70726f63824177f680a166556e70726f6382546175fb0000000000000000fb3ff0000000000000546177fb0000000000000000fb3ff0000000000000"
    );
}

/// Clients would return unprocessed puts to the application without their keys.
#[test]
fn unprocessed_puts_fail_the_whole_batch() {
    let response = json!({"UnprocessedItems": {"Unproc": [{"PutRequest": {"Item": {"id": {"S": "u"}}}}]}});
    assert!(reply(DELETES, response).starts_with("85041825182618271832"));
}

#[test]
fn codes_of_errors() {
    let codes = |failure: Failure| {
        let reply = failure.reply();
        let codes = reply[1..].iter().filter(|byte| **byte != 0x18).take(usize::from(reply[0] & 0x1f));
        codes.copied().collect::<Vec<u8>>()
    };
    assert_eq!(codes(Failure::unauthorized("UnrecognizedClientException", "")), [4, 23, 31, 33]);
    assert_eq!(codes(Failure::unknown_table()), [4, 37, 38, 39, 41]);
    assert_eq!(codes(Failure::invalid("")), [4, 37, 38, 39, 46]);
    assert_eq!(codes(Failure::throttled("")), [4, 37, 38, 39, 50]);
    assert_eq!(codes(Failure::internal("")), [3, 37, 54]);
    assert_eq!(codes(Failure::outcome_unknown("")), [1, 37, 38, 53]);
    for (name, status, expected) in [
        ("ProvisionedThroughputExceededException", 400, &[4, 37, 38, 39, 40][..]),
        ("AccessDeniedException", 400, &[4, 37, 38, 42]),
        ("InternalServerError", 500, &[4, 37, 38, 39, 47]),
        ("RequestLimitExceeded", 400, &[4, 37, 38, 39, 61]),
        ("SerializationException", 400, &[4, 37, 38, 39, 46]),
        ("Other", 503, &[4, 37, 38, 39, 47]),
    ] {
        assert_eq!(codes(Failure::new(name, "", status)), expected, "{name}");
    }
}

/// Generates JSON with the member names of responses in arbitrary positions.
fn responses() -> impl Strategy<Value = Value> {
    const NAMES: &str = "Item|Items|Attributes|Responses|UnprocessedItems|UnprocessedKeys|Keys|DeleteRequest|Key|Count|\
        LastEvaluatedKey|ConsumedCapacity|TableName|CapacityUnits|ItemCollectionMetrics|Users|id|age|S|N|L|M|NS|B";
    let scalar = prop_oneof![Just(json!(null)), Just(json!("1")), Just(json!("u")), Just(json!(1)), Just(json!(true))];
    scalar.prop_recursive(6, 40, 4, |inner| {
        prop_oneof![
            proptest::collection::vec(inner.clone(), 0..3).prop_map(Value::from),
            proptest::collection::btree_map(NAMES, inner, 0..4)
                .prop_map(|members| Value::Object(members.into_iter().collect())),
        ]
    })
}

static OPERATIONS: LazyLock<Vec<Operation>> =
    LazyLock::new(|| [GET, GET_MANY, PUT, DELETES, SCAN, TRANSACT_GET, TRANSACT_WRITE].map(operation).into());

proptest! {
    #[test]
    fn arbitrary_responses_do_not_panic(response in responses()) {
        let region = Region::captured();
        let failure = Failure::from_dynamodb(400, &response);
        for operation in OPERATIONS.iter() {
            let _ = operation.reply(Ok(&response), &region);
            let _ = operation.reply(Err(&failure), &region);
        }
    }
}
