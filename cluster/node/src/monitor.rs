//! Measures whether this process gets processor time, and finds workers that are stuck.

use breakwater_net::idle;
use breakwater_runtime::stuck::{self, Work};
use breakwater_runtime::{slowdown, spawn_priority, spawn_worker, workers};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::time::{Duration, Instant};
use tokio::runtime::RuntimeMetrics;

const INTERVAL: Duration = Duration::from_secs(1);
/// For [`BUSY_DURATION`] after a wake-up that was later than [`LATENESS_MAX`].
const BUSY_INTERVAL: Duration = Duration::from_millis(100);
const BUSY_DURATION: Duration = Duration::from_secs(10);
const LATENESS_MAX: Duration = Duration::from_millis(20);
/// On a quiet machine. No request or task needs a worker for so long without yielding.
const STUCK_MIN: Duration = Duration::from_secs(3);

/// Sentences for `status`.
static STUCK_WORK: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// Finds stuck work that has no name. A worker publishes its counters when it parks, and between tasks.
struct WorkerProgress(Vec<((u64, Duration), Instant)>);

impl WorkerProgress {
    /// Returns for how long each worker that isn't parked has shown no progress.
    fn update(&mut self, metrics: &RuntimeMetrics, now: Instant) -> Vec<Duration> {
        self.0.resize(metrics.num_workers(), ((0, Duration::ZERO), now));
        let mut stalls = Vec::new();
        for (worker, (previous, since)) in self.0.iter_mut().enumerate() {
            let parks = metrics.worker_park_unpark_count(worker);
            let counters = (parks, metrics.worker_total_busy_duration(worker));
            let is_parked = parks % 2 == 1;
            if is_parked || counters != *previous {
                (*previous, *since) = (counters, now);
            } else {
                stalls.push(now - *since);
            }
        }
        stalls
    }
}

fn describe(named: &[(Work, Duration)], stalls: &[Duration], stuck_min: Duration) -> Vec<String> {
    let sentence = |work: &dyn std::fmt::Display, held: &Duration| {
        format!("{work} has blocked a worker thread for {} s", held.as_secs())
    };
    let mut sentences: Vec<String> = named.iter().map(|(work, held)| sentence(work, held)).collect();
    let unnamed = stalls.iter().filter(|stall| **stall >= stuck_min).skip(named.len());
    sentences.extend(unnamed.map(|stall| sentence(&"internal work", stall)));
    sentences
}

async fn run() {
    let metrics = workers().metrics();
    let mut progress = WorkerProgress(Vec::new());
    let mut busy_until = Instant::now();
    let mut running_since = Instant::now();
    loop {
        let began = Instant::now();
        let interval = if began < busy_until { BUSY_INTERVAL } else { idle::aligned(INTERVAL) };
        tokio::time::sleep(interval).await;
        let now = Instant::now();
        let lateness = (now - began).saturating_sub(interval);
        slowdown::record_wake_up(lateness);
        if lateness > LATENESS_MAX {
            busy_until = now + BUSY_DURATION;
        }
        // Work that was running when the process was paused isn't stuck.
        if lateness > INTERVAL {
            running_since = now;
        }
        let stalls = progress.update(&metrics, now);
        if !stalls.is_empty() {
            // Parked workers leave sockets and timers to the busy one until a new task wakes one of them.
            spawn_worker(async {});
        }
        let stuck_min = STUCK_MIN + slowdown::grace();
        let stuck = match now - running_since >= STUCK_MIN {
            true => describe(&stuck::find(stuck_min), &stalls, stuck_min),
            false => Vec::new(),
        };
        let previous = std::mem::replace(&mut *STUCK_WORK.lock(), stuck.clone());
        if stuck.len() > previous.len() {
            tracing::error!(?stuck, "worker threads are stuck, so requests are slower or time out");
        }
    }
}

pub(crate) fn start() {
    spawn_priority(run());
}

/// Adds `stuck_work` and `slowdown` to a node's status.
pub(crate) fn add_to_status(status: &mut serde_json::Map<String, Value>) {
    let measurement = slowdown::measure();
    let slowdown = json!({
        "factor": measurement.factor(),
        "scheduling_ms": measurement.scheduling.as_millis(),
        "round_trip_ms": measurement.round_trip.as_millis(),
    });
    status.insert("slowdown".to_owned(), slowdown);
    status.insert("stuck_work".to_owned(), STUCK_WORK.lock().clone().into());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_blocked_worker_is_found_and_a_parked_one_is_not() {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).build().unwrap();
        let (release, blocked) = std::sync::mpsc::channel::<()>();
        runtime.spawn(async move { blocked.recv() });
        let mut progress = WorkerProgress(Vec::new());
        let mut wait_for_stalls = |count: usize| {
            let deadline = Instant::now() + Duration::from_secs(60);
            while progress.update(&runtime.metrics(), Instant::now()).len() != count {
                assert!(Instant::now() < deadline, "never {count} stalled workers");
                std::thread::sleep(Duration::from_millis(10));
            }
        };
        wait_for_stalls(1);
        drop(release);
        wait_for_stalls(0);
    }

    #[test]
    fn stuck_work_is_named_where_it_has_a_name() {
        let seconds = Duration::from_secs;
        let named = [(Work::Task("ssm.automation"), seconds(9))];
        assert_eq!(
            describe(&named, &[seconds(8), seconds(1), seconds(5)], seconds(3)),
            [
                "task ssm.automation has blocked a worker thread for 9 s",
                "internal work has blocked a worker thread for 5 s"
            ]
        );
    }
}
