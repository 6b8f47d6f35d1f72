//! CreateReplaceRootVolumeTask and DescribeReplaceRootVolumeTasks.
//!
//! A task creates a volume. When that is ready, it takes the root device, the previous volume becomes `Detaching`, and
//! the instance reboots. The task succeeds when the host has released the previous volume.

use super::attachments::new_attachment;
use super::{CONDITION_KEYS, EbsMapping, attached_to, creation, deletion, mapping_of, required};
use crate::errors::{invalid_combination, invalid_value, unsupported};
use crate::kinds::{self, Kind};
use crate::operation::{Ec2Operation, Invocation, Target};
use crate::store::Store;
use crate::{ec2_operation, images, instances, snapshots};
use breakwater_aws::AwsError;
use breakwater_compute_contract::instances::{Instance, InstanceState};
use breakwater_compute_contract::resource;
use breakwater_compute_contract::snapshots::Snapshot;
use breakwater_compute_contract::volumes::{AttachmentState, Volume, VolumeSource, VolumeState};
use breakwater_types::{AccountId, rfc3339};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// An account's oldest ended tasks are removed beyond this number.
const ENDED_TASKS_MAX: usize = 200;

/// The source of an instance's first root volume, stored under the instance's id.
#[derive(Serialize, Deserialize)]
struct LaunchState {
    id: String,
    account: AccountId,
    source: VolumeSource,
}

resource!(LaunchState, "root-launch-state");

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
enum TaskState {
    Creating,
    Rebooting,
    Succeeded,
    Failed,
}

#[derive(Serialize, Deserialize)]
struct ReplacementTask {
    id: String,
    account: AccountId,
    instance_id: String,
    previous_volume_id: String,
    new_volume_id: String,
    snapshot_id: Option<String>,
    image_id: Option<String>,
    deletes_previous_volume: bool,
    state: TaskState,
    started_unix_ms: i64,
    ended_unix_ms: Option<i64>,
}

resource!(ReplacementTask, "replace-root-volume-task");

fn find_active(
    store: &Store<'_>,
    matches: impl Fn(&ReplacementTask) -> bool,
) -> Result<Option<ReplacementTask>, AwsError> {
    Ok(store.all::<ReplacementTask>()?.into_iter().find(|task| task.ended_unix_ms.is_none() && matches(task)))
}

fn end(store: &mut Store<'_>, task: ReplacementTask, state: TaskState) -> Result<(), AwsError> {
    store.put(&ReplacementTask { state, ended_unix_ms: Some(store.now_unix_ms), ..task })?;
    let mut ended = store.all::<ReplacementTask>()?;
    ended.retain(|task| task.ended_unix_ms.is_some());
    ended.sort_by_key(|task| std::cmp::Reverse(task.ended_unix_ms));
    ended.iter().skip(ENDED_TASKS_MAX).for_each(|task| store.delete::<ReplacementTask>(&task.id));
    Ok(())
}

fn root_volume(store: &Store<'_>, instance: &Instance) -> Result<Option<Volume>, AwsError> {
    let is_root = |volume: &Volume| {
        let attachment = volume.attachment.as_ref();
        attachment.is_some_and(|one| one.device == instance.root_device && one.state == AttachmentState::Attached)
    };
    Ok(attached_to(store, &instance.id)?.into_iter().find(is_root))
}

pub(super) fn record_launch_state(
    store: &mut Store<'_>,
    instance: &Instance,
    source: &VolumeSource,
) -> Result<(), AwsError> {
    store.put(&LaunchState { id: instance.id.clone(), account: store.account(), source: source.clone() })
}

/// Whether the volume is about to become a root volume.
pub(super) fn is_reserved(store: &Store<'_>, volume_id: &str) -> Result<bool, AwsError> {
    Ok(find_active(store, |task| task.state == TaskState::Creating && task.new_volume_id == volume_id)?.is_some())
}

/// Continues the task that waits for this volume, whose creation has succeeded or failed.
pub(super) fn on_created(store: &mut Store<'_>, mut volume: Volume) -> Result<(), AwsError> {
    let waits = |task: &ReplacementTask| task.state == TaskState::Creating && task.new_volume_id == volume.id;
    let Some(task) = find_active(store, waits)? else { return Ok(()) };
    let mut instance: Instance = store.get(&task.instance_id)?;
    let can_swap = volume.state == VolumeState::Ready && instance.state == InstanceState::Running;
    let previous = root_volume(store, &instance)?.filter(|root| can_swap && root.id == task.previous_volume_id);
    let Some(mut previous) = previous else {
        deletion::delete(store, volume)?;
        return end(store, task, TaskState::Failed);
    };
    if let Some(attachment) = &mut previous.attachment {
        attachment.state = AttachmentState::Detaching { is_forced: false };
        let (device, is_deleted) = (&instance.root_device, attachment.delete_on_termination);
        volume.attachment = Some(new_attachment(store, &instance.id, device, AttachmentState::Attached, is_deleted));
    }
    instance.generation += 1;
    instance.is_forced = false;
    instance.image_id = task.image_id.clone().unwrap_or(instance.image_id);
    store.put(&previous)?;
    store.put(&volume)?;
    store.put(&instance)?;
    store.put(&ReplacementTask { state: TaskState::Rebooting, ..task })
}

/// Completes the task that replaced this volume, if there is one.
pub(super) fn on_detached(store: &mut Store<'_>, volume: Volume) -> Result<(), AwsError> {
    let waits = |task: &ReplacementTask| task.state == TaskState::Rebooting && task.previous_volume_id == volume.id;
    let Some(task) = find_active(store, waits)? else { return Ok(()) };
    if task.deletes_previous_volume {
        deletion::delete(store, volume)?;
    }
    end(store, task, TaskState::Succeeded)
}

pub(super) fn on_terminated(store: &mut Store<'_>, instance: &Instance) -> Result<(), AwsError> {
    store.delete::<LaunchState>(&instance.id);
    let Some(task) = find_active(store, |task| task.instance_id == instance.id)? else { return Ok(()) };
    if let Some(volume) = store.find(&task.new_volume_id)? {
        deletion::delete(store, volume)?;
    }
    end(store, task, TaskState::Failed)
}

fn describe(store: &Store<'_>, task: &ReplacementTask) -> Result<Value, AwsError> {
    Ok(json!({
        "ReplaceRootVolumeTaskId": task.id,
        "InstanceId": task.instance_id,
        "TaskState": match task.state {
            TaskState::Creating => "pending",
            TaskState::Rebooting => "in-progress",
            TaskState::Succeeded => "succeeded",
            TaskState::Failed => "failed",
        },
        "StartTime": rfc3339(task.started_unix_ms / 1_000),
        "CompleteTime": task.ended_unix_ms.map(|unix_ms| rfc3339(unix_ms / 1_000)),
        "SnapshotId": task.snapshot_id,
        "ImageId": task.image_id,
        "DeleteReplacedRootVolume": task.deletes_previous_volume,
        "Tags": store.describe_tags(&task.id)?,
    }))
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CreateRequest {
    #[serde(default)]
    instance_id: String,
    snapshot_id: Option<String>,
    image_id: Option<String>,
    #[serde(default)]
    delete_replaced_root_volume: bool,
}

impl CreateRequest {
    /// Returns the instance and its root volume, if that can be replaced now.
    fn replaceable(&self, store: &Store<'_>) -> Result<(Instance, Volume), AwsError> {
        let instance: Instance = store.get(required(&self.instance_id, "InstanceId")?)?;
        let incorrect = |problem: &str| {
            AwsError::client("IncorrectInstanceState", format!("The instance '{}' {problem}", instance.id))
        };
        if find_active(store, |task| task.instance_id == instance.id)?.is_some() {
            return Err(incorrect("already has a root volume replacement in progress."));
        }
        let root = root_volume(store, &instance)?.filter(|_| instance.state == InstanceState::Running);
        let root = root.ok_or_else(|| incorrect("is not in the 'running' state."))?;
        Ok((instance, root))
    }

    /// The task succeeds before the instance has booted. So a snapshot that may not boot must not cost the root volume.
    fn check_deletion(&self, store: &Store<'_>, root: &Volume) -> Result<(), AwsError> {
        let Some(id) = self.snapshot_id.as_ref().filter(|_| self.delete_replaced_root_volume) else { return Ok(()) };
        let volume_id = store.get::<Snapshot>(id)?.volume_id;
        let replaced_it =
            |task: &ReplacementTask| task.instance_id == self.instance_id && task.previous_volume_id == volume_id;
        if volume_id == root.id
            || root.source == VolumeSource::Snapshot(id.clone())
            || store.all()?.iter().any(replaced_it)
        {
            return Ok(());
        }
        Err(invalid_value(format!(
            "The snapshot {id} is not of a root volume of the instance. Omit DeleteReplacedRootVolume to use it."
        )))
    }

    /// The new volume has the type and key of the current one, and is at least as large. Without a snapshot, its source
    /// is the base image.
    fn mapping(&self, store: &Store<'_>, root: &Volume) -> Result<EbsMapping, AwsError> {
        let snapshot_id = match (&self.snapshot_id, &self.image_id) {
            (Some(_), Some(_)) => return Err(invalid_combination("Specify either SnapshotId or ImageId, not both.")),
            (Some(id), None) => Some(id.clone()),
            (None, Some(id)) => {
                let image = images::for_launch(store, id)?;
                let root = image.mappings.into_iter().find(|(device, _)| *device == image.root_device);
                root.and_then(|(_, mapping)| mapping.snapshot_id)
            }
            (None, None) => match store.get::<LaunchState>(&self.instance_id)?.source {
                VolumeSource::Snapshot(id) => Some(id),
                VolumeSource::BaseImage => None,
                VolumeSource::Empty => return Err(invalid_value("The instance has no launch state.".to_owned())),
            },
        };
        let image_id = self.image_id.clone().unwrap_or(store.get::<Instance>(&self.instance_id)?.image_id);
        // The new volume has no instance yet, so its host couldn't tell the platform.
        if snapshot_id.is_none() && images::is_platform(&image_id) {
            return Err(unsupported(format!("A root volume can't be replaced from the platform image {image_id}.")));
        }
        let snapshot = snapshot_id.as_deref().map(|id| snapshots::completed(store, id)).transpose()?;
        Ok(EbsMapping {
            volume_size: Some(snapshot.map_or(0, |snapshot| snapshot.size_gib).max(root.size_gib).into()),
            snapshot_id,
            kms_key_id: root.encryption.as_ref().map(|encryption| encryption.kms_key_arn.clone()),
            ..mapping_of(store, root)?
        })
    }
}

pub struct CreateReplaceRootVolumeTask;

impl Ec2Operation for CreateReplaceRootVolumeTask {
    ec2_operation!(CreateReplaceRootVolumeTask, CreateRequest, Write, kinds::INSTANCE);
    const CREATES: &'static [Kind] = &[kinds::REPLACE_ROOT_VOLUME_TASK, kinds::VOLUME];
    crate::condition_keys!(CONDITION_KEYS, instances::CONDITION_KEYS, images::CONDITION_KEYS);

    fn targets(store: &Store<'_>, request: &CreateRequest) -> Result<Vec<Target>, AwsError> {
        let mut targets = vec![instances::target(store, &request.instance_id)?];
        targets.extend(request.snapshot_id.as_deref().map(|id| snapshots::target(store, id)).transpose()?);
        targets.extend(request.image_id.as_deref().map(|id| images::target(store, id)).transpose()?);
        // The handler returns the errors of these steps, after authorization.
        if let Ok((instance, root)) = request.replaceable(store)
            && let Ok(mapping) = request.mapping(store, &root)
        {
            targets.push(mapping.new_target(store, Some(instance.zone))?);
        }
        Ok(targets)
    }

    async fn handle(op: &Invocation<'_>, request: &CreateRequest) -> Result<Value, AwsError> {
        let store = op.read().await?;
        let root = request.replaceable(&store)?.1;
        let mapping = request.mapping(&store, &root)?;
        request.check_deletion(&store, &root)?;
        if let Some(image_id) = &request.image_id {
            let swap = |store: &mut Store<'_>| {
                store.put(&Instance { image_id: image_id.clone(), ..store.get(&request.instance_id)? })
            };
            op.admit_early(&swap).await?;
        }
        let plan = creation::plan(op, &mapping, VolumeSource::BaseImage).await?;
        op.transact(|store| {
            let (instance, root) = request.replaceable(store)?;
            creation::create(store, &plan, &instance.host, &instance.zone)?;
            let task = ReplacementTask {
                id: kinds::REPLACE_ROOT_VOLUME_TASK.new_id(),
                account: store.account(),
                instance_id: instance.id,
                previous_volume_id: root.id,
                new_volume_id: plan.id.clone(),
                snapshot_id: request.snapshot_id.clone(),
                image_id: request.image_id.clone(),
                deletes_previous_volume: request.delete_replaced_root_volume,
                state: TaskState::Creating,
                started_unix_ms: store.now_unix_ms,
                ended_unix_ms: None,
            };
            store.create(&task)?;
            Ok(json!({"ReplaceRootVolumeTask": describe(store, &task)?}))
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeRequest {
    #[serde(default)]
    replace_root_volume_task_ids: Vec<String>,
}

pub struct DescribeReplaceRootVolumeTasks;

impl Ec2Operation for DescribeReplaceRootVolumeTasks {
    ec2_operation!(DescribeReplaceRootVolumeTasks, DescribeRequest, List);

    async fn handle(op: &Invocation<'_>, request: &DescribeRequest) -> Result<Value, AwsError> {
        op.describe("ReplaceRootVolumeTasks", &request.replace_root_volume_task_ids, describe).await
    }
}
