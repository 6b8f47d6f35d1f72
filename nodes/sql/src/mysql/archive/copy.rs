//! Streams a consistent copy of a running server: `mariadb-backup`'s xbstream, or a tar archive of a clone of MySQL.

use super::{LiveServer, QUERY_TIMEOUT, logs};
use crate::ballast;
use crate::error::SqlError;
use crate::mysql::accounts::ADMINISTRATOR;
use crate::mysql::dialect::Dialect;
use crate::mysql::home::{self, CLIENT_CONFIG, DATA, SOCKET};
use crate::mysql::server::recorded_pid;
use crate::mysql::session::{Session, quoted};
use crate::mysql::tools::Tools;
use crate::piping::{PieceSource, Piped};
use breakwater_supervisor::Timeout;
use serde::{Deserialize, Serialize};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

/// The file in a copy that has its [`Description`].
pub const DESCRIPTION: &str = "copy.json";
/// The folder, in the server's, with a folder for each running copy. The sandbox lets the server write there.
const WORK: &str = "tmp/copies";
/// A copy fails if it holds up users' statements for this long while it makes no progress.
const BLOCKING_S_MAX: u32 = 5;
const WATCH_INTERVAL: Duration = Duration::from_secs(1);
/// This is only for a server that is idle, or a program that has no output.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(600);
const CLONE_TIMEOUT: Duration = Duration::from_secs(24 * 3_600);

/// What the copied files don't show.
#[derive(Serialize, Deserialize)]
pub struct Description {
    /// MariaDB's last GTID in each domain, if the copy has no binary log.
    pub gtids: Option<String>,
    pub lower_case_table_names: String,
}

impl Description {
    pub async fn of(session: &mut Session, gtids: Option<String>) -> Result<Description, SqlError> {
        let lower_case_table_names = session.value("SELECT @@lower_case_table_names", QUERY_TIMEOUT).await?;
        Ok(Description { gtids, lower_case_table_names })
    }

    pub fn write(&self, tools: &Tools, folder: &Path) -> io::Result<()> {
        tools.programs.write(folder, DESCRIPTION, &serde_json::to_vec(self)?)
    }
}

/// A piece, or None at the end of a complete copy.
type Output = Result<Option<Vec<u8>>, SqlError>;

/// A running copy, which is cancelled when this is dropped.
pub struct Copy {
    pieces: mpsc::Receiver<Output>,
    task: JoinHandle<()>,
}

impl Drop for Copy {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Copy {
    pub(super) fn start(server: Arc<LiveServer>) -> Copy {
        let (output, pieces) = mpsc::channel(1);
        let task = tokio::spawn(async move {
            let result = Job::run(&server, &output).await;
            let _ = output.send(result.map(|()| None)).await;
        });
        Copy { pieces, task }
    }

    #[cfg(test)]
    pub fn of(all: Vec<Output>) -> Copy {
        let (output, pieces) = mpsc::channel(all.len());
        all.into_iter().for_each(|piece| output.try_send(piece).unwrap());
        Copy { pieces, task: tokio::spawn(async {}) }
    }
}

impl PieceSource for Copy {
    /// Loses no piece if it is cancelled.
    async fn read(&mut self) -> Result<Option<Vec<u8>>, SqlError> {
        self.pieces.recv().await.unwrap_or(Err(SqlError::Cancelled))
    }
}

pub fn remove_work_folders(home: &Path) {
    let _ = home::remove(&home.join(WORK));
}

fn data_bytes(folder: &Path) -> u64 {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let data = entries.filter(|entry| !logs::is_log(&entry.file_name().to_string_lossy()));
    let bytes = |entry: fs::DirEntry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => data_bytes(&entry.path()),
        // The server may remove files at any time.
        metadata => metadata.map_or(0, |metadata| metadata.size()),
    };
    data.map(bytes).sum()
}

/// Whether the disk has room for a second data directory, and this many more bytes.
pub async fn has_room_for_copy(home: &Path, more_bytes: u64) -> Result<bool, SqlError> {
    let data = home.join(DATA);
    let check = move || ballast::has_room(&data, data_bytes(&data).saturating_add(more_bytes));
    Ok(tokio::task::spawn_blocking(check).await??)
}

/// Starts `tar` on a data directory that no server uses. `folder` is relative to `home`.
pub fn archive_folder(tools: &Tools, home: &Path, folder: &str) -> Result<Piped, SqlError> {
    let mut tar = tools.command(home, "/bin/tar");
    tar.args(["-c", "-f", "-", "--exclude=./auto.cnf", "-C", folder, "."]);
    Piped::writer("tar", tar)
}

/// Finds the binary log's name and offset in `mariadb-backup`'s summary.
fn log_position(summary: &str) -> Option<(&str, u64)> {
    let line = summary.lines().find(|line| line.starts_with("binlog_pos"))?;
    let mut values = line.split('\'').skip(1).step_by(2);
    Some((values.next()?, values.next()?.parse().ok()?))
}

struct Job<'a> {
    server: &'a LiveServer,
    output: &'a mpsc::Sender<Output>,
    /// The work folder, relative to the server's. It is removed on drop.
    name: String,
    folder: PathBuf,
}

impl Drop for Job<'_> {
    fn drop(&mut self) {
        let _ = home::remove(&self.folder);
    }
}

impl Job<'_> {
    async fn run(server: &LiveServer, output: &mpsc::Sender<Output>) -> Result<(), SqlError> {
        let name = format!("{WORK}/{:016x}", rand::random::<u64>());
        let job = Job { server, output, folder: server.home.join(&name), name };
        fs::create_dir_all(&job.folder)?;
        server.tools.programs.chown(&server.home.join(WORK))?;
        server.tools.programs.chown(&job.folder)?;
        match server.tools.dialect() {
            Dialect::Mariadb => job.stream_mariadb().await,
            Dialect::Mysql => job.stream_mysql().await,
        }
    }

    async fn forward(&self, mut program: Piped) -> Result<(), SqlError> {
        loop {
            let piece = Timeout::for_response(PROGRESS_TIMEOUT, None).run(program.read()).await;
            let Some(piece) = piece.ok_or(SqlError::Timeout("the next part of the copy"))?? else { return Ok(()) };
            self.output.send(Ok(Some(piece))).await.map_err(|_| SqlError::Cancelled)?;
        }
    }

    async fn stream_mariadb(&self) -> Result<(), SqlError> {
        let LiveServer { tools, home, .. } = self.server;
        // The program opens further connections after it has changed to the data directory.
        let mut command = tools.command(home, "/usr/bin/env");
        command.args(["-C", DATA]).arg(tools.programs.bin().join("mariadb-backup"));
        command.args([format!("--defaults-file=../{CLIENT_CONFIG}"), format!("--socket=../{SOCKET}")]);
        command.args(["--backup", "--stream=xbstream", "--log-copy-interval=100", "--innodb-use-native-aio=0"]);
        command.args(["target-dir", "extra-lsndir"].map(|option| format!("--{option}=../{}", self.name)));
        tokio::select! {
            result = self.forward(Piped::writer("mariadb-backup", command)?) => result?,
            result = self.watch_locks() => result?,
        }
        // The summary's own GTID is `gtid_current_pos`, which ignores transactions that have an earlier server id.
        let summary = fs::read_to_string(self.folder.join("xtrabackup_info"))
            .or_else(|_| fs::read_to_string(self.folder.join("mariadb_backup_info")))?;
        let (log, offset) = log_position(&summary).ok_or(SqlError::UnexpectedResponse("a binary log position"))?;
        let mut session = self.server.session().await?;
        let gtids = session.value(&format!("SELECT BINLOG_GTID_POS({}, {offset})", quoted(log)), QUERY_TIMEOUT).await?;
        Description::of(&mut session, Some(gtids)).await?.write(tools, &self.folder)?;
        let mut command = tools.command(home, "mbstream");
        command.args(["-c", "-C", &self.name, DESCRIPTION]);
        self.forward(Piped::writer("mbstream", command)?).await
    }

    /// Fails when the copy blocks statements while it waits: for its reader, or for commits that wait for a standby.
    async fn watch_locks(&self) -> Result<(), SqlError> {
        let mut session = self.server.session().await?;
        let waiting = "SELECT count(*), count(IF(info LIKE 'BACKUP STAGE%', 1, NULL))
            FROM information_schema.processlist WHERE state = 'Waiting for backup lock'";
        let mut blocking_s = 0;
        while blocking_s < BLOCKING_S_MAX {
            tokio::time::sleep(WATCH_INTERVAL).await;
            let row = session.query(waiting, QUERY_TIMEOUT).await?.concat();
            let [all, copies] = [0, 1].map(|column| row.get(column).and_then(Option::as_deref).unwrap_or("0"));
            let is_stalled = copies != "0" || self.output.capacity() == 0;
            blocking_s = if is_stalled && all != copies { blocking_s + 1 } else { 0 };
        }
        Err(SqlError::NotReady("the copy was cancelled, because it blocked other statements".to_owned()))
    }

    async fn stream_mysql(&self) -> Result<(), SqlError> {
        let LiveServer { tools, home, clone_lock, .. } = self.server;
        // The lock also limits the disk space to that of one clone.
        let _guard = clone_lock.lock().await;
        let mut session = self.server.session().await?;
        // The server continues the clone of a cancelled copy.
        let is_clone = format!("user = '{ADMINISTRATOR}' AND info LIKE 'CLONE LOCAL%'");
        session.kill_sessions(&is_clone, QUERY_TIMEOUT).await?;
        if !has_room_for_copy(home, 0).await? {
            return Err(SqlError::context("failed to clone the database", SqlError::DiskFull));
        }
        let clone = format!("{}/{DATA}", self.name);
        let sql = format!("CLONE LOCAL DATA DIRECTORY = {}", quoted(&format!("{}/{clone}", tools.visible(home))));
        let cloned =
            Timeout::for_progress(PROGRESS_TIMEOUT, recorded_pid(home)).run(session.query(&sql, CLONE_TIMEOUT));
        cloned.await.ok_or(SqlError::Timeout("the clone"))??;
        Description::of(&mut session, None).await?.write(tools, &home.join(&clone))?;
        self.forward(archive_folder(tools, home, &clone)?).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_position_is_read_from_the_summary() {
        let summary = "name = \nbinlog_pos = filename 'binlog.000012', position '785', GTID of the last change ''\n";
        assert_eq!(log_position(summary), Some(("binlog.000012", 785)));
        assert_eq!(log_position("binlog_pos = \n"), None);
    }
}
