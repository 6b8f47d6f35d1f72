//! Promotes a replica, but never short of the last complete record that it received.
//!
//! If its replay stands still before that, as at a damaged page, it reports [`SqlError::ReplayIncomplete`] and keeps
//! trying. The previous primary is rewound only after a promotion has finished, so it still has every commit, and
//! resumes in the next generation. Both change the record by compare-and-set, so clients reach only one of them.

use super::replay::Standstill;
use super::{CHECKPOINT_TIMEOUT, Postgres};
use crate::database::{ACCEPT_LOSS, Database, POLL_INTERVAL, QUERY_TIMEOUT, State};
use crate::error::SqlError;
use crate::postgres::config::{Primary, ServerConfig};
use crate::postgres::received_wal;
use crate::postgres::server::Server;
use crate::postgres::session::position;
use breakwater_sql_contract::DatabaseRecord;
use breakwater_supervisor::Programs;
use std::fs;
use std::time::Duration;
use tokio::time::Instant;

const STANDSTILL_TIMEOUT: Duration = Duration::from_secs(5);
/// After this long the wait for the replay is interrupted, so that changes of the record take effect.
const STEP_TIMEOUT: Duration = Duration::from_secs(2);
const FIRST_POLL_INTERVAL: Duration = Duration::from_millis(2);
const PROMOTION_TIMEOUT: Duration = Duration::from_secs(30);

/// Resumes a paused replay, as a promotion would. The third column is true once no more WAL can arrive. A
/// receiver that has reached the end of its timeline stays idle instead of exiting.
const REPLAY_QUERY: &str = "SELECT pg_last_wal_replay_lsn(), pg_last_wal_receive_lsn(),
    current_setting('primary_conninfo') = '' AND NOT EXISTS (SELECT FROM pg_stat_wal_receiver WHERE status <> 'waiting'),
    CASE WHEN pg_is_wal_replay_paused() THEN pg_wal_replay_resume()::text END
    WHERE pg_is_in_recovery()";

impl Database<Postgres> {
    pub(super) async fn promote_server(
        &mut self,
        programs: &Programs,
        record: &DatabaseRecord,
    ) -> Result<(), SqlError> {
        let generation = record.group.generation;
        let minimum = self.minimum_limits(programs).await;
        let detached = self.replica_settings(record, Primary::none(), minimum);
        self.replay_detached(programs, detached.clone(), generation).await?;
        // There is no row if an earlier attempt has promoted the server.
        let end = self.query("SELECT pg_last_wal_replay_lsn() WHERE pg_is_in_recovery()", QUERY_TIMEOUT).await?;
        if let Some(replayed) = end.first().and_then(|row| position(row[0].as_deref()?)) {
            self.install_slots(programs, record, replayed).await?;
        }
        if self.engine.server.is_none() {
            self.replay_detached(programs, detached, generation).await?;
        }
        // The promotion continues after the wait times out. The server must keep its standby settings until then.
        let promote = "SELECT CASE WHEN pg_is_in_recovery() THEN pg_promote(true, 5) ELSE true END";
        if self.query_value(promote, PROMOTION_TIMEOUT).await? != "t" {
            return Err(SqlError::Timeout("the server's promotion"));
        }
        // The operator's decision applies to one promotion.
        let _ = fs::remove_file(self.folder.join(ACCEPT_LOSS));
        received_wal::remove_position(&self.folder)?;
        self.save_state(State { is_primary: true, generation, ..State::default() })?;
        // Until this checkpoint, `pg_rewind` sees the old timeline, and concludes that other servers need no rewind.
        self.query("CHECKPOINT", CHECKPOINT_TIMEOUT).await.map(|_| ())
    }

    async fn replay_detached(
        &mut self,
        programs: &Programs,
        config: ServerConfig,
        generation: u64,
    ) -> Result<(), SqlError> {
        self.ensure_running(programs, config).await?;
        let result = self.finish_replay().await;
        if matches!(result, Err(SqlError::ReplayIncomplete(_))) {
            self.report(|report| (report.generation, report.is_running) = (generation, false));
        }
        result
    }

    async fn finish_replay(&mut self) -> Result<(), SqlError> {
        let deadline = Instant::now() + STEP_TIMEOUT;
        let mut interval = FIRST_POLL_INTERVAL;
        while let Some(position) = self.unfinished_replay().await? {
            if self.engine.replay.standstill.observe(position.clone(), self.engine.server.as_ref()) > STANDSTILL_TIMEOUT
            {
                if !self.folder.join(ACCEPT_LOSS).exists() {
                    return Err(SqlError::ReplayIncomplete(position));
                }
                tracing::error!(
                    database = self.id,
                    position,
                    "discarding the rest of the WAL at an operator's request"
                );
                break;
            }
            if Instant::now() > deadline {
                return Err(SqlError::NotReady("the server is replaying its WAL before its promotion".to_owned()));
            }
            tokio::time::sleep(interval).await;
            interval = (2 * interval).min(POLL_INTERVAL / 4);
        }
        self.engine.replay.standstill = Standstill::default();
        Ok(())
    }

    /// Returns how far the replay has come, or None if the server may be promoted.
    async fn unfinished_replay(&mut self) -> Result<Option<String>, SqlError> {
        let rows = match self.query(REPLAY_QUERY, QUERY_TIMEOUT).await {
            // A server that was restarted accepts no queries before it has replayed what it had replayed before.
            Err(SqlError::Recovering(_)) => {
                let segment = self.engine.server.as_ref().and_then(Server::recovery_title);
                return Ok(Some(segment.unwrap_or_else(|| "its start".to_owned())));
            }
            result => result?,
        };
        // An earlier attempt has promoted the server.
        let Some(row) = rows.first() else { return Ok(None) };
        let column = |index: usize| row[index].as_deref().and_then(position);
        let replayed = column(0).ok_or(SqlError::UnexpectedResponse("a WAL position"))?;
        let is_finished = row[2].as_deref() == Some("t")
            && !received_wal::has_unreplayed(&self.folder, &self.files, replayed, column(1).unwrap_or(0))?;
        Ok(row[0].clone().filter(|_| !is_finished))
    }
}
