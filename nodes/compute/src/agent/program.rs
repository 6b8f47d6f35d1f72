//! The program `host-agent` as instances see it.
//!
//! The node copies it into a directory, with the machine's dynamic loader and libraries, because an image may have older
//! ones. Each instance mounts that directory read-only. An instance keeps the version that it has booted with.

use crate::host::{GuestContent, GuestFile, Host};
use anyhow::{Context, Result, ensure};
use std::fs::{self, File, Permissions};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::process::Command;
use tokio::sync::OnceCell;

/// systemd leaves mounts under `/dev` alone when it shuts down.
pub const MOUNT_POINT: &str = "/dev/.ssm-agent";
const PROGRAM: &str = "host-agent";
/// The loader's file gives the process its name.
const LOADER: &str = "amazon-ssm-agent";
const UNIT: &str = "amazon-ssm-agent.service";

/// The directory with this node's version, from the first boot on.
#[derive(Default)]
pub struct State(OnceCell<PathBuf>);

fn versions_directory(host: &Host) -> PathBuf {
    host.settings.common.run_dir.join("instance-agent")
}

/// Must be called before any instance boots. A copy isn't synced, but after a loss of power no instance runs either.
pub fn remove_unused(host: &Host) {
    if host.running.borrow().is_empty() {
        let _ = fs::remove_dir_all(versions_directory(host));
    }
}

/// Returns the directory that instances mount. Without one, an instance still boots, but has no agent.
pub async fn directory(host: &Host) -> Option<PathBuf> {
    let versions = versions_directory(host);
    let copy = async || tokio::task::spawn_blocking(move || copy_into(&versions)).await?;
    let result = host.agent_program.0.get_or_try_init(copy).await;
    let warn = |error: &anyhow::Error| {
        tracing::warn!(error = format!("{error:#}"), "failed to provide the SSM agent, the instance boots without it");
    };
    result.inspect_err(warn).ok().cloned()
}

fn copy_into(versions: &Path) -> Result<PathBuf> {
    let program = std::env::current_exe()?.with_file_name(PROGRAM);
    // With this variable, the loader lists the libraries instead of running the program.
    let listing = Command::new(&program).arg("--help").env("LD_TRACE_LOADED_OBJECTS", "1").output();
    let listing = listing.with_context(|| format!("failed to run {}", program.display()))?;
    let listing = String::from_utf8_lossy(&listing.stdout);
    let mut files = libraries(&listing);
    ensure!(files.iter().any(|(name, _)| *name == LOADER), "{} has no dynamic loader", program.display());
    files.push((PROGRAM, &program));
    let mut version = DefaultHasher::new();
    for (name, path) in &files {
        let metadata = fs::metadata(path).with_context(|| path.display().to_string())?;
        (name, metadata.ino(), metadata.len(), metadata.mtime(), metadata.mtime_nsec()).hash(&mut version);
    }
    let (directory, partial) = (versions.join(format!("{:016x}", version.finish())), versions.join("partial"));
    if !directory.exists() {
        let _ = fs::remove_dir_all(&partial);
        fs::create_dir_all(&partial)?;
        // No user of an instance owns these files, so even its root can't change them.
        let mode = Permissions::from_mode(0o755);
        for (name, path) in files {
            let mut copy = File::create(partial.join(name))?;
            std::io::copy(&mut File::open(path)?, &mut copy).with_context(|| format!("failed to copy {name}"))?;
            copy.set_permissions(mode.clone())?;
        }
        fs::set_permissions(&partial, mode)?;
        fs::rename(&partial, &directory)?;
    }
    Ok(directory)
}

/// Returns the name that each listed file needs in the directory, and its path on the machine.
fn libraries(listing: &str) -> Vec<(&str, &Path)> {
    let files = listing.lines().filter_map(|line| {
        let (file, _address) = line.trim().rsplit_once(" (")?;
        let (name, path) = file.split_once(" => ").unwrap_or((file, file));
        let is_loader = name.starts_with('/') && name.rsplit('/').next()?.starts_with("ld");
        let is_library = !name.contains('/') && path.starts_with('/');
        (is_loader || is_library).then(|| (if is_loader { LOADER } else { name }, Path::new(path)))
    });
    files.collect()
}

pub fn guest_files() -> Vec<GuestFile> {
    let file = |path: &str, mode, text: &str| GuestFile {
        path: path.to_owned(),
        content: GuestContent::File { mode, bytes: text.into() },
    };
    let script =
        format!("#!/bin/sh\nexec {MOUNT_POINT}/{LOADER} --library-path {MOUNT_POINT} {MOUNT_POINT}/{PROGRAM} \"$@\"\n");
    let unit = format!("/usr/lib/systemd/system/{UNIT}");
    vec![
        file("/usr/lib/breakwater/ssm-agent", 0o755, &script),
        file(&unit, 0o644, include_str!("../../guest/units/amazon-ssm-agent.service")),
        GuestFile {
            path: format!("/etc/systemd/system/multi-user.target.wants/{UNIT}"),
            content: GuestContent::Symlink(unit),
        },
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_listing_yields_the_libraries_and_the_loader() {
        let listing = "\tlinux-vdso.so.1 (0x7f01)\n\t/opt/preloaded.so (0x7f02)\n\tlibc.so.6 => /my lib/libc.so.6 (0x7f03)\n\
                       \t/lib64/ld-linux-x86-64.so.2 (0x7f04)\n";
        let expected = [("libc.so.6", "/my lib/libc.so.6"), (LOADER, "/lib64/ld-linux-x86-64.so.2")];
        assert_eq!(libraries(listing), expected.map(|(name, path)| (name, Path::new(path))));
    }
}
