//! Measures the lag of a server's replicas, while a control node shows it on the console's map.

use super::Database;
use breakwater_sql_contract::ReplicaLag;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

const MEASURE_INTERVAL: Duration = Duration::from_millis(900);
/// How long a request keeps the measurements running, and how long a result is returned.
const LIFETIME: Duration = Duration::from_secs(3);
/// The query must not delay the supervision of the server.
const QUERY_TIMEOUT: Duration = Duration::from_millis(300);
/// `pg_stat_replication` would be planned with two joins each time, so this reads the functions beneath it.
const QUERY: &str =
    "SELECT (SELECT application_name FROM pg_stat_get_activity(sender.pid)), extract(epoch FROM replay_lag)
                     FROM pg_stat_get_wal_senders() AS sender WHERE state IN ('streaming', 'catchup')";

struct Measurement {
    requested_at: Instant,
    measured_at: Option<Instant>,
    lags: Vec<ReplicaLag>,
}

/// By the id of the source.
#[derive(Default)]
pub struct Lags(Mutex<BTreeMap<String, Measurement>>);

impl Lags {
    pub fn request(&self, ids: Vec<String>) -> Vec<ReplicaLag> {
        let (mut all, requested_at) = (self.0.lock(), Instant::now());
        all.retain(|_, measurement| measurement.requested_at.elapsed() < LIFETIME);
        for id in ids {
            let new = Measurement { requested_at, measured_at: None, lags: Vec::new() };
            all.entry(id).or_insert(new).requested_at = requested_at;
        }
        let recent =
            all.values().filter(|measurement| measurement.measured_at.is_some_and(|at| at.elapsed() < LIFETIME));
        recent.flat_map(|measurement| measurement.lags.clone()).collect()
    }

    fn is_due(&self, id: &str) -> bool {
        self.0.lock().get(id).is_some_and(|measurement| {
            measurement.requested_at.elapsed() < LIFETIME
                && measurement.measured_at.is_none_or(|at| at.elapsed() > MEASURE_INTERVAL)
        })
    }
}

/// A standby's name is `gGENERATION_HOST`. That of a read replica has its own id and an underscore in front.
fn parse(source: &str, row: &[Option<String>]) -> Option<ReplicaLag> {
    let [name, seconds] = row else { return None };
    let mut parts = name.as_ref()?.rsplitn(3, '_');
    let (host, id) = (parts.next()?.parse().ok()?, parts.nth(1).unwrap_or(source).to_owned());
    let seconds: f64 = seconds.as_ref().map_or(Ok(0.0), |seconds| seconds.parse()).ok()?;
    Some(ReplicaLag { id, host, micros: (seconds * 1e6).round() as u64 })
}

impl Database {
    /// Uses the supervising session, because another one would count as a client's connection.
    pub(super) async fn measure_lags(&mut self) {
        let Some(session) = self.session.as_ref().filter(|_| self.host.lags.is_due(&self.id)) else { return };
        // The next reconciliation detects and reports a server that doesn't respond.
        let rows = session.query(QUERY, QUERY_TIMEOUT).await.unwrap_or_default();
        if let Some(measurement) = self.host.lags.0.lock().get_mut(&self.id) {
            measurement.lags = rows.iter().filter_map(|row| parse(&self.id, row)).collect();
            measurement.measured_at = Some(Instant::now());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_belongs_to_a_standby_or_to_a_read_replica() {
        let lag = |name: &str, seconds: Option<&str>| {
            let lag = parse("db-A", &[Some(name.to_owned()), seconds.map(str::to_owned)])?;
            Some(format!("{} {} {}", lag.id, lag.host, lag.micros))
        };
        assert_eq!(lag("g2_sql-node-b1", Some("0.000812")).as_deref(), Some("db-A sql-node-b1 812"));
        assert_eq!(lag("db-B_g2_sql-node-c1", None).as_deref(), Some("db-B sql-node-c1 0"));
        assert_eq!(lag("Not A Host", None), None);
    }
}
