//! Finds the cgroups under which a node may create its own.
//!
//! They lie inside the scope, service or container that started the node, so that its limits and its stop cover them.

use rustix::fs::{Access, AtFlags, CWD, accessat, getxattr};
use rustix::mount::{MountFlags, mount, mount_remount};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

const CONTROLLERS: [&str; 3] = ["memory", "cpu", "pids"];
/// The child into which a cgroup's processes are moved.
const LEAF: &str = "nodes";
/// It has systemd's own process, which must stay there, and it is never stopped.
const INIT_SCOPE: &str = "init.scope";
/// A process that forks while it is being moved may leave its child behind.
const VACATE_ATTEMPTS_MAX: usize = 20;

#[derive(Clone, Debug)]
pub struct Hierarchies {
    /// A directory of cgroup v2. systemd needs one, even if it has no controllers.
    pub unified: PathBuf,
    /// The directories of cgroup v1 that have one of the [`CONTROLLERS`].
    pub legacy: Vec<PathBuf>,
}

impl Hierarchies {
    pub fn join(&self, name: &str) -> Hierarchies {
        Hierarchies {
            unified: self.unified.join(name),
            legacy: self.legacy.iter().map(|path| path.join(name)).collect(),
        }
    }

    pub fn all(&self) -> impl Iterator<Item = &PathBuf> {
        self.legacy.iter().chain([&self.unified])
    }
}

#[derive(Debug, PartialEq, Eq)]
struct OwnCgroup {
    mount_point: PathBuf,
    directory: PathBuf,
    is_read_only: bool,
}

/// Finds a process's cgroup for a controller of v1, or else in v2, from its files `mountinfo` and `cgroup` in `/proc`.
fn find_own(mountinfo: &str, memberships: &str, controller: Option<&str>) -> Option<OwnCgroup> {
    let has = |list: &str, word: &str| list.split(',').any(|item| item == word);
    let path = memberships.lines().find_map(|line| {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        has(controllers, controller.unwrap_or_default()).then_some(Path::new(path))
    })?;
    mountinfo.lines().find_map(|line| {
        let (mount, file_system) = line.split_once(" - ")?;
        let [_, _, _, root, mount_point, flags, ..] = mount.split(' ').collect::<Vec<_>>()[..] else { return None };
        let [kind, _, options] = file_system.split(' ').collect::<Vec<_>>()[..] else { return None };
        controller.map_or(kind == "cgroup2", |name| kind == "cgroup" && has(options, name)).then_some(())?;
        let mount_point = PathBuf::from(mount_point.replace("\\040", " "));
        let directory = mount_point.join(path.strip_prefix(root).ok()?).components().collect();
        Some(OwnCgroup { mount_point, directory, is_read_only: has(flags, "ro") })
    })
}

/// A container gets its cgroups read-only. They are made writable in the sandbox alone, if the container may do so.
fn own_cgroup(controller: Option<&str>, is_privileged: bool) -> Option<OwnCgroup> {
    let read =
        |name: &str| fs::read(format!("/proc/self/{name}")).map(|text| String::from_utf8_lossy(&text).into_owned());
    let own = find_own(&read("mountinfo").ok()?, &read("cgroup").ok()?, controller)?;
    if own.is_read_only && is_privileged {
        let flags = MountFlags::BIND | MountFlags::NOSUID | MountFlags::NODEV | MountFlags::NOEXEC;
        mount_remount(&own.mount_point, flags, "").ok()?;
    }
    Some(own)
}

fn is_writable(directory: &Path) -> bool {
    let allows = |path: &Path| accessat(CWD, path, Access::WRITE_OK, AtFlags::EACCESS).is_ok();
    allows(directory) && allows(&directory.join("cgroup.procs"))
}

/// Passes the [`CONTROLLERS`] of v2 on to a cgroup's children. It fails if the cgroup has processes, or no controllers.
pub fn enable_controllers(directory: &Path) -> bool {
    let enable = |name: &str| fs::write(directory.join("cgroup.subtree_control"), format!("+{name}")).is_ok();
    // The other two would succeed in spite of processes, and turn the cgroup into a threaded one.
    let [memory, others @ ..] = CONTROLLERS;
    let is_enabled = enable(memory);
    if is_enabled {
        others.into_iter().for_each(|name| _ = enable(name));
    }
    is_enabled
}

/// Moves a cgroup's processes into a child, so that it can pass on controllers.
fn vacate(directory: &Path) -> std::io::Result<()> {
    let child = directory.join(LEAF);
    fs::create_dir_all(&child)?;
    for pid in fs::read_to_string(directory.join("cgroup.procs"))?.lines() {
        // The process may have exited.
        let _ = fs::write(child.join("cgroup.procs"), pid);
    }
    Ok(())
}

/// Whether a cgroup's children may have limits. In a unit that isn't delegated, systemd would stop the unit when the kernel
/// kills a process for its memory, and couldn't start a service's later commands.
pub fn is_delegated(directory: &Path) -> bool {
    let has_flag = |name: &str| getxattr(directory, name, &mut [0_u8; 1][..]).is_ok();
    // Before version 251, systemd sets no flag that an ordinary user can read. It delegates by changing the owner.
    let owner = |path: &Path| fs::metadata(path).map(|metadata| metadata.uid()).ok();
    directory.extension().is_none_or(|kind| kind != "scope" && kind != "service")
        || ["user.delegate", "trusted.delegate"].into_iter().any(has_flag)
        || owner(directory) != directory.parent().and_then(owner)
        || directory.join(LEAF).exists()
}

/// Records that a unit is delegated. A user's own systemd sets no flag, and a node's sandbox can't call it.
pub fn mark_delegated(directory: &Path) -> std::io::Result<()> {
    fs::create_dir_all(directory.join(LEAF))
}

/// The cgroup of the scope, service or container, if it is writable.
fn enclosing(own: &OwnCgroup) -> Option<&Path> {
    let is_leaf = own.directory.ends_with(LEAF) || own.directory.ends_with(INIT_SCOPE);
    let parent = own.directory.parent().filter(|parent| is_leaf && parent.starts_with(&own.mount_point));
    parent.into_iter().chain([own.directory.as_path()]).find(|path| is_writable(path))
}

/// Also enables the controllers that the cgroup has.
fn choose_unified(own: &OwnCgroup) -> Option<PathBuf> {
    let directory = enclosing(own)?;
    let has_memory = fs::read_to_string(directory.join("cgroup.controllers")).is_ok_and(|list| list.contains("memory"));
    if has_memory && is_delegated(directory) {
        // The machine's top cgroup has no type, and may have both processes and controllers.
        let is_top = !directory.join("cgroup.type").exists();
        for _ in 0..VACATE_ATTEMPTS_MAX {
            if enable_controllers(directory) || is_top || vacate(directory).is_err() {
                break;
            }
        }
    }
    Some(directory.to_owned())
}

/// A cgroup whose children can have CPU limits, in either version. It mounts nothing.
pub fn cpu_parent() -> Option<PathBuf> {
    match own_cgroup(Some("cpu"), false) {
        Some(legacy) => Some(legacy.directory).filter(|path| is_writable(path)),
        None => choose_unified(&own_cgroup(None, false)?).filter(|path| {
            let enabled = fs::read_to_string(path.join("cgroup.subtree_control")).unwrap_or_default();
            enabled.split_whitespace().any(|controller| controller == "cpu")
        }),
    }
}

fn own_unified(run_dir: &Path, is_privileged: bool) -> Option<OwnCgroup> {
    own_cgroup(None, is_privileged).or_else(|| {
        // The machine or the container has mounted only cgroup v1.
        let mount_point = run_dir.join("kernel/cgroup2");
        fs::create_dir_all(&mount_point).ok()?;
        mount("cgroup2", &mount_point, "cgroup2", MountFlags::empty(), None).ok()?;
        own_cgroup(None, is_privileged)
    })
}

/// Whether a cgroup of v2 is writable. Unlike [`discover`], it moves no process and enables no controller.
pub fn is_available(run_dir: &Path, is_privileged: bool) -> bool {
    own_unified(run_dir, is_privileged).is_some_and(|own| enclosing(&own).is_some())
}

/// None if no cgroup of v2 is writable.
pub fn discover(run_dir: &Path, is_privileged: bool) -> Option<Hierarchies> {
    let unified = choose_unified(&own_unified(run_dir, is_privileged)?)?;
    let own_legacy = CONTROLLERS.into_iter().filter_map(|controller| own_cgroup(Some(controller), is_privileged));
    let mut legacy: Vec<PathBuf> = own_legacy.map(|own| own.directory).filter(|path| is_writable(path)).collect();
    legacy.sort();
    legacy.dedup();
    Some(Hierarchies { unified, legacy })
}

#[cfg(test)]
mod tests {
    use super::*;

    const MOUNTS: &str = "26 32 0:24 / /proc rw,relatime - proc proc rw\n\
        37 36 0:33 / /sys/fs/cgroup/cpuset rw shared:4 - cgroup cgroup rw,cpuset\n\
        38 36 0:34 /docker/a /sys/fs/cgroup/cpu,cpuacct ro,nosuid master:5 - cgroup cgroup rw,cpu,cpuacct\n\
        39 36 0:35 /other /sys/fs/cgroup/pids rw - cgroup cgroup rw,pids\n\
        46 36 0:42 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw\n";
    const MEMBERSHIPS: &str = "3:pids:/docker/a\n2:cpuset:/\n1:cpu,cpuacct:/docker/a\n0::/user.slice/a:b.scope\n";

    #[test]
    fn a_cgroup_is_located_relative_to_the_root_of_its_mount() {
        let find = |controller| find_own(MOUNTS, MEMBERSHIPS, controller).map(|own| (own.directory, own.is_read_only));
        assert_eq!(find(None), Some(("/sys/fs/cgroup/unified/user.slice/a:b.scope".into(), false)));
        assert_eq!(find(Some("cpu")), Some(("/sys/fs/cgroup/cpu,cpuacct".into(), true)));
        assert_eq!(find(Some("pids")), None);
        assert_eq!(find(Some("memory")), None);
    }

    #[test]
    fn cgroups_are_created_inside_the_scope_and_never_beside_it() {
        let mount_point = std::env::temp_dir().join(format!("breakwater-scopes-{}", std::process::id()));
        let scope = mount_point.join("app.slice/run.scope");
        fs::create_dir_all(&scope).unwrap();
        assert!(is_delegated(&mount_point) && !is_delegated(&scope));
        mark_delegated(&scope).unwrap();
        for directory in scope.join(LEAF).ancestors().take(3) {
            fs::write(directory.join("cgroup.procs"), "").unwrap();
        }
        for directory in [scope.clone(), scope.join(LEAF)] {
            let own = OwnCgroup { mount_point: mount_point.clone(), directory, is_read_only: false };
            assert_eq!(enclosing(&own), Some(scope.as_path()));
        }
        assert!(is_delegated(&scope));
        fs::remove_dir_all(mount_point).unwrap();
    }

    #[test]
    fn incomplete_lines_are_skipped() {
        let line = "50 36 0:42 / /elsewhere rw shared:9 - cgroup2 cgroup2";
        for length in 0..=line.len() {
            let mounts = format!("{}\n{MOUNTS}", &line[..length]);
            assert_eq!(find_own(&mounts, MEMBERSHIPS, None), find_own(MOUNTS, MEMBERSHIPS, None));
        }
    }
}
