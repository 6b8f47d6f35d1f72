//! The encrypted file system through the kernel, in the process that a sql-node starts for a database.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::fs::FileExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::thread;
use std::time::Duration;

const PAGE_BYTES: usize = 8_192;
const RECORD_BYTES: usize = 328;
const KEY: [u8; 32] = [1; 32];

fn command() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_sql-node"));
    command.arg0("encrypted-fs");
    command
}

struct Folder(PathBuf);

impl Folder {
    /// Returns None if this user can't mount FUSE file systems.
    fn create(test: &str) -> Option<Folder> {
        if File::options().write(true).open("/dev/fuse").is_err() || !command().status().unwrap().success() {
            eprintln!("skipped: the test needs /dev/fuse and a mount namespace");
            return None;
        }
        let path = std::env::temp_dir().join(format!("encrypted-fs-{test}-{}", std::process::id()));
        ["encrypted", "unlocked"].iter().for_each(|name| fs::create_dir_all(path.join(name)).unwrap());
        Some(Folder(path.canonicalize().unwrap()))
    }

    fn stored(&self, name: &str) -> PathBuf {
        self.0.join("encrypted").join(name)
    }

    fn mount(&self, key: [u8; 32]) -> Result<Mount, String> {
        let (output, writer) = io::pipe().unwrap();
        let process = command()
            .arg(&self.0)
            .arg("--redundant-headers")
            .stdin(Stdio::piped())
            .stdout(writer.try_clone().unwrap())
            .stderr(writer)
            .spawn()
            .unwrap();
        let root = format!("/proc/{}/root{}/unlocked", process.id(), self.0.display()).into();
        let (mut mount, mut line) = (Mount { process, root, output: BufReader::new(output) }, String::new());
        mount.process.stdin.as_ref().unwrap().write_all(&key).unwrap();
        mount.output.read_line(&mut line).unwrap();
        if mount.root.exists() && line.contains("ready") { Ok(mount) } else { Err(line) }
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

struct Mount {
    process: Child,
    root: PathBuf,
    output: BufReader<io::PipeReader>,
}

impl Drop for Mount {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn create_zeroed(path: &Path, length: usize) -> File {
    let mut file = File::create(path).unwrap();
    (0..length / PAGE_BYTES).for_each(|_| file.write_all(&[0; PAGE_BYTES]).unwrap());
    file
}

/// A WAL sender and a standby's replay read a segment while it is written.
#[test]
fn a_reader_sees_every_completed_write() {
    let Some(folder) = Folder::create("readers") else { return };
    let (mount, records) = (folder.mount(KEY).unwrap(), 20_000);
    for initial_length in [0, records * RECORD_BYTES] {
        let (path, written) = (mount.root.join("segment"), AtomicUsize::new(0));
        let file = create_zeroed(&path, initial_length);
        let follow = |reopens: bool| {
            let (mut reader, mut record) = (File::open(&path).unwrap(), [0; RECORD_BYTES]);
            for index in 0..records {
                while written.load(SeqCst) <= index {
                    thread::sleep(Duration::from_micros(10));
                }
                if reopens && index % 8 == 0 {
                    reader = File::open(&path).unwrap();
                    assert!(reader.metadata().unwrap().len() > (index * RECORD_BYTES) as u64);
                }
                reader.read_exact_at(&mut record, (index * RECORD_BYTES) as u64).unwrap();
                assert!(record == [7; RECORD_BYTES], "record {index} is stale");
            }
        };
        thread::scope(|scope| {
            for reopens in [false, false, true] {
                scope.spawn(move || follow(reopens));
            }
            for index in 0..records {
                // The readers detect a failed write.
                let _ = file.write_all_at(&[7; RECORD_BYTES], (index * RECORD_BYTES) as u64);
                written.store(index + 1, SeqCst);
            }
        });
    }
}

/// Each commit writes the last page of the WAL again, with the earlier commits in it.
#[test]
fn a_kill_during_a_write_preserves_what_it_rewrites() {
    let Some(folder) = Folder::create("kills") else { return };
    let (mut mount, contents) = (folder.mount(KEY).unwrap(), vec![7; 16 * PAGE_BYTES]);
    create_zeroed(&mount.root.join("segment"), contents.len()).write_all_at(&contents, 0).unwrap();
    for round in 0..200 {
        let file = File::options().write(true).open(mount.root.join("segment")).unwrap();
        thread::scope(|scope| {
            scope.spawn(|| while file.write_all_at(&contents, 0).is_ok() {});
            thread::sleep(Duration::from_micros(2_000 + 7 * round));
            drop(mount);
        });
        mount = folder.mount(KEY).unwrap();
        assert!(fs::read(mount.root.join("segment")).is_ok_and(|found| found == contents), "round {round}");
    }
}

#[test]
fn open_files_survive_renames_and_removal() {
    let Some(folder) = Folder::create("names") else { return };
    let mount = folder.mount(KEY).unwrap();
    let path = |name: &str| mount.root.join(name);
    fs::create_dir_all(path("staging/base")).unwrap();
    (0..2_000).for_each(|number| fs::write(path(&format!("staging/base/{number}")), number.to_string()).unwrap());
    let [replaced, moved] = ["staging/base/1", "staging/base/22"].map(|name| File::open(path(name)).unwrap());
    fs::rename(path("staging"), path("pg")).unwrap();
    fs::rename(path("pg/base/22"), path("pg/base/1")).unwrap();
    fs::hard_link(path("pg/base/1"), path("linked")).unwrap();
    assert_eq!(fs::read_dir(path("pg/base")).unwrap().count(), 1_999);
    fs::remove_dir_all(path("pg")).unwrap();
    assert_eq!([replaced, moved].map(|file| io::read_to_string(file).unwrap()), ["1", "22"]);
    assert_eq!(fs::read_to_string(path("linked")).unwrap(), "22");
    assert!(std::os::unix::fs::symlink("linked", path("symbolic")).is_err());
}

/// A volume that is detached by force continues with a copy of its stored file.
#[test]
fn a_stored_file_can_be_replaced_while_it_is_open() {
    let Some(folder) = Folder::create("replaced") else { return };
    let mount = folder.mount(KEY).unwrap();
    let mut old = File::create(mount.root.join("image")).unwrap();
    old.write_all(b"before").unwrap();
    let replaced = File::options().write(true).open(folder.stored("image")).unwrap();
    fs::copy(folder.stored("image"), folder.stored("copy")).unwrap();
    fs::rename(folder.stored("copy"), folder.stored("image")).unwrap();
    replaced.set_len(0).unwrap();
    old.write_all_at(b"after", 0).unwrap();
    assert_eq!(fs::read_to_string(mount.root.join("image")).unwrap(), "before");
}

#[test]
fn another_key_or_format_is_refused() {
    let Some(folder) = Folder::create("refusals") else { return };
    let mut mount = folder.mount(KEY).unwrap();
    fs::create_dir(mount.root.join("pg")).unwrap();
    fs::write(mount.root.join("pg/PG_VERSION"), "text").unwrap();
    // Waiting closes the standard input, as the node's death does.
    assert!(mount.process.wait().unwrap().success());
    assert!(folder.mount([2; 32]).is_err_and(|message| message.contains("PG_VERSION: the file has another key")));
    fs::remove_file(folder.stored("pg/PG_VERSION")).unwrap();
    fs::write(folder.stored("pg/PG_VERSION"), [2; 53]).unwrap();
    assert!(folder.mount(KEY).is_err_and(|message| message.contains("PG_VERSION: the file has an unsupported format")));
}

#[test]
fn a_damaged_header_never_turns_a_file_into_zeros() {
    let Some(folder) = Folder::create("headers") else { return };
    let mount = folder.mount(KEY).unwrap();
    let contents = |length| vec![7; length];
    let files = [("small", PAGE_BYTES), ("large", 2 << 20)];
    files.iter().for_each(|(name, length)| fs::write(mount.root.join(name), contents(*length)).unwrap());
    drop(mount);
    // A copy of the stored bytes has no extended attribute.
    let mut without_header = fs::read(folder.stored("small")).unwrap();
    without_header[..4_096].fill(0);
    fs::write(folder.stored("lost"), without_header).unwrap();
    for (name, _) in files {
        File::options().write(true).open(folder.stored(name)).unwrap().write_all(&[0; 512]).unwrap();
    }
    let mount = folder.mount(KEY).unwrap();
    for (name, length) in files {
        assert!(fs::read(mount.root.join(name)).unwrap() == contents(length), "{name}");
    }
    assert_eq!(fs::read(mount.root.join("lost")).unwrap_err().to_string(), "Input/output error (os error 5)");
}
