//! Opening a node's log and store, and telling a disk that was wiped from one that never was.

use crate::groups::raft_id_of;
use crate::rebuild;
use breakwater_storage::{
    Engine, EngineKind, KeyProvider, LogOptions, LogStore, PowerLoss, StorageError, Store, StoreOptions,
};
use breakwater_types::{NodeName, RaftNodeId};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

const COUNT: &str = "incarnation";
pub(crate) const MARK: &str = "member";

#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error("{0}: {1}")]
    File(PathBuf, io::Error),
    #[error(transparent)]
    Storage(#[from] breakwater_storage::StorageError),
}

impl OpenError {
    /// What lies there isn't what was written: the node's peers have it.
    pub(crate) fn is_damage(&self) -> bool {
        matches!(self, OpenError::Storage(e) if e.is_corrupt())
    }
}

/// Where a node's durable parts are, and how they are opened.
#[derive(Clone)]
pub struct Place {
    pub name: NodeName,
    pub data_dir: PathBuf,
    pub identity_dir: PathBuf,
    /// Wraps the keys of the stores.
    pub keys: Arc<dyn KeyProvider>,
    pub first: FirstId,
    pub engine: EngineKind,
    pub power_loss: PowerLoss,
}

/// A node's durable parts.
#[derive(Clone)]
pub struct Member {
    pub raft_id: RaftNodeId,
    /// 1 for a node's first disk.
    pub incarnation: u32,
    pub log: Arc<LogStore>,
    pub store: Arc<dyn Engine>,
    data_dir: PathBuf,
    /// See [`Member::abandon_store`].
    abandoned: Arc<OnceLock<StorageError>>,
}

pub(crate) fn write_synced(path: &Path, text: &str) -> Result<(), OpenError> {
    let write = || {
        let part = path.with_extension("part");
        fs::write(&part, text)?;
        fs::File::open(&part)?.sync_all()?;
        fs::rename(&part, path)?;
        match path.parent() {
            Some(dir) => fs::File::open(dir)?.sync_all(),
            None => Ok(()),
        }
    };
    write().map_err(|e| OpenError::File(path.to_owned(), e))
}

/// A damaged file has no words.
fn read_words(path: &Path) -> Result<Option<Vec<u64>>, OpenError> {
    match fs::read(path) {
        Ok(bytes) => {
            let words = String::from_utf8_lossy(&bytes).split_whitespace().map(str::parse).collect::<Result<_, _>>();
            Ok(Some(words.unwrap_or_default()))
        }
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(e) => Err(OpenError::File(path.to_owned(), e)),
    }
}

/// Which disk of this node this is, and its id. The count stands outside the data folder, so that it outlives it: a
/// folder without a mark is a new disk, and the node a new member, which never says what the old one has forgotten.
/// The mark is `incarnation id`; an `incarnation` alone has the id that follows from it.
fn identify(
    name: &NodeName,
    data_dir: &Path,
    identity_dir: &Path,
    first: FirstId,
) -> Result<(u32, RaftNodeId), OpenError> {
    fs::create_dir_all(data_dir).map_err(|e| OpenError::File(data_dir.to_owned(), e))?;
    let count = identity_dir.join(COUNT);
    let mark = data_dir.join(MARK);
    let counted = read_words(&count)?;
    let words = counted.as_deref().unwrap_or_default();
    let known = words.first().and_then(|n| u32::try_from(*n).ok());
    let is_counted = |id| words.get(1).is_none_or(|counted| counted == id);
    let marked = read_words(&mark)?;
    match (known, marked.as_deref()) {
        (Some(known), Some([marked])) if u64::from(known) == *marked => return Ok((known, raft_id_of(name, known))),
        (Some(known), Some([marked, id])) if u64::from(known) == *marked && is_counted(id) => return Ok((known, *id)),
        _ if data_dir.join("log").exists() => {
            let what = "it doesn't match the host's count of disks".to_owned();
            return Err(StorageError::Corrupt { place: mark.display().to_string(), what }.into());
        }
        _ => {}
    }
    let next = known.unwrap_or(0).saturating_add(1);
    // A host that was replaced has lost the count too: only an id at random is surely another one.
    let id = match first {
        FirstId::Founding if counted.is_none() => raft_id_of(name, 1),
        FirstId::Founding | FirstId::Random => rand::random(),
    };
    // The count first: a crash in between costs a number, never uses one twice.
    write_synced(&count, &format!("{next} {id}\n"))?;
    write_synced(&mark, &format!("{next} {id}\n"))?;
    Ok((next, id))
}

/// The id of a node's first disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FirstId {
    /// The one that [`raft_id_of`] gives: the founders of a group know it of each other beforehand.
    Founding,
    Random,
}

impl Member {
    /// Gives an empty disk the id of the one whose replicas will be restored onto it.
    pub fn assign_id(data_dir: &Path, identity_dir: &Path, id: RaftNodeId) -> Result<(), OpenError> {
        write_synced(&identity_dir.join(COUNT), "1\n")?;
        write_synced(&data_dir.join(MARK), &format!("1 {id}\n"))
    }

    /// The error that stopped the log or the store, such as a full disk. Only opening them again tells what is on the disk,
    /// so the node has to restart.
    pub fn failure(&self) -> Option<StorageError> {
        self.abandoned.get().cloned().or_else(|| self.log.failure()).or_else(|| self.store.failure())
    }

    /// Has the node restart, and rejoin its groups as a new member.
    pub fn abandon_store(&self, what: String) {
        if let Err(error) = rebuild::note_damage(&self.data_dir, &what) {
            tracing::error!(%error, "failed to mark the store as damaged, it will be found again");
        }
        self.abandoned.get_or_init(|| StorageError::Corrupt { place: self.data_dir.display().to_string(), what });
    }

    pub(crate) fn open(place: &Place) -> Result<Member, OpenError> {
        let Place { name, data_dir, identity_dir, keys, first, engine, power_loss } = place;
        rebuild::finish(data_dir)?;
        rebuild::check(data_dir)?;
        let (incarnation, raft_id) = identify(name, data_dir, identity_dir, *first)?;
        let mut log_options = LogOptions::new(keys.clone());
        let mut store_options = StoreOptions::new(*engine, keys.clone());
        log_options.disk = power_loss.disk();
        store_options.power_loss = *power_loss;
        let log = LogStore::open(&data_dir.join("log"), log_options)?;
        let store = Store::open(&data_dir.join("state"), store_options)?;
        Ok(Member { raft_id, incarnation, log, store, data_dir: data_dir.clone(), abandoned: Arc::default() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wiped_disk_is_another_member() {
        let root = std::env::temp_dir().join(format!("breakwater-member-{}", std::process::id()));
        let (data, identity) = (root.join("data"), root.join("identity"));
        let name: NodeName = "n".parse().unwrap();
        fs::create_dir_all(&identity).unwrap();
        let open = |first| identify(&name, &data, &identity, first).unwrap();
        assert_eq!(open(FirstId::Founding), (1, raft_id_of(&name, 1)));
        assert_eq!(open(FirstId::Founding), (1, raft_id_of(&name, 1)));
        fs::remove_dir_all(&data).unwrap();
        let second = open(FirstId::Founding);
        assert_eq!(second.0, 2);
        assert_ne!(second.1, raft_id_of(&name, 1));
        assert_eq!(open(FirstId::Founding), second);
        // A mark of before there were ids in it.
        fs::write(data.join(MARK), "2\n").unwrap();
        assert_eq!(open(FirstId::Founding), (2, raft_id_of(&name, 2)));
        // A whole host that was replaced.
        fs::remove_dir_all(&root).unwrap();
        fs::create_dir_all(&identity).unwrap();
        let replaced = open(FirstId::Random);
        assert_eq!(replaced.0, 1);
        assert_ne!(replaced.1, raft_id_of(&name, 1));
        for damaged in ["", "x", "1 2 3", "99999999999 1"] {
            fs::write(identity.join(COUNT), damaged).unwrap();
            assert_ne!(identify(&name, &data, &identity, FirstId::Random).ok(), Some(replaced), "{damaged:?}");
        }
        fs::remove_dir_all(&root).unwrap();
    }

    #[test]
    fn a_flipped_bit_never_gives_a_log_to_another_member() {
        let root = std::env::temp_dir().join(format!("breakwater-mark-{}", std::process::id()));
        let (data, identity) = (root.join("data"), root.join("identity"));
        fs::create_dir_all(&identity).unwrap();
        let open = || identify(&"n".parse().unwrap(), &data, &identity, FirstId::Founding);
        let member = open().unwrap();
        fs::create_dir(data.join("log")).unwrap();
        for path in [data.join(MARK), identity.join(COUNT)] {
            let intact = fs::read(&path).unwrap();
            for bit in 0..8 * intact.len() {
                let mut damaged = intact.clone();
                damaged[bit / 8] ^= 1 << (bit % 8);
                fs::write(&path, damaged).unwrap();
                assert!(open().map_or_else(|error| error.is_damage(), |opened| opened == member), "{bit}");
            }
            fs::write(&path, intact).unwrap();
        }
        fs::remove_dir_all(&root).unwrap();
    }
}
