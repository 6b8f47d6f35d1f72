//! The service of the metrics group: accepts batches from all nodes, and serves queries from the local replica.

use crate::compaction::Compactor;
use crate::epochs::{Epochs, add_epoch};
use crate::layout::TIERS;
use crate::machine::{BatchRecord, Command, MetricsMachine, Packed, RawValue, Summary, corrupt};
use crate::names::{self, NamePage};
use crate::read::{self, Point, Range};
use breakwater_build::boxed;
use breakwater_consensus::{Group, Groups, ProposeError, ReadError, StartError};
use breakwater_meta::Mirror;
use breakwater_meta::records::to_stored;
use breakwater_metrics::{DataBatch, MetricName, Reply, SeriesId, from_message, to_message};
use breakwater_storage::StorageError;
use breakwater_transport::{Handler, Inbound, Kind, Refusal, Transport};
use breakwater_types::{AccountId, GroupId, NodeKind, NodeName, RaftNodeId, SharedClock};
use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::RwLock;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::gauge::ConstGauge;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::Instant;

/// The maximum number of batches that wait for a quorum at once.
const PROPOSALS_MAX: usize = 64;
/// New series are rejected beyond this limit. Each takes about 60 bytes of memory on every control node.
const SERIES_MAX: usize = 2_000_000;
const COMPACTION_INTERVAL: Duration = Duration::from_secs(10);
/// The time between full compactions, which bounds how long raw values remain.
const FULL_COMPACTION_INTERVAL: Duration = Duration::from_secs(1_800);

pub struct MetricsService {
    /// Set once every node of the region supports the group.
    group: OnceLock<(Arc<Group>, Arc<RwLock<Summary>>)>,
    proposals: Semaphore,
    clock: SharedClock,
    epochs: Epochs,
}

impl MetricsService {
    /// Registers the handler for batches. It rejects them until [`MetricsService::start_group`] is called.
    pub fn start(transport: &Transport, clock: SharedClock) -> Arc<Self> {
        let proposals = Semaphore::new(PROPOSALS_MAX);
        let service = Arc::new(MetricsService { group: OnceLock::new(), proposals, clock, epochs: Epochs::default() });
        transport.register(Kind::Metrics, &NodeKind::ALL, service.clone());
        service
    }

    /// Takes the epochs of accounts from a mirror of IAM's records. Call it before [`MetricsService::start_group`].
    pub fn follow_accounts(&self, identities: Arc<Mirror>) {
        self.epochs.0.get_or_init(|| identities);
    }

    #[boxed]
    pub async fn start_group(
        &self,
        groups: &Arc<Groups>,
        founders: BTreeMap<RaftNodeId, NodeName>,
    ) -> Result<Arc<Group>, StartError> {
        let machine = Arc::new(MetricsMachine::new());
        let summary = machine.summary.clone();
        let group = groups.start(GroupId::METRICS, machine, founders).await?;
        Ok(self.group.get_or_init(|| (group, summary)).0.clone())
    }

    pub fn group(&self) -> Option<&Arc<Group>> {
        self.group.get().map(|(group, _)| group)
    }

    /// Whether this node's replica is up to date: it is a voter, and in contact with the leader.
    pub fn is_current(&self) -> bool {
        self.group().is_some_and(|group| group.is_voter() && group.in_touch())
    }

    fn replica(&self) -> Result<&Arc<Group>, StorageError> {
        self.group().ok_or_else(|| corrupt("the metrics group has not started on this node"))
    }

    /// Returns the id that a metric's values have had since the last reset of its account.
    pub fn series_id(&self, metric: &MetricName) -> SeriesId {
        let mut stored = metric.clone();
        add_epoch(&mut stored, self.epochs.current(&metric.account));
        stored.id()
    }

    /// Returns the points of each series, sorted by time. This call blocks.
    pub fn read(&self, series: &[SeriesId], range: Range) -> Result<Vec<Vec<Point>>, StorageError> {
        read::read(&**self.replica()?, series, range)
    }

    /// Returns up to `limit` names of an account's series, in key order. This call blocks.
    pub fn list(
        &self,
        account: &AccountId,
        namespace: Option<&str>,
        after: Option<&[u8]>,
        limit: usize,
        accepts: &dyn Fn(&MetricName) -> bool,
    ) -> Result<NamePage, StorageError> {
        names::list(&**self.replica()?, (account, self.epochs.current(account)), namespace, after, limit, accepts)
    }

    /// [`Reply::Stored`] means that a quorum has the batch. Sending the same batch again is safe.
    async fn store_batch(&self, mut batch: DataBatch) -> Reply {
        let Some((group, summary)) = self.group.get() else {
            return Reply::Busy("the metrics group has not started on this node".to_owned());
        };
        let Ok(_permit) = self.proposals.try_acquire() else {
            return Reply::Busy("too many batches are in flight".to_owned());
        };
        let lead = match group.lead().await {
            Ok(lead) => lead,
            Err(ReadError::NotLeader(hint)) => return Reply::NotLeader(hint.leader),
            Err(ReadError::NotConfirmed(reason) | ReadError::Stopped(reason)) => return Reply::Busy(reason),
        };
        let day = TIERS[0].bucket(self.clock.unix_ms().div_euclid(1_000));
        batch.data.retain_mut(|datum| self.epochs.admit(datum));
        let Some(record) = to_record(batch, day, &summary.read()) else { return Reply::Full };
        let command = match to_stored(&Command::Store(record)) {
            Ok(command) => command,
            Err(reason) => return Reply::Busy(reason),
        };
        match group.propose(lead, command.into()).await {
            Ok(_) => Reply::Stored,
            Err(ProposeError::NotLeader(hint)) => Reply::NotLeader(hint.leader),
            Err(ProposeError::Unknown(reason) | ProposeError::Stopped(reason)) => Reply::Busy(reason),
            Err(e @ ProposeError::TooLarge(_)) => Reply::Busy(e.to_string()),
        }
    }

    /// Compacts large shards and enforces the size limit. A full run compacts all shards and also expires old data.
    #[boxed]
    pub async fn compact(&self, is_full: bool, bytes_max: u64) -> Result<(), StorageError> {
        let Some((group, summary)) = self.group.get().cloned() else { return Ok(()) };
        let unix_s = self.clock.unix_ms().div_euclid(1_000);
        let epochs = self.epochs.clone();
        let compact = move || {
            let compactor = Compactor { location: &*group, summary: &summary };
            compactor.run(unix_s, is_full, bytes_max)?;
            if is_full { compactor.remove_series(&|account, epoch| epochs.has_ended(account, epoch)) } else { Ok(()) }
        };
        tokio::task::spawn_blocking(compact).await.unwrap_or_else(|e| Err(corrupt(e.to_string())))
    }

    /// Runs compaction periodically, and never returns.
    #[boxed]
    pub async fn run_compaction(self: Arc<Self>, bytes_max: u64) {
        let mut last_full = Instant::now();
        loop {
            tokio::time::sleep(COMPACTION_INTERVAL).await;
            let is_full = last_full.elapsed() >= FULL_COMPACTION_INTERVAL;
            match self.compact(is_full, bytes_max).await {
                Ok(()) if is_full => last_full = Instant::now(),
                Ok(()) => {}
                Err(e) => tracing::warn!(error = %e, "failed to compact metrics, will retry"),
            }
        }
    }

    /// Returns this replica's number of series, bytes of blocks, and bytes of raw values.
    pub fn sizes(&self) -> (u64, u64, u64) {
        self.group.get().map_or((0, 0, 0), |(_, summary)| {
            let summary = summary.read();
            (summary.series.len() as u64, summary.blocks_bytes(), summary.recent.iter().sum())
        })
    }
}

/// Converts a batch to a log record. Returns None if it would exceed the limit on series.
fn to_record(batch: DataBatch, day: u32, summary: &Summary) -> Option<BatchRecord> {
    let mut names = BTreeMap::<SeriesId, MetricName>::new();
    let mut new = 0;
    let mut values = Vec::with_capacity(batch.data.len());
    for datum in batch.data {
        let series = datum.metric.id();
        let last_day = summary.series.get(&series);
        if last_day != Some(&day) && names.insert(series, datum.metric).is_none() && last_day.is_none() {
            new += 1;
        }
        values.push(RawValue {
            series,
            unix_s: datum.unix_s,
            by_second: datum.by_second,
            unit: datum.unit,
            stats: Packed::new(datum.stats),
        });
    }
    let fits = new == 0 || summary.series.len() + new <= SERIES_MAX;
    let names = names.into_values().collect();
    fits.then_some(BatchRecord { source: batch.source, number: batch.number, day, names, values })
}

impl Handler for MetricsService {
    fn handle(self: Arc<Self>, call: Inbound) -> BoxFuture<'static, Result<Bytes, (Refusal, String)>> {
        Box::pin(async move {
            let batch = from_message(&call.payload).map_err(|e| (Refusal::Malformed, e))?;
            let reply = self.store_batch(batch).await;
            Ok(to_message(&reply).map_err(|e| (Refusal::Failed, e))?.into())
        })
    }
}

/// Exports the size of this replica to Prometheus.
pub struct SeriesMetrics(pub Arc<MetricsService>);

impl std::fmt::Debug for SeriesMetrics {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SeriesMetrics")
    }
}

impl Collector for SeriesMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder) -> Result<(), std::fmt::Error> {
        let (series, blocks, recent) = self.0.sizes();
        for (name, help, value) in [
            ("metrics_series", "Series of metrics that had values in the last two weeks", series),
            ("metrics_blocks_bytes", "Bytes of metrics in blocks by series", blocks),
            ("metrics_recent_bytes", "Bytes of metrics that aren't in blocks yet", recent),
        ] {
            let gauge = ConstGauge::new(value as f64);
            gauge.encode(encoder.encode_descriptor(name, help, None, gauge.metric_type())?)?;
        }
        Ok(())
    }
}
