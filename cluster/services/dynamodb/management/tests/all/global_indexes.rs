//! Global secondary indexes: their contents after writes, backfills and deletion.

use crate::region::Region;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

fn index(name: &str, keys: &[(&str, &str)], projection: Value) -> Value {
    let keys: Vec<Value> = keys.iter().map(|(name, kind)| json!({"AttributeName": name, "KeyType": kind})).collect();
    json!({"IndexName": name, "KeySchema": keys, "Projection": projection})
}

fn attribute(name: &str, kind: &str) -> Value {
    json!({"AttributeName": name, "AttributeType": kind})
}

fn table(name: &str, attributes: &[Value], indexes: Value) -> Value {
    let attributes = [&[attribute("pk", "S"), attribute("sk", "N")], attributes].concat();
    let mut request = json!({
        "TableName": name,
        "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}, {"AttributeName": "sk", "KeyType": "RANGE"}],
        "AttributeDefinitions": attributes,
        "BillingMode": "PAY_PER_REQUEST",
    });
    if indexes != Value::Null {
        request["GlobalSecondaryIndexes"] = indexes;
    }
    request
}

/// All pages of a query or scan.
async fn pages(region: &Region, operation: &str, mut request: Value) -> Vec<Value> {
    let mut items = Vec::new();
    loop {
        let page = region.done(operation, request.clone()).await;
        items.extend(page["Items"].as_array().cloned().unwrap_or_default());
        match page.get("LastEvaluatedKey") {
            None => return items,
            Some(last) => request["ExclusiveStartKey"] = last.clone(),
        }
    }
}

/// Repeats a query until it finds this many items. An index lags behind its table, and each query may reach a different
/// replica.
async fn until_found(region: &Region, query: Value, count: usize) -> Vec<Value> {
    let until = Instant::now() + Duration::from_secs(20);
    loop {
        let found = pages(region, "Query", query.clone()).await;
        if found.len() == count {
            return found;
        }
        assert!(Instant::now() < until, "{query} finds {} items instead of {count}", found.len());
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Asserts that a query right after a write finds the item. The front door waits only 100 ms for the index and may then
/// read a lagging replica, so slower attempts don't count, and a quick one is repeated up to twice.
async fn assert_found_at_once(region: &Region, query: Value, mut item: Value) {
    let (until, mut misses) = (Instant::now() + Duration::from_secs(20), 0);
    for attempt in 0u32.. {
        item["note"] = json!({"S": format!("attempt {attempt}")});
        region.done("PutItem", json!({"TableName": query["TableName"], "Item": item})).await;
        let written = Instant::now();
        if pages(region, "Query", query.clone()).await.contains(&item) {
            return;
        }
        misses += u32::from(written.elapsed() < Duration::from_millis(100));
        assert!(misses < 3 && Instant::now() < until, "the index doesn't show a write at once");
    }
}

/// Returns the index's entries by table key, and the number of entries that the scan found.
async fn held(region: &Region, table: &str, index: &str) -> (BTreeMap<String, Value>, usize) {
    let items = pages(region, "Scan", json!({"TableName": table, "IndexName": index, "Limit": 7})).await;
    let count = items.len();
    let held: BTreeMap<String, Value> =
        items.into_iter().map(|item| (format!("{}/{}", item["pk"]["S"], item["sk"]["N"]), item)).collect();
    (held, count)
}

/// Returns the entries that an index should have: the items with all of its key attributes.
async fn expected(region: &Region, table: &str, keys: &[&str], shows: &[&str]) -> BTreeMap<String, Value> {
    let items = pages(region, "Scan", json!({"TableName": table, "ConsistentRead": true})).await;
    let has_keys = |item: &Value| keys.iter().all(|key| item.get(key).is_some());
    let show = |item: Value| {
        let members = item.as_object().cloned().unwrap_or_default().into_iter();
        Value::Object(members.filter(|(name, _)| shows.is_empty() || shows.contains(&&**name)).collect())
    };
    let items = items.into_iter().filter(has_keys);
    items.map(|item| (format!("{}/{}", item["pk"]["S"], item["sk"]["N"]), show(item))).collect()
}

async fn until_same(region: &Region, table: &str, index: &str, keys: &[&str], shows: &[&str]) {
    let until = Instant::now() + Duration::from_secs(20);
    loop {
        let ((is, count), should) = (held(region, table, index).await, expected(region, table, keys, shows).await);
        if is == should && count == is.len() {
            return;
        }
        // An entry that moves during the scan may be found in both places.
        let has_time = Instant::now() < until;
        assert!(has_time || count == is.len(), "an item appears twice in {index}");
        assert!(has_time, "{index} has {} entries, and should have {}", is.len(), should.len());
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

async fn until_index_is(region: &Region, table: &str, index: &str, status: Option<&str>) -> Value {
    let until = Instant::now() + Duration::from_secs(20);
    loop {
        let described = region.done("DescribeTable", json!({"TableName": table})).await;
        let indexes = described["Table"]["GlobalSecondaryIndexes"].as_array().cloned().unwrap_or_default();
        let found = indexes.into_iter().find(|listed| listed["IndexName"] == index);
        if found.as_ref().and_then(|found| found["IndexStatus"].as_str()) == status {
            return found.unwrap_or_default();
        }
        assert!(Instant::now() < until, "{index} stays {found:?}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_index_matches_its_table() {
    let region = Region::start(2).await.unwrap();
    let attributes = [attribute("owner", "S"), attribute("at", "N")];
    let indexes = json!([
        index("by-owner", &[("owner", "HASH"), ("at", "RANGE")], json!({"ProjectionType": "ALL"})),
        index("by-time", &[("at", "HASH")], json!({"ProjectionType": "KEYS_ONLY"})),
        index("some", &[("owner", "HASH")], json!({"ProjectionType": "INCLUDE", "NonKeyAttributes": ["note"]})),
    ]);
    region.create(table("orders", &attributes, indexes)).await;
    let item = |n: u32| {
        let mut item = json!({"pk": {"S": format!("p{}", n % 5)}, "sk": {"N": n.to_string()}, "note": {"S": "x".repeat(n as usize)}});
        if !n.is_multiple_of(4) {
            item["owner"] = json!({"S": format!("o{}", n % 3)});
        }
        if !n.is_multiple_of(7) {
            item["at"] = json!({"N": (n % 10).to_string()});
        }
        item
    };
    for n in 0..60 {
        region.done("PutItem", json!({"TableName": "orders", "Item": item(n)})).await;
    }
    let query = json!({"TableName": "orders", "IndexName": "by-owner", "KeyConditionExpression": "#o = :o AND #a > :a",
        "ExpressionAttributeNames": {"#o": "owner", "#a": "at"},
        "ExpressionAttributeValues": {":o": {"S": "o1"}, ":a": {"N": "4"}}, "Limit": 3});
    let matching = (0..60u32).filter(|n| !n.is_multiple_of(4) && !n.is_multiple_of(7) && n % 3 == 1 && n % 10 > 4);
    let found = until_found(&region, query.clone(), matching.count()).await;
    let times: Vec<i64> = found.iter().map(|item| item["at"]["N"].as_str().unwrap().parse().unwrap()).collect();
    assert!(times.is_sorted(), "{times:?}");
    // An index immediately reflects writes made through the same front door. Item 25 is on the query's first page.
    assert_found_at_once(&region, query, item(25)).await;

    for n in 0..60u32 {
        let key = json!({"pk": {"S": format!("p{}", n % 5)}, "sk": {"N": n.to_string()}});
        let change = |update: &str, value: Value| {
            json!({"TableName": "orders", "Key": key, "UpdateExpression": update,
                "ExpressionAttributeNames": {"#n": if update.contains("REMOVE") { "at" } else { "owner" }},
                "ExpressionAttributeValues": value})
        };
        match n % 5 {
            0 => drop(region.done("DeleteItem", json!({"TableName": "orders", "Key": key})).await),
            1 => drop(region.done("UpdateItem", change("SET #n = :v", json!({":v": {"S": "other"}}))).await),
            2 => {
                let mut remove = change("REMOVE #n", Value::Null);
                remove.as_object_mut().unwrap().remove("ExpressionAttributeValues");
                region.done("UpdateItem", remove).await;
            }
            _ => {}
        }
    }
    until_same(&region, "orders", "by-owner", &["owner", "at"], &[]).await;
    until_same(&region, "orders", "by-time", &["at"], &["pk", "sk", "at"]).await;
    until_same(&region, "orders", "some", &["owner"], &["pk", "sk", "owner", "note"]).await;
    region.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_index_is_backfilled() {
    let region = Region::start(2).await.unwrap();
    region.create(table("later", &[], Value::Null)).await;
    for n in 0..250 {
        let mut item = json!({"pk": {"S": format!("p{}", n % 7)}, "sk": {"N": n.to_string()}});
        // Some items have the wrong type for the index key.
        item["kind"] = if n % 10 == 0 { json!({"N": "1"}) } else { json!({"S": format!("k{}", n % 3)}) };
        region.done("PutItem", json!({"TableName": "later", "Item": item})).await;
    }
    let update = |action: Value| json!({"TableName": "later", "AttributeDefinitions": [attribute("kind", "S")], "GlobalSecondaryIndexUpdates": [action]});
    let by_kind = index("by-kind", &[("kind", "HASH")], json!({"ProjectionType": "ALL"}));
    region.done("UpdateTable", update(json!({"Create": by_kind}))).await;
    // These writes happen during the backfill.
    for n in 250..300 {
        let item = json!({"pk": {"S": "new"}, "sk": {"N": n.to_string()}, "kind": {"S": "k1"}});
        region.done("PutItem", json!({"TableName": "later", "Item": item})).await;
        let gone = json!({"pk": {"S": format!("p{}", (n - 250) % 7)}, "sk": {"N": (n - 250).to_string()}});
        region.done("DeleteItem", json!({"TableName": "later", "Key": gone})).await;
    }
    until_index_is(&region, "later", "by-kind", Some("ACTIVE")).await;
    let query = json!({"TableName": "later", "IndexName": "by-kind", "KeyConditionExpression": "kind = :k",
        "ExpressionAttributeValues": {":k": {"S": "k1"}}});
    let fits = |n: &u32| !n.is_multiple_of(10) && n % 3 == 1;
    until_found(&region, query.clone(), (50..250).filter(fits).count() + 50).await;

    region.done("UpdateTable", update(json!({"Delete": {"IndexName": "by-kind"}}))).await;
    until_index_is(&region, "later", "by-kind", None).await;
    let (code, message) = region.refused("Query", query).await;
    let expected = "The table does not have the specified index: by-kind";
    assert_eq!((&*code, &*message), ("ValidationException", expected));
    region.until_stored(&[1_000, 1_001]).await;
    region.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn multi_attribute_keys_and_their_capacity() {
    let region = Region::start(1).await.unwrap();
    let attributes = [attribute("a", "S"), attribute("b", "S"), attribute("c", "N"), attribute("d", "S")];
    let keys = [("a", "HASH"), ("b", "HASH"), ("c", "RANGE"), ("d", "RANGE")];
    let indexes = json!([index("wide", &keys, json!({"ProjectionType": "ALL"}))]);
    region.create(table("wide", &attributes, indexes)).await;
    for n in 0..20 {
        let item = json!({"pk": {"S": "p"}, "sk": {"N": n.to_string()}, "a": {"S": "a"}, "b": {"S": (n % 2).to_string()},
            "c": {"N": (n / 10).to_string()}, "d": {"S": format!("d{}", n % 5)}});
        let put = json!({"TableName": "wide", "Item": item, "ReturnConsumedCapacity": "INDEXES"});
        let consumed = &region.done("PutItem", put).await["ConsumedCapacity"];
        assert_eq!(consumed["GlobalSecondaryIndexes"]["wide"]["CapacityUnits"], 1.0, "{consumed}");
        assert_eq!(consumed["CapacityUnits"], 2.0);
    }
    let query = |condition: &str, values: Value| json!({"TableName": "wide", "IndexName": "wide", "KeyConditionExpression": condition, "ExpressionAttributeValues": values});
    let (a, b) = (json!({"S": "a"}), json!({"S": "1"}));
    let both = json!({":a": a, ":b": b});
    until_found(&region, query("a = :a AND b = :b", both.clone()), 10).await;
    let mut more = both.clone();
    more[":c"] = json!({"N": "1"});
    until_found(&region, query("a = :a AND b = :b AND c = :c", more.clone()), 5).await;
    more[":d"] = json!({"S": "d3"});
    until_found(&region, query("a = :a AND b = :b AND c = :c AND d >= :d", more.clone()), 2).await;
    for (condition, values) in
        [("a = :a", json!({":a": a})), ("a = :a AND b = :b AND d = :d", json!({":a": a, ":b": b, ":d": a}))]
    {
        let (code, message) = region.refused("Query", query(condition, values)).await;
        assert!(code == "ValidationException" && message.contains("missed key schema element"), "{code}: {message}");
    }
    region.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_index_requests_are_rejected() {
    let region = Region::start(1).await.unwrap();
    let attributes = [attribute("owner", "S")];
    let keys_only = json!({"ProjectionType": "KEYS_ONLY"});
    let by_owner = index("by-owner", &[("owner", "HASH")], keys_only.clone());
    region.create(table("strict", &attributes, json!([by_owner]))).await;
    let item =
        |owner: Value| json!({"TableName": "strict", "Item": {"pk": {"S": "p"}, "sk": {"N": "1"}, "owner": owner}});
    let prefix = "One or more parameter values";
    for (owner, expected) in [
        (
            json!({"N": "1"}),
            format!(
                "{prefix} were invalid: Type mismatch for Index Key owner Expected: S Actual: N IndexName: by-owner"
            ),
        ),
        (
            json!({"S": ""}),
            format!(
                "{prefix} are not valid. A value specified for a secondary index key is not supported. The AttributeValue for a key attribute cannot contain an empty string value. IndexName: by-owner, IndexKey: owner"
            ),
        ),
    ] {
        assert_eq!(region.refused("PutItem", item(owner)).await, ("ValidationException".to_owned(), expected));
    }
    let query = |extra: Value| {
        let mut query = json!({"TableName": "strict", "IndexName": "by-owner", "KeyConditionExpression": "#o = :o",
            "ExpressionAttributeNames": {"#o": "owner"}, "ExpressionAttributeValues": {":o": {"S": "x"}}});
        query.as_object_mut().unwrap().extend(extra.as_object().unwrap().clone());
        query
    };
    for (extra, expected) in [
        (json!({"ConsistentRead": true}), "Consistent reads are not supported on global secondary indexes".to_owned()),
        (
            json!({"Select": "ALL_ATTRIBUTES"}),
            format!(
                "{prefix} were invalid: Select type ALL_ATTRIBUTES is not supported for global secondary index by-owner because its projection type is not ALL"
            ),
        ),
        (
            json!({"ProjectionExpression": "pk, note"}),
            format!("{prefix} were invalid: Global secondary index by-owner does not project [note]"),
        ),
    ] {
        assert_eq!(region.refused("Query", query(extra)).await, ("ValidationException".to_owned(), expected));
    }
    let updates = |updates: Value| json!({"TableName": "strict", "AttributeDefinitions": [attribute("a", "S")], "GlobalSecondaryIndexUpdates": updates});
    let new = |name: &str| json!({"Create": index(name, &[("a", "HASH")], keys_only.clone())});
    let one = "Subscriber limit exceeded: Only 1 online index can be created or deleted simultaneously per table";
    let refused = region.refused("UpdateTable", updates(json!([new("one"), new("two")]))).await;
    assert_eq!(refused, ("LimitExceededException".to_owned(), one.to_owned()));
    let refused = region.refused("UpdateTable", updates(json!([new("by-owner")]))).await;
    assert_eq!(refused.1, "Attempting to create an index which already exists");
    region.stop().await;
}
