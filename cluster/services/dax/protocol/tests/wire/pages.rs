//! Queries and scans of Python's official client.

use crate::region::exchange;
use serde_json::{Value, json};

const GO: &str = "#0=:0";

fn rank(score: &str, i: u8) -> Value {
    json!({"game": {"S": "go"}, "score": {"N": score}, "i": {"N": i.to_string()}})
}

/// A query of the table Ranks for one game.
fn ranks(more: Value) -> Value {
    let mut body = json!({
        "TableName": "Ranks", "KeyConditionExpression": GO, "ExpressionAttributeNames": {"#0": "game"},
        "ExpressionAttributeValues": {":0": {"S": "go"}},
    });
    body.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    body
}

#[test]
fn all_items_of_a_partition() {
    let items = [("-100", 7), ("-3.25", 2), ("0", 4), ("0.001", 6), ("9", 1), ("10", 0), ("100", 5)];
    let items: Vec<_> = items.iter().map(|(score, i)| rank(score, *i)).collect();
    exchange(
        "013a3781c2ae4552616e6b73528301830082126467616d658211008162676fbf030005a1623a6762676fff",
        "Query",
        ranks(json!({})),
        json!({"Items": items, "Count": 7, "ScannedCount": 7}),
        "80a30787824762676f3ce3ffd0420607824762676f3eabbfd0420602824462676f80420604824762676fbe1c0000420606824762676fc1e40000420601824762676fc21c0010420600824762676fc31c002042060508070a07",
    );
}

#[test]
fn filter_and_projection() {
    exchange(
        "013a3781c2ae4552616e6b73582783018306830082126467616d65821100840982126573636f72658211018211028362676f241832bf0d0202010e0003010a582383018307830a8212616983821100821101821102820883008212616982110083000102004f82018282126573636f72658212616905a6623a6124623a621832623a6762676f623a7800623a7901623a7a02ff",
        "Query",
        json!({
            "TableName": "Ranks", "KeyConditionExpression": "#0=:0 AND #1 BETWEEN :1 AND :2",
            "FilterExpression": "#2 IN (:3,:4,:5) OR NOT #2=:3", "ProjectionExpression": "#1,#2", "Limit": 2,
            "ConsistentRead": true, "ScanIndexForward": false, "ReturnConsumedCapacity": "TOTAL",
            "ExpressionAttributeNames": {"#0": "game", "#1": "score", "#2": "i"},
            "ExpressionAttributeValues": {
                ":0": {"S": "go"}, ":1": {"N": "-5"}, ":2": {"N": "50"}, ":3": {"N": "0"}, ":4": {"N": "1"},
                ":5": {"N": "2"},
            },
        }),
        json!({
            "Items": [{"score": {"N": "10"}, "i": {"N": "0"}}, {"score": {"N": "9"}, "i": {"N": "1"}}], "Count": 2,
            "ScannedCount": 2, "LastEvaluatedKey": {"game": {"S": "go"}, "score": {"N": "9"}},
            "ConsumedCapacity": {"TableName": "Ranks", "CapacityUnits": 0.5},
        }),
        "80a50782a2000a0100a20009010108020a02094762676fc1e4000001526552616e6b73fb3fe0000000000000f6f6f6",
    );
}

#[test]
fn the_next_page() {
    exchange(
        "013a3781c2ae4552616e6b73528301830082126467616d658211008162676fbf0d01094762676fc1e40000030005a1623a6762676fff",
        "Query",
        ranks(json!({"Limit": 1, "ExclusiveStartKey": {"game": {"S": "go"}, "score": {"N": "9"}}})),
        json!({
            "Items": [rank("10", 0)], "Count": 1, "ScannedCount": 1,
            "LastEvaluatedKey": {"game": {"S": "go"}, "score": {"N": "10"}},
        }),
        "80a40781824762676fc21c001042060008010a01094762676fc21c0010",
    );
}

#[test]
fn pages_of_an_index() {
    exchange(
        "013a3781c2ae4552616e6b73528301830082126467616d658211008162676fbf0b44677369310d01030005a1623a6762676fff",
        "Query",
        ranks(json!({"IndexName": "gsi1", "Limit": 1})),
        json!({
            "Items": [rank("-100", 7)], "Count": 1, "ScannedCount": 1,
            "LastEvaluatedKey": {"game": {"S": "go"}, "score": {"N": "-100"}},
        }),
        "80a40781824762676f3ce3ffd042060708010a010952bf6467616d6562676f6573636f72653863ff",
    );
    exchange(
        "013a3781c2ae4552616e6b73528301830082126467616d658211008162676fbf0b44677369310d010952bf6467616d6562676f6573636f72653863ff030005a1623a6762676fff",
        "Query",
        ranks(json!({
            "IndexName": "gsi1", "Limit": 1, "ExclusiveStartKey": {"game": {"S": "go"}, "score": {"N": "-100"}},
        })),
        json!({
            "Items": [rank("-3.25", 2)], "Count": 1, "ScannedCount": 1,
            "LastEvaluatedKey": {"game": {"S": "go"}, "score": {"N": "-3.25"}},
        }),
        "80a40781824762676f3eabbfd042060208010a010956bf6467616d6562676f6573636f7265c48221390144ff",
    );
}

#[test]
fn scans() {
    exchange(
        "013a6fc8309b4552616e6b73bf0f030300110110000a582283018306830e82126467616d658211008300821082126467616d658211018261670205a2623a706167643a74776f02ff",
        "Scan",
        json!({
            "TableName": "Ranks", "FilterExpression": "begins_with(#0,:0) AND size(#0)=:1", "Segment": 0,
            "TotalSegments": 1, "Select": "COUNT", "ExpressionAttributeNames": {"#0": "game"},
            "ExpressionAttributeValues": {":0": {"S": "g"}, ":1": {"N": "2"}},
        }),
        json!({"Count": 7, "ScannedCount": 7}),
        "80a208070a07",
    );
    exchange(
        "013a6fc8309b45426c6f6273bf0300ff",
        "Scan",
        json!({"TableName": "Blobs"}),
        json!({"Items": [{"k": {"B": "AQ=="}, "s": {"B": "AgM="}, "v": {"S": "w"}}], "Count": 1, "ScannedCount": 1}),
        "80a307818244410102034307617708010a01",
    );
}

/// The client writes 42.0 as it is.
#[test]
fn a_number_as_partition_key() {
    exchange(
        "011a0fb0cc6a444e756d7346c482201901a4bf0300ff",
        "GetItem",
        json!({"TableName": "Nums", "Key": {"n": {"N": "42"}}}),
        json!({"Item": {"n": {"N": "42"}}}),
        "80a1004101",
    );
}
