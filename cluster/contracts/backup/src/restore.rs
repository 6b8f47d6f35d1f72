//! A host's part in a restore: a folder with a file for each item that its node has yet to import.
//!
//! The launcher removes the folder once all hosts have all their items. Until then, nothing that acts on its own runs.

use crate::{Client, Item, Request};
use serde::{Deserialize, Serialize};
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// In a host's run folder.
pub const RESTORE_SOCKET: &str = "restore.sock";
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The launcher's own requests to the backup's target time out sooner.
const READ_TIMEOUT: Duration = Duration::from_secs(3_600);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Pending {
    pub item: Item,
    pub detail: String,
}

#[derive(Clone)]
pub struct Restore {
    folder: PathBuf,
    socket: PathBuf,
}

fn unless_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    result.map(Some).or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(None) } else { Err(error) })
}

fn read(path: &Path) -> io::Result<Option<Pending>> {
    Ok(unless_missing(fs::read(path))?.map(|text| serde_json::from_slice(&text)).transpose()?)
}

impl Restore {
    pub fn new(data_dir: &Path, run_dir: &Path) -> Restore {
        Restore { folder: data_dir.join("restore"), socket: run_dir.join(RESTORE_SOCKET) }
    }

    fn path(&self, item: &Item) -> PathBuf {
        self.folder.join(item.to_string())
    }

    pub fn begin(&self, items: &[Pending]) -> io::Result<()> {
        fs::create_dir_all(&self.folder)?;
        items.iter().try_for_each(|pending| fs::write(self.path(&pending.item), serde_json::to_vec(pending)?))
    }

    pub fn finish(&self) -> io::Result<()> {
        unless_missing(fs::remove_dir(&self.folder)).map(drop)
    }

    pub fn is_running(&self) -> bool {
        self.folder.exists()
    }

    pub async fn finished(&self) {
        while self.is_running() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    pub fn all(&self) -> io::Result<Vec<Pending>> {
        let entries = unless_missing(fs::read_dir(&self.folder))?.into_iter().flatten();
        entries.filter_map(|entry| entry.and_then(|entry| read(&entry.path())).transpose()).collect()
    }

    pub fn get(&self, item: &Item) -> io::Result<Option<Pending>> {
        read(&self.path(item))
    }

    /// Returns a blocking reader of the item's data.
    pub fn open(&self, item: &Item) -> io::Result<Client> {
        let client = Client::connect(&self.socket);
        let mut client = client.map_err(|_| io::Error::other("the restore was interrupted, and must be repeated"))?;
        client.send(&Request::Read(item.clone()), READ_TIMEOUT)?;
        Ok(client)
    }

    /// The item's data must be durable.
    pub fn complete(&self, item: &Item) -> io::Result<()> {
        let folder = fs::File::open(&self.folder)?;
        fs::remove_file(self.path(item))?;
        folder.sync_all()
    }
}
