//! One table, with its status, its indexes, its partitions, and the items of the table or of an index.

use super::charts::{self, Subject};
use super::table_items::{Keys, Search, items};
use super::table_partitions::partitions;
use super::*;
use breakwater_types::rfc3339;
use layout::{or_dash, part, scrolled, time};

pub async fn show(visitor: &Visitor<'_>) -> Reply {
    let name = visitor.asked.query.get("name").unwrap_or_default();
    let table = match visitor.call("dynamodb", "DescribeTable", json!({"TableName": name})).await {
        Ok(mut response) => response["Table"].take(),
        Err(e) => return failed(visitor, name, "tables", &e),
    };
    let search = Search::of(visitor.asked);
    let Some(keys) = Keys::of(&table, search.index) else { return refused::missing(visitor) };
    let found = match search.request(name, &keys) {
        Ok((operation, request)) => visitor.call("dynamodb", operation, request).await.map_err(|e| Notice::from(&e)),
        Err(problem) => Err(Notice::Failed(problem)),
    };
    let expiry = visitor.call("dynamodb", "DescribeTimeToLive", json!({"TableName": name})).await;
    let (found, notice) = match found {
        Ok(found) => (Some(found), None),
        Err(notice) => (None, Some(notice)),
    };
    // DescribeTable has succeeded, which is the permission that the partitions need.
    let maps = (visitor.console.partitions)(text(&table, "TableArn"));
    let content = html! {
        (part("Table", Ok(state(&table, &expiry))))
        (part("Indexes", Ok(indexes(name, &table))))
        section.card {
            h2 #items { @match search.index { "" => "Items", index => { "Items of index " (index) } } }
            @if !search.index.is_empty() { p { a href=(layout::address("table", "name", name)) { "Items of the table itself" } } }
            (search.form(name, &keys))
            @if let Some(found) = &found {
                (items(found, &keys))
                @if let Some(next) = search.next(name, found) {
                    p.more { a href=(next) rel="next" { "More items" } }
                }
            }
        }
        (metrics(visitor, text(&table, "TableName")))
        (part("Partitions", Ok(partitions(&maps))))
    };
    let status = if notice.is_some() { StatusCode::BAD_REQUEST } else { StatusCode::OK };
    Reply::page(status, layout::page(visitor, name, "tables", notice.as_ref(), &content))
}

fn metrics(visitor: &Visitor<'_>, name: &str) -> Markup {
    let table = Subject { namespace: "AWS/DynamoDB", dimension: "TableName", values: &[name] };
    let all = [
        table.chart("Consumed capacity", "Count", "Sum", &["ConsumedReadCapacityUnits", "ConsumedWriteCapacityUnits"]),
        table.chart("Throttled items", "Count", "Sum", &["ReadThrottleEvents", "WriteThrottleEvents"]),
    ];
    charts::card(visitor, &all)
}

fn state(table: &Value, expiry: &Result<Value, AwsError>) -> Markup {
    let stream = &table["StreamSpecification"]["StreamViewType"];
    let expires = match expiry {
        Ok(response) => or_dash(text(&response["TimeToLiveDescription"], "AttributeName")).to_owned(),
        Err(e) => layout::words(e),
    };
    let on_demand = table["BillingModeSummary"]["BillingMode"] == "PAY_PER_REQUEST";
    html! {
        dl {
            dt { "Status" } dd { (status(text(table, "TableStatus"))) }
            dt { "ARN" } dd { code { (text(table, "TableArn")) } }
            dt { "Created" } dd { (time(&rfc3339(table["CreationDateTime"].as_f64().unwrap_or_default() as i64))) }
            dt { "Items" } dd { (table["ItemCount"]) ", " (table["TableSizeBytes"]) " bytes, updated periodically" }
            dt { "Capacity" } dd { @if on_demand { "on demand" } @else { (throughput(table)) } }
            dt { "Stream" } dd { (or_dash(stream.as_str().unwrap_or_default())) }
            dt { "TTL attribute" } dd { (expires) }
        }
    }
}

fn throughput(described: &Value) -> String {
    let units = &described["ProvisionedThroughput"];
    format!("{} read and {} write units", units["ReadCapacityUnits"], units["WriteCapacityUnits"])
}

fn status(text: &str) -> Markup {
    html! { span.tag.on[text == "ACTIVE"].off[text != "ACTIVE"] { (text) } }
}

fn indexes(name: &str, table: &Value) -> Markup {
    let kinds = [("global", "GlobalSecondaryIndexes"), ("local", "LocalSecondaryIndexes")];
    let all: Vec<_> =
        kinds.iter().flat_map(|(kind, member)| list(table, member).iter().map(move |index| (kind, index))).collect();
    if all.is_empty() {
        return html! { p.faint { "The table has no indexes." } };
    }
    let rows = html! {
        table #indexes {
            thead { tr {
                th scope="col" { "Index" } th scope="col" { "Kind" } th scope="col" { "Keys" }
                th scope="col" { "Projection" } th scope="col" { "Status" } th scope="col" { "Items" }
            } }
            tbody {
                @for (kind, index) in all {
                    tr {
                        td.name { (search_link(name, text(index, "IndexName"))) }
                        td { (kind) }
                        td.name { (keys(index)) }
                        td { (text(&index["Projection"], "ProjectionType")) }
                        td {
                            // A local index has the status of its table.
                            (status(index["IndexStatus"].as_str().unwrap_or_else(|| text(table, "TableStatus"))))
                            @if index["Backfilling"] == true { " backfilling" }
                        }
                        td { (index["ItemCount"]) }
                    }
                }
            }
        }
    };
    scrolled("Indexes", &rows)
}

fn keys(index: &Value) -> String {
    let names: Vec<&str> = list(index, "KeySchema").iter().map(|key| text(key, "AttributeName")).collect();
    names.join(", ")
}

fn search_link(name: &str, index: &str) -> Markup {
    html! { a href=(Search::address(name, &[("index", index)])) { (index) } }
}
