//! The servers' metrics, for CloudWatch and, under the same names, for Prometheus.

use crate::error::SqlError;
use crate::node::Host;
use crate::postgres::external_lag::ExternalLags;
use crate::usage::{IoTotals, Usage};
use crate::{mysql, postgres};
use breakwater_metrics::{MetricName, Minute, Unit};
use breakwater_sql_contract::{DatabaseRecord, Engine};
use breakwater_supervisor::{cpu_seconds, free_memory, owner};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::{Duration, Instant};

const SAMPLE_INTERVAL: Duration = Duration::from_secs(10);
pub const QUERY_TIMEOUT: Duration = Duration::from_secs(5);

/// The name, help text and unit of each metric that a server of any engine reports.
const METRICS: [(&str, &str, Unit); 11] = [
    ("DatabaseConnections", "Client sessions", Unit::COUNT),
    ("ReplicaLag", "Seconds that a replica is behind its source", Unit::SECONDS),
    ("TransactionLogsDiskUsage", "Size of the WAL files in bytes", Unit::BYTES),
    ("BinLogDiskUsage", "Size of the binary logs in bytes", Unit::BYTES),
    ("MaximumUsedTransactionIDs", "Age of the oldest transaction that isn't frozen", Unit::COUNT),
    ("OldestReplicationSlotLag", "Bytes of WAL that the slowest slot still needs", Unit::BYTES),
    ("CommitThroughput", "Commits since the server's statistics began", Unit::COUNT_PER_SECOND),
    ("ReadIOPS", "Pages that weren't in the server's buffers, since its statistics began", Unit::COUNT_PER_SECOND),
    ("WriteIOPS", "Page and WAL writes since the server's statistics began", Unit::COUNT_PER_SECOND),
    (
        "ReadThroughput",
        "Bytes that weren't in the server's buffers, since its statistics began",
        Unit::BYTES_PER_SECOND,
    ),
    ("WriteThroughput", "Bytes of pages and WAL written since the server's statistics began", Unit::BYTES_PER_SECOND),
];

/// The names and help texts of the metrics that the node computes.
const COMPUTED: [(&str, &str); 5] = [
    ("CPUUtilization", "Percentage of its cores that the server uses"),
    ("ReadLatency", "Average seconds per page read"),
    ("WriteLatency", "Average seconds per WAL write"),
    ("FreeStorageSpace", "Free bytes on the server's disk"),
    ("IsPrimary", "1 on the instance's primary, 0 on its standby"),
];

/// The values by database and metric.
pub type MetricValues = BTreeMap<String, BTreeMap<&'static str, f64>>;

pub struct ServerMetrics(pub Arc<Host>);

impl fmt::Debug for ServerMetrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ServerMetrics")
    }
}

impl Collector for ServerMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder) -> Result<(), fmt::Error> {
        let metric_values = self.0.metric_values.lock();
        for (name, help) in METRICS.iter().map(|(name, help, ..)| (*name, *help)).chain(COMPUTED) {
            let family = Family::<Vec<(String, String)>, Gauge<f64, AtomicU64>>::default();
            for (instance, values) in &*metric_values {
                let label = vec![("DBInstanceIdentifier".to_owned(), instance.clone())];
                if let Some(value) = values.get(name) {
                    family.get_or_create(&label).set(*value);
                }
            }
            family.encode(encoder.encode_descriptor(name, help, None, family.metric_type())?)?;
        }
        Ok(())
    }
}

/// What a server reports at one time.
pub struct Sample {
    /// The values by the names in [`METRICS`]. Those of rates are cumulative totals.
    pub values: Vec<(&'static str, f64)>,
    pub pid: Option<u32>,
    /// None if the engine doesn't time its reads and writes.
    pub io: Option<IoTotals>,
}

impl Sample {
    async fn take(host: &Host, record: &DatabaseRecord, lags: &mut ExternalLags) -> Result<Sample, SqlError> {
        match record.engine {
            Engine::Postgres => postgres::metrics::sample(host, record, lags).await,
            Engine::Mariadb | Engine::Mysql => mysql::metrics::sample(host, record).await,
        }
    }

    fn usage(&self) -> Option<Usage> {
        let pid = self.pid?;
        Some(Usage { at: Instant::now(), pid, cpu_s: cpu_seconds(pid)?, io: self.io })
    }
}

type HostValue = (&'static str, Unit, f64);

/// Returns what a server's processes have used of the host between two samples, and what is left.
fn host_values(host: &Host, record: &DatabaseRecord, usages: Option<(&Usage, &Usage)>) -> Vec<HostValue> {
    let mut values = usages.map(|(before, now)| now.since(before, host.cpu.cores(&record.id))).unwrap_or_default();
    if let Ok(disk) = rustix::fs::statvfs(host.folder(&record.id)) {
        values.push(("FreeStorageSpace", Unit::BYTES, disk.f_bavail as f64 * disk.f_frsize as f64));
    }
    values.extend(free_memory().map(|free| ("FreeableMemory", Unit::BYTES, free)));
    values
}

/// Reports a server to CloudWatch: its own values, and what its processes use of the host.
fn report(minute: &Minute, record: &DatabaseRecord, values: &[(&str, f64)], host_values: &[HostValue]) {
    let Some((account, name)) = owner(&record.owner) else { return };
    let metric = |metric: &str| MetricName::new(&account, "AWS/RDS", metric, &[("DBInstanceIdentifier", name)]);
    for (name, _, unit) in &METRICS {
        let Some((_, value)) = values.iter().find(|(sampled, _)| sampled == name) else { continue };
        // For rates, the server returns cumulative totals.
        let is_rate = [Unit::COUNT_PER_SECOND, Unit::BYTES_PER_SECOND].contains(unit);
        let value = if is_rate { minute.growth(&metric(name), *value) } else { Some(*value) };
        if let Some(value) = value {
            minute.add(metric(name), *unit, if is_rate { value / SAMPLE_INTERVAL.as_secs_f64() } else { value });
        }
    }
    for (name, unit, value) in host_values {
        minute.add(metric(name), *unit, *value);
    }
}

/// Periodically samples the servers that are running on this host.
pub async fn run(host: Arc<Host>, minute: Arc<Minute>) {
    let mut lags = ExternalLags::default();
    let mut usages = BTreeMap::<String, Usage>::new();
    let mut logged_errors = BTreeMap::<String, String>::new();
    loop {
        tokio::time::sleep(SAMPLE_INTERVAL).await;
        let running: Vec<String> =
            host.reports.lock().values().filter(|report| report.is_running).map(|report| report.id.clone()).collect();
        let mut all = MetricValues::new();
        usages.retain(|id, _| running.contains(id));
        logged_errors.retain(|id, _| running.contains(id));
        for record in host.region.databases.all() {
            if !running.contains(&record.id) {
                continue;
            }
            let sample = Sample::take(&host, &record, &mut lags).await;
            if let Some(error) = sample.as_ref().err().map(SqlError::to_string)
                && logged_errors.insert(record.id.clone(), error.clone()).as_ref() != Some(&error)
            {
                tracing::warn!(database = record.id, error, "failed to sample a server's metrics, will retry");
            }
            if let Ok(sample) = sample {
                let usage = sample.usage();
                let host_values = host_values(&host, &record, usages.get(&record.id).zip(usage.as_ref()));
                let is_primary = record.group.primary == host.region.me;
                // An idle standby would halve the instance's averages.
                if is_primary {
                    report(&minute, &record, &sample.values, &host_values);
                }
                usages.extend(usage.map(|usage| (record.id.clone(), usage)));
                let name = owner(&record.owner).map(|(_, name)| name.to_owned());
                let named =
                    sample.values.into_iter().chain(host_values.into_iter().map(|(name, _, value)| (name, value)));
                all.insert(name.unwrap_or_default(), named.chain([("IsPrimary", f64::from(is_primary))]).collect());
            }
        }
        *host.metric_values.lock() = all;
    }
}
