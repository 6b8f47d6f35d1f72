//! Makes the host's images and devices agree with the records of its volumes.

use super::device::{self, Device, NODE};
use super::image_file::{self, names_in};
use super::store::{self, IMAGE, Store};
use super::{blocking, copies, encryption, lock, loop_device, requests};
use crate::host::{CALL_TIMEOUT, Host, RunningInstance};
use anyhow::Result;
use breakwater_compute_contract::snapshots::{Snapshot, SnapshotState};
use breakwater_compute_contract::volumes::{
    Attachment, AttachmentState, Volume, VolumeEvent, VolumeRequest, VolumeState,
};
use breakwater_compute_contract::{ControlRequest, Failure, Resource, prefix};
use breakwater_meta::records::from_stored;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::Instant;

const RETRY_DELAY: Duration = Duration::from_secs(2);
/// How often a volume is checked while it waits to be unmounted, or for its snapshots.
const WAIT_INTERVAL: Duration = Duration::from_millis(500);

enum Action {
    Create,
    Grow,
    /// Without an instance there is nothing to add: its next boot does that.
    Attach(Attachment, Option<RunningInstance>),
    Detach(Attachment),
    /// The device belongs to an earlier attachment or boot, or is incomplete.
    Close,
    Delete,
}

pub async fn run(host: Arc<Host>) -> Result<()> {
    let store = Store::open(&host).await?;
    let (mut records, mut running) = (host.view.mirror.changed(), host.running.subscribe());
    let mut stored = recover(&host, store).await;
    let (mut tasks, mut busy) = (JoinSet::new(), HashMap::new());
    loop {
        requests::reconcile(&host, store);
        let volumes = host.view.all::<Volume>().into_iter().filter(|volume| volume.host == host.name);
        let volumes: BTreeMap<_, _> = volumes.map(|volume| (volume.id.clone(), volume)).collect();
        stored.extend(volumes.keys().cloned());
        for id in &stored {
            if busy.values().any(|other| other == id) {
                continue;
            }
            let task = match volumes.get(id) {
                Some(volume) if next_action(&host, store, volume).is_none() => continue,
                Some(volume) => tasks.spawn(reconcile(host.clone(), volume.clone())),
                None if has_record(&host, id) => continue,
                None => tasks.spawn(remove_orphan(host.clone(), id.clone())),
            };
            busy.insert(task.id(), id.clone());
        }
        tokio::select! {
            changed = records.changed() => changed?,
            changed = running.changed() => changed?,
            Some(finished) = tasks.join_next_with_id() => {
                let (task, is_removed) = finished?;
                if let Some(id) = busy.remove(&task).filter(|_| is_removed) {
                    stored.remove(&id);
                }
            }
        }
    }
}

/// Returns the volumes that have anything on this host.
async fn recover(host: &Arc<Host>, store: &Store) -> BTreeSet<String> {
    let stored = loop {
        match store.volume_ids(host).await {
            Ok(ids) => break ids,
            Err(error) => tracing::warn!(error = format!("{error:#}"), "failed to open the host's volumes, will retry"),
        }
        tokio::time::sleep(RETRY_DELAY).await;
    };
    for id in stored.clone() {
        let host = host.clone();
        tokio::spawn(async move {
            let _lock = lock(&host, &id).await;
            if let Err(error) = copies::recover(&host, &id).await {
                tracing::warn!(volume = id, error = format!("{error:#}"), "failed to remove a volume's stale copies");
            }
        });
    }
    stored.into_iter().chain(names_in(&store.devices())).collect()
}

/// It also finds a record that can't be decoded, but not that of a volume that has moved away.
fn has_record(host: &Host, id: &str) -> bool {
    let suffix = format!("/{id}");
    let has_left = |volume: Volume| volume.host != host.name && volume.moving_from.as_ref() != Some(&host.name);
    let entries = host.view.mirror.scan_prefix(&prefix(Volume::KIND, None));
    entries.iter().any(|entry| entry.key.ends_with(suffix.as_bytes()) && !from_stored(&entry.value).is_ok_and(has_left))
}

/// An instance keeps its root volume until it stops, whatever the records say.
pub fn is_running_root(host: &Host, device: Option<&Device>) -> bool {
    device.is_some_and(|device| device.is_root && device.is_instance_running(host))
}

fn next_action(host: &Host, store: &Store, volume: &Volume) -> Option<Action> {
    match volume.state {
        VolumeState::Creating => Some(Action::Create),
        VolumeState::Failed(_) => None,
        VolumeState::Deleting => Some(Action::Delete),
        // A volume that can't grow must still be able to detach.
        VolumeState::Ready => {
            next_device_action(host, store, volume).or((volume.size_gib > volume.actual_gib).then_some(Action::Grow))
        }
    }
}

fn next_device_action(host: &Host, store: &Store, volume: &Volume) -> Option<Action> {
    let device = Device::read(store, &volume.id);
    // Reading fails while the node has no file descriptor left. Closing the device would take it from its instance.
    if device.is_none() && Device::is_recorded(store, &volume.id) {
        return None;
    }
    let is_current = |device: &Device| {
        device.is_instance_running(host) && volume.attachment.as_ref().is_some_and(|a| a.id == device.attachment_id)
    };
    let is_stale = store.devices().join(&volume.id).exists() && !device.as_ref().is_some_and(is_current);
    if is_stale && !is_running_root(host, device.as_ref()) {
        return Some(Action::Close);
    }
    let attachment = volume.attachment.clone()?;
    let instance = host.running.borrow().get(&attachment.instance_id).cloned();
    let instance = instance.filter(|instance| store.is_booted(instance));
    match attachment.state {
        AttachmentState::Detaching { .. } => Some(Action::Detach(attachment)),
        AttachmentState::Attached if instance.is_none() || device.is_some_and(|device| device.is_added) => None,
        AttachmentState::Attaching | AttachmentState::Attached => Some(Action::Attach(attachment, instance)),
    }
}

/// What an action has achieved.
enum Outcome {
    Done,
    Report(VolumeEvent),
    /// The volume is still in use.
    Waiting,
}

/// Takes one action. Returns false, since the volume stays on the host's list until its record is gone.
async fn reconcile(host: Arc<Host>, volume: Volume) -> bool {
    let result = match act(&host, &volume).await {
        Ok(Outcome::Done) => Ok(()),
        Ok(Outcome::Report(event)) => report(&host, &volume, event).await,
        Ok(Outcome::Waiting) => {
            tokio::time::sleep(WAIT_INTERVAL).await;
            Ok(())
        }
        Err(error) => Err(error),
    };
    if let Err(error) = result {
        tracing::warn!(volume = volume.id, error = format!("{error:#}"), "failed to reconcile volume, will retry");
        tokio::time::sleep(RETRY_DELAY).await;
    }
    false
}

async fn act(host: &Arc<Host>, volume: &Volume) -> Result<Outcome> {
    let store = Store::open(host).await?;
    let _lock = lock(host, &volume.id).await;
    if host.view.get::<Volume>(&volume.account, &volume.id).as_ref() != Some(volume) {
        return Ok(Outcome::Done);
    }
    let ready = Outcome::Report(VolumeEvent::Ready { size_gib: volume.size_gib });
    match next_action(host, store, volume) {
        None => Ok(Outcome::Done),
        Some(Action::Create) => {
            if let Some(source) = &volume.moving_from {
                return super::moves::pull(host, volume, source).await.map(Outcome::Report);
            }
            let created = store.create(host, volume).await;
            encryption::lock_if_unused(host, &volume.id).await?;
            match created {
                Ok(()) => Ok(ready),
                Err(error) if is_retryable(&error) => Err(error),
                Err(error) => {
                    tracing::warn!(volume = volume.id, error = format!("{error:#}"), "failed to create volume");
                    store.delete(host, &volume.id).await?;
                    Ok(Outcome::Report(VolumeEvent::Failed(format!("{error:#}"))))
                }
            }
        }
        Some(Action::Grow) => {
            let grown = grow(host, store, volume).await;
            encryption::lock_if_unused(host, &volume.id).await.and(grown).map(|()| ready)
        }
        Some(Action::Attach(attachment, instance)) => attach(host, volume, attachment, instance).await,
        Some(Action::Detach(attachment)) => {
            let device = Device::read(store, &volume.id);
            let is_forced = attachment.state == AttachmentState::Detaching { is_forced: true };
            if is_running_root(host, device.as_ref())
                || !is_forced && device.is_some_and(|device| device.is_busy(store))
            {
                return Ok(Outcome::Waiting);
            }
            device::close(host, &volume.id).await?;
            Ok(Outcome::Report(VolumeEvent::Detached { attachment_id: attachment.id }))
        }
        Some(Action::Close) => device::close(host, &volume.id).await.map(|()| Outcome::Done),
        Some(Action::Delete) => {
            let is_pending = |snapshot: &Snapshot| {
                snapshot.volume_id == volume.id && matches!(snapshot.state, SnapshotState::Pending { .. })
            };
            let is_needed = host.view.of_account::<Snapshot>(&volume.account).iter().any(is_pending);
            let is_deleted = !is_needed && delete(host, store, &volume.id).await?;
            Ok(if is_deleted { Outcome::Report(VolumeEvent::Deleted) } else { Outcome::Waiting })
        }
    }
}

fn is_retryable(error: &anyhow::Error) -> bool {
    error.chain().filter_map(|cause| cause.downcast_ref::<Failure>()).any(|failure| failure.is_retryable)
}

async fn grow(host: &Host, store: &Store, volume: &Volume) -> Result<()> {
    let (image, size_gib) = (encryption::unlock(host, volume).await?.join(IMAGE), volume.size_gib);
    let device = Device::read(store, &volume.id).filter(|device| device.number.is_some());
    let node = device.map(|device| device.path(store, NODE));
    blocking(move || {
        let image = image_file::open(&image)?;
        store::grow(&image, size_gib)?;
        image.sync_all()?;
        node.map_or(Ok(()), |node| loop_device::update_size(&image_file::open(&node)?))
    })
    .await
}

async fn attach(
    host: &Host,
    volume: &Volume,
    attachment: Attachment,
    instance: Option<RunningInstance>,
) -> Result<Outcome> {
    let attached = match &instance {
        Some(instance) => device::attach(host, volume, &attachment, instance).await,
        None => Ok(()),
    };
    let is_same_boot = host.running.borrow().get(&attachment.instance_id) == instance.as_ref();
    match attached {
        Ok(()) if attachment.state == AttachmentState::Attached => Ok(Outcome::Done),
        Ok(()) => Ok(Outcome::Report(VolumeEvent::Attached { attachment_id: attachment.id })),
        Err(error) if is_retryable(&error) || !is_same_boot || attachment.state == AttachmentState::Attached => {
            Err(error)
        }
        Err(error) => {
            tracing::warn!(volume = volume.id, error = format!("{error:#}"), "failed to attach volume, detaching it");
            device::close(host, &volume.id).await?;
            Ok(Outcome::Report(VolumeEvent::Detached { attachment_id: attachment.id }))
        }
    }
}

/// Returns false if the volume is still in use.
async fn delete(host: &Host, store: &Store, id: &str) -> Result<bool> {
    let has_copies = !copies::names(&store.directory(host, id).await?).is_empty();
    if has_copies || is_running_root(host, Device::read(store, id).as_ref()) {
        return Ok(false);
    }
    device::close(host, id).await?;
    store.delete(host, id).await.map(|()| true)
}

/// Returns whether the volume is gone.
async fn remove_orphan(host: Arc<Host>, id: String) -> bool {
    let removed = async {
        let _lock = lock(&host, &id).await;
        // It may have moved back meanwhile.
        if has_record(&host, &id) {
            return Ok(false);
        }
        delete(&host, Store::open(&host).await?, &id).await
    };
    match removed.await {
        Ok(true) => return true,
        Ok(false) => {}
        Err(error) => tracing::warn!(volume = id, error = format!("{error:#}"), "failed to remove volume, will retry"),
    }
    tokio::time::sleep(RETRY_DELAY).await;
    false
}

/// Sends a report, and waits for the record to change, so that the report isn't repeated at once.
pub async fn report(host: &Host, volume: &Volume, event: VolumeEvent) -> Result<()> {
    let request = VolumeRequest::Report { account: volume.account.clone(), id: volume.id.clone(), event };
    host.control.call::<()>(&ControlRequest::Volume(request), CALL_TIMEOUT).await?;
    let has_changed = || (host.view.get::<Volume>(&volume.account, &volume.id).as_ref() != Some(volume)).then_some(());
    host.view.mirror.until(Instant::now() + RETRY_DELAY, has_changed).await;
    Ok(())
}
