//! What every region needs of the machine.

use super::nodes;
use crate::{Region, names, programs};
use anyhow::{Context, Result, ensure};
use breakwater_requirements::{Feature, Problem, Report};
use rustix::fs::{Access, access, statvfs};
use rustix::process::{Resource, geteuid, getrlimit};
use std::collections::BTreeSet;
use std::path::Path;

/// A new region takes about 26 MB, and its nodes stop once less than 40 MiB are free.
const FREE_MIB_MIN: u64 = 100;
/// Less is enough for tables, but objects, databases and volumes each leave a reserve untouched.
const FREE_MIB_RECOMMENDED: u64 = 4_096;
/// Nodes that hold many connections raise their limit to the hard one, and need up to three files for each.
const OPEN_FILES_RECOMMENDED: u64 = 4_096;

/// The kernel's settings that deny namespaces to ordinary users: each with the value that does, and one that allows them.
const NAMESPACE_SETTINGS: [(&str, &str, &str); 3] = [
    // The default of Ubuntu 24.04.
    ("kernel.apparmor_restrict_unprivileged_userns", "1", "0"),
    ("kernel.unprivileged_userns_clone", "0", "1"),
    ("user.max_user_namespaces", "0", "15000"),
];

pub fn report(region: &Region) -> Report {
    let mut report = Report::new(Feature::Region);
    let checks = [check_programs, check_ports, check_folder, describe_open_files, describe_user];
    for check in checks {
        match check(region) {
            Ok(note) => report.notes.push(note),
            Err(error) => report.problems.push(Problem::new(format!("{error:#}"))),
        }
    }
    report
}

fn check_programs(region: &Region) -> Result<String> {
    programs::all_must_be_there(&region.binaries, &region.hosts)?;
    let names: BTreeSet<&str> = region.hosts.iter().map(|host| host.kind.binary()).chain([programs::AGENT]).collect();
    for name in names {
        nodes::output(&region.binaries.join(name), &["--help".as_ref()], "")?;
    }
    Ok(format!("the hosts' programs are in {}", region.binaries.display()))
}

fn check_ports(region: &Region) -> Result<String> {
    region.ports_must_be_free()?;
    let ports: Vec<String> = region.settings.published_ports().map(|port| port.to_string()).collect();
    Ok(format!("no other program listens on the ports {}", ports.join(" and ")))
}

fn check_folder(region: &Region) -> Result<String> {
    if !region.is_kept() {
        names::must_fit("a region", &region.settings.name)?;
    }
    names::sockets_must_fit(region)?;
    let folder = region.root.ancestors().find(|path| path.exists()).unwrap_or(Path::new("/"));
    let is_writable = folder.is_dir() && access(folder, Access::WRITE_OK | Access::EXEC_OK).is_ok();
    ensure!(is_writable, "{} is not a writable folder: choose another one with --root", folder.display());
    let disk = statvfs(folder).with_context(|| folder.display().to_string())?;
    // Some network and FUSE file systems report no size at all.
    if disk.f_blocks == 0 {
        return Ok(format!("the free space for {} is unknown", region.root.display()));
    }
    let free_mib = disk.f_bavail.saturating_mul(disk.f_frsize) >> 20;
    let free = format!("{free_mib} MiB are free for {}", region.root.display());
    ensure!(free_mib >= FREE_MIB_MIN, "only {free}, which needs {FREE_MIB_MIN}: choose another disk with --root");
    Ok(match free_mib < FREE_MIB_RECOMMENDED {
        true => format!("only {free}: objects, databases and volumes may be refused"),
        false => format!("{} GiB are free for {}", free_mib >> 10, region.root.display()),
    })
}

fn describe_open_files(_: &Region) -> Result<String> {
    Ok(match getrlimit(Resource::Nofile).maximum {
        None => "open files are unlimited".to_owned(),
        Some(limit) if limit < OPEN_FILES_RECOMMENDED => format!(
            "only {limit} open files are allowed, which limits connections: raise `nofile` in /etc/security/limits.conf, \
             or with `docker run --ulimit`"
        ),
        Some(limit) => format!("{limit} open files are allowed"),
    })
}

fn describe_user(_: &Region) -> Result<String> {
    Ok(match geteuid().is_root() {
        true => "running as root: databases and caches run as the users of their packages".to_owned(),
        false => "running as an ordinary user: instances and encrypted databases use user namespaces".to_owned(),
    })
}

pub fn namespace_restrictions() -> Vec<Problem> {
    let read = |name: &str| std::fs::read_to_string(Path::new("/proc/sys").join(name.replace('.', "/"))).ok();
    restrictions(geteuid().is_root(), read)
}

fn restrictions(is_root: bool, setting: impl Fn(&str) -> Option<String>) -> Vec<Problem> {
    // Only the limits apply to root too.
    let applicable = NAMESPACE_SETTINGS.into_iter().filter(|(name, ..)| !is_root || name.starts_with("user."));
    let denying = applicable.filter(|(name, denies, _)| setting(name).is_some_and(|value| value.trim() == *denies));
    denying
        .map(|(name, _, allows)| {
            Problem::new(format!("the kernel restricts user namespaces: `sudo sysctl -w {name}={allows}` allows them"))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn apparmor_restricts_the_namespaces_of_ordinary_users_on_ubuntu() {
        let ubuntu = |name: &str| Some(if name.starts_with("kernel.") { "1\n" } else { "63000\n" }.to_owned());
        let [problem] = &restrictions(false, ubuntu)[..] else { panic!("one problem is expected") };
        assert!(problem.text.contains("sysctl -w kernel.apparmor_restrict_unprivileged_userns=0"), "{problem}");
        assert!(restrictions(true, ubuntu).is_empty());
        assert!(restrictions(false, |_| None).is_empty());
    }
}
