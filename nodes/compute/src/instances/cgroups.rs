//! The cgroups of instances.
//!
//! In each hierarchy, an instance runs in `breakwater-HOST-HASH/ID/guest`, which is the top of its cgroup namespace.
//! Its limits are set one level above, where it can't reach them.

use anyhow::{Context, Result};
use aws_lc_rs::digest::{SHA256, digest};
use breakwater_supervisor::cgroups::{self, Hierarchies, enable_controllers};
use std::collections::BTreeSet;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

/// Lists the host's top cgroups. They outlive the sandbox, so the launcher removes them after it kills a host.
const LIST_FILE: &str = "cgroups";
const NO_CGROUP: &str = "systemd in an instance needs a cgroup (v2) that this user may write to: start the region with \
                         `systemd-run --user --scope -p Delegate=yes breakwater up`, or as root";
const GUEST: &str = "guest";
const CPU_PERIOD_US: u64 = 100_000;
/// The files of v2 and v1 that show that a limit is available.
const LIMIT_FILES: [(&str, [&str; 2]); 3] = [
    ("memory", ["memory.max", "memory.limit_in_bytes"]),
    ("CPU", ["cpu.max", "cpu.cfs_quota_us"]),
    ("processes", ["pids.max", "pids.max"]),
];

#[derive(Clone, Copy)]
pub struct Limits {
    pub memory_mib: u64,
    pub vcpus: u32,
}

impl Limits {
    /// Processes and threads together. Several full instances still leave a machine with 32,768 ids some.
    pub fn tasks_max(self) -> u64 {
        self.memory_mib.saturating_mul(2).clamp(1_024, 8_192)
    }

    /// Each hierarchy has only some of these files.
    fn files(self) -> [(&'static str, String); 9] {
        let (bytes, quota_us) = (self.memory_mib.saturating_mul(1 << 20), u64::from(self.vcpus) * CPU_PERIOD_US);
        [
            ("memory.max", bytes.to_string()),
            ("memory.swap.max", "0".to_owned()),
            ("memory.limit_in_bytes", bytes.to_string()),
            ("memory.memsw.limit_in_bytes", bytes.to_string()),
            ("cpu.max", format!("{quota_us} {CPU_PERIOD_US}")),
            ("cpu.cfs_quota_us", quota_us.to_string()),
            ("pids.max", self.tasks_max().to_string()),
            ("cgroup.max.depth", "16".to_owned()),
            ("cgroup.max.descendants", "1000".to_owned()),
        ]
    }
}

pub fn discover(run_dir: &Path, is_privileged: bool) -> Result<Hierarchies> {
    cgroups::discover(run_dir, is_privileged).context(NO_CGROUP)
}

/// Unlike [`discover`], it moves no process to another cgroup.
pub fn check(run_dir: &Path, is_privileged: bool) -> Result<()> {
    cgroups::is_available(run_dir, is_privileged).then_some(()).context(NO_CGROUP)
}

fn create_all(cgroups: &Hierarchies) -> Result<()> {
    for path in cgroups.all() {
        fs::create_dir_all(path).with_context(|| format!("failed to create the cgroup {}", path.display()))?;
    }
    Ok(())
}

/// The host's top cgroups.
pub struct Cgroups(pub Hierarchies);

impl Cgroups {
    pub fn set_up(host: &str, run_dir: &Path, is_privileged: bool) -> Result<Cgroups> {
        // Several regions of a machine have hosts of the same name.
        let hash = digest(&SHA256, fs::canonicalize(run_dir)?.as_os_str().as_bytes());
        let name = format!("breakwater-{host}-{}", hex::encode(&hash.as_ref()[..6]));
        let tops = discover(run_dir, is_privileged)?.join(&name);
        let previous = fs::read_to_string(run_dir.join(LIST_FILE)).unwrap_or_default();
        let stale =
            previous.lines().map(Path::new).filter(|path| path.ends_with(&name) && tops.all().all(|top| top != path));
        let remaining = stale.filter(|path| remove_tree(path).is_err());
        let list = remaining.chain(tops.all().map(PathBuf::as_path)).map(|path| format!("{}\n", path.display()));
        fs::write(run_dir.join(LIST_FILE), list.collect::<String>()).context("failed to list the host's cgroups")?;
        create_all(&tops)?;
        enable_controllers(&tops.unified);
        let cgroups = Cgroups(tops);
        if let Some(problem) = cgroups.missing_limits() {
            tracing::warn!(problem, "cgroup controllers are not writable");
        }
        Ok(cgroups)
    }

    /// Names the limits that can't be enforced, with the remedy.
    pub fn missing_limits(&self) -> Option<String> {
        let is_available = |files: &[&str; 2]| self.0.all().any(|top| files.iter().any(|file| top.join(file).exists()));
        let missing =
            Vec::from_iter(LIMIT_FILES.iter().filter(|(_, files)| !is_available(files)).map(|(name, _)| *name));
        let user = if self.0.unified.iter().any(|name| name == "user.slice") { " --user" } else { "" };
        (!missing.is_empty()).then(|| {
            format!(
                "instances run without limits of {}: `systemd-run{user} --scope -p Delegate=yes breakwater up` gives \
                 the region a cgroup of its own",
                missing.join(", ")
            )
        })
    }

    pub fn of_instance(&self, id: &str) -> Cgroup {
        Cgroup(self.0.join(id))
    }

    pub fn remove_all_except(&self, ids: &BTreeSet<String>) {
        for path in self.0.all().flat_map(|top| children(top).unwrap_or_default()) {
            if !ids.iter().any(|id| path.ends_with(id))
                && let Err(error) = remove_tree(&path)
            {
                tracing::warn!(path = %path.display(), %error, "failed to remove stale cgroup, leaving it");
            }
        }
    }
}

/// Removes the cgroups that [`Cgroups::set_up`] has listed. It fails while they have processes.
pub fn remove_listed(run_dir: &Path) -> io::Result<()> {
    let list = fs::read_to_string(run_dir.join(LIST_FILE)).unwrap_or_default();
    list.lines().try_for_each(|path| remove_tree(Path::new(path)))
}

fn children(cgroup: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = fs::read_dir(cgroup)?.flatten();
    Ok(entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir())).map(|entry| entry.path()).collect())
}

fn remove_tree(cgroup: &Path) -> io::Result<()> {
    let removed = children(cgroup).and_then(|children| {
        children.iter().try_for_each(|child| remove_tree(child))?;
        fs::remove_dir(cgroup)
    });
    removed.or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

/// An instance's cgroups.
pub struct Cgroup(Hierarchies);

impl Cgroup {
    /// Creates them, moves the first process in, and lets the user and group `root_id` create more below.
    pub fn create(&self, limits: Limits, pid: u32, root_id: u32) -> Result<()> {
        create_all(&self.0)?;
        enable_controllers(&self.0.unified);
        for (name, value) in limits.files() {
            for file in self.0.all().map(|directory| directory.join(name)).filter(|file| file.exists()) {
                match fs::write(&file, &value) {
                    // Version 1 refuses a quota above that of an ancestor, which then applies instead.
                    Err(error) if name == "cpu.cfs_quota_us" && error.kind() == io::ErrorKind::InvalidInput => {}
                    result => result.with_context(|| format!("failed to set {}", file.display()))?,
                }
            }
        }
        let guest = self.0.join(GUEST);
        create_all(&guest)?;
        for name in ["", "cgroup.procs", "cgroup.threads", "cgroup.subtree_control"] {
            std::os::unix::fs::chown(guest.unified.join(name), Some(root_id), Some(root_id))
                .context("failed to delegate the instance's cgroup")?;
        }
        for path in guest.all() {
            fs::write(path.join("cgroup.procs"), pid.to_string())
                .with_context(|| format!("failed to move the instance into {}", path.display()))?;
        }
        Ok(())
    }

    pub fn remove(&self) -> Result<()> {
        self.0
            .all()
            .try_for_each(|path| remove_tree(path).with_context(|| format!("failed to remove {}", path.display())))
    }

    pub fn set_frozen(&self, is_frozen: bool) -> io::Result<()> {
        fs::write(self.0.unified.join("cgroup.freeze"), if is_frozen { "1" } else { "0" })
    }

    pub fn is_frozen(&self) -> bool {
        fs::read_to_string(self.0.unified.join("cgroup.freeze")).is_ok_and(|value| value.trim() == "1")
    }

    /// The memory in use, including the page cache. It is unknown on a host without the memory controller.
    pub fn memory_bytes(&self) -> Option<u64> {
        let mut files =
            self.0.all().flat_map(|path| ["memory.current", "memory.usage_in_bytes"].map(|name| path.join(name)));
        files.find_map(|file| fs::read_to_string(file).ok()?.trim().parse().ok())
    }

    /// The CPU time of the current boot.
    pub fn cpu_time(&self) -> Option<Duration> {
        let statistics = fs::read_to_string(self.0.unified.join("cpu.stat")).ok()?;
        statistics.lines().find_map(|line| line.strip_prefix("usage_usec ")?.parse().ok()).map(Duration::from_micros)
    }
}
