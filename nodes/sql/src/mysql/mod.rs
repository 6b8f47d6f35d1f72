//! Runs MariaDB and MySQL servers, which differ only in their [`Dialect`].
//!
//! A standby is a semi-synchronous replica: it acknowledges a commit once that is synced to its relay log, and applies
//! it later ([`relay_logs`]). Read replicas follow the standby, so that they are never ahead of a new primary. No
//! replica follows a server that lacks one of its transactions ([`gtid`]).
//!
//! Start reading at [`primary`] and [`replica`].

mod accounts;
mod archive;
mod barriers;
pub mod binlog;
mod config;
mod copying;
mod creation;
mod damage;
mod dialect;
mod events;
mod external;
mod gtid;
mod home;
mod iam_auth;
pub mod installation;
mod logs;
mod master_user;
pub mod metrics;
mod mysqlutils;
mod parameters;
mod plugins;
mod primary;
mod procedures;
mod promotion;
mod relay_logs;
mod replica;
pub mod requests;
mod rewind;
mod running;
pub mod sandbox;
mod server;
mod session;
mod sources;
mod stalls;
#[cfg(test)]
mod statement_tests;
mod stream;
mod time_zones;
mod tls;
mod tools;
pub mod trial;
mod users;

use crate::database::region_backup::RestoreReader;
use crate::database::{Database, Engine, Shutdown};
use crate::error::SqlError;
pub use archive::{LiveServers, start_copy};
use breakwater_sql_contract::{DatabaseRecord, Restore, StorageKey};
use breakwater_types::NodeName;
use running::{Role, Running};
use std::path::Path;
use std::sync::Arc;
use tokio::time::Instant;
use tools::Tools;

/// These engines have no timelines. A replica that streams has shown that its source has all of its transactions.
const TIMELINE: u32 = 1;

#[derive(Default)]
pub struct Mysql {
    damage: damage::DamageScan,
    running: Option<Running>,
    /// Until then a read replica follows its source's primary, because the standby couldn't serve it.
    avoids_standby_until: Option<Instant>,
    /// The position at which the applier has last failed, and how often.
    applier_failures: (gtid::Position, u32),
}

impl Engine for Database<Mysql> {
    type Programs = Tools;

    fn installed_programs(&self, record: &DatabaseRecord) -> Result<Tools, SqlError> {
        Tools::of(&self.host, record)
    }

    fn in_storage(&self, tools: Tools) -> Tools {
        tools.in_storage(&self.storage)
    }

    fn server_pid(&self) -> Option<u32> {
        self.engine.running.as_ref().map(|running| running.server.pid)
    }

    fn reap_server(&mut self) -> bool {
        self.engine.running.take_if(|running| !running.server.is_running()).is_some()
    }

    async fn shut_down(&mut self, how: Shutdown) {
        let Some(mut running) = self.engine.running.take() else { return };
        running.tasks = None;
        match how {
            Shutdown::Graceful => running.stop().await,
            Shutdown::Kill => running.server.kill().await,
        }
    }

    async fn restart_server(&mut self, tools: &Tools, record: &DatabaseRecord) -> Result<(), SqlError> {
        self.stop().await;
        let role = if self.state.is_primary { Role::Primary } else { Role::Replica };
        self.ensure_running(tools, record, role).await?;
        // Clients connect as soon as the record shows the restart as done.
        self.admit_users_after_restart(record).await
    }

    fn kill_stale_server(files: &Path) {
        server::kill_stale(files);
    }

    fn remove_scratch(storage_root: &Path) {
        archive::remove_scratch(storage_root);
    }

    async fn create(&mut self, tools: &Tools, record: &DatabaseRecord) -> Result<(), SqlError> {
        let staging = self.empty_staging(tools).await?;
        let caches = self.host.caches();
        self.unless_superseded(record, record, creation::create(&caches, tools, &staging, record)).await??;
        self.install_data(tools, &staging).await
    }

    async fn restore_files(
        &self,
        tools: &Tools,
        record: &DatabaseRecord,
        restore: &Restore,
        key: Option<Arc<StorageKey>>,
    ) -> Result<(), SqlError> {
        let (home, log) = (&self.files, &self.log());
        archive::RestoreJob { host: &self.host, tools, home, log, record, restore, key }.run().await
    }

    async fn import_files(
        &self,
        tools: &Tools,
        record: &DatabaseRecord,
        copy: &mut RestoreReader,
    ) -> Result<(), SqlError> {
        archive::Target { tools, home: &self.files, record, log: &self.log() }.unpack(copy).await?.stop().await
    }

    async fn promote(&mut self, tools: &Tools, record: &DatabaseRecord) -> Result<(), SqlError> {
        self.promote_server(tools, record).await
    }

    async fn run_primary(&mut self, tools: &Tools, record: &DatabaseRecord) -> Result<(), SqlError> {
        self.ensure_running(tools, record, Role::Primary).await?;
        // If the server hangs, the probe that follows has it killed. Until this succeeds, it isn't served.
        if let Err(error) = self.running()?.set_waits(record.group.standby.is_some()).await {
            tracing::warn!(database = self.id, %error, "failed to change whether commits wait, will retry");
        }
        Ok(())
    }

    async fn probe(&mut self) -> Result<u32, SqlError> {
        self.running()?.observe().await.map(|()| TIMELINE)
    }

    async fn has_read_damaged_page(&mut self) -> bool {
        self.engine.damage.scan(&self.run_log)
    }

    async fn serve(&mut self, tools: &Tools, revision: u64, record: &DatabaseRecord) -> Result<(), SqlError> {
        self.serve_primary(tools, revision, record).await
    }

    async fn synchronize(&mut self, _: &Tools, _: &DatabaseRecord, _: &NodeName, _: u32) -> Result<bool, SqlError> {
        self.running()?.synchronize_standby().await
    }

    async fn reconcile_replica(
        &mut self,
        tools: &Tools,
        revision: u64,
        record: &DatabaseRecord,
    ) -> Result<(), SqlError> {
        self.replicate(tools, revision, record).await
    }

    fn has_caught_up(&self) -> bool {
        self.engine.running.as_ref().is_some_and(|running| running.stream.has_caught_up())
    }

    async fn finish_step(&mut self) {
        self.publish_lag();
    }
}
