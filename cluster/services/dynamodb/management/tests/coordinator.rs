//! Tests a coordinator that fails during a transaction. This is a separate binary, because fault points are global to
//! the process.
#![allow(dead_code)]

#[path = "all/region.rs"]
mod region;
#[path = "all/transactions.rs"]
mod transactions;

use breakwater_types::faults;
use region::Region;
use serde_json::json;
use std::time::Duration;
use tokio::time::Instant;
use transactions::{ACCOUNTS, MONEY, change, key, open, total};

/// `point` is the fault point at which the coordinator fails, and `is_done` is whether the transaction commits anyway.
async fn coordinator_dies(point: &str, is_done: bool) {
    let region = Region::start(2).await.unwrap();
    open(&region).await;
    // The first transaction creates the ledger.
    region.done("TransactWriteItems", json!({"TransactItems": [change(0, 1), change(1, -1)]})).await;
    faults::arm(&format!("{point}=error#1")).unwrap();
    let request = json!({"TransactItems": [change(0, 10), change(1, -10), change(2, 0)], "ClientRequestToken": "t"});
    assert_eq!(region.ask("TransactWriteItems", request.clone()).await.unwrap_err().status, 500);
    faults::arm("").unwrap();
    // Other writes are blocked only briefly.
    let began = Instant::now();
    let put = |money: &str| {
        let mut item = key(2);
        item["money"] = json!({"N": money});
        json!({"TableName": "bank", "Item": item})
    };
    while let Err(e) = region.ask("PutItem", put("100")).await {
        assert_eq!(e.code, "TransactionConflictException");
        assert!(began.elapsed() < Duration::from_secs(3), "the item stays locked");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let money =
        async || region.done("GetItem", json!({"TableName": "bank", "Key": key(0), "ConsistentRead": true})).await;
    let until = Instant::now() + Duration::from_secs(5);
    let expected = if is_done { "111" } else { "101" };
    while money().await["Item"]["money"]["N"] != expected {
        assert!(Instant::now() < until, "{} has {}", point, money().await);
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert_eq!(total(&region).await, i64::from(ACCOUNTS) * MONEY);
    // The client's retry either finds the transaction committed or commits it now.
    region.done("TransactWriteItems", request).await;
    assert_eq!(money().await["Item"]["money"]["N"], "111");
    region.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_coordinator_that_dies_leaves_all_or_nothing() {
    coordinator_dies("transaction.before_decide", false).await;
    coordinator_dies("transaction.after_decide", true).await;
}
