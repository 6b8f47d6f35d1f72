//! Promotes a replica, but never short of the last complete transaction that it received.
//!
//! If it can't apply one of them, it reports [`SqlError::ReplayIncomplete`] and keeps trying. The previous primary then
//! resumes, if it is alive.

use super::dialect::Dialect;
use super::home::{self, IS_STANDBY, NEEDS_COPY, TEMPORARY};
use super::relay_logs::{self, SAVED};
use super::running::{Access, Role};
use super::server::disconnect_users;
use super::tools::Tools;
use super::{Mysql, events};
use crate::database::{ACCEPT_LOSS, Database, POLL_INTERVAL, QUERY_TIMEOUT, State};
use crate::error::SqlError;
use breakwater_sql_contract::DatabaseRecord;
use breakwater_supervisor::Activity;
use std::time::Duration;
use tokio::time::Instant;

const STANDSTILL_TIMEOUT: Duration = Duration::from_secs(5);
/// After this long the wait for the applier is interrupted, so that changes of the record take effect.
const STEP_TIMEOUT: Duration = Duration::from_secs(5);
const FIRST_POLL_INTERVAL: Duration = Duration::from_millis(2);
const PACKET_BYTES_MAX: u64 = 1 << 30;

impl Database<Mysql> {
    pub(super) async fn promote_server(&mut self, tools: &Tools, record: &DatabaseRecord) -> Result<(), SqlError> {
        let generation = record.group.generation;
        self.ensure_running(tools, record, Role::Replica).await?;
        let running = self.running()?;
        if running.access != Some(Access::Closed) {
            // Their locks could block the applier, and in MariaDB their sessions would write in the replica's domain.
            running.access = None;
            disconnect_users(running.session().await?).await?;
            running.access = Some(Access::Closed);
        }
        match self.drain(tools).await {
            Err(SqlError::ReplayIncomplete(position)) if self.folder.join(ACCEPT_LOSS).exists() => {
                tracing::error!(
                    database = self.id,
                    position,
                    "discarding the rest of the relay log at an operator's request"
                );
            }
            Err(error @ SqlError::ReplayIncomplete(_)) => {
                self.report(|report| (report.generation, report.is_running) = (generation, false));
                return Err(error);
            }
            result => result?,
        }
        let running = self.running()?;
        running.reset_stream().await?;
        if running.dialect == Dialect::Mariadb {
            running.query("SET GLOBAL gtid_domain_id = 0").await?;
            // A closed server still admits accounts that have a connection limit of their own. Their sessions would
            // commit in the replica's domain, which failovers and restores don't count.
            disconnect_users(running.session().await?).await?;
        }
        // As at AWS, the events of a promoted read replica stay disabled.
        if running.home.join(IS_STANDBY).exists() {
            events::restore(running.session().await?).await?;
        }
        home::remove(&running.home.join(NEEDS_COPY))?;
        running.tasks = None;
        self.save_state(State { is_primary: true, generation, ..State::default() })?;
        // The operator's decision applies to one promotion.
        home::remove(&self.folder.join(ACCEPT_LOSS))?;
        home::remove(&self.files.join(SAVED))?;
        Ok(relay_logs::clear_required(&self.folder)?)
    }

    /// Stops the receiver, and returns once all that it has received is applied.
    pub(super) async fn drain(&mut self, tools: &Tools) -> Result<(), SqlError> {
        let folder = self.folder.clone();
        let running = self.running()?;
        running.stop_receiver().await?;
        running.observe().await?;
        let (dialect, mut required) = (running.dialect, relay_logs::required(&folder)?);
        required.extend(&running.stream.status.received);
        if running.position.includes(dialect, &required) {
            return Ok(());
        }
        relay_logs::require(&folder, &required)?;
        if !running.stream.status.is_applying {
            self.resume_applier(tools).await?;
        }
        let (deadline, mut interval) = (Instant::now() + STEP_TIMEOUT, FIRST_POLL_INTERVAL);
        let running = self.running()?;
        loop {
            running.observe().await?;
            if running.position.includes(dialect, &required) {
                running.stream.standstill = None;
                return Ok(());
            }
            running.read_status().await?;
            if running.is_applier_blocked(&required, false).await? {
                return Err(SqlError::ReplayIncomplete(format!("transaction {}", running.position.count(dialect))));
            }
            let status = &running.stream.status;
            let is_working = || status.is_delaying || Activity::of(running.server.pid).is_working();
            let unchanged = running.stream.standstill.take().filter(|(position, _)| *position == running.position);
            let since = unchanged
                .filter(|_| !status.is_applying || !is_working())
                .map_or_else(Instant::now, |(_, since)| since);
            running.stream.standstill = Some((running.position.clone(), since));
            if since.elapsed() > STANDSTILL_TIMEOUT {
                return Err(SqlError::ReplayIncomplete(format!("transaction {}", running.position.count(dialect))));
            }
            if Instant::now() > deadline {
                return Err(SqlError::NotReady("the server is applying its relay log".to_owned()));
            }
            tokio::time::sleep(interval).await;
            interval = (2 * interval).min(POLL_INTERVAL / 4);
        }
    }

    /// Continues to apply the relay logs after a restart or an error. If that fails, the position stands still.
    async fn resume_applier(&mut self, tools: &Tools) -> Result<(), SqlError> {
        let has_saved_logs = self.files.join(SAVED).exists();
        let running = self.running()?;
        let result = match running.dialect {
            Dialect::Mysql => running.query("START REPLICA SQL_THREAD").await.map(drop),
            Dialect::Mariadb if has_saved_logs => self.replay_saved_logs(tools).await,
            // MariaDB would discard its relay logs if the applier were started. A restart saves them.
            Dialect::Mariadb if running.stream.status.received.last().is_some() => {
                self.kill().await;
                return Err(SqlError::NotReady("the server is restarting to apply its relay log".to_owned()));
            }
            Dialect::Mariadb => Ok(()),
        };
        if let Err(error) = result {
            tracing::warn!(database = self.id, %error, "failed to apply the relay log, will retry");
        }
        Ok(())
    }

    async fn replay_saved_logs(&mut self, tools: &Tools) -> Result<(), SqlError> {
        let running = self.running()?;
        let (home, applied) = (running.home.clone(), running.position.count(Dialect::Mariadb));
        let name = format!("{TEMPORARY}/unapplied.bin");
        let (folder, path) = (home.clone(), home.join(&name));
        let count = tokio::task::spawn_blocking(move || relay_logs::extract(&folder, applied, &path)).await??;
        if count > 0 {
            tools.programs.chown(&home.join(&name))?;
            // A row event is a third larger as a statement.
            let limit = running.session().await?.value("SELECT @@global.max_allowed_packet", QUERY_TIMEOUT).await?;
            running.query(&format!("SET GLOBAL max_allowed_packet = {PACKET_BYTES_MAX}")).await?;
            let replayed = tools.replay(&home, std::slice::from_ref(&name)).await;
            running.query(&format!("SET GLOBAL max_allowed_packet = {limit}")).await?;
            replayed?;
            tracing::info!(database = self.id, count, "replayed the transactions of saved relay logs");
        }
        Ok(home::remove(&home.join(name))?)
    }
}
