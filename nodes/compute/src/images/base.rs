//! The base image in the cache that all regions of a user share.

use super::builder::{BASE_SCRIPT, Build, DISK_SCRIPT};
use super::sources;
use crate::sandbox::find_program;
use anyhow::{Context, Result, ensure};
use aws_lc_rs::digest::{SHA256, digest};
use breakwater_compute_contract::images::BASE_IMAGE_GIB;
use rustix::fs::{AtFlags, CWD, linkat};
use std::fs::{self, File, TryLockError};
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

const KEYRING: &str = "/usr/share/keyrings/debian-archive-keyring.gpg";
const LOCK_INTERVAL: Duration = Duration::from_millis(250);

pub struct BaseImage {
    directory: PathBuf,
    /// It has a hash of the recipe.
    name: String,
}

impl BaseImage {
    pub fn new(cache_dir: &Path) -> BaseImage {
        let recipe = format!("{BASE_SCRIPT}{DISK_SCRIPT}{BASE_IMAGE_GIB}{}", std::env::consts::ARCH);
        let hash = hex::encode(&digest(&SHA256, recipe.as_bytes()).as_ref()[..6]);
        BaseImage { directory: cache_dir.join("images"), name: format!("debian-12-{hash}") }
    }

    /// The name stays the same if the image is deleted and built again.
    pub fn path(&self) -> PathBuf {
        self.directory.join(format!("{}.ext4", self.name))
    }

    /// Fails unless the image exists or the machine can build it.
    pub fn check(&self) -> Result<()> {
        if !self.path().exists() {
            find_program("mmdebstrap", "mmdebstrap")?;
            find_program("mke2fs", "e2fsprogs")?;
            ensure!(
                Path::new(KEYRING).exists(),
                "Debian's keys are missing: install the package debian-archive-keyring"
            );
        }
        Ok(())
    }

    /// Blocks until the image exists. The process that holds the lock builds it, and writes its progress into the lock
    /// file for the others.
    pub fn build(&self, first_id: u32, on_progress: &dyn Fn(&str)) -> Result<PathBuf> {
        let (path, lock_path) = (self.path(), self.directory.join(format!("{}.lock", self.name)));
        if path.exists() {
            return Ok(path);
        }
        self.check()?;
        let lock = fs::create_dir_all(&self.directory)
            .and_then(|()| File::options().write(true).create(true).truncate(false).open(&lock_path))
            .with_context(|| format!("failed to write to {}", self.directory.display()))?;
        let mut previous_step = String::new();
        loop {
            match lock.try_lock() {
                Ok(()) => break,
                Err(TryLockError::WouldBlock) => std::thread::sleep(LOCK_INTERVAL),
                Err(TryLockError::Error(error)) => return Err(error).context("failed to lock the image cache"),
            }
            let step = fs::read_to_string(&lock_path).unwrap_or_default();
            if !step.is_empty() && step != previous_step {
                on_progress(&step);
                previous_step = step;
            }
        }
        if path.exists() {
            return Ok(path);
        }
        let share_progress = |step: &str| {
            // The build doesn't depend on its progress being visible.
            let _ = lock.set_len(0).and_then(|()| lock.write_all_at(step.as_bytes(), 0));
            on_progress(step);
        };
        let on_step = |line: &str| describe_step(line).map_or((), share_progress);
        share_progress("starting");
        let (environment, credentials) = (sources::environment(), sources::credentials());
        let build =
            Build { step: "install", first_id, environment, input: &mut &credentials[..], on_progress: &on_step };
        let disk = build.run(&self.directory)?;
        disk.sync_all()?;
        linkat(CWD, format!("/proc/self/fd/{}", disk.as_raw_fd()), CWD, &path, AtFlags::SYMLINK_FOLLOW)?;
        File::open(&self.directory)?.sync_all()?;
        Ok(path)
    }
}

/// Selects the main steps from mmdebstrap's messages.
fn describe_step(line: &str) -> Option<&'static str> {
    let steps = [
        ("running apt-get update", "reading the package lists (step 1 of 6)"),
        ("downloading packages", "downloading packages (step 2 of 6)"),
        ("installing essential packages", "installing essential packages (step 3 of 6)"),
        ("installing remaining packages", "installing the other packages (step 4 of 6)"),
        ("running --customize-hook", "configuring the system (step 5 of 6)"),
        ("writing the disk", "writing the disk (step 6 of 6)"),
    ];
    steps.into_iter().find(|(start, _)| line.starts_with(start)).map(|(_, step)| step)
}
