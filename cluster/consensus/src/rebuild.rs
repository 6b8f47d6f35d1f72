//! Rebuilds a node whose log or store is damaged: it rejoins as a new member and copies its data from its peers.
//!
//! The node discards its data only while its groups work without it, since a quorum of other members then has every
//! acknowledged write. Two damaged nodes therefore never both discard theirs. The damaged files are quarantined, and
//! deleted once the node has all of its groups again.

use crate::member::{MARK, Member, OpenError, Place, write_synced};
use breakwater_build::boxed;
use breakwater_storage::StorageError;
use futures::future::BoxFuture;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The folder, inside the data folder, to which damaged files are moved.
const QUARANTINE_DIR: &str = "damaged";
/// A marker that exists during the move, so that a restart can finish it.
const MOVING_MARKER: &str = "damaged.moving";
/// A marker for damage detected after the store was opened. The next open treats the store as damaged.
const DAMAGE_MARKER: &str = "damaged.found";
const POLL_INTERVAL: Duration = Duration::from_secs(1);

fn file_error(path: &Path) -> impl FnOnce(io::Error) -> OpenError {
    let path = path.to_owned();
    move |e| OpenError::File(path, e)
}

fn ignore_not_found(done: io::Result<()>) -> io::Result<()> {
    match done {
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(()),
        done => done,
    }
}

/// Moves the damaged files away. The member's mark goes last: without it the folder counts as a new disk.
fn move_to_quarantine(data_dir: &Path) -> Result<(), OpenError> {
    let quarantine = data_dir.join(QUARANTINE_DIR);
    // Files from an earlier, unfinished rebuild are older than the ones that are damaged now.
    ignore_not_found(fs::remove_dir_all(&quarantine)).map_err(file_error(&quarantine))?;
    write_synced(&data_dir.join(MOVING_MARKER), "")?;
    finish(data_dir)
}

/// Finishes the move of damaged files, if one was started.
pub(crate) fn finish(data_dir: &Path) -> Result<(), OpenError> {
    let (moving, quarantine) = (data_dir.join(MOVING_MARKER), data_dir.join(QUARANTINE_DIR));
    if !moving.exists() {
        return Ok(());
    }
    fs::create_dir_all(&quarantine).map_err(file_error(&quarantine))?;
    for part in ["log", "state", MARK] {
        let from = data_dir.join(part);
        ignore_not_found(fs::rename(&from, quarantine.join(part))).map_err(file_error(&from))?;
    }
    ignore_not_found(fs::remove_file(data_dir.join(DAMAGE_MARKER))).map_err(file_error(data_dir))?;
    let sync = |dir: &Path| fs::File::open(dir)?.sync_all();
    sync(&quarantine).and_then(|()| sync(data_dir)).map_err(file_error(data_dir))?;
    fs::remove_file(&moving).map_err(file_error(&moving))
}

/// Fails if an earlier process marked the store as damaged.
pub(crate) fn check(data_dir: &Path) -> Result<(), OpenError> {
    match fs::read_to_string(data_dir.join(DAMAGE_MARKER)) {
        Ok(what) => Err(StorageError::Corrupt { place: data_dir.display().to_string(), what }.into()),
        Err(_) => Ok(()),
    }
}

/// Marks the store as damaged, so that the next start rebuilds it.
pub fn note_damage(data_dir: &Path, what: &str) -> Result<(), OpenError> {
    write_synced(&data_dir.join(DAMAGE_MARKER), what)
}

/// Whether the node's store was damaged and the node has not yet recovered all of its groups.
pub fn is_rebuilding(data_dir: &Path) -> bool {
    data_dir.join(QUARANTINE_DIR).exists()
}

async fn blocking<T: Send + 'static>(
    act: impl FnOnce() -> Result<T, OpenError> + Send + 'static,
) -> Result<T, OpenError> {
    tokio::task::spawn_blocking(act).await.map_err(|e| OpenError::File(PathBuf::new(), io::Error::other(e)))?
}

/// Checks that this node's groups are available without it. The error gives the reason if they are not.
pub type QuorumCheck = dyn Fn() -> BoxFuture<'static, Result<(), String>> + Send + Sync;

impl Member {
    /// Opens the node's log and store. If they are damaged, waits until `check_quorum` succeeds and then starts empty.
    /// `report` receives the reason for waiting.
    #[boxed]
    pub async fn open_or_rebuild(
        place: Place,
        check_quorum: &QuorumCheck,
        report: &(dyn Fn(String) + Send + Sync),
    ) -> Result<Member, OpenError> {
        let open = {
            let place = place.clone();
            move || Member::open(&place)
        };
        let damage = match blocking(open.clone()).await {
            Err(e) if e.is_damage() => e,
            other => return other,
        };
        tracing::error!(error = %damage, "store is damaged, will rebuild it from other nodes");
        let mut reported = String::new();
        // Leases that depend on this node's last responses expire during this wait.
        tokio::time::sleep(POLL_INTERVAL).await;
        while let Err(reason) = check_quorum().await {
            if reported != reason {
                tracing::warn!(reason, "cannot rebuild damaged store yet, will retry");
                report(format!("its store is damaged, and can't be rebuilt yet: {reason}"));
                reported = reason;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        let data_dir = place.data_dir.clone();
        blocking(move || move_to_quarantine(&data_dir)).await?;
        tracing::warn!(folder = %place.data_dir.join(QUARANTINE_DIR).display(), "moved damaged store to quarantine");
        blocking(open).await
    }
}

/// Deletes the quarantined files once this node has all of its groups again.
pub async fn discard_damaged(data_dir: PathBuf, has_all: impl Fn() -> bool + Send) {
    let quarantine = data_dir.join(QUARANTINE_DIR);
    while quarantine.exists() {
        if has_all() {
            let folder = quarantine.clone();
            match blocking(move || ignore_not_found(fs::remove_dir_all(&folder)).map_err(file_error(&folder))).await {
                Ok(()) => return tracing::info!("rebuild finished, deleted damaged store"),
                Err(e) => tracing::warn!(error = %e, "failed to delete damaged store, will retry"),
            }
        }
        tokio::time::sleep(5 * POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::member::FirstId;
    use breakwater_storage::{DevKeyFile, EngineKind, PowerLoss};
    use parking_lot::Mutex;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    struct Scratch(PathBuf);

    impl Drop for Scratch {
        fn drop(&mut self) {
            let _ = fs::remove_dir_all(&self.0);
        }
    }

    fn place(name: &str) -> (Scratch, Place) {
        let root = std::env::temp_dir().join(format!("breakwater-{name}-{}", std::process::id()));
        let _ = fs::remove_dir_all(&root);
        let identity_dir = root.join("identity");
        fs::create_dir_all(&identity_dir).unwrap();
        let keys = Arc::new(DevKeyFile::open_or_create(identity_dir.join("dev.key")).unwrap());
        let place = Place {
            name: "n".parse().unwrap(),
            data_dir: root.join("data"),
            identity_dir,
            keys,
            first: FirstId::Random,
            engine: EngineKind::Fjall,
            power_loss: PowerLoss::default(),
        };
        (Scratch(root), place)
    }

    /// Corrupts the oldest segment. A torn end of the newest one would count as an ordinary crash.
    fn damage(place: &Place) {
        let log = place.data_dir.join("log");
        let segments = fs::read_dir(&log).unwrap().map(|entry| entry.unwrap().path());
        let mut segments: Vec<_> = segments.filter(|path| path.metadata().unwrap().len() > 1 << 20).collect();
        segments.sort();
        fs::write(&segments[0], b"damaged").unwrap();
    }

    #[tokio::test]
    async fn a_damaged_store_is_discarded_only_when_a_quorum_remains() {
        let (_scratch, place) = place("rebuild");
        let checks = Arc::new(AtomicUsize::new(0));
        let reported = Mutex::new(Vec::new());
        let open = async || {
            let checks = checks.clone();
            let work = move || -> BoxFuture<'static, Result<(), String>> {
                let no = checks.fetch_add(1, Ordering::Relaxed) == 0;
                Box::pin(async move { if no { Err("b is down".to_owned()) } else { Ok(()) } })
            };
            let member =
                Member::open_or_rebuild(place.clone(), &work, &|line| reported.lock().push(line)).await.unwrap();
            (member.incarnation, member.raft_id)
        };
        let first = open().await;
        assert_eq!(open().await, first);
        assert_eq!(checks.load(Ordering::Relaxed), 0);
        damage(&place);
        let second = open().await;
        assert_eq!((first.0, second.0), (1, 2));
        assert_ne!(first.1, second.1);
        assert_eq!(*reported.lock(), ["its store is damaged, and can't be rebuilt yet: b is down"]);
        let quarantine = place.data_dir.join(QUARANTINE_DIR);
        assert!(quarantine.join("log").exists() && quarantine.join("state").exists());
        discard_damaged(place.data_dir.clone(), || true).await;
        assert!(!quarantine.exists());
        assert_eq!(open().await, second);
        note_damage(&place.data_dir, "an unreadable block").unwrap();
        let third = open().await;
        assert_eq!((third.0, open().await), (3, third));
    }

    /// With a mark but no log, the node would rejoin as a member that has lost its votes and entries.
    #[test]
    fn a_move_interrupted_by_a_crash_is_finished() {
        let (_scratch, place) = place("rebuild-crash");
        let first = Member::open(&place).unwrap().raft_id;
        let data = &place.data_dir;
        fs::write(data.join(MOVING_MARKER), "").unwrap();
        fs::create_dir_all(data.join(QUARANTINE_DIR)).unwrap();
        fs::rename(data.join("log"), data.join(QUARANTINE_DIR).join("log")).unwrap();
        let second = Member::open(&place).unwrap();
        assert_eq!(second.incarnation, 2);
        assert_ne!(second.raft_id, first);
        assert!(!data.join(MOVING_MARKER).exists() && data.join(QUARANTINE_DIR).join("state").exists());
    }
}
