//! Carries the state of scheduled events over a failover.
//!
//! A replica disables each event that it receives, and doesn't store whether it was enabled. So a primary lists the
//! disabled ones in a replicated table, before it responds to a change of one, and a promoted standby enables the others.
//! A one-time event that is preserved disables itself when it starts, which isn't logged, so the primary polls for that.

use super::barriers::{self, BARRIER_TIMEOUT};
use super::running::Running;
use super::session::{Session, name, quoted};
use crate::database::{QUERY_TIMEOUT, SLOW_OPERATION_TIMEOUT};
use crate::error::SqlError;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;

const HAS_TABLE: &str = "SELECT count(*) FROM information_schema.tables WHERE table_schema = 'mysql' AND table_name = 'rds_disabled_events'";
const CREATE_TABLE: &str =
    "CREATE TABLE IF NOT EXISTS mysql.rds_disabled_events (id VARBINARY(800) PRIMARY KEY) ENGINE = InnoDB";
const ID: &str = "CONCAT(HEX(event_schema), '.', HEX(event_name))";
/// A one-time event that starts this shortly before a failover may run again.
const RUN_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The one-time events that have started on this server.
#[derive(Default)]
pub struct Runs {
    checked_at: Option<Instant>,
    /// Their number and the latest start, or nothing if there are none.
    summary: String,
}

impl Running {
    /// Requests a barrier, which records the disabled events, if a one-time event has started since the last check.
    pub async fn record_event_runs(&mut self) -> Result<(), SqlError> {
        if self.waits != Some(true) || self.event_runs.checked_at.is_some_and(|at| at.elapsed() < RUN_CHECK_INTERVAL) {
            return Ok(());
        }
        self.event_runs.checked_at = Some(Instant::now());
        // For its view, MariaDB would create a temporary table on disk.
        let events = self.dialect.choose("mysql.event", "information_schema.events");
        let sql = format!(
            "SELECT coalesce(CONCAT(count(last_executed), ' ', max(last_executed)), '') FROM {events}
             WHERE execute_at IS NOT NULL AND on_completion = 'PRESERVE'"
        );
        let summary = self.session().await?.value(&sql, QUERY_TIMEOUT).await?;
        if summary != self.event_runs.summary {
            barriers::request(&self.home)?;
            self.event_runs.summary = summary;
        }
        Ok(())
    }
}

async fn column(session: &mut Session, sql: &str) -> Result<BTreeSet<String>, SqlError> {
    Ok(session.query(sql, SLOW_OPERATION_TIMEOUT).await?.into_iter().flatten().flatten().collect())
}

/// None until the database has had an event and a standby.
async fn recorded(session: &mut Session) -> Result<Option<BTreeSet<String>>, SqlError> {
    if session.value(HAS_TABLE, QUERY_TIMEOUT).await? == "0" {
        return Ok(None);
    }
    column(session, "SELECT id FROM mysql.rds_disabled_events").await.map(Some)
}

/// Brings a primary's table up to date.
pub async fn record(session: &mut Session) -> Result<(), SqlError> {
    if session.value("SELECT count(*) FROM information_schema.events", SLOW_OPERATION_TIMEOUT).await? == "0" {
        return Ok(());
    }
    let disabled =
        column(session, &format!("SELECT {ID} FROM information_schema.events WHERE status <> 'ENABLED'")).await?;
    match recorded(session).await? {
        Some(recorded) if recorded == disabled => return Ok(()),
        Some(_) => {}
        None => session.replicated(CREATE_TABLE, BARRIER_TIMEOUT).await?,
    }
    let insert = |id: &String| format!("INSERT INTO mysql.rds_disabled_events VALUES ({});", quoted(id));
    let inserts: String = disabled.iter().map(insert).collect();
    let sql = format!("START TRANSACTION; DELETE FROM mysql.rds_disabled_events; {inserts} COMMIT");
    session.replicated(&sql, BARRIER_TIMEOUT).await
}

/// Gives a standby's events the state that they had on its primary. An enabled one that is overdue then runs at once.
pub async fn restore(session: &mut Session) -> Result<(), SqlError> {
    let Some(disabled) = recorded(session).await? else { return Ok(()) };
    let find = format!(
        "SELECT {ID}, event_schema, event_name, definer, status, character_set_client, collation_connection
         FROM information_schema.events"
    );
    for row in session.query(&find, SLOW_OPERATION_TIMEOUT).await? {
        let row = Vec::from_iter(row.into_iter().map(Option::unwrap_or_default));
        let [id, schema, event, definer, status, charset, collation] = &row[..] else { continue };
        let change = if disabled.contains(id) { "DISABLE" } else { "ENABLE" };
        if status.starts_with(change) {
            continue;
        }
        // Any change stores its own definer and character set in the event. In MariaDB a role has no host.
        let definer = match definer.rsplit_once('@') {
            Some((user, host)) if !host.is_empty() => format!("{}@{}", quoted(user), quoted(host)),
            _ => quoted(definer.trim_end_matches('@')),
        };
        let alter = format!("ALTER DEFINER = {definer} EVENT {}.{} {change}", name(schema), name(event));
        let charset = if alter.is_ascii() { charset } else { "utf8mb4" };
        let settings =
            format!("SET character_set_client = {}, collation_connection = {}", quoted(charset), quoted(collation));
        session.query(&settings, QUERY_TIMEOUT).await?;
        let altered = session.query(&alter, QUERY_TIMEOUT).await;
        session.query("SET NAMES utf8mb4", QUERY_TIMEOUT).await?;
        if let Err(error) = altered {
            tracing::warn!(%error, "failed to restore the state of a scheduled event, it stays disabled");
        }
    }
    Ok(())
}
