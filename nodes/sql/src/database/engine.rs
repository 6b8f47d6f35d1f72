//! What the supervisor needs of a database engine.

use super::region_backup::RestoreReader;
use crate::error::SqlError;
use breakwater_sql_contract::{DatabaseRecord, Restore, StorageKey};
use breakwater_types::NodeName;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Shutdown {
    /// The server may finish its writes, and is killed after a timeout.
    Graceful,
    Kill,
}

/// Implemented for `Database<E>`. Every method may be cancelled, and is then called again.
pub trait Engine {
    /// The installed programs of one version.
    type Programs;

    fn installed_programs(&self, record: &DatabaseRecord) -> Result<Self::Programs, SqlError>;
    /// Returns programs that can access the files, once those are unlocked.
    fn in_storage(&self, programs: Self::Programs) -> Self::Programs;

    fn server_pid(&self) -> Option<u32>;
    /// Returns true, once, if the server has exited by itself.
    fn reap_server(&mut self) -> bool;
    /// Stops the server, if there is one, and the tasks that use it.
    async fn shut_down(&mut self, how: Shutdown);
    async fn restart_server(&mut self, programs: &Self::Programs, record: &DatabaseRecord) -> Result<(), SqlError>;
    /// Called when the files have moved, so that the configuration is written again.
    fn reset_configuration(&mut self) {}
    /// Kills a server in this folder that an earlier node has started. It blocks.
    fn kill_stale_server(files: &Path);
    /// Removes what an interrupted backup has left in this storage.
    fn remove_scratch(storage_root: &Path);

    /// Creates the files of an empty database.
    async fn create(&mut self, programs: &Self::Programs, record: &DatabaseRecord) -> Result<(), SqlError>;
    /// Creates the files from a backup, which is encrypted with `key`. Afterwards no server is running.
    async fn restore_files(
        &self,
        programs: &Self::Programs,
        record: &DatabaseRecord,
        restore: &Restore,
        key: Option<Arc<StorageKey>>,
    ) -> Result<(), SqlError>;
    /// Creates the files from a copy of a running server. Afterwards no server is running.
    async fn import_files(
        &self,
        programs: &Self::Programs,
        record: &DatabaseRecord,
        copy: &mut RestoreReader,
    ) -> Result<(), SqlError>;

    /// Stops receiving from the previous primary, replays all that was received, and saves the state of a primary.
    /// Fails with [`SqlError::ReplayIncomplete`] if the replay stands still.
    async fn promote(&mut self, programs: &Self::Programs, record: &DatabaseRecord) -> Result<(), SqlError>;
    /// Starts or reconfigures a primary. Its commits wait if and only if the record has a standby.
    async fn run_primary(&mut self, programs: &Self::Programs, record: &DatabaseRecord) -> Result<(), SqlError>;
    /// Checks that the server responds, and returns the timeline that its replicas report while they stream.
    async fn probe(&mut self) -> Result<u32, SqlError>;
    /// Whether the server has read a page with a wrong checksum since its latest start.
    async fn has_read_damaged_page(&mut self) -> bool;
    /// Prepares a running primary for its clients, and starts its backups.
    async fn serve(
        &mut self,
        programs: &Self::Programs,
        revision: u64,
        record: &DatabaseRecord,
    ) -> Result<(), SqlError>;
    /// Makes commits wait for the replica on `node`. Returns true once that has all earlier ones, or false after a
    /// timeout.
    async fn synchronize(
        &mut self,
        programs: &Self::Programs,
        record: &DatabaseRecord,
        node: &NodeName,
        timeline: u32,
    ) -> Result<bool, SqlError>;
    /// Called when this host is no longer the primary.
    fn reset_primary_state(&mut self) {}

    /// Reconciles the standby, or a read replica if the record has a source.
    async fn reconcile_replica(
        &mut self,
        programs: &Self::Programs,
        revision: u64,
        record: &DatabaseRecord,
    ) -> Result<(), SqlError>;
    /// Whether a replica streams steadily, and is close to its source.
    fn has_caught_up(&self) -> bool;

    /// Called before each step, with the duration of the previous one.
    fn begin_step(&mut self, _previous: Duration) {}
    /// Called after each successful step in which the server has run.
    async fn finish_step(&mut self) {}
    /// Whether the server must restart during a change of the class, although it already runs with the new one.
    fn has_outdated_limits(&self, _record: &DatabaseRecord) -> bool {
        false
    }
}
