//! The servers' metrics, for CloudWatch and, under the same names, for Prometheus.

use crate::error::CacheError;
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

const SAMPLE_INTERVAL: Duration = Duration::from_secs(10);
const STATS_TIMEOUT: Duration = Duration::from_secs(2);

/// How a value is reported to CloudWatch: as it is, or as the increase of a total.
#[derive(Clone, Copy, PartialEq)]
enum MetricKind {
    Gauge(Unit),
    Counter(Unit),
}

/// Each metric's name, help text, names in Redis and in memcached, and kind.
const METRICS: [(&str, &str, &str, &str, MetricKind); 10] = [
    ("CacheHits", "Reads that found their key", "keyspace_hits", "get_hits", MetricKind::Counter(Unit::COUNT)),
    ("CacheMisses", "Reads that found nothing", "keyspace_misses", "get_misses", MetricKind::Counter(Unit::COUNT)),
    ("CurrConnections", "Open connections", "connected_clients", "curr_connections", MetricKind::Gauge(Unit::COUNT)),
    (
        "NewConnections",
        "Connections since the server's start",
        "total_connections_received",
        "total_connections",
        MetricKind::Counter(Unit::COUNT),
    ),
    ("Evictions", "Keys evicted to free memory", "evicted_keys", "evictions", MetricKind::Counter(Unit::COUNT)),
    ("Reclaimed", "Keys that expired", "expired_keys", "reclaimed", MetricKind::Counter(Unit::COUNT)),
    ("BytesUsedForCache", "Memory of keys and values", "used_memory", "bytes", MetricKind::Gauge(Unit::BYTES)),
    ("CurrItems", "Keys", "keys", "curr_items", MetricKind::Gauge(Unit::COUNT)),
    (
        "ReplicationLag",
        "Seconds since a replica last received data from its primary",
        "master_last_io_seconds_ago",
        "",
        MetricKind::Gauge(Unit::SECONDS),
    ),
    (
        "ReplicationBytes",
        "Bytes that a primary has sent to its replicas",
        "master_repl_offset",
        "",
        MetricKind::Counter(Unit::BYTES),
    ),
];

/// The names and help texts of the values that only Prometheus gets.
const COMPUTED: [(&str, &str); 2] =
    [("EngineCPUSeconds", "CPU time of the server"), ("MaxMemoryBytes", "Memory that keys and values may use")];

/// The values by member name, in the order of [`METRICS`] and then [`COMPUTED`].
pub type MetricValues = BTreeMap<String, Vec<f64>>;

pub struct ServerMetrics(pub Arc<Host>);

impl fmt::Debug for ServerMetrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ServerMetrics")
    }
}

impl Collector for ServerMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder) -> Result<(), fmt::Error> {
        let metric_values = self.0.metric_values.lock();
        for (n, (name, help)) in METRICS.iter().map(|(name, help, ..)| (*name, *help)).chain(COMPUTED).enumerate() {
            let family = Family::<Vec<(String, String)>, Gauge<f64, AtomicU64>>::default();
            for (member, values) in &*metric_values {
                let label = vec![("CacheClusterId".to_owned(), member.clone())];
                family.get_or_create(&label).set(values.get(n).copied().unwrap_or_default());
            }
            family.encode(encoder.encode_descriptor(name, help, None, family.metric_type())?)?;
        }
        Ok(())
    }
}

/// Sums the keys of all databases, from lines such as `db0:keys=3,expires=0,avg_ttl=0`.
fn keys(info: &str) -> u64 {
    let databases = info.lines().filter(|line| line.starts_with("db"));
    databases.filter_map(|line| line.split_once("keys=")?.1.split(',').next()?.parse::<u64>().ok()).sum()
}

/// Returns the server's pid, and its values in the order of [`METRICS`].
async fn measure(host: &Host, record: &CacheRecord, n: u8) -> Result<(u32, Vec<f64>), CacheError> {
    let folder = host.folder(&(record.id.clone(), n));
    match record.engine {
        Engine::Redis => {
            let info = Session::open(&folder, &record.secret).await?.info("everything").await?;
            let value = |name: &str| if name == "keys" { keys(&info) } else { number(&info, name) };
            let process = u32::try_from(value("process_id")).unwrap_or_default();
            Ok((process, METRICS.iter().map(|(_, _, name, ..)| value(name) as f64).collect()))
        }
        Engine::Memcached => {
            let stats = async {
                let mut server = dial(&folder, crate::memcached::SOCKET).await?;
                server.write_all(b"stats\r\nquit\r\n").await?;
                let mut response = String::new();
                server.read_to_string(&mut response).await.map(|_| response)
            };
            let response = tokio::time::timeout(STATS_TIMEOUT, stats)
                .await
                .map_err(|_| CacheError::Timeout("memcached's statistics"))??;
            let value = |name: &str| {
                let line =
                    response.lines().find_map(|line| line.strip_prefix("STAT ")?.strip_prefix(name)?.strip_prefix(' '));
                line.and_then(|value| value.trim().parse::<f64>().ok()).unwrap_or_default()
            };
            Ok((value("pid") as u32, METRICS.iter().map(|(_, _, _, name, _)| value(name)).collect()))
        }
    }
}

/// Reports a member's values to CloudWatch.
fn report(minute: &Minute, record: &CacheRecord, n: u8, cpu_s: Option<f64>, values: &[f64]) {
    let Some((account, _)) = owner(&record.owner) else { return };
    let member = record.member_name(n);
    // CloudWatch has each value for the cache cluster, and for its node.
    let node = record.node_id(n);
    let sets: [&[(&str, &str)]; 2] =
        [&[("CacheClusterId", &member)], &[("CacheClusterId", &member), ("CacheNodeId", &node)]];
    for dimensions in sets {
        let metric = |metric: &str| MetricName::new(&account, "AWS/ElastiCache", metric, dimensions);
        for ((name, .., kind), value) in METRICS.iter().zip(values) {
            match kind {
                MetricKind::Gauge(unit) => minute.add(metric(name), *unit, *value),
                MetricKind::Counter(unit) => minute.count(metric(name), *unit, *value),
            }
        }
        let percent = |name: &str, share: f64| {
            minute.add(metric(name), Unit::PERCENT, ((share * 100.0).clamp(0.0, 100.0) * 100.0).round() / 100.0);
        };
        let used = METRICS.iter().zip(values).find(|((name, ..), _)| *name == "BytesUsedForCache");
        if let Some((_, used)) = used.filter(|_| record.memory_bytes > 0) {
            percent("DatabaseMemoryUsagePercentage", used / record.memory_bytes as f64);
        }
        if let Some(busy_s) = cpu_s
            && let Some(busy_s) = minute.growth(&metric("EngineCPUUtilization"), busy_s)
        {
            percent("EngineCPUUtilization", busy_s / SAMPLE_INTERVAL.as_secs_f64());
        }
    }
}

/// Periodically samples the servers that are running on this host.
pub async fn run(host: Arc<Host>, minute: Arc<Minute>) {
    loop {
        tokio::time::sleep(SAMPLE_INTERVAL).await;
        let running: Vec<(String, u8)> =
            host.reports.lock().iter().filter(|(_, report)| report.is_running).map(|(key, _)| key.clone()).collect();
        let mut all = MetricValues::new();
        for (id, n) in running {
            let Ok(Some((_, record))) = host.caches.get(&id) else { continue };
            // A server that doesn't respond has no values.
            if let Ok((process, mut values)) = measure(&host, &record, n).await {
                let cpu_s = cpu_seconds(process);
                report(&minute, &record, n, cpu_s, &values);
                values.extend([cpu_s.unwrap_or(f64::NAN), record.memory_bytes as f64]);
                all.insert(record.member_name(n), values);
            }
        }
        *host.metric_values.lock() = all;
    }
}
