//! Exports a primary for a backup of the region, and imports it in a restore. Replicas then copy it as usual.
//!
//! A running server is copied as for a snapshot. The files of a stopped one are archived as they are, which needs no key.

use super::{Database, Engine, STATE, State};
use crate::error::SqlError;
use crate::files::remove_tree;
use crate::mount::CIPHERTEXT;
use crate::node::Host;
use crate::piping::{PieceSource, Piped};
use crate::storage::MYSQL_FOLDER;
use crate::{mysql, pieces, postgres};
use anyhow::{bail, ensure};
use breakwater_backup_contract::{Client, Export, Item, Request};
use breakwater_sql_contract::{DatabaseRecord, Engine as EngineName, Role};
use std::io::{Read, Write};
use std::path::Path;
use std::sync::Arc;
use tokio::process::Command;
use tokio::runtime::Handle;

/// Backups store which of these an item is.
const RUNNING: &str = "running";
const STOPPED: &str = "stopped";
const STOPPED_FILES: [&str; 4] = ["pg", MYSQL_FOLDER, CIPHERTEXT, STATE];

pub fn serve(host: Arc<Host>, run_dir: &Path) -> anyhow::Result<()> {
    breakwater_backup_contract::serve(run_dir, move || {
        let host = host.clone();
        Box::new(move |request, output| {
            let Request::Read(Item::Database(id)) = request else { bail!("unsupported request") };
            Ok(serde_json::to_value(Handle::current().block_on(export(&host, &id, output))?)?)
        })
    })
}

async fn forward(mut source: impl PieceSource, output: &mut dyn Write) -> Result<(), SqlError> {
    while let Some(piece) = source.read().await? {
        output.write_all(&piece)?;
    }
    Ok(())
}

async fn export(host: &Host, id: &str, output: &mut dyn Write) -> anyhow::Result<Export> {
    let databases = &host.region.databases;
    databases.read(id).await?;
    let Some((revision, record)) = databases.get(id)?.filter(|(_, record)| !record.is_deleted) else {
        return Ok(Export::Deleted);
    };
    ensure!(record.group.primary == host.region.me, "its primary is on {}", record.group.primary);
    let folder = host.folder(id);
    if State::read(&folder)?.generation == 0 {
        ensure!(record.group.standby.is_none(), "it is about to fail over");
        let is_new = record.group.generation == 1 && record.group.is_promoting;
        return Ok(if is_new { Export::NotCreated } else { Export::Lost });
    }
    let report = host.reports.lock().get(id).cloned().unwrap_or_default();
    if record.is_halted() {
        ensure!(!report.is_running, "it is stopping");
        let mut tar = Command::new("/bin/tar");
        tar.args(["-c", "-f", "-", "--sort=name", "-C"]).arg(&folder);
        tar.args(STOPPED_FILES.iter().filter(|name| folder.join(name).exists()));
        forward(Piped::writer("tar", tar)?, output).await?;
        databases.read(id).await?;
        ensure!(databases.revision(id) == Some(revision), "it was modified during the copy");
        return Ok(Export::sent(STOPPED));
    }
    let problem = report.problem.as_deref().unwrap_or("it is starting");
    ensure!(report.is_running && report.role == Role::Primary, "its server isn't running: {problem}");
    if record.engine == EngineName::Postgres {
        let storage = host.storage(id)?;
        let programs = storage.programs(host.programs(&record.version)?);
        let copy = postgres::BaseBackup::start(host, &programs, &storage.files(), record.port()).await?;
        forward(copy.output, output).await?;
    } else {
        forward(mysql::start_copy(host, id)?, output).await?;
    }
    Ok(Export::sent(RUNNING))
}

pub struct RestoreReader(Option<Client>);

impl PieceSource for RestoreReader {
    async fn read(&mut self) -> Result<Option<Vec<u8>>, SqlError> {
        let mut client = self.0.take().ok_or(SqlError::Cancelled)?;
        let read = move || {
            let mut piece = Vec::new();
            client.by_ref().take(pieces::BYTES as u64).read_to_end(&mut piece).map(|_| (client, piece))
        };
        let (client, piece) = tokio::task::spawn_blocking(read).await??;
        self.0 = Some(client);
        Ok((!piece.is_empty()).then_some(piece))
    }
}

impl<E> Database<E>
where
    Self: Engine,
{
    /// Does nothing unless a restore of the region has ordered it.
    pub(super) async fn import(&mut self, record: &DatabaseRecord) -> Result<(), SqlError> {
        let item = Item::Database(self.id.clone());
        let Some(pending) = self.host.restore.get(&item)? else { return Ok(()) };
        self.require_room()?;
        let mut state = State { is_primary: true, generation: record.group.generation, ..State::default() };
        if pending.detail == STOPPED {
            let _ = remove_tree(&self.folder);
            std::fs::create_dir_all(&self.folder)?;
            let mut tar = Command::new("/bin/tar");
            tar.args(["-x", "-f", "-", "-C"]).arg(&self.folder);
            Piped::reader("tar", tar)?.feed(&mut RestoreReader(Some(self.host.restore.open(&item)?))).await?;
            // It may have been stopped during its promotion.
            state = Some(State::read(&self.folder)?).filter(|stored| !stored.is_primary).unwrap_or(state);
        } else {
            self.unlock(record).await?;
            self.certificate.step(&self.host, record, false).await?;
            let programs = self.in_storage(self.installed_programs(record)?);
            self.import_files(&programs, record, &mut RestoreReader(Some(self.host.restore.open(&item)?))).await?;
        }
        self.sync_disk().await?;
        self.save_state(state)?;
        Ok(self.host.restore.complete(&item)?)
    }
}
