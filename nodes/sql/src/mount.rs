//! The gocryptfs file system of an encrypted database.
//!
//! It is mounted in a mount namespace of its own, which the database's programs enter, and which this node reaches
//! through `/proc/PID/root`. So the plaintext never appears in the host's file tree, and the kernel removes the mount
//! with the last of those processes, however they exit. The key reaches gocryptfs through a pipe.

use crate::error::SqlError;
use crate::server::send;
use aws_lc_rs::digest::{SHA256, digest};
use breakwater_sql_contract::StorageKey;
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
use zeroize::Zeroizing;

/// The folder with the encrypted files, within the database's.
pub const CIPHERTEXT: &str = "encrypted";
/// The mount point, within the database's folder. It is empty outside the namespace.
const PLAINTEXT: &str = "unlocked";
const PROGRAM: &str = "gocryptfs";
/// The programs that are needed, with their Debian packages.
const REQUIRED: [(&str, &str); 6] = [
    (PROGRAM, "gocryptfs"),
    ("fusermount3", "fuse3"),
    ("mount", "mount"),
    ("nsenter", "util-linux"),
    ("setpriv", "util-linux"),
    ("unshare", "util-linux"),
];
/// File names are PostgreSQL's own, and hold no user data. Preallocation stays on, so that a full disk doesn't leave
/// partial blocks.
///
/// `-kernel_cache` is off, so that opening a file drops its cached pages. A read that races with a write can return an
/// old page, which is the suspected cause of a standby that saw its WAL end early (see `docs/limits.md`).
const OPTIONS: [&str; 4] = ["-fg", "-nosyslog", "-masterkey=stdin", "-plaintextnames"];
/// Lets the server's user in, whom only the namespace restricts. gocryptfs's own `-allow_other` changes the user of all
/// its threads to create a file, so that concurrent requests fail with EACCES (version 2.3).
const ALLOW_OTHER: &str = "-ko=allow_other";
/// Parts of the warnings about optional operations, for which the kernel or the caller has a fallback.
const HARMLESS_WARNINGS: [&str; 2] = ["Unimplemented opcode", "fallocate: only mode"];
/// Mounts a tmpfs named `$0` beneath the file system. The name identifies the namespace's processes, and no plaintext
/// reaches the disk if gocryptfs unmounts itself while they run.
const NAMESPACE_SCRIPT: &str = r#"mount -t tmpfs -o size=4k "$0" "$1" && shift && exec "$@""#;
/// gocryptfs deadlocks if a file is created between its mount and this message.
const READY_MESSAGE: &str = "Filesystem mounted and ready";
const MOUNT_TIMEOUT: Duration = Duration::from_secs(30);
const KILL_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

pub struct Mount {
    /// It is reaped only after the mount is dropped, so that no other process gets its pid.
    _process: Child,
    pub pid: u32,
    /// The path under which this node sees the plaintext.
    pub root: PathBuf,
}

fn unavailable(reason: impl Into<String>) -> SqlError {
    SqlError::EncryptionUnavailable(reason.into())
}

/// Returns a command that runs its further arguments in a new namespace, with the named tmpfs mounted.
fn in_new_namespace(name: &str, mount_point: &Path) -> Command {
    let mut command = Command::new("unshare");
    if !geteuid().is_root() {
        command.args(["--map-current-user", "--keep-caps"]);
    }
    command.args(["--mount", "--propagation", "private", "--", "sh", "-c", NAMESPACE_SCRIPT, name]).arg(mount_point);
    command.kill_on_drop(true).current_dir("/").env("LC_ALL", "C");
    command
}

/// Fails with the cause if this host can't mount encrypted storage. `folder` is any existing folder.
pub async fn check_support(folder: &Path) -> Result<(), SqlError> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    for (program, package) in REQUIRED {
        if !std::env::split_paths(&path).any(|bin| bin.join(program).exists()) {
            return Err(unavailable(format!("{program} isn't installed (Debian package {package})")));
        }
    }
    let device = File::options().read(true).write(true).open("/dev/fuse");
    device.map_err(|error| unavailable(format!("failed to open /dev/fuse: {error}")))?;
    let mut probe = in_new_namespace("breakwater-probe", &fs::canonicalize(folder)?);
    let output = tokio::time::timeout(MOUNT_TIMEOUT, probe.arg("true").stdin(Stdio::null()).output()).await;
    let output = output.map_err(|_| SqlError::Timeout("a mount namespace"))??;
    if output.status.success() {
        return Ok(());
    }
    let needs = if geteuid().is_root() { "the capability SYS_ADMIN" } else { "unprivileged user namespaces" };
    Err(unavailable(format!("mounting needs {needs} ({})", String::from_utf8_lossy(&output.stderr).trim())))
}

/// The name of a database folder's tmpfs. Hosts on one machine have the same database ids, but different folders.
fn tmpfs_name(folder: &Path) -> String {
    format!("breakwater-{}", hex::encode(&digest(&SHA256, folder.as_os_str().as_bytes()).as_ref()[..16]))
}

/// Reads gocryptfs's output until it exits. Reports when it is ready, or else its last line.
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
        let is_harmless = HARMLESS_WARNINGS.iter().any(|part| warning.contains(part));
        // On a full disk every write causes a warning.
        if !is_harmless && last_logged.is_none_or(|at| at.elapsed().as_secs() > 0) {
            last_logged = Some(Instant::now());
            tracing::warn!(folder = %folder.display(), %warning, "gocryptfs reported a problem");
        }
    }
}

impl Mount {
    /// Mounts the encrypted files in a database's folder, which are none at first. No process may use an earlier mount.
    pub async fn open(folder: &Path, key: &StorageKey) -> Result<Mount, SqlError> {
        check_support(folder).await?;
        let folder = fs::canonicalize(folder)?;
        let (ciphertext, plaintext) = (folder.join(CIPHERTEXT), folder.join(PLAINTEXT));
        for path in [&ciphertext, &plaintext] {
            DirBuilder::new().recursive(true).mode(0o700).create(path)?;
        }
        let (input, mut key_writer) = io::pipe()?;
        key_writer.write_all(Zeroizing::new(hex::encode(key.file_system_key())).as_bytes())?;
        drop(key_writer);
        let (output, output_writer) = io::pipe()?;
        let mut command = in_new_namespace(&tmpfs_name(&folder), &plaintext);
        // When this node dies, its servers are killed. SIGTERM gives their last writes time to complete.
        command.args(["setpriv", "--pdeathsig=TERM", "--", PROGRAM]).args(OPTIONS);
        command.args(geteuid().is_root().then_some(ALLOW_OTHER)).arg(ciphertext).arg(&plaintext);
        let process = command.stdin(input).stdout(output_writer.try_clone()?).stderr(output_writer).spawn()?;
        // The command holds the pipe open.
        drop(command);
        let pid = process.id().ok_or(SqlError::NotRunning)?;
        let (ready, is_ready) = oneshot::channel();
        std::thread::Builder::new().name(PROGRAM.to_owned()).spawn(move || read_output(output, &folder, ready))?;
        match tokio::time::timeout(MOUNT_TIMEOUT, is_ready).await {
            Ok(Ok(Ok(()))) => {}
            Ok(Ok(Err(reason))) => return Err(unavailable(format!("gocryptfs exited: {reason}"))),
            Ok(Err(_)) | Err(_) => return Err(SqlError::Timeout("gocryptfs to mount the database's files")),
        }
        let root = Path::new(&format!("/proc/{pid}/root")).join(plaintext.strip_prefix("/").unwrap_or(&plaintext));
        // In a user namespace, the kernel refuses writes to the root until it has fetched its owner.
        fs::metadata(&root)?;
        Ok(Mount { _process: process, pid, root })
    }

    pub fn has_exited(&self) -> bool {
        fs::read_link(format!("/proc/{}/root", self.pid)).is_err()
    }
}

/// The processes whose mount namespace has the tmpfs of this name.
fn processes_with(tmpfs: &str) -> Vec<u32> {
    let (own_namespace, entry) = (fs::read_link("/proc/self/ns/mnt").ok(), format!(" - tmpfs {tmpfs} "));
    let has_tmpfs = |pid: &u32| {
        fs::read_link(format!("/proc/{pid}/ns/mnt")).ok() != own_namespace
            && fs::read(format!("/proc/{pid}/mountinfo"))
                .is_ok_and(|mounts| String::from_utf8_lossy(&mounts).contains(&entry))
    };
    let all = fs::read_dir("/proc").into_iter().flatten().flatten();
    all.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).filter(has_tmpfs).collect()
}

fn kill_until_gone(find: impl Fn() -> Vec<u32>) -> bool {
    let deadline = Instant::now() + KILL_TIMEOUT;
    loop {
        let pids = find();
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
    let tmpfs = tmpfs_name(&fs::canonicalize(folder)?);
    let kill = move || {
        // gocryptfs goes last, because a block that it has written only in part is unreadable.
        let is_user =
            |pid: &u32| fs::read_to_string(format!("/proc/{pid}/comm")).is_ok_and(|name| name.trim() != PROGRAM);
        kill_until_gone(|| processes_with(&tmpfs).into_iter().filter(is_user).collect());
        kill_until_gone(|| processes_with(&tmpfs))
    };
    match tokio::task::spawn_blocking(kill).await? {
        true => Ok(()),
        false => Err(SqlError::Timeout("the processes that use the encrypted storage to exit")),
    }
}
