//! Replaces a replica's files with a copy of the server that it will follow.

use super::home::{self, DATA, NEEDS_COPY};
use super::relay_logs::{self, SAVED};
use super::server::vacate;
use super::stream::Upstream;
use super::tools::Tools;
use super::{Mysql, archive, external};
use crate::database::{Database, STAGING, State};
use crate::error::SqlError;
use breakwater_sql_contract::DatabaseRecord;
use std::fs;
use std::path::{Path, PathBuf};

impl Database<Mysql> {
    /// Returns an empty server folder, in which a data directory can be built.
    pub(super) async fn empty_staging(&self, tools: &Tools) -> Result<PathBuf, SqlError> {
        let staging = self.storage.root.join(STAGING);
        vacate(&staging).await?;
        self.remove_staging();
        home::create(&tools.programs, &staging)?;
        Ok(staging)
    }

    async fn remove_data(&self) -> Result<(), SqlError> {
        vacate(&self.files).await?;
        relay_logs::discard(&self.files)?;
        home::remove(&self.files.join(SAVED))?;
        home::remove(&self.files.join(DATA))?;
        home::remove(&self.files.join(NEEDS_COPY))?;
        Ok(relay_logs::clear_required(&self.folder)?)
    }

    /// Replaces the data directory with the one in `staging`.
    pub(super) async fn install_data(&self, tools: &Tools, staging: &Path) -> Result<(), SqlError> {
        self.remove_data().await?;
        home::create(&tools.programs, &self.files)?;
        fs::rename(staging.join(DATA), self.files.join(DATA))?;
        self.remove_staging();
        self.sync_disk().await
    }

    /// Stops the server, and marks its files as to be replaced.
    pub(super) async fn discard(&mut self, record: &DatabaseRecord, reason: &str) -> Result<(), SqlError> {
        // These files may be needed for a failover until the standby is dropped from the record.
        if record.group.standby.as_ref() == Some(&self.host.region.me) {
            return Err(SqlError::NotReady(format!("the standby {reason}")));
        }
        tracing::warn!(database = self.id, "a replica {reason}: replacing its files with a new copy");
        self.kill().await;
        self.failures = 0;
        self.save_state(State { may_have_diverged: true, can_rewind: false, ..self.state.clone() })
    }

    /// Returns false if the copy has to wait. A server that is running serves its old data until the copy is complete,
    /// so that it can still be promoted if its source is lost meanwhile.
    pub(super) async fn copy(
        &mut self,
        tools: &Tools,
        record: &DatabaseRecord,
        (source, upstream): (&DatabaseRecord, &Upstream),
    ) -> Result<bool, SqlError> {
        let Some(_permit) = self.copy_permit(record) else { return Ok(false) };
        // No files are discarded unless the source is running.
        self.unless_superseded(record, source, upstream.position(tools.dialect())).await??;
        if !self.is_started() {
            self.remove_data().await?;
            self.report(|report| report.problem = None);
        }
        let fetched = self.fetch(tools, record, (source, upstream)).await;
        self.backoff.attempted();
        let staging = fetched.inspect_err(|_| self.remove_staging())?;
        self.kill().await;
        self.save_state(State { may_have_diverged: true, can_rewind: false, ..self.state.clone() })?;
        self.install_data(tools, &staging).await?;
        self.failures = 0;
        self.save_state(State { generation: source.group.generation, ..State::default() })?;
        Ok(true)
    }

    async fn fetch(
        &self,
        tools: &Tools,
        record: &DatabaseRecord,
        (source, upstream): (&DatabaseRecord, &Upstream),
    ) -> Result<PathBuf, SqlError> {
        self.require_room()?;
        let (staging, log) = (self.empty_staging(tools).await?, self.log());
        let fetch = async {
            match &upstream.node {
                Some(node) => archive::fetch_copy(&self.host, tools, &staging, record, (node, &source.id), &log).await,
                None => external::fetch_copy(&self.host, tools, &staging, record, upstream, &log).await,
            }
        };
        self.unless_superseded(record, source, fetch).await??;
        Ok(staging)
    }
}
