//! DescribeSnapshots, and the attributes of a snapshot. Snapshots can't be shared.

use super::{Content, SnapshotData};
use crate::errors::{invalid_combination, invalid_value, unsupported};
use crate::operation::{Ec2Operation, Invocation};
use crate::store::Store;
use crate::volumes::{required, truncated};
use crate::{ec2_operation, kinds};
use breakwater_aws::AwsError;
use breakwater_compute_contract::snapshots::{Snapshot, SnapshotState};
use breakwater_resources::seconds;
use serde::Deserialize;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::Instant;

/// How long a request for particular snapshots waits for their upload, because AWS's waiter polls only every 15 seconds.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) fn state_name(snapshot: &Snapshot) -> &'static str {
    match snapshot.state {
        SnapshotState::Pending { .. } => "pending",
        SnapshotState::Completed => "completed",
        SnapshotState::Failed(_) => "error",
    }
}

/// The members that CreateSnapshots returns.
pub(super) fn summary(store: &Store<'_>, snapshot: &Snapshot) -> Result<Value, AwsError> {
    let percent = match snapshot.state {
        SnapshotState::Pending { percent } => percent,
        SnapshotState::Completed | SnapshotState::Failed(_) => 100,
    };
    Ok(json!({
        "SnapshotId": snapshot.id,
        "VolumeId": snapshot.volume_id,
        "State": state_name(snapshot),
        "StartTime": seconds(snapshot.started_unix_ms),
        "Progress": format!("{percent}%"),
        "OwnerId": snapshot.account.as_str(),
        "Description": snapshot.description,
        "VolumeSize": snapshot.size_gib,
        "Encrypted": snapshot.encryption.is_some(),
        "Tags": store.describe_tags(&snapshot.id)?,
    }))
}

pub(super) fn snapshot(store: &Store<'_>, snapshot: &Snapshot) -> Result<Value, AwsError> {
    let mut description = summary(store, snapshot)?;
    description["StorageTier"] = "standard".into();
    if let Some(encryption) = &snapshot.encryption {
        description["KmsKeyId"] = encryption.kms_key_arn.as_str().into();
    }
    if let SnapshotState::Failed(reason) = &snapshot.state {
        description["StateMessage"] = reason.as_str().into();
    }
    let content = store.find::<SnapshotData>(&snapshot.id)?.map(|data| data.content);
    if let Some(Content::Stored { data_bytes, completed_unix_ms, .. }) = content {
        description["FullSnapshotSizeInBytes"] = data_bytes.into();
        description["CompletionTime"] = json!(seconds(completed_unix_ms));
    }
    Ok(description)
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct DescribeRequest {
    owner_ids: Vec<String>,
    restorable_by_user_ids: Vec<String>,
    snapshot_ids: Vec<String>,
}

pub struct DescribeSnapshots;

impl Ec2Operation for DescribeSnapshots {
    ec2_operation!(DescribeSnapshots, DescribeRequest, List);

    async fn handle(op: &Invocation<'_>, request: &DescribeRequest) -> Result<Value, AwsError> {
        let (view, account) = (&op.ctx.view, &op.call.scope.account);
        let includes_caller =
            |ids: &[String]| ids.is_empty() || ids.iter().any(|id| id == "self" || id == account.as_str());
        if !includes_caller(&request.owner_ids) || !includes_caller(&request.restorable_by_user_ids) {
            return op.page("Snapshots", Vec::new());
        }
        let is_settled = |id: &String| !view.get::<Snapshot>(account, id).is_some_and(|one| one.is_pending());
        let all_settled = || request.snapshot_ids.iter().all(is_settled).then_some(());
        view.mirror.until(Instant::now() + SETTLE_TIMEOUT, all_settled).await;
        op.describe("Snapshots", &request.snapshot_ids, snapshot).await
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct AttributeRequest {
    attribute: String,
    snapshot_id: String,
}

pub struct DescribeSnapshotAttribute;

impl Ec2Operation for DescribeSnapshotAttribute {
    ec2_operation!(DescribeSnapshotAttribute, AttributeRequest, List, kinds::SNAPSHOT => snapshot_id);

    async fn handle(op: &Invocation<'_>, request: &AttributeRequest) -> Result<Value, AwsError> {
        let Snapshot { id, .. } = op.read().await?.get(required(&request.snapshot_id, "snapshotId")?)?;
        match request.attribute.as_str() {
            "createVolumePermission" => Ok(json!({"SnapshotId": id, "CreateVolumePermissions": []})),
            "productCodes" => Ok(json!({"SnapshotId": id, "ProductCodes": []})),
            "" => Err(invalid_combination("No attributes specified.")),
            other => Err(invalid_value(format!("Value ({}) for parameter attribute is invalid.", truncated(other)))),
        }
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ModifyAttributeRequest {
    #[serde(default)]
    snapshot_id: String,
}

pub struct ModifySnapshotAttribute;

impl Ec2Operation for ModifySnapshotAttribute {
    ec2_operation!(ModifySnapshotAttribute, ModifyAttributeRequest, PermissionsManagement, kinds::SNAPSHOT => snapshot_id);

    async fn handle(op: &Invocation<'_>, request: &ModifyAttributeRequest) -> Result<Value, AwsError> {
        op.read().await?.get::<Snapshot>(required(&request.snapshot_id, "snapshotId")?)?;
        Err(unsupported("Sharing snapshots with other accounts is not supported.".to_owned()))
    }
}
