//! Transactions are atomic across partitions and tables. `../coordinator.rs` tests coordinator failures.

use crate::region::Region;
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;
use tokio::time::Instant;

pub const ACCOUNTS: u32 = 6;
pub const MONEY: i64 = 100;

async fn make(region: &Region, name: &str) {
    let request = json!({
        "TableName": name,
        "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}],
        "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
        "BillingMode": "PAY_PER_REQUEST",
    });
    region.create(request).await;
}

pub fn key(n: u32) -> Value {
    json!({"pk": {"S": format!("account-{n}")}})
}

/// Half of the accounts are in another table.
fn table(n: u32) -> &'static str {
    if n.is_multiple_of(2) { "bank" } else { "branch" }
}

pub fn change(n: u32, by: i64) -> Value {
    json!({"Update": {"TableName": table(n), "Key": key(n), "UpdateExpression": "SET money = money + :by",
        "ConditionExpression": "money >= :least",
        "ExpressionAttributeValues": {":by": {"N": by.to_string()}, ":least": {"N": (-by).max(0).to_string()}}}})
}

pub async fn open(region: &Region) {
    make(region, "bank").await;
    make(region, "branch").await;
    for n in 0..ACCOUNTS {
        let mut item = key(n);
        item["money"] = json!({"N": MONEY.to_string()});
        region.done("PutItem", json!({"TableName": table(n), "Item": item})).await;
    }
}

fn sum(responses: &[Value]) -> i64 {
    responses.iter().map(|one| one["Item"]["money"]["N"].as_str().unwrap().parse::<i64>().unwrap()).sum()
}

/// Returns the total balance at one point in time.
pub async fn total(region: &Region) -> i64 {
    let gets: Vec<Value> = (0..ACCOUNTS).map(|n| json!({"Get": {"TableName": table(n), "Key": key(n)}})).collect();
    let until = Instant::now() + Duration::from_secs(10);
    loop {
        match region.ask("TransactGetItems", json!({"TransactItems": gets})).await {
            Ok(response) => return sum(response["Responses"].as_array().unwrap()),
            Err(e) => assert!(e.code == "TransactionCanceledException" && Instant::now() < until, "{e}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transfers_preserve_the_total() {
    let region = Arc::new(Region::start(2).await.unwrap());
    open(&region).await;
    let (done, busy, over) =
        (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)), Arc::new(AtomicBool::new(false)));
    let clients = (0..4u32).map(|client| {
        let (region, done, busy) = (region.clone(), done.clone(), busy.clone());
        tokio::spawn(async move {
            for n in 0..40u32 {
                let (from, to) = ((client + n) % ACCOUNTS, (client * 2 + n * 3 + 1) % ACCOUNTS);
                if from == to {
                    continue;
                }
                let amount = i64::from(n % 7 + 1);
                let request = json!({"TransactItems": [change(from, -amount), change(to, amount)]});
                match region.ask("TransactWriteItems", request).await {
                    Ok(_) => drop(done.fetch_add(1, Ordering::Relaxed)),
                    Err(e) => {
                        assert_eq!(e.code, "TransactionCanceledException", "{e} {:?}", e.cause);
                        busy.fetch_add(1, Ordering::Relaxed);
                    }
                }
            }
        })
    });
    let clients: Vec<_> = clients.collect();
    let reader = tokio::spawn({
        let (region, over) = (region.clone(), over.clone());
        async move {
            let mut reads = 0;
            while !over.load(Ordering::Relaxed) {
                assert_eq!(total(&region).await, i64::from(ACCOUNTS) * MONEY);
                reads += 1;
            }
            reads
        }
    });
    for client in clients {
        client.await.unwrap();
    }
    over.store(true, Ordering::Relaxed);
    assert!(reader.await.unwrap() > 0);
    assert_eq!(total(&region).await, i64::from(ACCOUNTS) * MONEY);
    assert!(done.load(Ordering::Relaxed) > busy.load(Ordering::Relaxed) / 2, "{done:?} done, {busy:?} refused");
    Arc::into_inner(region).unwrap().stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cancellation_reasons_and_idempotency_tokens() {
    let region = Region::start(2).await.unwrap();
    open(&region).await;
    let check = json!({"ConditionCheck": {"TableName": "bank", "Key": key(0), "ConditionExpression": "money > :m",
        "ExpressionAttributeValues": {":m": {"N": "1000"}}, "ReturnValuesOnConditionCheckFailure": "ALL_OLD"}});
    let new = json!({"Put": {"TableName": "branch", "Item": {"pk": {"S": "new"}}}});
    let refused =
        region.ask("TransactWriteItems", json!({"TransactItems": [new, check, change(1, -500)]})).await.unwrap_err();
    let message = "Transaction cancelled, please refer cancellation reasons for specific reasons [None, ConditionalCheckFailed, ConditionalCheckFailed]";
    assert_eq!((&*refused.code, &*refused.message), ("TransactionCanceledException", message));
    let reasons = refused.extra.unwrap()["CancellationReasons"].clone();
    assert_eq!((&reasons[0], &reasons[1]["Item"]["money"]["N"]), (&json!({"Code": "None"}), &json!("100")));
    let got = region
        .done("GetItem", json!({"TableName": "branch", "Key": {"pk": {"S": "new"}}, "ConsistentRead": true}))
        .await;
    assert!(got.get("Item").is_none());

    let request = json!({"TransactItems": [change(0, 5), change(1, -5)], "ClientRequestToken": "once"});
    region.done("TransactWriteItems", request.clone()).await;
    region.done("TransactWriteItems", request).await;
    let get = json!({"TableName": "bank", "Key": key(0), "ConsistentRead": true});
    assert_eq!(region.done("GetItem", get).await["Item"]["money"]["N"], "105");
    let other = json!({"TransactItems": [change(0, 6)], "ClientRequestToken": "once"});
    assert_eq!(region.refused("TransactWriteItems", other).await.0, "IdempotentParameterMismatchException");
    let twice = json!({"TransactItems": [change(0, 1), change(0, 2)]});
    let expected = "Transaction request cannot include multiple operations on one item";
    assert_eq!(region.refused("TransactWriteItems", twice).await.1, expected);
    region.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_account_that_stores_the_ledger_cannot_see_or_change_it() {
    let mut region = Region::start(1).await.unwrap();
    region.use_account("000000000000");
    open(&region).await;
    region.done("TransactWriteItems", json!({"TransactItems": [change(0, 5), change(1, -5)]})).await;
    assert_eq!(region.done("ListTables", json!({})).await["TableNames"], json!(["bank", "branch"]));
    let (name, arn) = ("transactions", "arn:aws:dynamodb:us-east-1:000000000000:table/transactions");
    for (operation, request) in [
        ("DescribeTable", json!({"TableName": name})),
        ("UpdateTable", json!({"TableName": name, "DeletionProtectionEnabled": false})),
        ("DeleteTable", json!({"TableName": name})),
        ("Scan", json!({"TableName": name})),
        ("DeleteItem", json!({"TableName": arn, "Key": {"token": {"S": "a"}}})),
        ("ExecuteStatement", json!({"Statement": "SELECT * FROM transactions"})),
        ("TagResource", json!({"ResourceArn": arn, "Tags": [{"Key": "a", "Value": "b"}]})),
        ("ListTagsOfResource", json!({"ResourceArn": arn})),
    ] {
        assert_eq!(region.refused(operation, request).await.0, "ResourceNotFoundException", "{operation}");
    }
    let request = json!({
        "TableName": name,
        "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}],
        "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
        "BillingMode": "PAY_PER_REQUEST",
    });
    assert!(region.refused("CreateTable", request).await.1.contains("is reserved"));
    region.stop().await;
}
