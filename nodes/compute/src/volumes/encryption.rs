//! Encrypted volumes. Their directory is that of a [`breakwater_encrypted_fs`], whose key is the volume's data key.
//!
//! The key reaches the file system's process through a pipe, and exists only in its memory while the volume is in use.

use super::image_file::{POLL_INTERVAL, ignore_missing};
use super::step::{self, Step};
use super::store::{Store, create_private_directory, is_mount_point};
use super::{blocking, copies};
use crate::host::{CALL_TIMEOUT, Host};
use crate::sandbox::{has_exited, read_pid_file};
use anyhow::{Context, Result, bail};
use breakwater_compute_contract::ControlRequest;
use breakwater_compute_contract::volumes::{Volume, VolumeRequest};
use breakwater_encrypted_fs::READY_MESSAGE;
use breakwater_types::formats::INTEGRITY;
use rustix::mount::{UnmountFlags, unmount};
use std::fs;
use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::Instant;
use zeroize::Zeroizing;

const UNLOCK_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the directory in which a volume's files read as plaintext. The caller holds the volume's lock.
pub async fn unlock(host: &Host, volume: &Volume) -> Result<PathBuf> {
    let store = Store::open(host).await?;
    let directory = store.directory(host, &volume.id).await?;
    if volume.encryption.is_none() {
        return Ok(directory);
    }
    let state = store.unlocked().join(&volume.id);
    let (plain, pid_file, log) = (state.join("plain"), state.join("pid"), state.join("log"));
    let is_ready = || fs::read_to_string(&log).is_ok_and(|text| text.contains(READY_MESSAGE)) && is_mount_point(&plain);
    if read_pid_file(&pid_file).is_some() && is_ready() {
        return Ok(plain);
    }
    lock(store, &volume.id).await?;
    let request =
        ControlRequest::Volume(VolumeRequest::DataKey { account: volume.account.clone(), id: volume.id.clone() });
    let key = host.control.call::<[u8; 32]>(&request, CALL_TIMEOUT).await.map(Zeroizing::new);
    let key = key.context("failed to get the volume's key")?;
    let (reader, mut writer) = std::io::pipe()?;
    writer.write_all(key.as_slice())?;
    drop(writer);
    create_private_directory(&plain)?;
    let has_redundant_headers = host.formats.active() >= INTEGRITY;
    let serve = Step::ServeEncrypted { directory, mount_point: plain.clone(), has_redundant_headers };
    let daemon = serve.as_daemon(&pid_file, &log)?;
    step::run(host, &daemon, reader.into()).await?;
    let deadline = Instant::now() + UNLOCK_TIMEOUT;
    while !is_ready() {
        if read_pid_file(&pid_file).is_none() || Instant::now() >= deadline {
            bail!("failed to unlock the volume: {}", fs::read_to_string(&log).unwrap_or_default().trim());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(plain)
}

/// The directory of [`unlock`], for a volume that is in use.
pub async fn plain_directory(host: &Host, id: &str) -> Result<PathBuf> {
    let store = Store::open(host).await?;
    let state = store.unlocked().join(id);
    if state.exists() { Ok(state.join("plain")) } else { store.directory(host, id).await }
}

/// Discards a volume's key unless the volume has a device or a copy. The caller holds the volume's lock.
pub async fn lock_if_unused(host: &Host, id: &str) -> Result<()> {
    let store = Store::open(host).await?;
    if !store.unlocked().join(id).exists() || store.devices().join(id).exists() {
        return Ok(());
    }
    if copies::names(&store.directory(host, id).await?).is_empty() { lock(store, id).await } else { Ok(()) }
}

pub async fn lock(store: &Store, id: &str) -> Result<()> {
    let state = store.unlocked().join(id);
    // The file system caches no writes, so nothing is lost.
    step::kill(&state.join("pid")).await?;
    blocking(move || {
        // This fails if nothing is mounted. If something stays mounted, the directory can't be removed.
        let _ = unmount(state.join("plain"), UnmountFlags::DETACH);
        ignore_missing(fs::remove_dir(state.join("plain")))?;
        Ok(ignore_missing(fs::remove_dir_all(state))?)
    })
    .await
}

/// Whether a volume was unlocked, and the process that serves its plaintext has exited since.
pub fn has_lost_process(store: &Store, id: &str) -> bool {
    has_exited(&store.unlocked().join(id).join("pid"))
}
