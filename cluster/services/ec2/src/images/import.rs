//! ImportImage and DescribeImportImageTasks. A host converts the archive and uploads it as a snapshot.

use super::archive::Archive;
use super::create::{check_architecture, check_description, insert};
use super::record::Image;
use crate::context::Context;
use crate::errors::{invalid_value, missing, unsupported};
use crate::handler::{Caller, failure, respond};
use crate::kinds::{self, Kind};
use crate::operation::{Ec2Operation, Invocation};
use crate::store::Store;
use crate::volumes::{self, EbsMapping, truncated};
use crate::{ec2_operation, snapshots};
use breakwater_aws::AwsError;
use breakwater_compute_contract::images::{
    BASE_IMAGE_GIB, ImageRequest, ImportAction, ImportState, ImportTask, ROOT_DEVICE,
};
use breakwater_compute_contract::snapshots::{Snapshot, SnapshotState};
use breakwater_compute_contract::{Failure, Response, resource};
use breakwater_types::AccountId;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::sync::Arc;

const ACTIVE_TASKS_MAX: usize = 5;
/// Beyond this, the oldest finished task is deleted.
const TASKS_MAX: usize = 100;

#[derive(Clone, Debug, Serialize, Deserialize)]
struct ImportDetails {
    id: String,
    account: AccountId,
    archive: Archive,
    description: Option<String>,
    created_unix_ms: i64,
}

resource!(ImportDetails, "import-image-details");

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct UserBucket {
    s3_bucket: String,
    s3_key: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct DiskContainer {
    format: Option<String>,
    url: Option<String>,
    user_bucket: Option<UserBucket>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ImportRequest {
    architecture: Option<String>,
    description: Option<String>,
    disk_containers: Vec<DiskContainer>,
    encrypted: bool,
    platform: Option<String>,
}

impl ImportRequest {
    /// Returns the bucket and the key.
    fn validate(&self) -> Result<(&str, &str), AwsError> {
        check_architecture(self.architecture.as_deref())?;
        check_description(self.description.as_deref())?;
        let is =
            |value: &Option<String>, only: &str| value.as_ref().is_none_or(|value| value.eq_ignore_ascii_case(only));
        let container = match &self.disk_containers[..] {
            [] => return Err(missing("DiskContainers")),
            [one] if is(&one.format, "tar") && is(&self.platform, "linux") => one,
            _ => {
                return Err(unsupported(
                    "Only one tarball of a Linux root file system (Format=tar) can be imported.".to_owned(),
                ));
            }
        };
        let location = match (&container.user_bucket, &container.url) {
            (Some(bucket), None) => Some((bucket.s3_bucket.as_str(), bucket.s3_key.as_str())),
            (None, Some(url)) => url.strip_prefix("s3://").and_then(|path| path.split_once('/')),
            _ => None,
        };
        let location = location.filter(|(bucket, key)| !bucket.is_empty() && !key.is_empty());
        location.ok_or_else(|| invalid_value("A disk container needs either a UserBucket or an s3:// Url.".to_owned()))
    }
}

fn make_room(store: &mut Store<'_>) -> Result<(), AwsError> {
    let (active, finished): (Vec<ImportTask>, _) =
        store.all()?.into_iter().partition(|task: &ImportTask| task.state == ImportState::Active);
    if active.len() >= ACTIVE_TASKS_MAX {
        let message = format!("An account has at most {ACTIVE_TASKS_MAX} active import tasks.");
        return Err(AwsError::client("ResourceCountLimitExceeded", message));
    }
    let mut finished = finished.iter().map(|task| store.get(&task.id)).collect::<Result<Vec<ImportDetails>, _>>()?;
    finished.sort_by_key(|details| std::cmp::Reverse(details.created_unix_ms));
    for expired in finished.iter().skip(TASKS_MAX - ACTIVE_TASKS_MAX) {
        store.delete::<ImportTask>(&expired.id);
        store.delete::<ImportDetails>(&expired.id);
    }
    Ok(())
}

pub struct ImportImage;

impl Ec2Operation for ImportImage {
    ec2_operation!(ImportImage, ImportRequest, Write);
    const CREATES: &'static [Kind] = &[kinds::IMPORT_IMAGE_TASK];

    async fn handle(op: &Invocation<'_>, request: &ImportRequest) -> Result<Value, AwsError> {
        let (bucket, key) = request.validate()?;
        let store = op.read().await?;
        if request.encrypted || volumes::would_encrypt(&store, &EbsMapping::default())? {
            let message = "An import cannot be encrypted, and so needs encryption by default to be off.";
            return Err(unsupported(message.to_owned()));
        }
        let archive = Archive::open(op.ctx, op.call, bucket, key).await?;
        let host = snapshots::copying_host(op, &store).await?;
        op.transact(|store| {
            make_room(store)?;
            let (id, account) = (kinds::IMPORT_IMAGE_TASK.new_id(), store.account());
            let snapshot = snapshots::create_for_import(store, &host, BASE_IMAGE_GIB, format!("Created by {id}"))?;
            let task = ImportTask {
                id: id.clone(),
                account: account.clone(),
                host: host.clone(),
                snapshot_id: snapshot.id,
                archive_bytes: archive.size_bytes,
                state: ImportState::Active,
            };
            let (archive, description) = (archive.clone(), request.description.clone());
            store.put(&ImportDetails { id, account, archive, description, created_unix_ms: store.now_unix_ms })?;
            store.create(&task)?;
            describe(store, &task)
        })
        .await
    }
}

fn describe(store: &Store<'_>, task: &ImportTask) -> Result<Value, AwsError> {
    let details: ImportDetails = store.get(&task.id)?;
    let snapshot_state = store.find::<Snapshot>(&task.snapshot_id)?.map(|snapshot| snapshot.state);
    let (status, message, percent, image_id) = match (&task.state, &snapshot_state) {
        (ImportState::Completed { image_id }, _) => ("completed", None, None, Some(image_id)),
        // The host of an active task whose snapshot has failed may never report.
        (ImportState::Failed(reason), _) | (_, Some(SnapshotState::Failed(reason))) => {
            ("deleted", Some(reason.as_str()), None, None)
        }
        (_, Some(SnapshotState::Pending { percent })) => ("active", Some("converting"), Some(*percent), None),
        (_, Some(SnapshotState::Completed) | None) => ("active", Some("preparing ami"), Some(99), None),
    };
    Ok(json!({
        "Architecture": "x86_64",
        "Description": details.description,
        "Encrypted": false,
        "ImageId": image_id,
        "ImportTaskId": task.id,
        "Platform": "Linux",
        "Progress": percent.map(|percent| percent.to_string()),
        "SnapshotDetails": [{
            "DeviceName": ROOT_DEVICE,
            "DiskImageSize": task.archive_bytes as f64,
            "Format": "TAR",
            "SnapshotId": image_id.map(|_| &task.snapshot_id),
            "Status": status,
            "UserBucket": {"S3Bucket": details.archive.bucket, "S3Key": details.archive.key},
        }],
        "Status": status,
        "StatusMessage": message,
        "Tags": store.describe_tags(&task.id)?,
    }))
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct DescribeRequest {
    import_task_ids: Vec<String>,
}

pub struct DescribeImportImageTasks;

impl Ec2Operation for DescribeImportImageTasks {
    ec2_operation!(DescribeImportImageTasks, DescribeRequest, List);

    async fn handle(op: &Invocation<'_>, request: &DescribeRequest) -> Result<Value, AwsError> {
        op.describe("ImportImageTasks", &request.import_task_ids, describe).await
    }
}

/// Returns the image's id.
fn register(store: &mut Store<'_>, task: &ImportTask) -> Result<String, AwsError> {
    let root = EbsMapping {
        delete_on_termination: Some(true),
        snapshot_id: Some(task.snapshot_id.clone()),
        volume_size: Some(BASE_IMAGE_GIB.into()),
        volume_type: Some("gp3".to_owned()),
        ..EbsMapping::default()
    };
    let image = Image {
        description: store.get::<ImportDetails>(&task.id)?.description,
        ..Image::new(store, &task.id, ROOT_DEVICE, vec![(ROOT_DEVICE.to_owned(), root)])
    };
    insert(store, &image).map(|()| image.id)
}

fn finish(store: &mut Store<'_>, id: &str, error: Option<&str>) -> Result<(), AwsError> {
    let Some(task) = store.find::<ImportTask>(id)?.filter(|task| task.state == ImportState::Active) else {
        return Ok(());
    };
    let registered = match store.find::<Snapshot>(&task.snapshot_id)?.map(|snapshot| snapshot.state) {
        Some(SnapshotState::Completed) => register(store, &task).map_err(|error| error.message.into_owned()),
        Some(SnapshotState::Failed(reason)) => Err(reason),
        Some(SnapshotState::Pending { .. }) => Err(truncated(error.unwrap_or("The host didn't upload the snapshot."))),
        None => Err("The snapshot was deleted.".to_owned()),
    };
    if registered.is_err() {
        snapshots::delete(store, &task.snapshot_id)?;
    }
    let state = registered.map_or_else(ImportState::Failed, |image_id| ImportState::Completed { image_id });
    store.put(&ImportTask { state, ..task })
}

pub async fn on_request(ctx: &Arc<Context>, caller: &Caller, request: ImageRequest) -> Response {
    let store = ctx.read(&request.account, caller.deadline).await.map_err(failure)?;
    let task: ImportTask = store.get(&request.task_id).map_err(failure)?;
    if task.host != caller.host {
        return Err(Failure::permanent("the import doesn't run on the caller's host"));
    }
    match request.action {
        ImportAction::Read { offset } => {
            let snapshot = store.find::<Snapshot>(&task.snapshot_id).map_err(failure)?;
            if !snapshot.is_some_and(|snapshot| snapshot.is_pending()) {
                return Err(Failure::permanent("the import has ended"));
            }
            let details: ImportDetails = store.get(&task.id).map_err(failure)?;
            respond(&Bytes::from(details.archive.read(ctx, offset).await.map_err(failure)?))
        }
        ImportAction::Finish { error } => {
            let finished =
                ctx.transact(&task.account, caller.deadline, |store| finish(store, &task.id, error.as_deref()));
            respond(&finished.await.map_err(failure)?)
        }
    }
}
