//! Measures the throughput and storage of the metrics group: three nodes in one process, with real disks, Raft and
//! mTLS.
//!
//!     cargo run --release -p breakwater-series --example series_rate -- [SECONDS] [FOLDER]

use anyhow::{Result, anyhow, ensure};
use breakwater_consensus::{Groups, raft_id_of};
use breakwater_identity::{Ca, Credentials, PeerIdentity, new_request};
use breakwater_metrics::{Batcher, Datum, MetricName, MetricSender, Stats, Unit};
use breakwater_metrics_store::{MetricsService, Range};
use breakwater_net::Listener;
use breakwater_storage::{DevKeyFile, EngineKind, LogOptions, LogStore, Store, StoreOptions};
use breakwater_transport::Transport;
use breakwater_types::{AccountId, Clock, ManualClock, NodeKind, NodeName, Region, SharedClock, SystemClock};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::Instant;

const NODES: usize = 3;
const SENDERS: usize = 16;
const SERIES: usize = 10_000;
const MANY: usize = 1_000_000;
/// Series whose values are followed over AWS's whole retention.
const FOLLOWED: i64 = 8;
const DAYS: i64 = 455;
const DAY_S: i64 = 86_400;

struct Node {
    series: Arc<MetricsService>,
    groups: Arc<Groups>,
    transport: Arc<Transport>,
}

async fn connect(ca: &Ca, name: &NodeName, clock: &SharedClock) -> Result<(Arc<Transport>, std::net::SocketAddr)> {
    let region = Region::new("us-east-1")?;
    let identity = PeerIdentity { name: name.clone(), kind: NodeKind::Control, zone: None, region };
    let (key, request) = new_request()?;
    let address = std::net::IpAddr::from([127, 0, 0, 1]);
    let certificate = ca.sign(&request, &identity, address)?;
    let credentials = Credentials::new(ca.certificate_pem(), &certificate, &key, clock.clone())?;
    let transport = Transport::new(credentials, Default::default());
    let listener = Listener::bind((address, 0).into()).await?;
    let at = listener.local_addr()?;
    tokio::spawn(transport.clone().serve(listener, Box::pin(std::future::pending())));
    Ok((transport, at))
}

async fn start(
    dir: &Path,
    names: &[NodeName],
    at: usize,
    transport: Arc<Transport>,
    clock: SharedClock,
) -> Result<Node> {
    let dir = dir.join(names[at].as_str());
    std::fs::create_dir_all(&dir)?;
    let provider = Arc::new(DevKeyFile::open_or_create(dir.join("dev.key"))?);
    let log = LogStore::open(&dir.join("log"), LogOptions::new(provider.clone()))?;
    let store = Store::open(&dir.join("state"), StoreOptions::new(EngineKind::Fjall, provider))?;
    let id = raft_id_of(&names[at], 1);
    let groups = Groups::open(id, transport.clone(), log, store, &[NodeKind::Control], Default::default());
    let series = MetricsService::start(&transport, clock);
    let founders: BTreeMap<u64, NodeName> = names.iter().map(|name| (raft_id_of(name, 1), name.clone())).collect();
    series.start_group(&groups, founders).await?;
    Ok(Node { series, groups, transport })
}

fn datum(account: &AccountId, name: &str, n: usize, unix_s: i64, value: f64) -> Datum {
    let metric = MetricName::new(account, "Bench", name, &[("Host", &format!("host-{n}"))]);
    Datum { metric, unit: Unit::NONE, unix_s, by_second: false, stats: Stats::of(value) }
}

/// What hosts measure: percentages, counts, bytes, and what stays as it is.
fn value(n: i64, minute: i64) -> f64 {
    let noise = (minute * 7_919 + n * 104_729).rem_euclid(1_009);
    match n % 4 {
        0 => 20.0 + noise as f64 / 25.0,
        1 => (noise % 50) as f64,
        2 => 4e9 + (noise * 4_096) as f64,
        _ => 100.0,
    }
}

async fn take(batcher: &Batcher, data: Vec<Datum>) -> Result<()> {
    batcher.submit(data).await.map_err(|e| anyhow!("{e:?}"))
}

#[tokio::main]
async fn main() -> Result<()> {
    let mut words = std::env::args().skip(1);
    let seconds: u64 = words.next().map_or(Ok(10), |word| word.parse())?;
    let dir = words.next().map_or_else(std::env::temp_dir, PathBuf::from);
    let dir = dir.join(format!("breakwater-series-rate-{}", std::process::id()));
    let clock = SystemClock::shared();
    // A simulated clock lets the benchmark send more than a year of values within minutes.
    let simulated = ManualClock::new(clock.unix_ms());
    let ca = Ca::generate("us-east-1", clock.clone())?;
    let names: Vec<NodeName> = (0..NODES).map(|n| format!("node-{n}").parse()).collect::<Result<_, _>>()?;
    let mut connected = Vec::new();
    for name in &names {
        connected.push(connect(&ca, name, &clock).await?);
    }
    for (transport, _) in &connected {
        for (name, (_, address)) in names.iter().zip(&connected) {
            transport.set_address(name, *address);
        }
    }
    let mut nodes = Vec::new();
    for (n, (transport, _)) in connected.iter().enumerate() {
        nodes.push(start(&dir, &names, n, transport.clone(), simulated.clone()).await?);
    }
    let batchers: Vec<Batcher> =
        nodes.iter().map(|node| Batcher::start(MetricSender::new(node.transport.clone(), names.clone()))).collect();
    let account = AccountId::new("111122223333")?;
    let now_s = simulated.unix_ms() / 1_000;
    // Wait for a leader before measuring.
    take(&batchers[0], vec![datum(&account, "first", 0, now_s, 1.0)]).await?;

    let (begun, taken) = (Instant::now(), Arc::new(AtomicU64::new(0)));
    let mut senders = Vec::new();
    for sender in 0..SENDERS {
        let (batcher, account, taken) = (batchers[sender % NODES].clone(), account.clone(), taken.clone());
        senders.push(tokio::spawn(async move {
            let mut minute = 0;
            while begun.elapsed() < Duration::from_secs(seconds) {
                let all = (0..SERIES / SENDERS).map(|n| n * SENDERS + sender);
                let data: Vec<Datum> =
                    all.map(|n| datum(&account, "load", n, now_s + minute * 60, value(n as i64, minute))).collect();
                let count = data.len() as u64;
                take(&batcher, data).await?;
                taken.fetch_add(count, Ordering::Relaxed);
                minute += 1;
            }
            anyhow::Ok(())
        }));
    }
    for sender in senders {
        sender.await??;
    }
    println!(
        "values taken by a quorum: {:.0} a second",
        taken.load(Ordering::Relaxed) as f64 / begun.elapsed().as_secs_f64()
    );

    for node in &nodes {
        node.series.compact(true, u64::MAX).await?;
    }
    let before = nodes[0].series.sizes().1;
    for day in 0..DAYS {
        let start_s = now_s - now_s % DAY_S + (day + 1) * DAY_S;
        for n in 0..FOLLOWED {
            let values = (0..1_440).map(|minute| (start_s + minute * 60, value(n, day * 1_440 + minute)));
            let data =
                values.map(|(at, value)| datum(&account, "followed", usize::try_from(n).unwrap_or(0), at, value));
            take(&batchers[0], data.collect()).await?;
        }
        simulated.advance_ms(DAY_S * 1_000);
        // Control nodes do this in a background task.
        for node in &nodes {
            node.series.compact(true, u64::MAX).await?;
        }
        if day == 14 {
            let grown = nodes[0].series.sizes().1 - before;
            println!("a value by the minute: {:.1} bytes", grown as f64 / (15 * 1_440 * FOLLOWED) as f64);
        }
    }
    // The data of the earlier phase has expired by now.
    let stored = nodes[0].series.sizes().1 as f64 / FOLLOWED as f64;
    println!("{DAYS} days of a thousand series: {:.0} MB on each node", stored / 1_000.0);

    let name = MetricName::new(&account, "Bench", "followed", &[("Host", "host-0")]);
    let end_s = simulated.unix_ms() / 1_000;
    let (begun, range) = (Instant::now(), Range { from_s: end_s - 14 * DAY_S, to_s: end_s, by_second: false });
    let points = nodes[0].series.read(&[name.id()], range)?.remove(0);
    ensure!(points.len() > 13 * 1_440, "only {} points", points.len());
    println!("a graph of 14 days: {} points in {:.1} ms", points.len(), begun.elapsed().as_secs_f64() * 1_000.0);
    let begun = Instant::now();
    for start in (0..MANY).step_by(5_000) {
        take(&batchers[0], (start..start + 5_000).map(|n| datum(&account, "many", n, end_s, 1.0)).collect()).await?;
    }
    println!("{MANY} new series: {:.1} s", begun.elapsed().as_secs_f64());
    let begun = Instant::now();
    for node in &nodes {
        node.series.compact(true, u64::MAX).await?;
    }
    println!("put into blocks, on all nodes: {:.1} s", begun.elapsed().as_secs_f64());

    for node in &nodes {
        node.groups.shutdown().await;
    }
    if let Err(e) = std::fs::remove_dir_all(&dir) {
        eprintln!("{} stays: {e}", dir.display());
    }
    Ok(())
}
