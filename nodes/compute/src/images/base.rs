//! The base image and the platform images, in the cache that all regions of a user share.

use super::builder::{BASE_SCRIPT, Build, DISK_SCRIPT, PLATFORM_SCRIPT};
use super::{Platform, sources};
use crate::sandbox::{check_program, find_program};
use anyhow::{Context, Result};
use aws_lc_rs::digest::{SHA256, digest};
use breakwater_compute_contract::images::BASE_IMAGE_GIB;
use breakwater_requirements::Problem;
use rustix::fs::{AtFlags, CWD, linkat};
use std::fs::{self, File, TryLockError};
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

const KEYRING: &str = "/usr/share/keyrings/debian-archive-keyring.gpg";
const LOCK_INTERVAL: Duration = Duration::from_millis(250);

/// Whether the keyring predates Debian 12, as that of Ubuntu 22.04 does.
pub fn is_keyring_outdated() -> bool {
    fs::read(KEYRING).is_ok_and(|keys| !String::from_utf8_lossy(&keys).contains("(12/bookworm)"))
}

pub struct BaseImage {
    directory: PathBuf,
    /// It has a hash of the recipe.
    name: String,
    /// A platform, and the image to which it is added.
    platform: Option<(Platform, Box<BaseImage>)>,
}

impl BaseImage {
    pub fn new(cache_dir: &Path, platform: Option<Platform>) -> BaseImage {
        let mut recipe = format!("{BASE_SCRIPT}{DISK_SCRIPT}{BASE_IMAGE_GIB}{}", std::env::consts::ARCH);
        recipe.extend(platform.iter().flat_map(|platform| [PLATFORM_SCRIPT, platform.packages]));
        let hash = hex::encode(&digest(&SHA256, recipe.as_bytes()).as_ref()[..6]);
        let stem = platform.map_or("debian-12".to_owned(), |platform| format!("beanstalk-{}", platform.name));
        BaseImage {
            directory: cache_dir.join("images"),
            name: format!("{stem}-{hash}"),
            platform: platform.map(|platform| (platform, Box::new(BaseImage::new(cache_dir, None)))),
        }
    }

    /// Its name in messages.
    pub fn title(&self) -> String {
        format!("the {} image", self.platform.as_ref().map_or("base", |(platform, _)| platform.name))
    }

    /// The name stays the same if the image is deleted and built again.
    pub fn path(&self) -> PathBuf {
        self.directory.join(format!("{}.ext4", self.name))
    }

    /// Returns a result for each thing that the machine needs to build the image, unless that exists.
    pub fn check(&self) -> Vec<Result<()>> {
        if self.path().exists() {
            return Vec::new();
        }
        let keyring = match Path::new(KEYRING).exists() {
            true => Ok(()),
            false => Err(Problem::missing("Debian's keys are missing", "debian-archive-keyring").into()),
        };
        vec![find_program("mmdebstrap", "mmdebstrap").map(drop), find_program("mke2fs", "e2fsprogs").map(drop), keyring]
    }

    /// Blocks until the image exists. The process that holds the lock builds it, and writes its progress into the lock
    /// file for the others.
    pub fn build(&self, first_id: u32, on_progress: &dyn Fn(&str)) -> Result<PathBuf> {
        let (path, lock_path) = (self.path(), self.directory.join(format!("{}.lock", self.name)));
        if path.exists() {
            return Ok(path);
        }
        self.check().into_iter().collect::<Result<()>>()?;
        check_program("mmdebstrap", &["--version"], "mmdebstrap")?;
        let original = self.platform.as_ref().map(|(_, base)| base.build(first_id, on_progress)).transpose()?;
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
        let (step, steps) = if self.platform.is_some() { ("extend", PLATFORM_STEPS) } else { ("install", BASE_STEPS) };
        let on_step = |line: &str| describe_step(steps, line).map_or((), |step| share_progress(&step));
        share_progress("starting");
        let (mut environment, credentials) = (sources::environment(), sources::credentials());
        environment.extend(self.platform.iter().map(|(platform, _)| ("PACKAGES".into(), platform.packages.into())));
        let build = Build { step, first_id, environment, input: &mut &credentials[..], on_progress: &on_step };
        let disk = build.run(&self.directory, original.as_deref())?;
        disk.sync_all()?;
        linkat(CWD, format!("/proc/self/fd/{}", disk.as_raw_fd()), CWD, &path, AtFlags::SYMLINK_FOLLOW)?;
        File::open(&self.directory)?.sync_all()?;
        Ok(path)
    }
}

/// The start of a script's message, and the step that it announces.
type Steps = &'static [(&'static str, &'static str)];

const BASE_STEPS: Steps = &[
    ("running apt-get update", "reading the package lists"),
    ("downloading packages", "downloading packages"),
    ("installing essential packages", "installing essential packages"),
    ("installing remaining packages", "installing the other packages"),
    ("running --customize-hook", "configuring the system"),
    ("writing the disk", "writing the disk"),
];
const PLATFORM_STEPS: Steps = &[
    ("unpacking the base image", "unpacking the base image"),
    ("running apt-get update", "reading the package lists"),
    ("adding the platform", "installing the platform's packages"),
    ("writing the disk", "writing the disk"),
];

fn describe_step(steps: Steps, line: &str) -> Option<String> {
    let index = steps.iter().position(|(start, _)| line.starts_with(start))?;
    Some(format!("{} (step {} of {})", steps[index].1, index + 1, steps.len()))
}
