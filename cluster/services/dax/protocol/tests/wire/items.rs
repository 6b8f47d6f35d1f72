//! Requests for single items.

use breakwater_dax_protocol::Failure;
use serde_json::{Value, json};

use crate::region::{Region, exchange, operation};

fn album() -> Value {
    json!({
        "Artist": {"S": "Acme Band"}, "SongTitle": {"S": "Happy Day"}, "AlbumTitle": {"S": "Songs About Life"},
        "Big": {"N": "12345678901234567890123456789"}, "Bin": {"B": "AAH/"}, "Bs": {"BS": ["eA=="]},
        "L": {"L": [{"S": "x"}, {"N": "1"}]}, "M": {"M": {"k": {"S": "v"}, "n": {"N": "3"}}}, "Neg": {"N": "-7"},
        "Nil": {"NULL": true}, "Nums": {"NS": ["1", "2.5"]}, "Ok": {"BOOL": true}, "Price": {"N": "1.5"},
        "Tags": {"SS": ["a", "b"]}, "Year": {"N": "2015"},
    })
}

fn happy_day() -> Value {
    json!({"Artist": {"S": "Acme Band"}, "SongTitle": {"S": "Happy Day"}})
}

#[test]
fn put_and_get_every_type() {
    exchange(
        "013a7d8e7e56454d75736963536941636d652042616e6448617070792044617958520270536f6e67732041626f7574204c696665c24c27e41b3246bec9b16e398115430001ffd90cfb81417882617801a2616b6176616e0326f6d90cfa8201c482201819f5c482200fd90cf982616161621907dfbf0300ff",
        "PutItem",
        json!({"TableName": "Music", "Item": album()}),
        json!({}),
        "80a0",
    );
    exchange(
        "011a0fb0cc6a454d75736963536941636d652042616e64486170707920446179bf0300ff",
        "GetItem",
        json!({"TableName": "Music", "Key": happy_day()}),
        json!({"Item": album()}),
        "80a10058550270536f6e67732041626f7574204c696665c48200c24c27e41b3246bec9b16e398115430001ffd90cfb81417882617801a2616b6176616e0326f6d90cfa8201c482201819f5c482200fd90cf982616161621907df",
    );
    exchange(
        "011a0fb0cc6a454d757369634e6941636d652042616e646e6f6e65bf0300ff",
        "GetItem",
        json!({"TableName": "Music", "Key": {"Artist": {"S": "Acme Band"}, "SongTitle": {"S": "none"}}}),
        json!({}),
        "80a0",
    );
    exchange(
        "011a0fb0cc6a454d75736963536941636d652042616e64486170707920446179bf02f50301ff",
        "GetItem",
        json!({"TableName": "Music", "Key": happy_day(), "ReturnConsumedCapacity": "TOTAL", "ConsistentRead": true}),
        json!({"Item": album(), "ConsumedCapacity": {"TableName": "Music", "CapacityUnits": 0.5}}),
        "80a20058550270536f6e67732041626f7574204c696665c48200c24c27e41b3246bec9b16e398115430001ffd90cfb81417882617801a2616b6176616e0326f6d90cfa8201c482201819f5c482200fd90cf982616161621907df0152654d75736963fb3fe0000000000000f6f6f6",
    );
}

#[test]
fn a_projection() {
    exchange(
        "011a0fb0cc6a454d75736963536941636d652042616e64486170707920446179bf030000582582018482126a416c62756d5469746c658312614d616b8312614cd90cfc018212645965617201a16223796459656172ff",
        "GetItem",
        json!({
            "TableName": "Music", "Key": happy_day(), "ProjectionExpression": "#0,#1,#2,#3",
            "ExpressionAttributeNames": {"#0": "AlbumTitle", "#1": "M", "#2": "L", "#3": "Year"},
        }),
        json!({"Item": album()}),
        "80a100a40070536f6e67732041626f7574204c6966650161760201031907df",
    );
}

#[test]
fn put_that_returns_the_old_item() {
    exchange(
        "013a7d8e7e56454d75736963536941636d652042616e6448617070792044617944031907e0bf07020302ff",
        "PutItem",
        json!({
            "TableName": "Music", "ReturnConsumedCapacity": "INDEXES", "ReturnValues": "ALL_OLD",
            "Item": {"Artist": {"S": "Acme Band"}, "SongTitle": {"S": "Happy Day"}, "Year": {"N": "2016"}},
        }),
        json!({
            "Attributes": album(),
            "ConsumedCapacity": {
                "TableName": "Music", "CapacityUnits": 1, "Table": {"CapacityUnits": 1.0},
                "GlobalSecondaryIndexes": {"gsi1": {"CapacityUnits": 0.5}},
                "LocalSecondaryIndexes": {"lsi1": {"CapacityUnits": 0.25}},
            },
        }),
        "80a20258550270536f6e67732041626f7574204c696665c48200c24c27e41b3246bec9b16e398115430001ffd90cfb81417882617801a2616b6176616e0326f6d90cfa8201c482201819f5c482200fd90cf982616161621907df015836654d75736963fb3ff0000000000000fb3ff0000000000000a16467736931fb3fe0000000000000a1646c736931fb3fd0000000000000",
    );
}

#[test]
fn updates() {
    exchange(
        "011a54f89c0f454d75736963536941636d652042616e64486170707920446179bf070503000458266174747269627574655f657869737473284172746973742920414e44202379203e3d203a6c6f04581f83018306820b821266417274697374830382126459656172821100811907d0085848830184831382126459656172831819821264596561728211008313821265506c6179738317821265506c6179738211018314821264486974738211008216821264476f6e6582010001a1622379645965617205a3633a6c6f1907d0643a6f6e6501653a7a65726f00ff",
        "UpdateItem",
        json!({
            "TableName": "Music", "Key": happy_day(), "ReturnValues": "UPDATED_NEW",
            "ConditionExpression": "attribute_exists(#0) AND #1>=:0",
            "UpdateExpression": "SET #1=#1+:1,#2=if_not_exists(#2,:2) REMOVE #4 ADD #3 :1",
            "ExpressionAttributeNames": {"#0": "Artist", "#1": "Year", "#2": "Plays", "#3": "Hits", "#4": "Gone"},
            "ExpressionAttributeValues": {":0": {"N": "2000"}, ":1": {"N": "1"}, ":2": {"N": "0"}},
        }),
        json!({"Attributes": {"Year": {"N": "2017"}, "Plays": {"N": "0"}, "Hits": {"N": "1"}}}),
        "80a1024a04a300010100021907e1",
    );
    exchange(
        "011a54f89c0f454d75736963536941636d652042616e64486170707920446179bf0704030008568301818313821261548318188211008211008181617a05a1623a6181617aff",
        "UpdateItem",
        json!({
            "TableName": "Music", "Key": happy_day(), "ReturnValues": "ALL_NEW",
            "UpdateExpression": "SET #0=list_append(:0,:0)",
            "ExpressionAttributeNames": {"#0": "T"},
            "ExpressionAttributeValues": {":0": {"L": [{"S": "z"}]}},
        }),
        json!({"Attributes": tagged()}),
        "80a1024b05010082617a617a1907e1",
    );
}

fn tagged() -> Value {
    json!({
        "Artist": {"S": "Acme Band"}, "SongTitle": {"S": "Happy Day"}, "Year": {"N": "2017"}, "Plays": {"N": "0"},
        "Hits": {"N": "1"}, "T": {"L": [{"S": "z"}, {"S": "z"}]},
    })
}

#[test]
fn delete_that_returns_the_old_item() {
    exchange(
        "011a3c696221454d75736963536941636d652042616e64486170707920446179bf07020300ff",
        "DeleteItem",
        json!({"TableName": "Music", "Key": happy_day(), "ReturnValues": "ALL_OLD"}),
        json!({"Attributes": tagged()}),
        "80a1024b05010082617a617a1907e1",
    );
}

#[test]
fn a_condition_that_fails() {
    let sent = "013a7d8e7e56454d75736963536941636d652042616e644861707079204461794101bf030004581c6174747269627574655f6e6f745f6578697374732841727469737429044e8301820c82126641727469737480ff";
    let (region, operation) = (Region::captured(), operation(sent));
    assert_eq!(
        operation.request(&region).unwrap().body,
        json!({
            "TableName": "Music", "Item": happy_day(), "ConditionExpression": "attribute_not_exists(#0)",
            "ExpressionAttributeNames": {"#0": "Artist"},
        })
    );
    let response = json!({
        "__type": "com.amazonaws.dynamodb.v20120810#ConditionalCheckFailedException",
        "message": "The conditional request failed",
    });
    let failure = Failure::from_dynamodb(400, &response);
    assert_eq!(
        hex::encode(operation.reply(Err(&failure), &region).unwrap()),
        "8504182518261827182b781e54686520636f6e646974696f6e616c2072657175657374206661696c656483f6781f436f6e646974696f6e616c436865636b4661696c6564457863657074696f6e190190"
    );
}
