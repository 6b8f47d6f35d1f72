//! Makes eventually consistent reads lag on purpose, for `scripts/chaos stale`.
//!
//! All replicas of such a table, including the leader, serve these reads from an earlier snapshot. Replicas normally
//! lag by milliseconds, which is too little to test a program that has to tolerate stale reads.

use super::replica::Replica;
use super::replicas::Replicas;
use crate::partition::Moment;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::Instant;

/// The lag is bounded, because the store retains all values that were overwritten during it.
const LAG_MS_MAX: u64 = 60_000;
/// The number of snapshots that are taken per lag period.
const SNAPSHOTS_PER_LAG: u32 = 8;
const SNAPSHOT_INTERVAL_MIN: Duration = Duration::from_millis(5);

/// The body of the admin request.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct StaleRequest {
    table: String,
    /// Without it, the tables of this name in all accounts are meant.
    account: Option<breakwater_types::AccountId>,
    /// The lag. Zero restores normal reads.
    ms: u64,
}

/// A replica's snapshots, with the newest last.
pub(super) struct StaleSnapshots {
    lag: Duration,
    moments: VecDeque<(Instant, Arc<Moment>)>,
}

impl StaleSnapshots {
    /// Returns the newest snapshot that is at least as old as the lag, or the oldest one if none is that old yet.
    pub(super) fn moment(&self) -> Option<Arc<Moment>> {
        let old = self.moments.iter().rev().find(|(taken, _)| taken.elapsed() >= self.lag);
        old.or(self.moments.front()).map(|(_, moment)| moment.clone())
    }

    fn add(&mut self, moment: Moment) {
        self.moments.push_back((Instant::now(), Arc::new(moment)));
        while self.moments.get(1).is_some_and(|(taken, _)| taken.elapsed() >= self.lag) {
            self.moments.pop_front();
        }
    }
}

impl Replica {
    /// Sets the lag of eventually consistent reads. Zero disables it.
    pub(super) fn set_lag(self: &Arc<Self>, lag: Duration) {
        {
            let mut past = self.past.lock();
            if past.as_ref().map_or(Duration::ZERO, |past| past.lag) == lag {
                return;
            }
            *past = (!lag.is_zero()).then(|| StaleSnapshots { lag, moments: VecDeque::new() });
        }
        if self.take_snapshot(lag) {
            tokio::spawn(take_snapshots(Arc::downgrade(self), lag));
        }
    }

    /// Takes a snapshot. Returns false if the configured lag is no longer `lag`.
    fn take_snapshot(&self, lag: Duration) -> bool {
        let moment = self.partition.moment(|| self.group.prefix());
        let mut past = self.past.lock();
        let Some(past) = past.as_mut().filter(|past| past.lag == lag) else { return false };
        match moment {
            Ok(moment) => past.add(moment),
            Err(e) => tracing::warn!(error = %e, "failed to take snapshot for stale reads, will retry"),
        }
        true
    }
}

async fn take_snapshots(replica: Weak<Replica>, lag: Duration) {
    loop {
        tokio::time::sleep((lag / SNAPSHOTS_PER_LAG).max(SNAPSHOT_INTERVAL_MIN)).await;
        if !replica.upgrade().is_some_and(|replica| replica.take_snapshot(lag)) {
            return;
        }
    }
}

impl Replicas {
    /// Handles the admin action, and returns the number of the table's replicas on this node.
    pub fn make_stale(&self, body: &[u8]) -> Result<Value, String> {
        let StaleRequest { table, account, ms } = serde_json::from_slice(body).map_err(|e| e.to_string())?;
        if ms > LAG_MS_MAX {
            return Err(format!("reads can lag by {LAG_MS_MAX} ms at most"));
        }
        let lag = Duration::from_millis(ms);
        let mut replicas = self.of_table(&table);
        replicas
            .retain(|replica| account.as_ref().is_none_or(|id| *id == replica.partition.descriptor().scope.account));
        replicas.iter().for_each(|replica| replica.set_lag(lag));
        Ok(json!({ "replicas": replicas.len() }))
    }
}
