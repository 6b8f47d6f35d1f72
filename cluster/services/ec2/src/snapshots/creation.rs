//! CreateSnapshot, CreateSnapshots and CopySnapshot.

use super::{Content, SnapshotData, completed, describe, pending_of};
use crate::errors::{invalid_value, missing, unsupported};
use crate::kinds::{self, Kind};
use crate::operation::{Ec2Operation, Invocation, Target};
use crate::store::Store;
use crate::volumes::encryption::{self, KeyRequest};
use crate::volumes::unreachable_hosts::reachable;
use crate::volumes::{self, required};
use crate::{API, ec2_operation, instances};
use breakwater_aws::AwsError;
use breakwater_compute_contract::instances::Instance;
use breakwater_compute_contract::snapshots::{NO_VOLUME, Snapshot, SnapshotState};
use breakwater_compute_contract::volumes::{Encryption, Volume};
use breakwater_resources::{Tag, user_tags};
use breakwater_types::NodeName;
use serde::Deserialize;
use serde_json::{Value, json};
use std::time::Duration;

const SNAPSHOTS_MAX: usize = 10_000;
const PENDING_PER_VOLUME_MAX: usize = 5;
const DESCRIPTION_CHARS_MAX: usize = 255;
const PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// The part of a request's time that is left for its response.
const RESPONSE_TIME: Duration = Duration::from_secs(1);

/// A pending snapshot that has neither a volume nor a source.
fn new_snapshot(store: &Store<'_>, host: &NodeName, size_gib: u32, description: String) -> Snapshot {
    Snapshot {
        id: kinds::SNAPSHOT.new_id(),
        account: store.account(),
        volume_id: NO_VOLUME.to_owned(),
        host: host.clone(),
        size_gib,
        state: SnapshotState::Pending { percent: 0 },
        encryption: None,
        description,
        started_unix_ms: store.now_unix_ms,
        copied_from: None,
    }
}

fn insert(store: &mut Store<'_>, snapshot: Snapshot) -> Result<Snapshot, AwsError> {
    if snapshot.description.chars().count() > DESCRIPTION_CHARS_MAX {
        return Err(invalid_value(format!("A description has at most {DESCRIPTION_CHARS_MAX} characters.")));
    }
    if store.all::<Snapshot>()?.len() >= SNAPSHOTS_MAX {
        let message = format!("An account has at most {SNAPSHOTS_MAX} snapshots.");
        return Err(AwsError::client("SnapshotLimitExceeded", message));
    }
    let readable_ids = snapshot.copied_from.iter().cloned().collect();
    store.create(&snapshot)?;
    store.put(&SnapshotData {
        id: snapshot.id.clone(),
        account: store.account(),
        encryption: snapshot.encryption.clone(),
        content: Content::Uploading { host: snapshot.host.clone(), is_captured: false, readable_ids },
    })?;
    Ok(snapshot)
}

/// Stores a pending snapshot of a volume, which its host then uploads.
pub fn create(store: &mut Store<'_>, volume: &Volume, description: String) -> Result<Snapshot, AwsError> {
    volumes::check_usable(store, volume)?;
    if pending_of(store, &volume.id)? >= PENDING_PER_VOLUME_MAX {
        let message = format!("A volume has at most {PENDING_PER_VOLUME_MAX} pending snapshots.");
        return Err(AwsError::client("ConcurrentSnapshotLimitExceeded", message));
    }
    let snapshot = new_snapshot(store, &volume.host, volume.size_gib, description);
    insert(store, Snapshot { volume_id: volume.id.clone(), encryption: volume.encryption.clone(), ..snapshot })
}

/// Stores a pending snapshot without a volume. The import of an image on `host` uploads it.
pub fn create_for_import(
    store: &mut Store<'_>,
    host: &NodeName,
    size_gib: u32,
    description: String,
) -> Result<Snapshot, AwsError> {
    insert(store, new_snapshot(store, host, size_gib, description))
}

/// Waits until the hosts have copied the volumes of these described snapshots, unless they are unreachable. If the
/// request runs out of time first, the point in time of a snapshot is after the response.
pub async fn wait_for_capture(op: &Invocation<'_>, descriptions: &[Value]) {
    let (view, account) = (&op.ctx.view, &op.call.scope.account);
    let ids = || descriptions.iter().filter_map(|description| description["SnapshotId"].as_str());
    let uncaptured_host = |id: &str| match view.get::<SnapshotData>(account, id)?.content {
        Content::Uploading { host, is_captured: false, .. } => Some(host),
        _ => None,
    };
    // The mirror may not have a new snapshot yet.
    let is_captured = |id: &str| view.exists::<Snapshot>(account, id) && uncaptured_host(id).is_none();
    let all_captured = || ids().all(is_captured).then_some(());
    let is_host_down = async {
        loop {
            tokio::time::sleep(PROBE_INTERVAL).await;
            if reachable(op.ctx, ids().filter_map(uncaptured_host).collect()).await.is_empty() {
                return;
            }
        }
    };
    tokio::select! {
        _ = view.mirror.until(op.call.deadline - RESPONSE_TIME, all_captured) => {}
        () = is_host_down => {}
    }
}

fn check_location(location: Option<&str>) -> Result<(), AwsError> {
    match location {
        None | Some("regional") => Ok(()),
        Some(_) => Err(unsupported("Only regional snapshots are supported.".to_owned())),
    }
}

fn new_target(is_encrypted: bool, size_gib: u32) -> Target {
    Target::created(kinds::SNAPSHOT).with("ec2:Encrypted", is_encrypted).with("ec2:VolumeSize", size_gib)
}

fn volume_targets(store: &Store<'_>, id: &str) -> Result<Vec<Target>, AwsError> {
    let snapshot = store.find::<Volume>(id)?.map(|volume| new_target(volume.encryption.is_some(), volume.size_gib));
    Ok([volumes::target(store, id)?].into_iter().chain(snapshot).collect())
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CreateRequest {
    #[serde(default)]
    description: String,
    #[serde(default)]
    volume_id: String,
    location: Option<String>,
}

pub struct CreateSnapshot;

impl Ec2Operation for CreateSnapshot {
    ec2_operation!(CreateSnapshot, CreateRequest, Write, kinds::VOLUME);
    const CREATES: &'static [Kind] = &[kinds::SNAPSHOT];
    const CONDITION_KEYS: &'static [&'static str] = volumes::CONDITION_KEYS;

    fn targets(store: &Store<'_>, request: &CreateRequest) -> Result<Vec<Target>, AwsError> {
        volume_targets(store, &request.volume_id)
    }

    async fn handle(op: &Invocation<'_>, request: &CreateRequest) -> Result<Value, AwsError> {
        check_location(request.location.as_deref())?;
        let created = op.transact(|store| {
            let volume = store.get(required(&request.volume_id, "volume")?)?;
            let snapshot = create(store, &volume, request.description.clone())?;
            describe::snapshot(store, &snapshot)
        });
        let response = created.await?;
        wait_for_capture(op, std::slice::from_ref(&response)).await;
        Ok(response)
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct InstanceSpecification {
    instance_id: String,
    exclude_boot_volume: bool,
    exclude_data_volume_ids: Vec<String>,
}

impl InstanceSpecification {
    fn volumes(&self, store: &Store<'_>, instance: &Instance) -> Result<Vec<Volume>, AwsError> {
        let mut selected = volumes::attached_to(store, &instance.id)?;
        selected.retain(|volume| match &volume.attachment {
            Some(attachment) if attachment.device == instance.root_device => !self.exclude_boot_volume,
            _ => !self.exclude_data_volume_ids.contains(&volume.id),
        });
        Ok(selected)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CreateManyRequest {
    #[serde(default)]
    description: String,
    #[serde(default)]
    instance_specification: InstanceSpecification,
    copy_tags_from_source: Option<String>,
    location: Option<String>,
}

/// The request's own tags take precedence.
fn copy_tags(store: &mut Store<'_>, volume_id: &str, snapshot_id: &str) -> Result<(), AwsError> {
    let own: Vec<Tag> = store.tags(snapshot_id)?.into_iter().map(|(key, value)| Tag { key, value }).collect();
    let mut tags = user_tags(&store.tags(volume_id)?);
    API.add_tags(&mut tags, &own)?;
    store.set_tags(snapshot_id, tags)
}

pub struct CreateSnapshots;

impl Ec2Operation for CreateSnapshots {
    ec2_operation!(CreateSnapshots, CreateManyRequest, Write, kinds::INSTANCE);
    const CREATES: &'static [Kind] = &[kinds::SNAPSHOT];
    crate::condition_keys!(volumes::CONDITION_KEYS, instances::CONDITION_KEYS);

    fn targets(store: &Store<'_>, request: &CreateManyRequest) -> Result<Vec<Target>, AwsError> {
        let specification = &request.instance_specification;
        let mut targets = vec![instances::target(store, &specification.instance_id)?];
        if let Some(instance) = store.find(&specification.instance_id)? {
            for volume in specification.volumes(store, &instance)? {
                targets.extend(volume_targets(store, &volume.id)?);
            }
        }
        Ok(targets)
    }

    async fn handle(op: &Invocation<'_>, request: &CreateManyRequest) -> Result<Value, AwsError> {
        check_location(request.location.as_deref())?;
        if request.copy_tags_from_source.as_deref().is_some_and(|source| source != "volume") {
            return Err(invalid_value("The only value of CopyTagsFromSource is 'volume'.".to_owned()));
        }
        let specification = &request.instance_specification;
        let created = op.transact(|store| {
            let instance = store.get(required(&specification.instance_id, "InstanceSpecification.InstanceId")?)?;
            let mut described = Vec::new();
            for volume in specification.volumes(store, &instance)? {
                let snapshot = create(store, &volume, request.description.clone())?;
                if request.copy_tags_from_source.is_some() {
                    copy_tags(store, &volume.id, &snapshot.id)?;
                }
                described.push(describe::summary(store, &snapshot)?);
            }
            if described.is_empty() {
                return Err(invalid_value("The instance has no volumes that match the specification.".to_owned()));
            }
            Ok(json!({"Snapshots": described}))
        });
        let response = created.await?;
        wait_for_capture(op, response["Snapshots"].as_array().map_or(&[], Vec::as_slice)).await;
        Ok(response)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CopyRequest {
    description: Option<String>,
    #[serde(default)]
    encrypted: bool,
    kms_key_id: Option<String>,
    source_region: Option<String>,
    #[serde(default)]
    source_snapshot_id: String,
}

/// Any host can copy a snapshot, because it needs no volume.
pub async fn copying_host(op: &Invocation<'_>, store: &Store<'_>) -> Result<NodeName, AwsError> {
    let hosts = store.zones().iter().filter_map(|zone| instances::host_in(store, zone).ok()).collect();
    let hosts = reachable(op.ctx, hosts).await;
    let index = rand::random_range(0..hosts.len().max(1));
    hosts.into_iter().nth(index).ok_or_else(|| AwsError::unavailable("no compute host is reachable"))
}

pub struct CopySnapshot;

impl Ec2Operation for CopySnapshot {
    ec2_operation!(CopySnapshot, CopyRequest, Write, kinds::SNAPSHOT);
    const CREATES: &'static [Kind] = &[kinds::SNAPSHOT];
    const CONDITION_KEYS: &'static [&'static str] = super::CONDITION_KEYS;

    fn targets(store: &Store<'_>, request: &CopyRequest) -> Result<Vec<Target>, AwsError> {
        let id = &request.source_snapshot_id;
        let encrypts = request.encrypted || encryption::is_on_by_default(store)?;
        let copy =
            store.find::<Snapshot>(id)?.map(|one| new_target(encrypts || one.encryption.is_some(), one.size_gib));
        Ok([super::target(store, id)?].into_iter().chain(copy).collect())
    }

    async fn handle(op: &Invocation<'_>, request: &CopyRequest) -> Result<Value, AwsError> {
        let store = op.read().await?;
        if request.source_region.as_deref().ok_or_else(|| missing("SourceRegion"))? != store.scope.region.as_str() {
            return Err(unsupported("A snapshot can only be copied within its Region.".to_owned()));
        }
        let source = completed(&store, required(&request.source_snapshot_id, "SourceSnapshotId")?)?;
        let id = kinds::SNAPSHOT.new_id();
        let key_request = KeyRequest {
            resource_id: &id,
            is_encrypted: request.encrypted,
            kms_key_id: request.kms_key_id.as_deref().filter(|key| !key.is_empty()),
            source: source.encryption.as_ref(),
        };
        let encryption: Option<Encryption> = encryption::for_new_resource(op, &store, key_request).await?;
        let host = copying_host(op, &store).await?;
        op.transact(|store| {
            completed(store, &source.id)?;
            let description = request.description.clone().unwrap_or_default();
            let copy = Snapshot {
                id: id.clone(),
                encryption: encryption.clone(),
                copied_from: Some(source.id.clone()),
                ..new_snapshot(store, &host, source.size_gib, description)
            };
            insert(store, copy)?;
            Ok(json!({"SnapshotId": id, "Tags": store.describe_tags(&id)?}))
        })
        .await
    }
}
