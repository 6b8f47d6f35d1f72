//! The data that a Redis server saves when its node stops, and the data that it loads when it starts.

use super::Member;
use crate::copies;
use crate::error::CacheError;
use crate::redis::{self, DUMP, Session};
use crate::region_backup;
use crate::sealed_dump::{self, SEALED_DUMP, link_to_memory, memory_file};
use crate::server::Server;
use breakwater_cache_contract::copies::CompleteCopy;
use breakwater_cache_contract::servers::CacheRecord;
use breakwater_supervisor::Programs;
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::io::{self, ErrorKind};

const STATE: &str = "state.json";
const FOREIGN_DATA_MESSAGES: [&str; 2] = ["Wrong signature trying to load DB", "Can't handle RDB format version"];

/// Stored next to the RDB file that a graceful shutdown saved.
#[derive(Serialize, Deserialize)]
struct SavedState {
    generation: u64,
}

/// The RDB file of a server that is about to start.
pub(super) struct Dump {
    /// With encryption at rest, the server's standard input. It is empty if there is nothing to load.
    pub memory: Option<File>,
    /// The file has to be removed once the server has loaded it.
    pub is_temporary: bool,
}

/// The first data of a primary.
#[derive(Clone, Copy)]
enum Seed<'a> {
    Snapshot(&'a CompleteCopy),
    RegionBackup,
}

fn write_failed(error: io::Error) -> CacheError {
    CacheError::context("failed to write the server's files", error)
}

/// Returns false if the server failed to save, or had to be killed.
async fn stop_server(session: &Session, server: Server, saves: bool) -> bool {
    if session.shut_down(saves).await {
        return server.wait_for_exit().await;
    }
    server.kill().await;
    false
}

impl Member {
    /// Replaces the error if the server's log ends with a refusal of its data.
    pub(super) fn explain_failed_start(&self, error: CacheError) -> CacheError {
        let [log, _] = crate::logs::files(&self.host, &self.key);
        let log = fs::read_to_string(log).unwrap_or_default();
        let is_refusal = |line: &str| FOREIGN_DATA_MESSAGES.iter().any(|message| line.contains(message));
        if log.lines().rev().take(3).any(is_refusal) { CacheError::ForeignData } else { error }
    }

    /// Whether the saved data is current, because no other primary has accepted writes since.
    pub(super) fn has_current_saved_data(&self, record: &CacheRecord) -> bool {
        let saved =
            fs::read(self.folder.join(STATE)).ok().and_then(|text| serde_json::from_slice::<SavedState>(&text).ok());
        saved.is_some_and(|saved| {
            let since = record.group.generation.checked_sub(saved.generation);
            since == Some(0) || since == Some(1) && record.group.is_promoting
        })
    }

    /// Marks the saved data as stale. This happens just before the first write, because another attempt to start still
    /// needs it.
    pub(super) fn invalidate_saved_data(&self) {
        let _ = fs::remove_file(self.folder.join(STATE));
        let _ = fs::remove_file(self.folder.join(SEALED_DUMP));
    }

    /// Provides what the server loads: its saved data if that is current, or else the seed of a new cache.
    pub(super) async fn prepare_dump(&mut self, programs: &Programs, record: &CacheRecord) -> Result<Dump, CacheError> {
        let is_new = record.group.generation == 1 && record.group.is_promoting && record.group.primary == self.key.1;
        let seed = match record.group.primary == self.key.1 && region_backup::is_pending(&self.host, &record.id)? {
            true => Some(Seed::RegionBackup),
            false => record.seed.as_ref().filter(|_| is_new).map(Seed::Snapshot),
        };
        if record.is_encrypted_at_rest() {
            return self.prepare_dump_in_memory(record, seed).await;
        }
        let dump = self.folder.join(DUMP);
        if !self.has_current_saved_data(record) {
            sealed_dump::remove(&dump).map_err(write_failed)?;
        }
        let seed = seed.filter(|_| !dump.exists());
        if let Some(copy) = seed {
            let part = dump.with_extension("part");
            let fetched = self.fetch_seed(record, copy, File::create(&part)).await;
            // A partial copy would keep a full disk full.
            fetched.inspect_err(|_| drop(fs::remove_file(&part)))?;
            programs.chown(&part).and_then(|()| fs::rename(&part, &dump)).map_err(write_failed)?;
        }
        Ok(Dump { memory: None, is_temporary: seed.is_some() })
    }

    async fn fetch_seed(&self, record: &CacheRecord, seed: Seed<'_>, file: io::Result<File>) -> Result<(), CacheError> {
        match seed {
            Seed::Snapshot(copy) => copies::fetch(&self.host, record, copy, file).await,
            Seed::RegionBackup => region_backup::fetch(&self.host, &record.id, file.map_err(write_failed)?).await,
        }
    }

    async fn prepare_dump_in_memory(
        &mut self,
        record: &CacheRecord,
        seed: Option<Seed<'_>>,
    ) -> Result<Dump, CacheError> {
        if record.data_key.is_some() && self.cipher.is_none() {
            self.cipher = Some(copies::fetch_key(&self.host, &record.id).await?);
        }
        let memory = memory_file()?;
        let mut has_data = false;
        if let Some(cipher) = self.cipher.as_ref().filter(|_| self.has_current_saved_data(record)) {
            match cipher.load(&self.folder.join(SEALED_DUMP), &memory).await {
                Ok(()) => has_data = true,
                Err(error) if matches!(error.kind(), ErrorKind::InvalidData | ErrorKind::NotFound) => {
                    tracing::error!(cache = self.key.0, %error, "failed to decrypt saved data, this member will start empty");
                    self.invalidate_saved_data();
                    return Err(CacheError::context("failed to decrypt the saved data", error));
                }
                Err(error) => return Err(CacheError::context("failed to read the saved data", error)),
            }
        } else if let Some(copy) = seed {
            self.fetch_seed(record, copy, memory.try_clone()).await?;
            has_data = true;
        }
        let dump = self.folder.join(DUMP);
        if has_data { link_to_memory(&dump) } else { sealed_dump::remove(&dump) }.map_err(write_failed)?;
        Ok(Dump { memory: Some(memory), is_temporary: has_data })
    }

    /// Stops the server. With `saves`, its data is then on disk, as that of this generation.
    pub(super) async fn shut_down(&mut self, saves: bool, generation: u64) {
        let (Some(session), Some(server)) = (self.session.take(), self.server.take()) else { return };
        if !saves {
            stop_server(&session, server, false).await;
            return;
        }
        if let Err(error) = self.save(&session, server).await {
            return tracing::warn!(cache = self.key.0, %error, "failed to save a cache, this member will start empty");
        }
        let saved = serde_json::to_vec(&SavedState { generation }).unwrap_or_default();
        if let Err(e) = breakwater_identity::write_secret(&self.folder.join(STATE), &saved) {
            tracing::warn!(cache = self.key.0, error = %e, "failed to record saved data, this member will start empty");
        }
    }

    async fn save(&mut self, session: &Session, server: Server) -> io::Result<()> {
        let not_saved = || io::Error::other("the server didn't write its data");
        let (Some(cipher), Some(memory)) = (&self.cipher, self.memory_dump.take()) else {
            return stop_server(session, server, true).await.then_some(()).ok_or_else(not_saved);
        };
        let temporary = self.folder.join(redis::temporary_dump(server.pid().ok_or_else(not_saved)?));
        link_to_memory(&temporary)?;
        let is_saved = stop_server(session, server, true).await;
        // The server has renamed the link if it succeeded.
        sealed_dump::remove(&temporary).and(sealed_dump::remove(&self.folder.join(DUMP)))?;
        if !is_saved || memory.metadata()?.len() == 0 {
            return Err(not_saved());
        }
        cipher.save(memory, &self.folder.join(SEALED_DUMP)).await
    }
}
