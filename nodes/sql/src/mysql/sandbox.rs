//! Keeps a database's programs away from the files of the node and of other databases. MariaDB's master user can give
//! itself every privilege of its server, and then make the server write to any path.
//!
//! Under root, each database has a user of its own. Under any user, the programs are started through
//! `nodes/sql/confine`, which restricts them to their folder and to the system's programs and libraries.

use aws_lc_rs::digest::{SHA256, digest};
use breakwater_sql_contract::DATABASES_MAX;
use breakwater_supervisor::Programs;
use rustix::fs::{MemfdFlags, SealFlags, fcntl_add_seals, memfd_create};
use std::ffi::c_long;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::fd::AsRawFd;
use std::path::Path;
use std::sync::{LazyLock, Once, OnceLock};
use tokio::process::Command;

const LAUNCHER: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/confine"));
/// The first version of Landlock forbids moving a file to another folder, as `RENAME TABLE` does.
const LANDLOCK_VERSION_MIN: c_long = 2;
const LANDLOCK_CREATE_RULESET: c_long = 444;
const LANDLOCK_QUERY_VERSION: usize = 1;

/// Each region gets a block of ids from here on. Neither `useradd`, systemd nor EC2's instances use them.
const FIRST_ID: u32 = 30_000 << 16;
const BLOCKS: u32 = 1 << 19;
const BLOCK_IDS: u32 = 256;
const _: () = assert!(DATABASES_MAX as u32 <= BLOCK_IDS);
/// Where a container has only 65,536 ids, all regions share the block that systemd leaves unused there.
const FIRST_SHARED_ID: u32 = 60_600;

/// These are readable in the root folder, in `/usr` and in the engine's prefix. A region's folder could be anywhere else.
const PROGRAM_FOLDERS: [&str; 7] = ["bin", "sbin", "lib", "lib64", "libexec", "share", "ssl"];
const READABLE: [&str; 13] = [
    "/dev/random",
    "/dev/urandom",
    "/dev/zero",
    "/etc/group",
    "/etc/hosts",
    "/etc/ld.so.cache",
    "/etc/localtime",
    "/etc/nsswitch.conf",
    "/etc/passwd",
    "/etc/ssl/openssl.cnf",
    "/etc/crypto-policies",
    "/proc",
    "/sys",
];

static HAS_LANDLOCK: LazyLock<bool> = LazyLock::new(|| {
    // SAFETY: This is the C library's declaration, and the call passes no memory.
    #[allow(unsafe_code)]
    let version = unsafe {
        unsafe extern "C" {
            fn syscall(number: c_long, ...) -> c_long;
        }
        syscall(LANDLOCK_CREATE_RULESET, 0_usize, 0_usize, LANDLOCK_QUERY_VERSION)
    };
    version >= LANDLOCK_VERSION_MIN
});

/// Describes what is missing if this machine can't confine programs.
pub fn limitation() -> Option<&'static str> {
    (!*HAS_LANDLOCK).then(|| match rustix::process::geteuid().is_root() {
        true => "Landlock is unavailable (Linux 5.19), so only file permissions confine MariaDB and MySQL servers",
        false => "Landlock is unavailable (Linux 5.19), so a MariaDB master user can reach all files of the region",
    })
}

/// Returns the user and group id of a database. A region is identified by its first CA's certificate.
pub fn user_id(ca_pem: &[u8], number: u16) -> u32 {
    let hash = digest(&SHA256, ca_pem);
    let block = hash.as_ref().first_chunk().map_or(0, |bytes| u32::from_be_bytes(*bytes)) % BLOCKS;
    let id = FIRST_ID + block * BLOCK_IDS + u32::from(number);
    static MAPS: LazyLock<[String; 2]> = LazyLock::new(|| {
        // A kernel without user namespaces has neither file, and all ids.
        ["/proc/self/uid_map", "/proc/self/gid_map"]
            .map(|path| fs::read_to_string(path).unwrap_or_else(|_| format!("0 0 {}", u32::MAX)))
    });
    if MAPS.iter().all(|map| is_mapped(map, id)) { id } else { FIRST_SHARED_ID + u32::from(number) }
}

/// Each line of a map has the first id, the first id in the parent namespace, and a count.
fn is_mapped(map: &str, id: u32) -> bool {
    map.lines().any(|line| {
        let numbers: Vec<u64> = line.split_whitespace().filter_map(|number| number.parse().ok()).collect();
        matches!(numbers[..], [first, _, count] if (first..first + count).contains(&id.into()))
    })
}

/// Returns the path of the launcher. It is a sealed file in memory that child processes inherit, because they can
/// reach no folder of the node, and could replace a file in their own.
fn launcher() -> io::Result<String> {
    static FILE: OnceLock<File> = OnceLock::new();
    let file = match FILE.get() {
        Some(file) => file,
        None => {
            // Kernels before 6.3 reject the flag, and don't need it.
            let create = |flags| memfd_create("confine", MemfdFlags::ALLOW_SEALING | flags);
            let mut file = File::from(create(MemfdFlags::EXEC).or_else(|_| create(MemfdFlags::empty()))?);
            file.write_all(LAUNCHER)?;
            fcntl_add_seals(&file, SealFlags::WRITE | SealFlags::GROW | SealFlags::SHRINK | SealFlags::SEAL)?;
            FILE.get_or_init(|| file)
        }
    };
    Ok(format!("/proc/self/fd/{}", file.as_raw_fd()))
}

/// As [`Programs::command`]. The program can read `home` and the engine in `prefix`, and write to the `writable`
/// folders of `home`.
pub fn command(programs: &Programs, prefix: &Path, home: &Path, writable: &[&str], program: &str) -> (Command, String) {
    if let Some(limitation) = limitation() {
        static WARNING: Once = Once::new();
        WARNING.call_once(|| tracing::warn!("{limitation}"));
        return programs.command(home, program);
    }
    let launcher = launcher().unwrap_or_else(|error| {
        tracing::warn!(%error, "failed to prepare the sandbox, the program won't be run");
        "/bin/false".to_owned()
    });
    let (mut command, visible_home) = programs.command(home, &launcher);
    let mut roots = vec![Path::new("/"), Path::new("/usr"), prefix];
    roots.dedup();
    for path in roots.iter().flat_map(|root| PROGRAM_FOLDERS.map(|folder| root.join(folder))) {
        command.arg("--read").arg(path);
    }
    command.args(READABLE.iter().flat_map(|path| ["--read", path])).args(["--read", &visible_home]);
    for folder in writable {
        command.arg("--write").arg(format!("{visible_home}/{folder}"));
    }
    command.args(["--write", "/dev/null", "--", program]);
    (command, visible_home)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mysql::home::DATA;

    #[test]
    fn a_container_may_lack_the_ids_of_a_region() {
        assert!(is_mapped("         0          0 4294967295\n", FIRST_ID + BLOCKS * BLOCK_IDS));
        let rootless = "0 1000 1\n1 100000 65536\n";
        assert_eq!([FIRST_SHARED_ID, 65_537, FIRST_ID].map(|id| is_mapped(rootless, id)), [true, false, false]);
    }

    #[tokio::test]
    async fn a_program_of_the_same_user_reaches_only_its_own_folders() {
        if limitation().is_some() {
            return;
        }
        let root = std::env::temp_dir().join(format!("breakwater-sandbox-{}", std::process::id()));
        let home = root.join("home");
        fs::create_dir_all(home.join(DATA)).unwrap();
        fs::write(root.join("other"), "secret").unwrap();
        let programs = Programs::new("/bin".into(), None);
        let succeeds = async |script: &str| {
            let (mut shell, _) = command(&programs, Path::new("/usr"), &home, &[DATA], "/bin/sh");
            shell.args(["-c", script]).current_dir(&home).output().await.unwrap().status.success()
        };
        assert!(succeeds("mkdir data/a && echo row >data/t && ln data/t data/a/t && cat data/a/t >/dev/null").await);
        let through_parent = format!("cat /proc/$PPID/root{}/other", root.display());
        for script in ["cat ../other", "echo >>../other", "ls ..", "echo >new", "ln -s / data/s", &through_parent] {
            assert!(!succeeds(script).await, "{script}");
        }
        fs::remove_dir_all(root).unwrap();
    }
}
