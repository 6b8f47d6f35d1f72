//! Streams and TTL: the contents and order of records, and the deletion of expired items.

use crate::region::Region;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};
use tokio::time::Instant;

fn table(name: &str, view: Option<&str>) -> Value {
    let mut request = json!({
        "TableName": name,
        "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}, {"AttributeName": "sk", "KeyType": "RANGE"}],
        "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}, {"AttributeName": "sk", "AttributeType": "N"}],
        "BillingMode": "PAY_PER_REQUEST",
    });
    if let Some(view) = view {
        request["StreamSpecification"] = json!({"StreamEnabled": true, "StreamViewType": view});
    }
    request
}

fn key(pk: u32, sk: u32) -> Value {
    json!({"pk": {"S": format!("p{pk}")}, "sk": {"N": sk.to_string()}})
}

async fn stream_of(region: &Region, table: &str) -> String {
    let described = region.done("DescribeTable", json!({"TableName": table})).await;
    described["Table"]["LatestStreamArn"].as_str().unwrap().to_owned()
}

/// One iterator for each shard.
async fn iterators(region: &Region, stream: &str, kind: &str) -> Vec<Value> {
    let described = region.done("DescribeStream", json!({"StreamArn": stream})).await;
    let mut iterators = Vec::new();
    for shard in described["StreamDescription"]["Shards"].as_array().unwrap() {
        let request = json!({"StreamArn": stream, "ShardId": shard["ShardId"], "ShardIteratorType": kind});
        iterators.push(region.done("GetShardIterator", request).await["ShardIterator"].clone());
    }
    iterators
}

/// Reads from each iterator and advances it. The iterator of a finished shard is removed.
async fn read(region: &Region, iterators: &mut Vec<Value>, limit: u32) -> Vec<Value> {
    let mut records = Vec::new();
    for iterator in std::mem::take(iterators) {
        let read = region.done("GetRecords", json!({"ShardIterator": iterator, "Limit": limit})).await;
        records.extend(read["Records"].as_array().unwrap().iter().cloned());
        iterators.extend(read.get("NextShardIterator").cloned());
    }
    records
}

/// Reads a stream from its start until it has this many records or more. A lagging replica returns only some of them.
async fn read_at_least(region: &Region, stream: &str, count: usize) -> Vec<Value> {
    let mut iterators = iterators(region, stream, "TRIM_HORIZON").await;
    let (mut records, until) = (Vec::new(), Instant::now() + Duration::from_secs(10));
    loop {
        records.extend(read(region, &mut iterators, 100).await);
        if records.len() >= count {
            return records;
        }
        assert!(Instant::now() < until, "fewer than {count} records: {records:?}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

fn unix_s() -> u64 {
    SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap().as_secs()
}

/// Applies stream records to `state`, and checks each old image against the previous state.
fn replay(records: &[Value], state: &mut BTreeMap<String, Value>) {
    for record in records {
        let change = &record["dynamodb"];
        let key = change["Keys"].to_string();
        assert_eq!(change.get("OldImage"), state.get(&key), "{record}");
        let kind = if change.get("OldImage").is_none() {
            "INSERT"
        } else if change.get("NewImage").is_some() {
            "MODIFY"
        } else {
            "REMOVE"
        };
        assert_eq!(record["eventName"], kind);
        match change.get("NewImage") {
            Some(new) => state.insert(key, new.clone()),
            None => state.remove(&key),
        };
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replaying_a_stream_rebuilds_the_table() {
    let region = Region::start(3).await.unwrap();
    region.create(table("events", Some("NEW_AND_OLD_IMAGES"))).await;
    let stream = stream_of(&region, "events").await;
    let mut latest = iterators(&region, &stream, "LATEST").await;
    for n in 0..200u32 {
        let key = key(n % 11, n % 17);
        if n % 5 == 4 {
            region.done("DeleteItem", json!({"TableName": "events", "Key": key})).await;
            continue;
        }
        let update = json!({"TableName": "events", "Key": key, "UpdateExpression": "SET n = :n",
            "ExpressionAttributeValues": {":n": {"N": (n / 2).to_string()}}});
        region.done("UpdateItem", update.clone()).await;
        // Repeating the update changes nothing, and adds no record.
        region.done("UpdateItem", update).await;
    }
    let mut all = iterators(&region, &stream, "TRIM_HORIZON").await;
    let (mut state, mut count) = (BTreeMap::new(), 0);
    let until = Instant::now() + Duration::from_secs(10);
    loop {
        let records = read(&region, &mut all, 7).await;
        count += records.len();
        replay(&records, &mut state);
        let items = region.done("Scan", json!({"TableName": "events", "ConsistentRead": true})).await;
        let items = items["Items"].as_array().unwrap();
        let key = |item: &Value| json!({"pk": item["pk"], "sk": item["sk"]}).to_string();
        if state == items.iter().map(|item| (key(item), item.clone())).collect() {
            break;
        }
        assert!(Instant::now() < until, "{} items by the stream, {} in the table", state.len(), items.len());
    }
    // A reader that started at LATEST before the first write also gets all records.
    let mut seen = 0;
    while seen < count {
        seen += read(&region, &mut latest, 1_000).await.len();
        assert!(Instant::now() < until, "{seen} of {count} records");
    }

    // A closed stream ends, and enabling streams again creates a new one.
    let specification = |on| json!({"TableName": "events", "StreamSpecification": on});
    region.done("UpdateTable", specification(json!({"StreamEnabled": false}))).await;
    let until = Instant::now() + Duration::from_secs(10);
    while !latest.is_empty() {
        read(&region, &mut latest, 1_000).await;
        assert!(Instant::now() < until, "the stream doesn't end");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let (code, message) = region.refused("UpdateTable", specification(json!({"StreamEnabled": false}))).await;
    let expected = "Table has no stream to disable: TableName: events";
    assert_eq!((&*code, &*message), ("ValidationException", expected));
    let again = json!({"StreamEnabled": true, "StreamViewType": "KEYS_ONLY"});
    region.done("UpdateTable", specification(again)).await;
    region.done("PutItem", json!({"TableName": "events", "Item": key(99, 1)})).await;
    let second = stream_of(&region, "events").await;
    assert_ne!(second, stream);
    let records = read_at_least(&region, &second, 1).await;
    assert_eq!(records.len(), 1);
    let change = records[0]["dynamodb"].as_object().unwrap();
    assert!(
        change["Keys"] == key(99, 1) && !change.contains_key("NewImage") && change["StreamViewType"] == "KEYS_ONLY"
    );
    let listed = region.done("ListStreams", json!({"TableName": "events"})).await;
    assert_eq!(listed["Streams"].as_array().unwrap().len(), 2);
    region.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn items_expire_and_those_that_were_changed_stay() {
    let region = Region::start(2).await.unwrap();
    region.create(table("sessions", Some("OLD_IMAGE"))).await;
    let now = unix_s();
    let put = |n: u32, expires: Value| {
        let mut item = key(n, 0);
        item["expires"] = expires;
        json!({"TableName": "sessions", "Item": item})
    };
    let number = |second: u64| json!({"N": second.to_string()});
    // These items exist before TTL is enabled.
    for (n, expires) in
        [(0, number(now - 10)), (1, number(now + 3_600)), (2, number(now - 200_000_000)), (3, json!({"S": "1"}))]
    {
        region.done("PutItem", put(n, expires)).await;
    }
    let specification = |enabled| json!({"TableName": "sessions", "TimeToLiveSpecification": {"AttributeName": "expires", "Enabled": enabled}});
    region.done("UpdateTimeToLive", specification(true)).await;
    // If the item expires before its extension is written, both writes are repeated.
    let mut too_late = 0;
    let soon = loop {
        let soon = unix_s() + 2;
        region.done("PutItem", put(5, number(soon))).await;
        let mut extension = put(5, number(now + 3_600));
        extension["ReturnValues"] = "ALL_OLD".into();
        if region.done("PutItem", extension).await.get("Attributes").is_some() {
            break soon;
        }
        assert!(unix_s() >= soon, "an item was deleted before it expired");
        too_late += 1;
        assert!(too_late < 10, "the extension is never written in time");
    };
    region.done("PutItem", put(4, number(soon))).await;
    let left = async || {
        let items = region.done("Scan", json!({"TableName": "sessions", "ConsistentRead": true})).await;
        let mut left: Vec<String> =
            items["Items"].as_array().unwrap().iter().map(|i| i["pk"]["S"].as_str().unwrap().to_owned()).collect();
        left.sort();
        left
    };
    let until = Instant::now() + Duration::from_secs(20);
    while left().await != ["p1", "p2", "p3", "p5"] {
        assert!(Instant::now() < until, "{:?} are left", left().await);
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let stream = stream_of(&region, "sessions").await;
    // Seven writes and two deletions. A late extension adds two writes and a deletion.
    let records = read_at_least(&region, &stream, 9 + 3 * too_late).await;
    let gone: Vec<&Value> = records.iter().filter(|record| record["eventName"] == "REMOVE").collect();
    let service = json!({"Type": "Service", "PrincipalId": "dynamodb.amazonaws.com"});
    assert!(gone.len() == 2 + too_late && gone.iter().all(|record| record["userIdentity"] == service), "{gone:?}");
    assert!(records.iter().filter(|record| record["eventName"] != "REMOVE").all(|r| r.get("userIdentity").is_none()));

    let (_, message) = region.refused("UpdateTimeToLive", specification(true)).await;
    assert_eq!(message, "TimeToLive is already enabled");
    region.done("UpdateTimeToLive", specification(false)).await;
    region.stop().await;
}

/// Enables a stream and the time to live, and returns the status of the table, the stream and the time to live.
async fn enable_both(region: &Region, name: &str) -> [Value; 3] {
    let stream = json!({"StreamEnabled": true, "StreamViewType": "KEYS_ONLY"});
    let updated = region.done("UpdateTable", json!({"TableName": name, "StreamSpecification": stream})).await;
    assert_eq!(updated["TableDescription"]["TableStatus"], "UPDATING");
    let expiry = json!({"Enabled": true, "AttributeName": "expires"});
    region.done("UpdateTimeToLive", json!({"TableName": name, "TimeToLiveSpecification": expiry})).await;
    statuses(region, name).await
}

async fn statuses(region: &Region, name: &str) -> [Value; 3] {
    let table = region.done("DescribeTable", json!({"TableName": name})).await;
    let stream = region.done("DescribeStream", json!({"StreamArn": table["Table"]["LatestStreamArn"]})).await;
    let expiry = region.done("DescribeTimeToLive", json!({"TableName": name})).await;
    [
        table["Table"]["TableStatus"].clone(),
        stream["StreamDescription"]["StreamStatus"].clone(),
        expiry["TimeToLiveDescription"]["TimeToLiveStatus"].clone(),
    ]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_is_pending_until_every_partition_has_confirmed_it() {
    let region = Region::start(2).await.unwrap();
    for name in ["confirmed", "unconfirmed"] {
        region.create(table(name, None)).await;
    }
    enable_both(&region, "confirmed").await;
    let context = &region.context;
    let is_confirmed = || context.known_table(&context.settings.scope, "confirmed").filter(|t| t.pending.is_empty());
    assert!(context.tables.until(Instant::now() + Duration::from_secs(60), is_confirmed).await.is_some());
    assert_eq!(statuses(&region, "confirmed").await, ["ACTIVE", "ENABLED", "ENABLED"]);

    region.lose_majority().await;
    assert_eq!(enable_both(&region, "unconfirmed").await, ["UPDATING", "ENABLING", "ENABLING"]);
    let earlier = region.done("DescribeTable", json!({"TableName": "confirmed"})).await;
    assert_eq!(earlier["Table"]["TableStatus"], "ACTIVE");
    region.stop().await;
}
