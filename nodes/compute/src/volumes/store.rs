//! Where images are stored, and how they are created and deleted.
//!
//! Each volume has a directory. If the host's disk can't share blocks between files, a privileged node puts these
//! directories into the *pool*, a btrfs file system in a sparse file, so that clones and copies are instant.

use super::image_file::{self, ignore_missing, names_in};
use super::{GIB, blocking, encryption, loop_device, step};
use crate::host::{Host, RunningInstance};
use crate::images::Platform;
use crate::sandbox::find_program;
use crate::{images, snapshots};
use anyhow::{Context, Result, ensure};
use breakwater_compute_contract::Failure;
use breakwater_compute_contract::instances::Instance;
use breakwater_compute_contract::volumes::{Volume, VolumeSource};
use rustix::fs::{ioctl_ficlone, statvfs};
use rustix::mount::{FsOpenFlags, MountFlags, fsopen, mount};
use std::fs::{self, DirBuilder, File};
use std::io::Write;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::process::Command;

pub const IMAGE: &str = "image";
pub const NEW_IMAGE: &str = "image.new";
/// How long the kernel may take to unmount the pool of a sandbox that was killed.
const POOL_RELEASE_TIMEOUT: Duration = Duration::from_secs(30);
const POOL_BYTES_MIN: u64 = 2 * GIB;
/// No volume is created in a pool with less free space.
const POOL_RESERVE_BYTES: u64 = GIB / 4;

pub struct Store {
    /// A tmpfs of the sandbox.
    runtime: PathBuf,
    /// On the host's disk.
    data: PathBuf,
    /// The directory of the volumes' directories. It is mounted at first use.
    root: tokio::sync::OnceCell<PathBuf>,
    base_import: tokio::sync::Mutex<()>,
}

impl Store {
    pub async fn open(host: &Host) -> Result<&Store> {
        let open = async || {
            let runtime = std::path::absolute(host.settings.common.run_dir.join("volumes"))?;
            let data = std::path::absolute(host.settings.common.data_dir.join("volumes"))?;
            create_private_directory(&runtime)?;
            if !is_mount_point(&runtime) {
                mount("volumes", &runtime, "tmpfs", MountFlags::NOSUID, c"mode=700")
                    .context("failed to mount a tmpfs")?;
            }
            for name in ["devices", "booted", "unlocked", "pool"] {
                create_private_directory(&runtime.join(name))?;
            }
            Ok(Store { runtime, data, root: Default::default(), base_import: Default::default() })
        };
        host.volumes.store.get_or_try_init(open).await
    }

    pub fn devices(&self) -> PathBuf {
        self.runtime.join("devices")
    }

    pub fn unlocked(&self) -> PathBuf {
        self.runtime.join("unlocked")
    }

    /// Records that an instance has its own `/dev`.
    pub fn set_booted(&self, instance: &RunningInstance) -> Result<()> {
        Ok(fs::write(self.runtime.join("booted").join(&instance.id), instance.pid.to_string())?)
    }

    pub fn is_booted(&self, instance: &RunningInstance) -> bool {
        fs::read_to_string(self.runtime.join("booted").join(&instance.id))
            .is_ok_and(|pid| pid == instance.pid.to_string())
    }

    pub fn has_booted(&self, instance_id: &str) -> bool {
        self.runtime.join("booted").join(instance_id).exists()
    }

    pub fn clear_booted(&self, instance_id: &str) -> Result<()> {
        Ok(ignore_missing(fs::remove_file(self.runtime.join("booted").join(instance_id)))?)
    }

    /// The directory with a volume's files as they are on disk, and so encrypted if the volume is.
    pub async fn directory(&self, host: &Host, id: &str) -> Result<PathBuf> {
        Ok(self.root(host).await?.join(id))
    }

    /// The volumes that have a directory.
    pub async fn volume_ids(&self, host: &Host) -> Result<Vec<String>> {
        if !self.data.exists() {
            return Ok(Vec::new());
        }
        Ok(names_in(self.root(host).await?).into_iter().filter(|name| name.starts_with("vol-")).collect())
    }

    async fn root(&self, host: &Host) -> Result<&PathBuf> {
        let open = async || {
            create_private_directory(&self.data)?;
            let (plain, pool) = (self.data.join("images"), self.data.join("pool"));
            if !pool.exists() && (plain.exists() || !self.needs_pool(host)?) {
                create_private_directory(&plain)?;
                return Ok(plain);
            }
            ensure!(
                host.sandbox.is_privileged(),
                "this host's volumes were created by root, and need root's privileges"
            );
            self.mount_pool(host, &pool).await.context("failed to mount the pool of volumes")
        };
        self.root.get_or_try_init(open).await
    }

    fn needs_pool(&self, host: &Host) -> Result<bool> {
        let is_possible = host.sandbox.is_privileged()
            && find_program("mkfs.btrfs", "btrfs-progs").is_ok()
            && fsopen("btrfs", FsOpenFlags::FSOPEN_CLOEXEC).is_ok();
        let paths = ["probe-source", "probe-target"].map(|name| self.data.join(name));
        let (mut source, target) = (image_file::create(&paths[0])?, image_file::create(&paths[1])?);
        paths.iter().try_for_each(fs::remove_file)?;
        source.write_all(b"probe")?;
        Ok(is_possible && ioctl_ficlone(&target, &source).is_err())
    }

    async fn mount_pool(&self, host: &Host, pool: &Path) -> Result<PathBuf> {
        let target = self.runtime.join("pool");
        if is_mount_point(&target) {
            return Ok(target);
        }
        // The hosts of three zones may share the disk with each other and with the other nodes.
        let automatic_bytes = free_bytes(&self.data)? / 4 / GIB * GIB;
        let bytes =
            host.settings.volumes.pool_gib.map_or(automatic_bytes, |gib| u64::from(gib) * GIB).max(POOL_BYTES_MIN);
        if !pool.exists() {
            let temporary = self.data.join("pool.new");
            image_file::create(&temporary)?.set_len(bytes)?;
            let mut format = Command::new(find_program("mkfs.btrfs", "btrfs-progs")?);
            format.args(["--quiet", "--nodiscard", "--metadata", "single"]).arg(&temporary);
            step::run_program(host, &mut format).await?;
            let pool = pool.to_owned();
            blocking(move || image_file::commit(&temporary, &pool)).await?;
        }
        let file = image_file::try_open_exclusive(pool, POOL_RELEASE_TIMEOUT).await?;
        let file = file.ok_or_else(|| Failure::retryable("the pool is still mounted elsewhere"))?;
        let must_grow = file.metadata()?.len() < bytes;
        if must_grow {
            file.set_len(bytes)?;
        }
        let (node, mount_point) = (self.runtime.join("pool-device"), target.clone());
        blocking(move || {
            // Without direct I/O, the blocks that clones share are cached once for all instances.
            let _device = loop_device::bind(&file, &node, false)?;
            let flags = MountFlags::NOATIME | MountFlags::NODEV | MountFlags::NOSUID;
            Ok(mount(&node, &mount_point, "btrfs", flags, c"nodatacow,discard=async")?)
        })
        .await?;
        if must_grow {
            let mut resize = Command::new(find_program("btrfs", "btrfs-progs")?);
            step::run_program(host, resize.args(["filesystem", "resize", "max"]).arg(&target)).await?;
        }
        Ok(target)
    }

    /// Creates a volume's image unless it exists. The image appears only when it is complete.
    pub async fn create(&self, host: &Arc<Host>, volume: &Volume) -> Result<()> {
        let directory = self.directory(host, &volume.id).await?;
        if directory.join(IMAGE).exists() {
            return Ok(());
        }
        self.check_space(host).await?;
        create_private_directory(&directory)?;
        let temporary = encryption::unlock(host, volume).await?.join(NEW_IMAGE);
        let file = image_file::create(&temporary)?;
        if volume.source == VolumeSource::BaseImage {
            let (base, target) = (self.base_image(host, platform_of(host, volume)?).await?, file.try_clone()?);
            blocking(move || image_file::copy(&base, &target)).await.context("failed to copy the base image")?;
        }
        grow(&file, volume.size_gib)?;
        if let VolumeSource::Snapshot(snapshot_id) = &volume.source {
            snapshots::restore(host, volume, snapshot_id, &temporary).await?;
        }
        blocking(move || image_file::commit(&temporary, &temporary.with_file_name(IMAGE))).await?;
        // The parent of an encrypted volume's mount isn't that of its directory.
        blocking(move || directory.ancestors().take(2).try_for_each(|path| Ok(File::open(path)?.sync_all()?))).await
    }

    async fn check_space(&self, host: &Host) -> Result<()> {
        let reserve_gib = host.settings.volumes.reserve_gib;
        let has_space = free_bytes(&self.data)? >= u64::from(reserve_gib) * GIB;
        ensure!(has_space, "the host's disk has less than {reserve_gib} GiB free (volume_reserve_gib)");
        let has_space = free_bytes(self.root(host).await?)? >= POOL_RESERVE_BYTES;
        ensure!(has_space, "the host's space for volumes is used up (volume_pool_gib)");
        Ok(())
    }

    /// Opens the base image or a platform's. A pool gets a copy of its own, which its volumes share blocks with.
    async fn base_image(&self, host: &Arc<Host>, platform: Option<Platform>) -> Result<File> {
        let (original, root) = (images::base_disk(host, platform).await?, self.root(host).await?);
        if root.starts_with(&self.data) {
            return Ok(File::open(original)?);
        }
        let _lock = self.base_import.lock().await;
        let directory = root.join(platform.map_or("base", |platform| platform.name));
        let imported = directory.join(original.file_name().context("the base image has no name")?);
        blocking(move || {
            if !imported.exists() {
                ignore_missing(fs::remove_dir_all(&directory))?;
                create_private_directory(&directory)?;
                let temporary = directory.join(NEW_IMAGE);
                image_file::copy(&File::open(original)?, &image_file::create(&temporary)?)?;
                image_file::commit(&temporary, &imported)?;
            }
            Ok(File::open(imported)?)
        })
        .await
    }

    pub async fn delete(&self, host: &Host, id: &str) -> Result<()> {
        let directory = self.directory(host, id).await?;
        blocking(move || Ok(ignore_missing(fs::remove_dir_all(directory))?)).await
    }
}

/// A root volume has the platform of its instance's image.
fn platform_of(host: &Host, volume: &Volume) -> Result<Option<Platform>> {
    let Some(attachment) = &volume.attachment else { return Ok(None) };
    let instance = host.view.get::<Instance>(&volume.account, &attachment.instance_id);
    let instance = instance.ok_or_else(|| Failure::retryable("the record of the volume's instance is missing"))?;
    Ok(Platform::from_image_id(&instance.image_id))
}

/// Extends an image. It never shrinks one.
pub fn grow(image: &File, size_gib: u32) -> Result<()> {
    let bytes = u64::from(size_gib) * GIB;
    if image.metadata()?.len() < bytes {
        image.set_len(bytes).with_context(|| format!("the host can't store a volume of {size_gib} GiB"))?;
    }
    Ok(())
}

pub fn create_private_directory(path: &Path) -> Result<()> {
    let created = DirBuilder::new().recursive(true).mode(0o700).create(path);
    created.with_context(|| format!("failed to create {}", path.display()))
}

pub fn is_mount_point(path: &Path) -> bool {
    let device = |path: &Path| fs::metadata(path).ok().map(|metadata| metadata.dev());
    device(path).is_some_and(|own| path.parent().and_then(device) != Some(own))
}

fn free_bytes(path: &Path) -> Result<u64> {
    let space = statvfs(path)?;
    Ok(space.f_bavail.saturating_mul(space.f_frsize))
}
