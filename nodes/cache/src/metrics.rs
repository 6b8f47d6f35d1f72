//! What servers do, under CloudWatch's names, as Prometheus reads it.

use crate::node::Host;
use crate::redis::{Session, number};
use crate::server::dial;
use breakwater_cache_contract::servers::{CacheRecord, Engine};
use breakwater_metrics::{MetricName, Minute, Unit};
use breakwater_supervisor::{cpu_seconds, owner};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

const EVERY: Duration = Duration::from_secs(10);
const PATIENCE: Duration = Duration::from_secs(2);

/// How a value is reported to CloudWatch: as it is, or as the growth of a total.
#[derive(Clone, Copy, PartialEq)]
enum Reported {
    Now(Unit),
    Growth(Unit),
}

/// Name, help, and what Redis and memcached call it.
const MEASURES: [(&str, &str, &str, &str, Reported); 10] = [
    ("CacheHits", "Reads that found their key", "keyspace_hits", "get_hits", Reported::Growth(Unit::COUNT)),
    ("CacheMisses", "Reads that found nothing", "keyspace_misses", "get_misses", Reported::Growth(Unit::COUNT)),
    ("CurrConnections", "Open connections", "connected_clients", "curr_connections", Reported::Now(Unit::COUNT)),
    (
        "NewConnections",
        "Connections since the server's start",
        "total_connections_received",
        "total_connections",
        Reported::Growth(Unit::COUNT),
    ),
    ("Evictions", "Keys that made room for others", "evicted_keys", "evictions", Reported::Growth(Unit::COUNT)),
    ("Reclaimed", "Keys whose time was over", "expired_keys", "reclaimed", Reported::Growth(Unit::COUNT)),
    ("BytesUsedForCache", "Memory of keys and values", "used_memory", "bytes", Reported::Now(Unit::BYTES)),
    ("CurrItems", "Keys", "keys", "curr_items", Reported::Now(Unit::COUNT)),
    (
        "ReplicationLag",
        "Seconds since a replica last heard its primary",
        "master_last_io_seconds_ago",
        "",
        Reported::Now(Unit::SECONDS),
    ),
    (
        "ReplicationBytes",
        "Bytes that a primary has sent to its replicas",
        "master_repl_offset",
        "",
        Reported::Growth(Unit::BYTES),
    ),
];

/// By the name of the member, in the order of [`MEASURES`].
pub type Measured = BTreeMap<String, Vec<f64>>;

pub struct ServerMetrics(pub Arc<Host>);

impl fmt::Debug for ServerMetrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ServerMetrics")
    }
}

impl Collector for ServerMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder) -> Result<(), fmt::Error> {
        let measured = self.0.measured.lock();
        for (n, (name, help, ..)) in MEASURES.iter().enumerate() {
            let family = Family::<Vec<(String, String)>, Gauge<f64, AtomicU64>>::default();
            for (member, values) in &*measured {
                let label = vec![("CacheClusterId".to_owned(), member.clone())];
                family.get_or_create(&label).set(values.get(n).copied().unwrap_or_default());
            }
            family.encode(encoder.encode_descriptor(name, help, None, family.metric_type())?)?;
        }
        Ok(())
    }
}

/// Of all databases, as `db0:keys=3,expires=0,avg_ttl=0` has them.
fn keys(info: &str) -> u64 {
    let databases = info.lines().filter(|line| line.starts_with("db"));
    databases.filter_map(|line| line.split_once("keys=")?.1.split(',').next()?.parse::<u64>().ok()).sum()
}

/// The server's process, and its values in the order of [`MEASURES`].
async fn measure(host: &Host, record: &CacheRecord, n: u8) -> Result<(u32, Vec<f64>), String> {
    let folder = host.folder(&(record.id.clone(), n));
    match record.engine {
        Engine::Redis => {
            let info = Session::open(&folder, &record.secret).await?.info("everything").await?;
            let value = |name: &str| if name == "keys" { keys(&info) } else { number(&info, name) };
            let process = u32::try_from(value("process_id")).unwrap_or_default();
            Ok((process, MEASURES.iter().map(|(_, _, name, ..)| value(name) as f64).collect()))
        }
        Engine::Memcached => {
            let asked = async {
                let mut server = dial(&folder, crate::memcached::SOCKET).await?;
                server.write_all(b"stats\r\nquit\r\n").await?;
                let mut answer = String::new();
                server.read_to_string(&mut answer).await.map(|_| answer)
            };
            let answer = tokio::time::timeout(PATIENCE, asked).await.map_err(|e| e.to_string())?;
            let answer = answer.map_err(|e| e.to_string())?;
            let value = |name: &str| {
                let line =
                    answer.lines().find_map(|line| line.strip_prefix("STAT ")?.strip_prefix(name)?.strip_prefix(' '));
                line.and_then(|value| value.trim().parse::<f64>().ok()).unwrap_or_default()
            };
            Ok((value("pid") as u32, MEASURES.iter().map(|(_, _, _, name, _)| value(name)).collect()))
        }
    }
}

/// Reports a member's values to CloudWatch.
fn report(minute: &Minute, record: &CacheRecord, n: u8, process: u32, values: &[f64]) {
    let Some((account, _)) = owner(&record.owner) else { return };
    let member = record.member_name(n);
    // CloudWatch has each value for the cache cluster, and for its node.
    let node = record.node_id(n);
    let sets: [&[(&str, &str)]; 2] =
        [&[("CacheClusterId", &member)], &[("CacheClusterId", &member), ("CacheNodeId", &node)]];
    for dimensions in sets {
        let metric = |metric: &str| MetricName::new(&account, "AWS/ElastiCache", metric, dimensions);
        for ((name, .., reported), value) in MEASURES.iter().zip(values) {
            match reported {
                Reported::Now(unit) => minute.add(metric(name), *unit, *value),
                Reported::Growth(unit) => minute.count(metric(name), *unit, *value),
            }
        }
        let percent = |name: &str, share: f64| {
            minute.add(metric(name), Unit::PERCENT, ((share * 100.0).clamp(0.0, 100.0) * 100.0).round() / 100.0);
        };
        let used = MEASURES.iter().zip(values).find(|((name, ..), _)| *name == "BytesUsedForCache");
        if let Some((_, used)) = used.filter(|_| record.memory_bytes > 0) {
            percent("DatabaseMemoryUsagePercentage", used / record.memory_bytes as f64);
        }
        if let Some(busy_s) = cpu_seconds(process)
            && let Some(busy_s) = minute.growth(&metric("EngineCPUUtilization"), busy_s)
        {
            percent("EngineCPUUtilization", busy_s / EVERY.as_secs_f64());
        }
    }
}

/// Asks the servers that run here, now and then.
pub async fn run(host: Arc<Host>, minute: Arc<Minute>) {
    loop {
        tokio::time::sleep(EVERY).await;
        let running: Vec<(String, u8)> =
            host.reports.lock().iter().filter(|(_, report)| report.is_running).map(|(key, _)| key.clone()).collect();
        let mut all = Measured::new();
        for (id, n) in running {
            let Ok(Some((_, record))) = host.caches.get(&id) else { continue };
            // One that doesn't answer has no values.
            if let Ok((process, values)) = measure(&host, &record, n).await {
                report(&minute, &record, n, process, &values);
                all.insert(record.member_name(n), values);
            }
        }
        *host.measured.lock() = all;
    }
}
