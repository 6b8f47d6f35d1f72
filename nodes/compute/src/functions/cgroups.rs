//! The cgroups of environments: `functions/ACCOUNT/ID` under the host's own. The upper levels bound their sums.

use super::{TASKS_MAX, random_name};
use anyhow::{Context, Result};
use breakwater_supervisor::cgroups::{Hierarchies, enable_controllers};
use parking_lot::Mutex;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// At AWS, a function with this much memory gets one processor. Here it gets the default weight.
const FULL_CPU_MIB: u64 = 1_769;

/// It keeps an account's cgroup from being removed while it gets a new child.
static CHANGES: Mutex<()> = Mutex::new(());

fn find(cgroups: &Hierarchies, names: [&str; 2]) -> Option<PathBuf> {
    cgroups.all().flat_map(|directory| names.map(|name| directory.join(name))).find(|file| file.exists())
}

pub fn has_memory_controller(cgroups: &Hierarchies) -> bool {
    find(cgroups, ["memory.max", "memory.limit_in_bytes"]).is_some()
}

/// Each hierarchy has only some of the files, and one that the user may not write to is missing altogether.
fn create(cgroups: &Hierarchies, memory_mib: u64, tasks_max: u64, cpu_mib: u64) -> Result<()> {
    let bytes = memory_mib.saturating_mul(1 << 20);
    let limits = [
        ("memory.max", bytes),
        ("memory.swap.max", 0),
        ("memory.limit_in_bytes", bytes),
        ("memory.memsw.limit_in_bytes", bytes),
        ("pids.max", tasks_max),
        ("cpu.weight", (100 * cpu_mib / FULL_CPU_MIB).clamp(1, 10_000)),
        ("cpu.shares", 1_024 * cpu_mib / FULL_CPU_MIB),
    ];
    for directory in cgroups.all() {
        fs::create_dir_all(directory).with_context(|| format!("failed to create {}", directory.display()))?;
        for (name, value) in limits {
            let file = directory.join(name);
            if file.exists() {
                fs::write(&file, value.to_string()).with_context(|| format!("failed to set {}", file.display()))?;
            }
        }
    }
    Ok(())
}

/// Three hosts on one machine leave it half of its process ids.
fn host_tasks_max() -> Result<u64> {
    let pid_max: u64 = fs::read_to_string("/proc/sys/kernel/pid_max")?.trim().parse()?;
    Ok((pid_max / 6).min(65_536))
}

pub fn create_parent(tops: &Hierarchies, memory_mib: u64) -> Result<Hierarchies> {
    let parent = tops.join("functions");
    create(&parent, memory_mib, host_tasks_max()?, FULL_CPU_MIB)?;
    enable_controllers(&parent.unified);
    Ok(parent)
}

/// They are removed when this is dropped, which must be after their processes have exited.
pub struct Cgroup {
    pub paths: Hierarchies,
    account: Hierarchies,
    peak: Option<File>,
}

impl Cgroup {
    /// `total_mib` is the memory of all functions, and `storage_mib` the size of a `/tmp` that is in memory.
    pub fn create(account: Hierarchies, total_mib: u64, memory_mib: u64, storage_mib: u64) -> Result<Cgroup> {
        let mut cgroup = Cgroup { paths: account.join(&random_name()), account, peak: None };
        // It is declared second, so that an error releases it before the cgroup is dropped.
        let _changes = CHANGES.lock();
        create(&cgroup.account, total_mib, host_tasks_max()? / 2, FULL_CPU_MIB)?;
        enable_controllers(&cgroup.account.unified);
        create(&cgroup.paths, memory_mib + storage_mib, TASKS_MAX, memory_mib)?;
        cgroup.peak = find(&cgroup.paths, ["memory.peak", "memory.max_usage_in_bytes"]).map(File::open).transpose()?;
        Ok(cgroup)
    }

    pub fn set_frozen(&self, is_frozen: bool) -> io::Result<()> {
        fs::write(self.paths.unified.join("cgroup.freeze"), if is_frozen { "1" } else { "0" })
    }

    /// Returns None without the memory controller, and with cgroup v2 before Linux 5.19.
    pub fn peak_bytes(&self) -> Option<u64> {
        let mut buffer = [0; 24];
        let length = self.peak.as_ref()?.read_at(&mut buffer, 0).ok()?;
        std::str::from_utf8(&buffer[..length]).ok()?.trim().parse().ok()
    }

    pub fn has_oom_kill(&self) -> bool {
        let events = find(&self.paths, ["memory.events", "memory.oom_control"]);
        events.and_then(|file| sum_fields(&file, &["oom_kill"])).is_some_and(|kills| kills > 0)
    }

    /// Whether every thread sleeps, so none uses or waits for a processor or a disk. Used processor time wouldn't show
    /// that on an overloaded host.
    pub fn is_sleeping(&self) -> bool {
        let threads = fs::read_to_string(self.paths.unified.join("cgroup.threads")).unwrap_or_default();
        let is_sleeping = |id: &str| {
            let status = fs::read(Path::new("/proc").join(id).join("status")).unwrap_or_default();
            String::from_utf8_lossy(&status).lines().any(|line| line.starts_with("State:\tS"))
        };
        !threads.is_empty() && threads.lines().all(is_sleeping)
    }

    /// Adds up the memory of the processes, which needs no controller. It is exact only above `limit_bytes`.
    pub fn measure_bytes(&self, limit_bytes: u64) -> u64 {
        let pids = fs::read_to_string(self.paths.unified.join("cgroup.procs")).unwrap_or_default();
        let read =
            |pid: &str, file: &str, fields: &[&str]| sum_fields(&Path::new("/proc").join(pid).join(file), fields);
        let resident_kib = |pid: &str| read(pid, "status", &["RssAnon:", "RssShmem:", "VmSwap:"]);
        let bytes = pids.lines().filter_map(resident_kib).sum::<u64>() << 10;
        if bytes <= limit_bytes {
            return bytes;
        }
        // This is slower, but counts the pages that forked processes share only once.
        let share_kib =
            |pid| read(pid, "smaps_rollup", &["Pss_Anon:", "Pss_Shmem:", "SwapPss:"]).or_else(|| resident_kib(pid));
        pids.lines().filter_map(share_kib).sum::<u64>() << 10
    }
}

/// Adds up the numbers of some lines of the form `NAME NUMBER`.
fn sum_fields(file: &Path, names: &[&str]) -> Option<u64> {
    let value = |line: &str| {
        let mut words = line.split_whitespace();
        words.next().filter(|name| names.contains(name))?;
        words.next()?.parse::<u64>().ok()
    };
    // A process chooses its name, which may not be UTF-8.
    Some(String::from_utf8_lossy(&fs::read(file).ok()?).lines().filter_map(value).sum())
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        for path in self.paths.all().filter(|path| path.exists()) {
            if let Err(error) = fs::remove_dir(path) {
                tracing::debug!(path = %path.display(), %error, "failed to remove cgroup, leaving it until the next start");
            }
        }
        let _changes = CHANGES.lock();
        // This fails while the account has other environments.
        self.account.all().for_each(|path| drop(fs::remove_dir(path)));
    }
}
