//! The file system of an encrypted database ([`breakwater_encrypted_fs`]).
//!
//! It is mounted in a mount namespace of its own, which the database's programs enter, and which this node reaches
//! through `/proc/PID/root`. So the plaintext never appears in the host's file tree, and the kernel removes the mount
//! with the last of those processes, however they exit. The key reaches the file system through a pipe.

pub mod process;

use crate::error::SqlError;
use crate::processes::send;
use aws_lc_rs::digest::{SHA256, digest};
use breakwater_encrypted_fs::READY_MESSAGE;
use breakwater_requirements::programs;
use breakwater_sql_contract::StorageKey;
use breakwater_supervisor::Timeout;
use breakwater_types::formats::INTEGRITY;
use rustix::process::{Signal, geteuid};
use std::fs::{self, DirBuilder, File};
use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};
use tokio::process::{Child, Command};
use tokio::sync::oneshot;

/// The folder with the encrypted files, within the database's.
pub const CIPHERTEXT: &str = "encrypted";
/// The mount point, within the database's folder. It is empty outside the namespace.
const PLAINTEXT: &str = "unlocked";
/// The programs that run a server in the namespace, with their Debian packages.
const REQUIRED: [(&str, &str); 4] =
    [("mount", "mount"), ("nsenter", "util-linux"), ("setpriv", "util-linux"), ("unshare", "util-linux")];
const MOUNT_TIMEOUT: Duration = Duration::from_secs(30);
const KILL_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

pub struct Mount {
    /// It is reaped only after the mount is dropped, so that no other process gets its pid.
    _process: Child,
    /// The process's standard input. It is closed when this node dies, which stops the database.
    _input: io::PipeWriter,
    pub pid: u32,
    /// The path under which this node sees the plaintext.
    pub root: PathBuf,
}

fn unavailable(reason: impl Into<String>) -> SqlError {
    SqlError::EncryptionUnavailable(reason.into())
}

/// Returns the command that runs [`process::main`], even after an upgrade has replaced this program's file.
fn command() -> Command {
    let mut command = Command::new("/proc/self/exe");
    command.arg0(process::NAME).kill_on_drop(true).current_dir("/");
    command
}

/// Fails with the cause if this host can't mount encrypted storage.
pub async fn check_support() -> Result<(), SqlError> {
    for (program, package) in REQUIRED {
        let check = move || programs::check_in_path(program, package);
        tokio::task::spawn_blocking(check).await?.map_err(|problem| unavailable(problem.to_string()))?;
    }
    let device = File::options().read(true).write(true).open("/dev/fuse");
    device.map_err(|error| unavailable(format!("failed to open /dev/fuse: {error}")))?;
    let process = command().stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped()).spawn()?;
    let output = Timeout::for_progress(MOUNT_TIMEOUT, process.id()).run(process.wait_with_output()).await;
    let output = output.ok_or(SqlError::Timeout("a mount namespace"))??;
    if output.status.success() {
        return Ok(());
    }
    let needs = if geteuid().is_root() { "the capability SYS_ADMIN" } else { "unprivileged user namespaces" };
    Err(unavailable(format!("mounting needs {needs} ({})", String::from_utf8_lossy(&output.stderr).trim())))
}

/// A database's name in the mount table. Hosts on one machine have the same database ids, but different folders.
fn source_name(folder: &Path) -> String {
    format!("breakwater-{}", hex::encode(&digest(&SHA256, folder.as_os_str().as_bytes()).as_ref()[..16]))
}

/// Reads the file system's output until it exits. Reports when it is ready, or else its last line.
fn read_output(output: io::PipeReader, folder: &Path, ready: oneshot::Sender<Result<(), String>>) {
    let mut lines = BufReader::new(output).split(b'\n').map_while(Result::ok);
    let mut last_line = "no reason given".to_owned();
    while !last_line.contains(READY_MESSAGE) {
        let Some(line) = lines.next() else { return drop(ready.send(Err(last_line))) };
        last_line = String::from_utf8_lossy(&line).into_owned();
    }
    let _ = ready.send(Ok(()));
    let mut last_logged: Option<Instant> = None;
    for line in lines {
        let warning = String::from_utf8_lossy(&line);
        // A damaged file causes a warning at each attempt to open it.
        if last_logged.is_none_or(|at| at.elapsed().as_secs() > 0) {
            last_logged = Some(Instant::now());
            tracing::warn!(folder = %folder.display(), %warning, "encrypted storage reported a problem");
        }
    }
}

impl Mount {
    /// Mounts the encrypted files in a database's folder, which are none at first. No process may use an earlier mount.
    pub async fn open(folder: &Path, key: &StorageKey, format: u32) -> Result<Mount, SqlError> {
        check_support().await?;
        let folder = fs::canonicalize(folder)?;
        let (ciphertext, plaintext) = (folder.join(CIPHERTEXT), folder.join(PLAINTEXT));
        for path in [&ciphertext, &plaintext] {
            DirBuilder::new().recursive(true).mode(0o700).create(path)?;
        }
        let (input, mut key_writer) = io::pipe()?;
        key_writer.write_all(&key.file_system_key())?;
        let (output, output_writer) = io::pipe()?;
        let process = command()
            .arg(&folder)
            .args((format >= INTEGRITY).then_some(process::REDUNDANT_HEADERS))
            .stdin(input)
            .stdout(output_writer.try_clone()?)
            .stderr(output_writer)
            .spawn()?;
        let pid = process.id().ok_or(SqlError::NotRunning)?;
        let (ready, is_ready) = oneshot::channel();
        std::thread::Builder::new()
            .name(process::NAME.to_owned())
            .spawn(move || read_output(output, &folder, ready))?;
        match Timeout::for_progress(MOUNT_TIMEOUT, Some(pid)).run(is_ready).await {
            Some(Ok(Ok(()))) => {}
            Some(Ok(Err(reason))) => return Err(unavailable(reason)),
            Some(Err(_)) | None => return Err(SqlError::Timeout("the database's files to be mounted")),
        }
        let root = Path::new(&format!("/proc/{pid}/root")).join(plaintext.strip_prefix("/").unwrap_or(&plaintext));
        // In a user namespace, the kernel refuses writes to the root until it has fetched its owner.
        fs::metadata(&root)?;
        Ok(Mount { _process: process, _input: key_writer, pid, root })
    }

    pub fn has_exited(&self) -> bool {
        fs::read_link(format!("/proc/{}/root", self.pid)).is_err()
    }
}

/// The other processes whose mount namespace has the file system of this name.
fn processes_with(source: &str) -> Vec<u32> {
    let entry = format!(" - fuse {source} ");
    let has_mount = |pid: &u32| {
        *pid != std::process::id()
            && fs::read(format!("/proc/{pid}/mountinfo"))
                .is_ok_and(|mounts| String::from_utf8_lossy(&mounts).contains(&entry))
    };
    let all = fs::read_dir("/proc").into_iter().flatten().flatten();
    all.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).filter(has_mount).collect()
}

/// Returns whether all of them have exited.
fn kill_processes_with(source: &str) -> bool {
    let deadline = Instant::now() + KILL_TIMEOUT;
    loop {
        let pids = processes_with(source);
        if pids.is_empty() || Instant::now() > deadline {
            return pids.is_empty();
        }
        pids.into_iter().for_each(|pid| send(pid, Signal::KILL));
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Removes the mount of a database's folder by killing its processes, including those that an earlier sql-node started.
pub async fn close(folder: &Path) -> Result<(), SqlError> {
    if !folder.join(CIPHERTEXT).exists() {
        return Ok(());
    }
    let source = source_name(&fs::canonicalize(folder)?);
    match tokio::task::spawn_blocking(move || kill_processes_with(&source)).await? {
        true => Ok(()),
        false => Err(SqlError::Timeout("the processes that use the encrypted storage to exit")),
    }
}
