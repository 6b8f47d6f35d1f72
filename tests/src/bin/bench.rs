//! `scripts/bench dynamodb`: the same load on Breakwater, etcd and dynalite, in turns, in one run.
//!
//! The script starts the servers; this program makes the load, measures, prints a table and writes JSON and SVG.

use anyhow::{Context, Result, bail};
use breakwater_testkit::client::{AccessKey, Client};
use breakwater_tests::measure::{access_key, cpu_us};
use clap::Parser;
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{Duration, Instant};

#[derive(Parser)]
#[command(about = "Load on Breakwater and its peers, in turns")]
struct Args {
    /// Breakwater's DynamoDB endpoint.
    #[arg(long)]
    breakwater: SocketAddr,
    /// File with the access key: an AWS credentials file with one profile.
    #[arg(long)]
    credentials: PathBuf,
    #[arg(long, default_value = "us-east-1")]
    region: String,
    /// The DynamoDB endpoint of a region of an earlier build.
    #[arg(long, requires = "previous_credentials")]
    previous: Option<SocketAddr>,
    #[arg(long)]
    previous_credentials: Option<PathBuf>,
    /// A member of an etcd cluster.
    #[arg(long)]
    etcd: Option<SocketAddr>,
    #[arg(long)]
    dynalite: Option<SocketAddr>,
    /// A server process whose CPU time is counted: KIND=PID.
    #[arg(long = "pid")]
    pids: Vec<String>,
    #[arg(long, default_value_t = 4)]
    seconds: u64,
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    #[arg(long, value_delimiter = ',', default_value = "1,32,128")]
    connections: Vec<usize>,
    /// Measures PutItem and no other operation.
    #[arg(long)]
    only_put_item: bool,
    #[arg(long)]
    json: Option<PathBuf>,
    #[arg(long)]
    svg: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
enum Work {
    PutItem,
    UpdateItem,
    GetItemConsistent,
    GetItemEventual,
    Query25,
    PutItemIndexed,
    QueryIndex25,
    Transact4,
}

impl Work {
    const ALL: [Work; 8] = [
        Work::PutItem,
        Work::UpdateItem,
        Work::GetItemConsistent,
        Work::GetItemEventual,
        Work::Query25,
        Work::PutItemIndexed,
        Work::QueryIndex25,
        Work::Transact4,
    ];

    fn name(self) -> &'static str {
        match self {
            Work::PutItem => "PutItem 1 KB",
            Work::UpdateItem => "UpdateItem 1 KB",
            Work::GetItemConsistent => "GetItem 1 KB, strong",
            Work::GetItemEventual => "GetItem 1 KB, eventual",
            Work::Query25 => "Query of 25 items",
            Work::PutItemIndexed => "PutItem 1 KB, one index",
            Work::QueryIndex25 => "Query of 25 items, index",
            Work::Transact4 => "TransactWriteItems of 4 x 1 KB",
        }
    }
}

#[derive(Clone, Debug, Serialize)]
struct Sample {
    per_second: f64,
    p50_us: f64,
    p99_us: f64,
    errors: u64,
    /// CPU of the servers per request, by process kind; Breakwater only.
    cpu_us: BTreeMap<String, f64>,
}

const TABLE: &str = "bench";
/// With a global index on `g` that has everything.
const INDEXED: &str = "bench-indexed";
const KEYS: u64 = 10_000;

fn body(work: Work, n: u64) -> (&'static str, String) {
    let pk = format!("key-{}", n % KEYS);
    match work {
        Work::PutItem => (
            "PutItem",
            format!(
                r#"{{"TableName":"{TABLE}","Item":{{"pk":{{"S":"{pk}"}},"sk":{{"N":"0"}},"v":{{"S":"{}"}}}}}}"#,
                "x".repeat(1_000)
            ),
        ),
        Work::UpdateItem => (
            "UpdateItem",
            format!(
                r#"{{"TableName":"{TABLE}","Key":{{"pk":{{"S":"{pk}"}},"sk":{{"N":"0"}}}},"UpdateExpression":"SET v = :v","ExpressionAttributeValues":{{":v":{{"S":"{}"}}}}}}"#,
                "y".repeat(1_000)
            ),
        ),
        Work::GetItemConsistent | Work::GetItemEventual => (
            "GetItem",
            format!(
                r#"{{"TableName":"{TABLE}","Key":{{"pk":{{"S":"{pk}"}},"sk":{{"N":"0"}}}},"ConsistentRead":{}}}"#,
                work == Work::GetItemConsistent
            ),
        ),
        Work::Query25 => (
            "Query",
            format!(
                r#"{{"TableName":"{TABLE}","KeyConditionExpression":"pk = :p","ExpressionAttributeValues":{{":p":{{"S":"q-{}"}}}},"ConsistentRead":true}}"#,
                n % 40
            ),
        ),
        // Each time in another group: the index removes an entry and gets one.
        Work::PutItemIndexed => ("PutItem", indexed(&pk, &format!("g-{}", n % 997), &"x".repeat(1_000))),
        Work::QueryIndex25 => ("Query", query_index(&format!("q-{}", n % 40))),
        Work::Transact4 => {
            let puts: Vec<String> =
                (0..4).map(|part| format!(r#"{{"Put":{}}}"#, body(Work::PutItem, n * 4 + part).1)).collect();
            ("TransactWriteItems", format!(r#"{{"TransactItems":[{}]}}"#, puts.join(",")))
        }
    }
}

/// An item that the index finds under `group`.
fn indexed(pk: &str, group: &str, value: &str) -> String {
    format!(
        r#"{{"TableName":"{INDEXED}","Item":{{"pk":{{"S":"{pk}"}},"sk":{{"N":"0"}},"g":{{"S":"{group}"}},"v":{{"S":"{value}"}}}}}}"#
    )
}

fn query_index(group: &str) -> String {
    format!(
        r#"{{"TableName":"{INDEXED}","IndexName":"by-g","KeyConditionExpression":"g = :g","ExpressionAttributeValues":{{":g":{{"S":"{group}"}}}}}}"#
    )
}

fn percentile(sorted: &[u64], p: f64) -> f64 {
    if sorted.is_empty() {
        return f64::NAN;
    }
    sorted[((sorted.len() - 1) as f64 * p) as usize] as f64 / 1_000.0
}

fn summed(latencies: Vec<Vec<u64>>, errors: u64, elapsed: Duration, cpu: BTreeMap<String, f64>) -> Sample {
    let mut all: Vec<u64> = latencies.into_iter().flatten().collect();
    all.sort_unstable();
    let n = all.len().max(1) as f64;
    Sample {
        per_second: all.len() as f64 / elapsed.as_secs_f64(),
        p50_us: percentile(&all, 0.5),
        p99_us: percentile(&all, 0.99),
        errors,
        cpu_us: cpu.into_iter().map(|(kind, us)| (kind, us / n)).collect(),
    }
}

/// CPU microseconds of the processes so far, by kind.
fn cpu(pids: &[(String, u32)]) -> BTreeMap<String, f64> {
    let mut by_kind = BTreeMap::new();
    for (kind, pid) in pids {
        *by_kind.entry(kind.clone()).or_insert(0.0) += cpu_us(*pid).unwrap_or(0.0);
    }
    by_kind
}

async fn dynamodb(
    address: SocketAddr,
    key: &AccessKey,
    work: Work,
    connections: usize,
    duration: Duration,
    pids: &[(String, u32)],
) -> Sample {
    let until = Instant::now() + duration;
    let before = cpu(pids);
    let started = Instant::now();
    let mut tasks = Vec::new();
    for c in 0..connections {
        let mut client = Client::new(address, key.clone(), Duration::from_secs(10));
        tasks.push(tokio::spawn(async move {
            let mut latencies = Vec::new();
            let mut errors = 0;
            let mut n = c as u64 * 7_919;
            while Instant::now() < until {
                n += 1;
                let (operation, body) = body(work, n);
                let at = Instant::now();
                match client.call(operation, body.as_bytes()).await {
                    Ok(answer) if answer.status == 200 => latencies.push(at.elapsed().as_nanos() as u64),
                    _ => errors += 1,
                }
            }
            (latencies, errors)
        }));
    }
    let mut latencies = Vec::new();
    let mut errors = 0;
    for task in tasks {
        if let Ok((l, e)) = task.await {
            latencies.push(l);
            errors += e;
        }
    }
    let elapsed = started.elapsed();
    let after = cpu(pids);
    let used = after.into_iter().map(|(kind, us)| (kind.clone(), us - before.get(&kind).unwrap_or(&0.0))).collect();
    summed(latencies, errors, elapsed, used)
}

#[derive(Clone, PartialEq, prost::Message)]
struct PutRequest {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct RangeRequest {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
}

/// What etcd answers isn't looked into.
#[derive(Clone, PartialEq, prost::Message)]
struct Ignored {}

async fn etcd(address: SocketAddr, work: Work, connections: usize, duration: Duration) -> Result<Option<Sample>> {
    let path = match work {
        Work::PutItem => "/etcdserverpb.KV/Put",
        Work::GetItemConsistent => "/etcdserverpb.KV/Range",
        _ => return Ok(None),
    };
    let until = Instant::now() + duration;
    let started = Instant::now();
    let mut tasks = Vec::new();
    for c in 0..connections {
        let channel = tonic::transport::Endpoint::from_shared(format!("http://{address}"))?.connect().await?;
        tasks.push(tokio::spawn(async move {
            let mut grpc = tonic::client::Grpc::new(channel);
            let mut latencies = Vec::new();
            let mut errors = 0;
            let mut n = c as u64 * 7_919;
            while Instant::now() < until {
                n += 1;
                let key = format!("key-{}", n % KEYS).into_bytes();
                let at = Instant::now();
                if grpc.ready().await.is_err() {
                    errors += 1;
                    continue;
                }
                let path = http::uri::PathAndQuery::from_static(path);
                let done = if work == Work::PutItem {
                    let request = PutRequest { key, value: vec![b'x'; 1_000] };
                    let codec = tonic_prost::ProstCodec::<PutRequest, Ignored>::default();
                    grpc.unary(tonic::Request::new(request), path, codec).await.is_ok()
                } else {
                    let codec = tonic_prost::ProstCodec::<RangeRequest, Ignored>::default();
                    grpc.unary(tonic::Request::new(RangeRequest { key }), path, codec).await.is_ok()
                };
                if done {
                    latencies.push(at.elapsed().as_nanos() as u64);
                } else {
                    errors += 1;
                }
            }
            (latencies, errors)
        }));
    }
    let mut latencies = Vec::new();
    let mut errors = 0;
    for task in tasks {
        let (l, e) = task.await?;
        latencies.push(l);
        errors += e;
    }
    Ok(Some(summed(latencies, errors, started.elapsed(), BTreeMap::new())))
}

async fn create(client: &mut Client, table: Value) -> Result<()> {
    let describe = json!({ "TableName": table["TableName"] }).to_string();
    let answer = client.call("CreateTable", table.to_string().as_bytes()).await?;
    if answer.status != 200 && !String::from_utf8_lossy(&answer.body).contains("ResourceInUse") {
        bail!("CreateTable: {}", String::from_utf8_lossy(&answer.body));
    }
    let deadline = Instant::now() + Duration::from_secs(30);
    loop {
        let answer = client.call("DescribeTable", describe.as_bytes()).await?;
        if String::from_utf8_lossy(&answer.body).contains("\"ACTIVE\"") {
            break;
        }
        if Instant::now() > deadline {
            bail!("the table didn't become ACTIVE");
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    Ok(())
}

/// Gives what the server can do: some peers lack indexes or transactions.
async fn prepare(address: SocketAddr, key: &AccessKey) -> Result<Vec<Work>> {
    let mut client = Client::new(address, key.clone(), Duration::from_secs(10));
    let mut table = json!({
        "TableName": TABLE, "BillingMode": "PAY_PER_REQUEST",
        "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}, {"AttributeName": "sk", "KeyType": "RANGE"}],
        "AttributeDefinitions": [
            {"AttributeName": "pk", "AttributeType": "S"}, {"AttributeName": "sk", "AttributeType": "N"}]
    });
    create(&mut client, table.clone()).await?;
    table["TableName"] = INDEXED.into();
    if let Some(attributes) = table["AttributeDefinitions"].as_array_mut() {
        attributes.push(json!({"AttributeName": "g", "AttributeType": "S"}));
    }
    table["GlobalSecondaryIndexes"] = json!([{
        "IndexName": "by-g", "KeySchema": [{"AttributeName": "g", "KeyType": "HASH"}],
        "Projection": {"ProjectionType": "ALL"}}]);
    if let Err(e) = create(&mut client, table).await {
        eprintln!("{address} has no global indexes: {e}");
    }
    // What is read has to be there: items of 1 KB, and 40 collections of 25.
    let mut tasks = Vec::new();
    for c in 0..16u64 {
        let key = key.clone();
        tasks.push(tokio::spawn(async move {
            let mut client = Client::new(address, key, Duration::from_secs(10));
            for n in (c..KEYS).step_by(16) {
                let (operation, body) = body(Work::PutItem, n);
                let answer = client.call(operation, body.as_bytes()).await?;
                anyhow::ensure!(answer.status == 200, "{}", String::from_utf8_lossy(&answer.body));
            }
            for n in (c..1_000).step_by(16) {
                let item = json!({"TableName": TABLE, "Item": {
                    "pk": {"S": format!("q-{}", n / 25)}, "sk": {"N": (n % 25).to_string()},
                    "v": {"S": "z".repeat(200)}}});
                let answer = client.call("PutItem", item.to_string().as_bytes()).await?;
                anyhow::ensure!(answer.status == 200, "{}", String::from_utf8_lossy(&answer.body));
                // Where there are no indexes, that shows below.
                let item = indexed(&format!("q-{n}"), &format!("q-{}", n / 25), &"z".repeat(200));
                client.call("PutItem", item.as_bytes()).await?;
            }
            anyhow::Ok(())
        }));
    }
    for task in tasks {
        task.await??;
    }
    // Servers close connections that were idle for so long.
    let mut client = Client::new(address, key.clone(), Duration::from_secs(10));
    let mut able = Vec::new();
    for work in Work::ALL {
        let (operation, body) = body(work, 0);
        if client.call(operation, body.as_bytes()).await?.status == 200 {
            able.push(work);
        }
    }
    Ok(able)
}

/// From the answer of a put to the end of the first query of the index that finds it, in milliseconds, while others put at
/// this rate; and the rate that was reached.
async fn index_lag(
    address: SocketAddr,
    key: &AccessKey,
    connections: usize,
    per_second: f64,
    duration: Duration,
) -> Result<(Vec<f64>, f64)> {
    let until = Instant::now() + duration;
    let pace = Duration::from_secs_f64(connections as f64 / per_second);
    let putting = |c: usize| {
        let mut client = Client::new(address, key.clone(), Duration::from_secs(10));
        async move {
            let mut next = tokio::time::interval(pace);
            let mut count = 0;
            while Instant::now() < until {
                next.tick().await;
                let (operation, body) = body(Work::PutItemIndexed, c as u64 * 7_919 + count);
                count += u64::from(client.call(operation, body.as_bytes()).await.is_ok_and(|a| a.status == 200));
            }
            count
        }
    };
    let others: Vec<_> = (0..connections).map(|c| tokio::spawn(putting(c))).collect();
    let mut client = Client::new(address, key.clone(), Duration::from_secs(10));
    let mut lags = Vec::new();
    while Instant::now() < until {
        let name = format!("lag-{}-{}", per_second as u64, lags.len());
        client.call("PutItem", indexed(&name, &name, "x").as_bytes()).await?;
        let written = Instant::now();
        while !String::from_utf8_lossy(&client.call("Query", query_index(&name).as_bytes()).await?.body)
            .contains(r#""Count":1"#)
        {
            anyhow::ensure!(written.elapsed() < Duration::from_secs(10), "the index never got {name}");
        }
        lags.push(written.elapsed().as_secs_f64() * 1e3);
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let mut count = 0;
    for other in others {
        count += other.await?;
    }
    lags.sort_by(f64::total_cmp);
    Ok((lags, count as f64 / duration.as_secs_f64()))
}

fn median(mut samples: Vec<Sample>) -> Option<Sample> {
    samples.sort_by(|a, b| a.per_second.total_cmp(&b.per_second));
    let middle = samples.len() / 2;
    samples.into_iter().nth(middle)
}

type Results = BTreeMap<(Work, usize), BTreeMap<&'static str, Sample>>;

fn table(results: &Results) -> String {
    let mut out = String::from(
        "| work | connections | server | per second | p50 ms | p99 ms | ours / theirs | CPU µs a request |\n\
         | --- | --- | --- | --- | --- | --- | --- | --- |\n",
    );
    for ((work, connections), servers) in results {
        let ours = servers.get("breakwater").map_or(f64::NAN, |s| s.per_second);
        for (server, s) in servers {
            let ratio = if *server == "breakwater" { String::new() } else { format!("{:.2}", ours / s.per_second) };
            let total: f64 = s.cpu_us.values().sum();
            let parts: Vec<String> = s.cpu_us.iter().map(|(k, v)| format!("{k} {v:.0}")).collect();
            let cpu = if parts.is_empty() { String::new() } else { format!("{total:.0} ({})", parts.join(", ")) };
            let errors = if s.errors > 0 { format!(" ({} errors)", s.errors) } else { String::new() };
            let _ = writeln!(
                out,
                "| {} | {connections} | {server} | {:.0}{errors} | {:.2} | {:.2} | {ratio} | {cpu} |",
                work.name(),
                s.per_second,
                s.p50_us / 1_000.0,
                s.p99_us / 1_000.0
            );
        }
    }
    out
}

/// Bars of throughput, a group for each work and number of connections.
fn svg(results: &Results) -> String {
    let colours = [("breakwater", "#0b6e99"), ("dynalite", "#b5651d"), ("etcd", "#6a7f3f")];
    let bar = 16;
    let rows: usize = results.values().map(|s| s.len()).sum::<usize>() + results.len();
    let height = 60 + rows * (bar + 4);
    let most = results.values().flat_map(|s| s.values()).map(|s| s.per_second).fold(1.0, f64::max);
    let mut out = format!(
        r#"<svg xmlns="http://www.w3.org/2000/svg" width="900" height="{height}" font-family="sans-serif" font-size="12"><rect width="900" height="{height}" fill="white"/><text x="10" y="24" font-size="16">Requests a second (2 cores, load generator included)</text>"#
    );
    let mut y = 44;
    for ((work, connections), servers) in results {
        let _ = write!(out, r#"<text x="10" y="{}">{}, {connections} connections</text>"#, y + 13, work.name());
        for (server, s) in servers {
            let colour = colours.iter().find(|(name, _)| name == server).map_or("#888", |(_, c)| c);
            let width = (s.per_second / most * 420.0).max(1.0);
            let _ = write!(
                out,
                r#"<rect x="270" y="{y}" width="{width:.0}" height="{bar}" fill="{colour}"/><text x="{:.0}" y="{}">{server} {:.0}/s, p50 {:.2} ms</text>"#,
                276.0 + width,
                y + 13,
                s.per_second,
                s.p50_us / 1_000.0
            );
            y += bar + 4;
        }
        y += bar + 4;
    }
    out.push_str("</svg>\n");
    out
}

#[tokio::main]
async fn main() -> Result<()> {
    let args = Args::parse();
    let key = access_key(&args.credentials, &args.region)?;
    let pids = args
        .pids
        .iter()
        .map(|p| {
            let (kind, pid) = p.split_once('=').context("--pid takes KIND=PID")?;
            Ok((kind.to_owned(), pid.parse()?))
        })
        .collect::<Result<Vec<(String, u32)>>>()?;
    let ours = prepare(args.breakwater, &key).await.context("preparing Breakwater")?;
    anyhow::ensure!(ours == Work::ALL, "Breakwater answers only {ours:?}");
    let dynalite = match args.dynalite {
        Some(address) => Some((address, prepare(address, &key).await.context("preparing dynalite")?)),
        None => None,
    };
    let previous = match (args.previous, &args.previous_credentials) {
        (Some(address), Some(credentials)) => {
            let key = access_key(credentials, &args.region)?;
            let able = prepare(address, &key).await.context("preparing the earlier build")?;
            Some((address, key, able))
        }
        _ => None,
    };
    let duration = Duration::from_secs(args.seconds);
    let mut results = Results::new();
    for connections in &args.connections {
        for work in Work::ALL.into_iter().filter(|work| !args.only_put_item || *work == Work::PutItem) {
            let mut samples: BTreeMap<&'static str, Vec<Sample>> = BTreeMap::new();
            for _ in 0..args.rounds {
                let sample = dynamodb(args.breakwater, &key, work, *connections, duration, &pids).await;
                samples.entry("breakwater").or_default().push(sample);
                if let Some((address, key, able)) = &previous
                    && able.contains(&work)
                {
                    let sample = dynamodb(*address, key, work, *connections, duration, &[]).await;
                    samples.entry("previous").or_default().push(sample);
                }
                if let Some((address, able)) = &dynalite
                    && able.contains(&work)
                {
                    let sample = dynamodb(*address, &key, work, *connections, duration, &[]).await;
                    samples.entry("dynalite").or_default().push(sample);
                }
                if let Some(address) = args.etcd
                    && let Some(sample) = etcd(address, work, *connections, duration).await?
                {
                    samples.entry("etcd").or_default().push(sample);
                }
            }
            let medians = samples.into_iter().filter_map(|(server, s)| Some((server, median(s)?))).collect();
            results.insert((work, *connections), medians);
            eprintln!("{} at {connections} connections done", work.name());
        }
    }
    println!("{}", table(&results));
    for ((work, connections), servers) in &results {
        let (Work::PutItemIndexed, Some(most)) = (work, servers.get("breakwater")) else { continue };
        let (lags, reached) = index_lag(args.breakwater, &key, *connections, most.per_second / 2.0, duration).await?;
        let at =
            |share: f64| lags.get((lags.len().saturating_sub(1) as f64 * share) as usize).copied().unwrap_or(f64::NAN);
        println!(
            "An index shows a put after {:.1} ms (p50), {:.1} ms (p99), at {reached:.0} puts a second on {connections} connections",
            at(0.5),
            at(0.99)
        );
    }
    if let Some(path) = &args.json {
        let rows: Vec<_> = results
            .iter()
            .map(|((work, connections), servers)| {
                json!({"work": work.name(), "connections": connections, "servers": servers})
            })
            .collect();
        std::fs::write(path, serde_json::to_vec_pretty(&rows)?)?;
    }
    if let Some(path) = &args.svg {
        std::fs::write(path, svg(&results))?;
    }
    Ok(())
}
