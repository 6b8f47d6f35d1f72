//! Carries logical replication slots over a failover. PostgreSQL stores them outside of its WAL.
//!
//! A standby's node mirrors the primary's slots, with the files that their decoding needs, in a folder beside its server's.
//! Before a promotion it updates them from the previous primary's disk, if that is reachable, and restarts the server with
//! them. As after a crash, a slot resumes at the position that was last saved. Its consumer may resume at a later one, which
//! `pgcommit/decoding.rs` keeps within the standby's WAL.

use super::Postgres;
use super::wal::{SEGMENT_BYTES, Segment, names};
use crate::database::Database;
use crate::error::SqlError;
use crate::files::remove_tree;
use crate::node::Host;
use crate::pieces::read_piece;
use breakwater_sql_contract::{CopyPiece, DatabaseRecord, NodeRequest, NodeResponse, Slots};
use breakwater_supervisor::Programs;
use breakwater_types::NodeName;
use std::io::{self, SeekFrom};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, mem};
use tokio::io::{AsyncSeekExt, AsyncWriteExt};
use tokio::task::JoinSet;
use tokio::time::Instant;

/// The mirror's folder in the database's storage. Paths within it are those of a server's folder.
const MIRROR: &str = "slots";
const STATES: &str = "pg_replslot";
const WAL: &str = "pg_wal";
const FOLDERS: [&str; 3] = [WAL, "pg_logical/snapshots", "pg_logical/mappings"];
const MIRROR_INTERVAL: Duration = Duration::from_millis(500);
/// A failover waits this long for a previous primary that doesn't respond.
const LIST_TIMEOUT: Duration = Duration::from_secs(1);
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// A standby retains twice as many segments, so only older ones need a copy.
const RECENT_SEGMENTS: u64 = 8;

/// The fields of a state file that are at the same offsets in all versions.
struct SlotState {
    restart: u64,
    confirmed: u64,
}

impl SlotState {
    /// None unless the slot is logical and persistent.
    fn parse(file: &[u8]) -> Option<SlotState> {
        let word = |at: usize| file.get(at..)?.first_chunk().copied().map(u32::from_ne_bytes);
        let position = |at: usize| file.get(at..)?.first_chunk().copied().map(u64::from_ne_bytes);
        let (database, persistency) = (word(80)?, word(84)?);
        (database != 0 && persistency == 0).then_some(SlotState { restart: position(96)?, confirmed: position(112)? })
    }
}

fn is_file_name(name: &str) -> bool {
    !name.is_empty() && !name.starts_with('.') && !name.contains('/')
}

fn is_slot_file(path: &str) -> bool {
    path.rsplit_once('/').is_some_and(|(folder, name)| FOLDERS.contains(&folder) && is_file_name(name))
}

fn segment_of(path: &str) -> Option<Segment> {
    Segment::parse(path.strip_prefix(WAL)?.strip_prefix('/')?)
}

/// Lists the slots in a server's folder, or in a mirror.
pub fn list(root: &Path) -> Result<Slots, SqlError> {
    let mut slots = Slots::default();
    let mut oldest = u64::MAX;
    for name in names(&root.join(STATES))?.into_iter().filter(|name| !name.ends_with(".tmp")) {
        let file = match fs::read(root.join(STATES).join(&name).join("state")) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            result => result?,
        };
        let Some(state) = SlotState::parse(&file) else { continue };
        // A slot that has fallen too far behind has no position.
        if state.restart != 0 {
            oldest = oldest.min(state.restart);
        }
        slots.states.push((name, file.into()));
    }
    for folder in FOLDERS.into_iter().filter(|_| oldest != u64::MAX) {
        for path in names(&root.join(folder))?.into_iter().map(|name| format!("{folder}/{name}")) {
            let is_needed = segment_of(&path).map_or(folder != WAL && !path.ends_with(".tmp"), |at| at.end() > oldest);
            if is_needed && let Ok(metadata) = fs::metadata(root.join(&path)) {
                slots.files.push((path, metadata.len()));
            }
        }
    }
    Ok(slots)
}

pub async fn read(root: &Path, path: &str, offset: u64) -> Result<CopyPiece, SqlError> {
    if !is_slot_file(path) {
        return Err(SqlError::InvalidRequest("slots need no such file".to_owned()));
    }
    let mut file = tokio::fs::File::open(root.join(path)).await?;
    file.seek(SeekFrom::Start(offset)).await?;
    let piece = read_piece(&mut file).await?;
    Ok(if piece.is_empty() { CopyPiece::End } else { CopyPiece::Data(piece.into()) })
}

/// One update of a mirror.
struct Update {
    host: Arc<Host>,
    id: String,
    source: NodeName,
    mirror: PathBuf,
    files: PathBuf,
    /// The end of the standby's WAL.
    received: u64,
}

impl Update {
    async fn run(&self) -> Result<(), SqlError> {
        let request = NodeRequest::Slots { id: self.id.clone() };
        let NodeResponse::Slots(slots) = self.host.region.call(&self.source, &request, LIST_TIMEOUT).await? else {
            return Err(SqlError::UnexpectedResponse("slots"));
        };
        if slots.states.is_empty() {
            return remove(&self.mirror);
        }
        for folder in FOLDERS.into_iter().chain([STATES]) {
            fs::create_dir_all(self.mirror.join(folder))?;
        }
        for name in names(&self.mirror.join(STATES))? {
            if slots.states.iter().all(|(listed, _)| *listed != name) {
                remove(&self.mirror.join(STATES).join(name))?;
            }
        }
        for (path, _) in slots.files.iter().filter(|(path, bytes)| self.lacks(path, *bytes)) {
            self.fetch(path).await?;
        }
        let mut is_current = true;
        for (name, file) in slots.states.iter().filter(|(name, _)| is_file_name(name)) {
            // A slot that is ahead of the standby would skip the changes that follow a promotion.
            if SlotState::parse(file).is_none_or(|state| state.confirmed > self.received) {
                is_current = false;
                continue;
            }
            let folder = self.mirror.join(STATES).join(name);
            if fs::read(folder.join("state")).ok().is_none_or(|stored| stored != *file) {
                fs::create_dir_all(&folder)?;
                breakwater_identity::write_secret(&folder.join("state"), file).map_err(io::Error::other)?;
            }
        }
        for folder in FOLDERS.into_iter().filter(|_| is_current) {
            for path in names(&self.mirror.join(folder))?.into_iter().map(|name| format!("{folder}/{name}")) {
                if slots.files.iter().all(|(listed, _)| *listed != path) {
                    fs::remove_file(self.mirror.join(path))?;
                }
            }
        }
        Ok(())
    }

    fn lacks(&self, path: &str, bytes: u64) -> bool {
        let current = self.received / SEGMENT_BYTES;
        let is_streamed = segment_of(path).is_some_and(|segment| {
            segment.number >= current || segment.number + RECENT_SEGMENTS >= current && self.files.join(path).exists()
        });
        is_slot_file(path) && !is_streamed && !fs::metadata(self.mirror.join(path)).is_ok_and(|own| own.len() >= bytes)
    }

    async fn fetch(&self, path: &str) -> Result<(), SqlError> {
        let partial = self.mirror.join("partial");
        let (mut file, mut offset) = (tokio::fs::File::create(&partial).await?, 0);
        loop {
            let request = NodeRequest::ReadSlotFile { id: self.id.clone(), path: path.to_owned(), offset };
            match self.host.region.call(&self.source, &request, READ_TIMEOUT).await? {
                NodeResponse::Piece(CopyPiece::Data(piece)) => {
                    file.write_all(&piece).await?;
                    offset += piece.len() as u64;
                }
                NodeResponse::Piece(CopyPiece::End) => break,
                _ => return Err(SqlError::UnexpectedResponse("a piece")),
            }
        }
        file.flush().await?;
        file.sync_all().await?;
        Ok(fs::rename(partial, self.mirror.join(path))?)
    }
}

fn remove(folder: &Path) -> Result<(), SqlError> {
    if folder.exists() {
        remove_tree(folder)?;
    }
    Ok(())
}

/// The updates of a standby's mirror. Dropping it cancels the one that runs.
#[derive(Default)]
pub struct Mirroring {
    running: JoinSet<Result<(), SqlError>>,
    started_at: Option<Instant>,
}

fn has_logical_wal(record: &DatabaseRecord) -> bool {
    record.settings.iter().any(|(name, value)| name == "rds.logical_replication" && value == "1")
}

impl Database<Postgres> {
    fn update(&self, source: &NodeName, received: u64) -> Update {
        let (host, id, files) = (self.host.clone(), self.id.clone(), self.files.clone());
        Update { host, id, source: source.clone(), mirror: self.storage.root.join(MIRROR), files, received }
    }

    /// Starts an update of a standby's mirror, if one is due.
    pub(super) fn mirror_slots(&mut self, record: &DatabaseRecord) {
        if let Some(Ok(Err(error))) = self.engine.slots.running.try_join_next() {
            tracing::debug!(database = self.id, %error, "failed to mirror replication slots, will retry");
        }
        let Mirroring { running, started_at } = &self.engine.slots;
        if has_logical_wal(record) && running.is_empty() && started_at.is_none_or(|at| at.elapsed() > MIRROR_INTERVAL) {
            let update = self.update(&record.group.primary, self.engine.received.1);
            self.engine.slots.running.spawn(async move { update.run().await });
            self.engine.slots.started_at = Some(Instant::now());
        }
    }

    pub(super) async fn discard_mirrored_slots(&mut self) -> Result<(), SqlError> {
        mem::take(&mut self.engine.slots).running.shutdown().await;
        remove(&self.storage.root.join(MIRROR))
    }

    /// Gives a standby that has replayed its WAL up to `replayed` its primary's slots. If there are any, it stops the server,
    /// which reads them only at its start.
    pub(super) async fn install_slots(
        &mut self,
        programs: &Programs,
        record: &DatabaseRecord,
        replayed: u64,
    ) -> Result<(), SqlError> {
        if !has_logical_wal(record) {
            return self.discard_mirrored_slots().await;
        }
        self.engine.slots.running.shutdown().await;
        // An earlier attempt of this promotion may have installed them.
        if list(&self.files)?.states.is_empty()
            && let Some(previous) = record.nodes.iter().find(|node| **node != self.host.region.me)
            && let Err(error) = self.update(previous, replayed).run().await
        {
            tracing::info!(database = self.id, %error, "failed to read the previous primary's slots, using their mirror");
        }
        let mirror = self.storage.root.join(MIRROR);
        let slots = if mirror.exists() { list(&mirror)? } else { Slots::default() };
        if !slots.states.is_empty() {
            self.stop().await;
            for (path, _) in slots.files.iter().filter(|(path, _)| !self.files.join(path).exists()) {
                programs.chown(&mirror.join(path))?;
                fs::rename(mirror.join(path), self.files.join(path))?;
            }
            for (name, file) in &slots.states {
                // The server deletes a folder with this suffix.
                let (partial, folder) =
                    (self.files.join(STATES).join(format!("{name}.tmp")), self.files.join(STATES).join(name));
                fs::create_dir_all(&partial)?;
                programs.chown(&partial)?;
                programs.write(&partial, "state", file)?;
                remove(&folder)?;
                fs::rename(partial, folder)?;
            }
            self.sync_disk().await?;
            tracing::info!(database = self.id, slots = slots.states.len(), "took over the primary's replication slots");
        }
        self.discard_mirrored_slots().await
    }
}
