//! Batches and transactions of Python's official client.

use crate::region::{Region, exchange, operation};
use breakwater_dax_protocol::Failure;
use serde_json::json;

#[test]
fn batch_write() {
    exchange(
        "011a06ed585fa1655573657273864275314308181e4275324101427533f6bf0301ff",
        "BatchWriteItem",
        json!({
            "RequestItems": {"Users": [
                {"PutRequest": {"Item": {"id": {"S": "u1"}, "age": {"N": "30"}}}},
                {"PutRequest": {"Item": {"id": {"S": "u2"}}}},
                {"DeleteRequest": {"Key": {"id": {"S": "u3"}}}},
            ]},
            "ReturnConsumedCapacity": "TOTAL",
        }),
        json!({"UnprocessedItems": {}, "ConsumedCapacity": [{"TableName": "Users", "CapacityUnits": 1.0}]}),
        "80a08152655573657273fb3ff0000000000000f6f6f6a0",
    );
}

#[test]
fn batch_get() {
    exchange(
        "013a29985cdba265557365727383f4f683427531427532427a7a654d7573696383f54b820181821265506c61797381536941636d652042616e64486170707920446179bf0301ff",
        "BatchGetItem",
        json!({
            "RequestItems": {
                "Users": {"Keys": [{"id": {"S": "u1"}}, {"id": {"S": "u2"}}, {"id": {"S": "zz"}}]},
                "Music": {
                    "Keys": [{"Artist": {"S": "Acme Band"}, "SongTitle": {"S": "Happy Day"}}],
                    "ProjectionExpression": "#0", "ConsistentRead": true, "ExpressionAttributeNames": {"#0": "Plays"},
                },
            },
            "ReturnConsumedCapacity": "TOTAL",
        }),
        json!({
            "Responses": {
                "Users": [{"id": {"S": "u1"}, "age": {"N": "30"}}, {"id": {"S": "u2"}}],
                "Music": [{"Plays": {"N": "0"}}],
            },
            "UnprocessedKeys": {},
            "ConsumedCapacity": [
                {"TableName": "Users", "CapacityUnits": 0.5}, {"TableName": "Music", "CapacityUnits": 0.5},
            ],
        }),
        "8082a2655573657273844275314308181e4275324101654d7573696381a10000a08252655573657273fb3fe0000000000000f6f6f652654d75736963fb3fe0000000000000f6f6f6",
    );
}

#[test]
fn transact_write() {
    let capacity = |table: &str| json!({"TableName": table, "CapacityUnits": 2.0, "WriteCapacityUnits": 2.0});
    exchange(
        "013a4524c569840209070c84455573657273455573657273455573657273444e756d738442743142753142753242182a84420801f6f6f6f68401010101844a8301820c821262696480f6f6498301820b8212616e8084f6581983018183138212636167658318198212636167658211008101f6f6bf03011365746f6b2d31ff",
        "TransactWriteItems",
        json!({
            "TransactItems": [
                {"Put": {
                    "TableName": "Users", "Item": {"id": {"S": "t1"}, "age": {"N": "1"}},
                    "ConditionExpression": "attribute_not_exists(#0)", "ExpressionAttributeNames": {"#0": "id"},
                }},
                {"Update": {
                    "TableName": "Users", "Key": {"id": {"S": "u1"}}, "UpdateExpression": "SET #0=#0+:0",
                    "ExpressionAttributeNames": {"#0": "age"}, "ExpressionAttributeValues": {":0": {"N": "1"}},
                }},
                {"Delete": {"TableName": "Users", "Key": {"id": {"S": "u2"}}}},
                {"ConditionCheck": {
                    "TableName": "Nums", "Key": {"n": {"N": "42"}}, "ConditionExpression": "attribute_exists(#0)",
                    "ExpressionAttributeNames": {"#0": "n"},
                }},
            ],
            "ReturnConsumedCapacity": "TOTAL", "ClientRequestToken": "tok-1",
        }),
        json!({"ConsumedCapacity": [capacity("Nums"), capacity("Users")]}),
        "80838082a304644e756d7301fb400000000000000003fb4000000000000000a30465557365727301fb400000000000000003fb4000000000000000a0",
    );
}

#[test]
fn transact_get() {
    exchange(
        "011a6f3d49db8345557365727345557365727345557365727383427531446e6f706542743183f6f649820181821263616765bf0301ff",
        "TransactGetItems",
        json!({
            "TransactItems": [
                {"Get": {"TableName": "Users", "Key": {"id": {"S": "u1"}}}},
                {"Get": {"TableName": "Users", "Key": {"id": {"S": "nope"}}}},
                {"Get": {
                    "TableName": "Users", "Key": {"id": {"S": "t1"}}, "ProjectionExpression": "#0",
                    "ExpressionAttributeNames": {"#0": "age"},
                }},
            ],
            "ReturnConsumedCapacity": "TOTAL",
        }),
        json!({
            "Responses": [{"Item": {"id": {"S": "u1"}, "age": {"N": "31"}}}, {}, {"Item": {"age": {"N": "1"}}}],
            "ConsumedCapacity": [{"TableName": "Users", "CapacityUnits": 2.0, "ReadCapacityUnits": 2.0}],
        }),
        "8082834308181ff6a1000181a30465557365727301fb400000000000000002fb4000000000000000",
    );
}

#[test]
fn a_cancelled_transaction() {
    let sent = "013a4524c5698202078245557365727345557365727382427431427531824101f6f6820201824a8301820c821262696480f682f6f6bf03001365746f6b2d32ff";
    let (region, operation) = (Region::captured(), operation(sent));
    assert_eq!(
        operation.request(&region).unwrap().body,
        json!({
            "TransactItems": [
                {"Put": {
                    "TableName": "Users", "Item": {"id": {"S": "t1"}}, "ConditionExpression": "attribute_not_exists(#0)",
                    "ReturnValuesOnConditionCheckFailure": "ALL_OLD", "ExpressionAttributeNames": {"#0": "id"},
                }},
                {"Delete": {"TableName": "Users", "Key": {"id": {"S": "u1"}}}},
            ],
            "ClientRequestToken": "tok-2",
        })
    );
    let response = json!({
        "__type": "com.amazonaws.dynamodb.v20120810#TransactionCanceledException",
        "Message": "Transaction cancelled, please refer cancellation reasons for specific reasons",
        "CancellationReasons": [
            {
                "Code": "ConditionalCheckFailed", "Message": "The conditional request failed",
                "Item": {"id": {"S": "t1"}, "age": {"N": "1"}},
            },
            {"Code": "None"},
        ],
    });
    assert_eq!(
        hex::encode(operation.reply(Err(&Failure::from_dynamodb(400, &response)), &region).unwrap()),
        "8504182518261827183a784d5472616e73616374696f6e2063616e63656c6c65642c20706c656173652072656665722063616e63656c6c6174696f6e20726561736f6e7320666f7220737065636966696320726561736f6e7384f6781c5472616e73616374696f6e43616e63656c6564457863657074696f6e1901908676436f6e646974696f6e616c436865636b4661696c6564781e54686520636f6e646974696f6e616c2072657175657374206661696c6564420801644e6f6e65f6f6"
    );
}
