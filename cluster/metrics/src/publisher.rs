//! Aggregates a node's measurements and publishes them once a minute.

use crate::datum::{Datum, MetricName};
use crate::durations::Durations;
use crate::sender::{MetricSender, SendError};
use crate::stats::Stats;
use crate::unit::Unit;
use breakwater_types::SharedClock;
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

const MINUTE_MS: i64 = 60_000;
/// The maximum number of unsent data points, enough for three hours of a thousand series. The oldest are dropped first.
const QUEUE_MAX: usize = 200_000;
/// The maximum number of data points in a batch.
const DATA_MAX: usize = 2_000;
const SEND_TIMEOUT: Duration = Duration::from_secs(86_400);

/// The measurements of the current minute.
#[derive(Debug, Default)]
pub struct Minute(Mutex<Measurements>);

#[derive(Debug, Default)]
struct Measurements {
    values: BTreeMap<(MetricName, Unit), Stats>,
    /// The last value of each total.
    totals: HashMap<MetricName, f64>,
    counters: Vec<(MetricName, Arc<Counter>)>,
    /// By resource and operation.
    durations: HashMap<String, BTreeMap<&'static str, (MetricName, Durations)>>,
}

/// Counts frequent events: each is recorded as a value of 1, and costs one atomic addition.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    pub fn add(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

impl Minute {
    pub fn add(&self, metric: MetricName, unit: Unit, value: f64) {
        self.0.lock().values.entry((metric, unit)).or_default().add(&Stats::of(value));
    }

    /// Records the duration of a frequent operation on a resource. `metric` is called once in each minute.
    pub fn time(
        &self,
        resource: &str,
        operation: &'static str,
        duration: Duration,
        metric: impl FnOnce() -> MetricName,
    ) {
        let mut measured = self.0.lock();
        let of_resource = match measured.durations.get_mut(resource) {
            Some(of_resource) => of_resource,
            None => measured.durations.entry(resource.to_owned()).or_default(),
        };
        of_resource.entry(operation).or_insert_with(|| (metric(), Durations::default())).1.add(duration);
    }

    /// Returns the increase of a total since the previous call, or None on the first call. A total that decreased is
    /// assumed to have restarted from 0.
    pub fn growth(&self, metric: &MetricName, total: f64) -> Option<f64> {
        let before = self.0.lock().totals.insert(metric.clone(), total)?;
        Some(if total < before { total } else { total - before })
    }

    /// Records the increase of a total.
    pub fn count(&self, metric: MetricName, unit: Unit, total: f64) {
        if let Some(growth) = self.growth(&metric, total) {
            self.add(metric, unit, growth);
        }
    }

    /// Adds a counter for a metric, which must have no other counter and no other values. Counters are never removed.
    pub fn counter(&self, metric: MetricName) -> Arc<Counter> {
        let counter = Arc::<Counter>::default();
        self.0.lock().counters.push((metric, counter.clone()));
        counter
    }

    fn take(&self, unix_s: i64) -> Vec<Datum> {
        let mut measured = self.0.lock();
        let mut values = std::mem::take(&mut measured.values);
        for (metric, counter) in &measured.counters {
            let count = counter.0.swap(0, Ordering::Relaxed);
            if count > 0 {
                values.insert((metric.clone(), Unit::NONE), Stats::counted(1.0, count as f64));
            }
        }
        let durations = std::mem::take(&mut measured.durations);
        drop(measured);
        for (metric, durations) in durations.into_values().flat_map(BTreeMap::into_values) {
            values.entry((metric, Unit::MILLISECONDS)).or_default().add(&durations.in_milliseconds());
        }
        let datum = |((metric, unit), stats)| Datum { metric, unit, unix_s, by_second: false, stats };
        values.into_iter().map(datum).collect()
    }
}

/// Publishes the measurements at the end of each minute. Unsent data points are queued and the newest are sent first,
/// so that alarms are correct as soon as the control nodes are reachable again.
pub fn publish(sender: MetricSender, clock: SharedClock, minute: Arc<Minute>) {
    let (pending, taken) = watch::channel(Vec::new());
    tokio::spawn(send(sender, pending.clone(), taken));
    tokio::spawn(collect(clock, minute, pending));
}

async fn collect(clock: SharedClock, measured: Arc<Minute>, pending: watch::Sender<Vec<Datum>>) {
    let mut minute = clock.unix_ms().div_euclid(MINUTE_MS);
    loop {
        let left = MINUTE_MS - clock.unix_ms().rem_euclid(MINUTE_MS);
        // Sleep in steps, because the clock may be adjusted.
        tokio::time::sleep(Duration::from_millis(u64::try_from(left).unwrap_or(1).clamp(1, 10_000))).await;
        let now = clock.unix_ms().div_euclid(MINUTE_MS);
        if now == minute {
            continue;
        }
        let taken = measured.take(minute * 60);
        minute = now;
        pending.send_modify(|pending| {
            pending.extend(taken);
            let over = pending.len().saturating_sub(QUEUE_MAX);
            if over > 0 {
                tracing::warn!(values = over, "metrics queue is full, dropping the oldest values");
                pending.drain(..over);
            }
        });
    }
}

async fn send(mut sender: MetricSender, pending: watch::Sender<Vec<Datum>>, mut taken: watch::Receiver<Vec<Datum>>) {
    while taken.wait_for(|pending| !pending.is_empty()).await.is_ok() {
        let mut batch = Vec::new();
        pending.send_modify(|pending| batch = pending.split_off(pending.len().saturating_sub(DATA_MAX)));
        let values = batch.len();
        // Retry the same batch for a long time: in a new batch, its data points could be counted twice.
        match sender.send_batch(batch, Instant::now() + SEND_TIMEOUT).await {
            Ok(()) => {}
            Err(SendError::Full) => tracing::warn!(values, "series limit reached, dropping values"),
            Err(SendError::Unavailable(reason)) => {
                tracing::warn!(values, reason, "failed to send metrics, dropping values")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use breakwater_types::AccountId;

    #[test]
    fn values_of_a_minute_are_one_datum_and_totals_count_by_their_growth() {
        let minute = Minute::default();
        let account = AccountId::new("111122223333").unwrap();
        let metric = |name: &str| MetricName::new(&account, "AWS/RDS", name, &[]);
        for (cpu, commits) in [(10.0, 100.0), (30.0, 150.0), (20.0, 7.0)] {
            minute.add(metric("CPUUtilization"), Unit::PERCENT, cpu);
            minute.count(metric("Commits"), Unit::COUNT, commits);
        }
        let data = minute.take(60);
        let seen: Vec<(&str, f64, f64)> =
            data.iter().map(|datum| (datum.metric.name.as_str(), datum.stats.count, datum.stats.sum)).collect();
        assert_eq!(seen, [("CPUUtilization", 3.0, 60.0), ("Commits", 2.0, 57.0)]);
        assert!(minute.take(120).is_empty());
        let counter = minute.counter(metric("CallCount"));
        counter.add();
        counter.add();
        let data = minute.take(180);
        assert_eq!((data.len(), &data[0].stats), (1, &Stats::counted(1.0, 2.0)));
        assert!(minute.take(240).is_empty());
    }
}
