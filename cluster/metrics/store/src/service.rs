//! The group's side: takes parcels from all nodes, and answers questions from this node's own replica.

use crate::fold::Folder;
use crate::layout::TIERS;
use crate::machine::{Command, Kept, Known, Measured, MetricsMachine, Packed, corrupt};
use crate::names::{self, NamePage};
use crate::read::{self, Point, Range};
use breakwater_build::boxed;
use breakwater_consensus::{Group, Groups, ProposeError, ReadError, StartError};
use breakwater_meta::records::to_stored;
use breakwater_metrics::{MetricName, Parcel, Reply, SeriesId, from_message, to_message};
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

/// Parcels that wait for a quorum at the same time.
const PROPOSALS_MAX: usize = 64;
/// Names that are known; new ones are refused beyond it. A name takes about 60 bytes of each control node's memory.
const SERIES_MAX: usize = 2_000_000;
const FOLD_EVERY: Duration = Duration::from_secs(10);
/// How long values wait at most until they are folded.
const LATE: Duration = Duration::from_secs(1_800);

pub struct MetricsService {
    /// From when on every node of the region knows of it.
    group: OnceLock<(Arc<Group>, Arc<RwLock<Known>>)>,
    proposals: Semaphore,
    clock: SharedClock,
}

impl MetricsService {
    /// Answers nodes that send values; [`MetricsService::start_group`] lets it keep them.
    pub fn start(transport: &Transport, clock: SharedClock) -> Arc<Self> {
        let service =
            Arc::new(MetricsService { group: OnceLock::new(), proposals: Semaphore::new(PROPOSALS_MAX), clock });
        transport.register(Kind::Metrics, &NodeKind::ALL, service.clone());
        service
    }

    #[boxed]
    pub async fn start_group(
        &self,
        groups: &Arc<Groups>,
        founders: BTreeMap<RaftNodeId, NodeName>,
    ) -> Result<Arc<Group>, StartError> {
        let machine = Arc::new(MetricsMachine::new());
        let known = machine.known.clone();
        let group = groups.start(GroupId::METRICS, machine, founders).await?;
        Ok(self.group.get_or_init(|| (group, known)).0.clone())
    }

    pub fn group(&self) -> Option<&Arc<Group>> {
        self.group.get().map(|(group, _)| group)
    }

    /// Whether this node's replica is up to date: it is a voter, and in contact with the leader.
    pub fn is_current(&self) -> bool {
        self.group().is_some_and(|group| group.is_voter() && group.in_touch())
    }

    fn replica(&self) -> Result<&Arc<Group>, StorageError> {
        self.group().ok_or_else(|| corrupt("they aren't kept here yet"))
    }

    /// For each series its points in the order of their times. Blocks.
    pub fn read(&self, series: &[SeriesId], range: Range) -> Result<Vec<Vec<Point>>, StorageError> {
        read::read(&**self.replica()?, series, range)
    }

    /// The names of an account's series, in order, `limit` at most. Blocks.
    pub fn list(
        &self,
        account: &AccountId,
        namespace: Option<&str>,
        after: Option<&[u8]>,
        limit: usize,
        accepts: &dyn Fn(&MetricName) -> bool,
    ) -> Result<NamePage, StorageError> {
        names::list(&**self.replica()?, account, namespace, after, limit, accepts)
    }

    /// [`Reply::Kept`] means that a quorum has it. The same parcel may be sent again.
    async fn keep(&self, parcel: Parcel) -> Reply {
        let Some((group, known)) = self.group.get() else {
            return Reply::Busy("metrics aren't kept here yet".to_owned());
        };
        let Ok(_permit) = self.proposals.try_acquire() else { return Reply::Busy("too many parcels wait".to_owned()) };
        let lead = match group.lead().await {
            Ok(lead) => lead,
            Err(ReadError::NotLeader(hint)) => return Reply::NotLeader(hint.leader),
            Err(ReadError::NotConfirmed(why) | ReadError::Stopped(why)) => return Reply::Busy(why),
        };
        let day = TIERS[0].bucket(self.clock.unix_ms().div_euclid(1_000));
        let Some(kept) = unfolded(parcel, day, &known.read()) else { return Reply::Full };
        let command = match to_stored(&Command::Keep(kept)) {
            Ok(command) => command,
            Err(why) => return Reply::Busy(why),
        };
        match group.propose(lead, command.into()).await {
            Ok(_) => Reply::Kept,
            Err(ProposeError::NotLeader(hint)) => Reply::NotLeader(hint.leader),
            Err(ProposeError::Unknown(why) | ProposeError::Stopped(why)) => Reply::Busy(why),
            Err(e @ ProposeError::TooLarge(_)) => Reply::Busy(e.to_string()),
        }
    }

    /// Puts what came into blocks where there is much of it, or, if it `is_late`, everything; and lets go what is too old or too much.
    #[boxed]
    pub async fn fold(&self, is_late: bool, bytes_max: u64) -> Result<(), StorageError> {
        let Some((group, known)) = self.group.get().cloned() else { return Ok(()) };
        let unix_s = self.clock.unix_ms().div_euclid(1_000);
        let fold = move || Folder { home: &*group, known: &known }.run(unix_s, is_late, bytes_max);
        tokio::task::spawn_blocking(fold).await.unwrap_or_else(|e| Err(corrupt(e.to_string())))
    }

    /// Folds again and again.
    #[boxed]
    pub async fn run_compaction(self: Arc<Self>, bytes_max: u64) {
        let mut folded = Instant::now();
        loop {
            tokio::time::sleep(FOLD_EVERY).await;
            let is_late = folded.elapsed() >= LATE;
            match self.fold(is_late, bytes_max).await {
                Ok(()) if is_late => folded = Instant::now(),
                Ok(()) => {}
                Err(e) => tracing::warn!(error = %e, "metrics stay as they came for now"),
            }
        }
    }

    /// Series, bytes of blocks, and bytes of what isn't in blocks yet, as this replica has them.
    pub fn sizes(&self) -> (u64, u64, u64) {
        self.group.get().map_or((0, 0, 0), |(_, known)| {
            let known = known.read();
            (known.series.len() as u64, known.blocks_bytes(), known.recent.iter().sum())
        })
    }
}

/// With the names of series without a value on this day so far. None if there would be too many series.
fn unfolded(parcel: Parcel, day: u32, known: &Known) -> Option<Kept> {
    let mut names = BTreeMap::<SeriesId, MetricName>::new();
    let mut new = 0;
    let mut values = Vec::with_capacity(parcel.data.len());
    for datum in parcel.data {
        let series = datum.metric.id();
        let last_day = known.series.get(&series);
        if last_day != Some(&day) && names.insert(series, datum.metric).is_none() && last_day.is_none() {
            new += 1;
        }
        values.push(Measured {
            series,
            unix_s: datum.unix_s,
            by_second: datum.by_second,
            unit: datum.unit,
            stats: Packed::new(datum.stats),
        });
    }
    let fits = new == 0 || known.series.len() + new <= SERIES_MAX;
    let names = names.into_values().collect();
    fits.then_some(Kept { source: parcel.source, number: parcel.number, day, names, values })
}

impl Handler for MetricsService {
    fn handle(self: Arc<Self>, call: Inbound) -> BoxFuture<'static, Result<Bytes, (Refusal, String)>> {
        Box::pin(async move {
            let parcel = from_message(&call.payload).map_err(|e| (Refusal::Malformed, e))?;
            let reply = self.keep(parcel).await;
            Ok(to_message(&reply).map_err(|e| (Refusal::Failed, e))?.into())
        })
    }
}

/// How much this replica keeps.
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
