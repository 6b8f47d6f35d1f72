//! Creates and loads the tables, and counts their partitions.

use crate::workload::{VALUE_BYTES, numbered};
use anyhow::{Context, Result, ensure};
use breakwater_testkit::client::Client;
use futures::future::try_join_all;
use serde_json::{Value, json};
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

/// The number of item collections that queries read, and the items of each.
pub const COLLECTIONS: u64 = 40;
pub const COLLECTION_ITEMS: u64 = 25;
const COLLECTION_VALUE_BYTES: usize = 200;
/// The limit of BatchWriteItem.
const BATCH_ITEMS: u64 = 25;
/// A table starts with one partition for so many write units of its `WarmThroughput`.
const PARTITION_WRITE_UNITS: usize = 1_000;
pub const READY_TIMEOUT: Duration = Duration::from_secs(60);
pub const POLL_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Table {
    Plain,
    /// Its throughput needs so many partitions, which may share a group.
    Partitioned(usize),
    /// It is split into so many groups.
    Split(usize),
    /// Has a global index on `g` that projects everything.
    Indexed,
    /// Ten times the size of a data node's block cache of 16 MiB.
    Large,
}

/// A set of items that a workload expects in its table.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Items {
    Keys,
    Collections,
}

impl Table {
    pub fn name(self) -> String {
        match self {
            Table::Plain => "bench".to_owned(),
            Table::Partitioned(count) => format!("bench-{count}-partitions"),
            Table::Split(count) => format!("bench-{count}-groups"),
            Table::Indexed => "bench-indexed".to_owned(),
            Table::Large => "bench-large".to_owned(),
        }
    }

    pub fn keys(self) -> u64 {
        if self == Table::Large { 170_000 } else { 10_000 }
    }

    pub fn partitions(self) -> usize {
        if let Table::Partitioned(count) | Table::Split(count) = self { count } else { 1 }
    }

    fn definition(self) -> Value {
        let attribute = |name: &str, kind: &str| json!({"AttributeName": name, "AttributeType": kind});
        let mut table = json!({
            "TableName": self.name(),
            "BillingMode": "PAY_PER_REQUEST",
            "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}, {"AttributeName": "sk", "KeyType": "RANGE"}],
            "AttributeDefinitions": [attribute("pk", "S"), attribute("sk", "N")],
        });
        match self {
            Table::Plain | Table::Split(_) | Table::Large => {}
            Table::Partitioned(count) => {
                table["WarmThroughput"] = json!({"WriteUnitsPerSecond": count * PARTITION_WRITE_UNITS});
            }
            Table::Indexed => {
                table["AttributeDefinitions"] =
                    json!([attribute("pk", "S"), attribute("sk", "N"), attribute("g", "S")]);
                table["GlobalSecondaryIndexes"] = json!([{
                    "IndexName": "by-g",
                    "KeySchema": [{"AttributeName": "g", "KeyType": "HASH"}],
                    "Projection": {"ProjectionType": "ALL"},
                }]);
            }
        }
        table
    }

    fn item(self, items: Items, n: u64) -> Value {
        let (collection, position) = (numbered("q", n / COLLECTION_ITEMS), n % COLLECTION_ITEMS);
        let (pk, sk, value_bytes) = match items {
            Items::Keys => (numbered("key", n), 0, VALUE_BYTES),
            Items::Collections => (collection.clone(), position, COLLECTION_VALUE_BYTES),
        };
        let mut item = json!({"pk": {"S": pk}, "sk": {"N": sk.to_string()}, "v": {"S": "z".repeat(value_bytes)}});
        if self == Table::Indexed {
            item["g"] = json!({"S": if items == Items::Keys { "loaded" } else { collection.as_str() }});
        }
        item
    }

    /// Creates the table unless it exists, and waits until it is active.
    pub async fn create(self, client: &mut Client) -> Result<()> {
        let response = client.call("CreateTable", self.definition().to_string().as_bytes()).await?;
        let text = String::from_utf8_lossy(&response.body);
        ensure!(response.status == 200 || text.contains("ResourceInUse"), "CreateTable failed: {text}");
        let (describe, deadline) = (json!({"TableName": self.name()}).to_string(), Instant::now() + READY_TIMEOUT);
        while call(client, "DescribeTable", describe.as_bytes()).await?["Table"]["TableStatus"] != "ACTIVE" {
            ensure!(Instant::now() < deadline, "the table didn't become active");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Writes the items with BatchWriteItem, on all clients at once.
    pub async fn load(self, items: Items, clients: Vec<Client>) -> Result<()> {
        let count = if items == Items::Keys { self.keys() } else { COLLECTIONS * COLLECTION_ITEMS };
        let stride = clients.len() * BATCH_ITEMS as usize;
        let loaders = (0..).zip(clients).map(|(index, mut client): (u64, Client)| async move {
            for first in (index * BATCH_ITEMS..count).step_by(stride) {
                let batch = first..count.min(first + BATCH_ITEMS);
                let puts: Value = batch.map(|n| json!({"PutRequest": {"Item": self.item(items, n)}})).collect();
                write_batch(&mut client, json!({self.name(): puts})).await?;
            }
            anyhow::Ok(())
        });
        try_join_all(loaders).await.map(drop)
    }
}

async fn write_batch(client: &mut Client, mut requests: Value) -> Result<()> {
    let deadline = Instant::now() + READY_TIMEOUT;
    loop {
        let body = format!(r#"{{"RequestItems":{requests}}}"#);
        let failure = match call(client, "BatchWriteItem", body.as_bytes()).await {
            Ok(response) if response["UnprocessedItems"].as_object().is_none_or(|tables| tables.is_empty()) => {
                return Ok(());
            }
            Ok(mut response) => {
                requests = response["UnprocessedItems"].take();
                "items were unprocessed".to_owned()
            }
            // The puts are idempotent, and a bulk load may stall a server for a while.
            Err(e) => format!("{e:#}"),
        };
        ensure!(Instant::now() < deadline, "failed to load the table: {failure}");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Calls an operation that must succeed.
pub async fn call(client: &mut Client, operation: &str, body: &[u8]) -> Result<Value> {
    let (status, response) = client.call_borrowed(operation, body).await?;
    ensure!(status == 200, "{operation} failed: {}", String::from_utf8_lossy(response));
    serde_json::from_slice(response).with_context(|| format!("the response of {operation} is not JSON"))
}

/// A region's `breakwater` program. AWS's API doesn't show partitions.
#[derive(Clone)]
pub struct Launcher {
    pub region_name: String,
    pub program: PathBuf,
}

impl Launcher {
    fn run(&self, arguments: &[&str]) -> Result<Vec<u8>> {
        let output = Command::new(&self.program)
            .args(["--name", &self.region_name])
            .args(arguments)
            .output()
            .with_context(|| format!("failed to run {}", self.program.display()))?;
        ensure!(output.status.success(), "{arguments:?} failed: {}", String::from_utf8_lossy(&output.stderr).trim());
        Ok(output.stdout)
    }

    /// It counts logical partitions, if the build has them.
    pub fn count_partitions(&self, table: Table) -> Result<usize> {
        let status: Value = serde_json::from_slice(&self.run(&["status", "--json", "--table", &table.name()])?)?;
        let map = &status["tables"][0];
        let groups = map["partitions"].as_array().context("the status lists no partitions")?.len();
        Ok(map["logical_partitions"].as_u64().map_or(groups, |count| count as usize))
    }

    pub fn split(&self, table: Table) -> Result<()> {
        (0..table.partitions().ilog2()).try_for_each(|_| self.run(&["chaos", "split", &table.name()]).map(drop))
    }
}
