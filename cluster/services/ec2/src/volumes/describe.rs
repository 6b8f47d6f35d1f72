//! DescribeVolumes and DescribeVolumeStatus.

use super::VolumeDetails;
use super::unreachable_hosts::reachable;
use crate::operation::{Ec2Operation, Invocation};
use crate::store::Store;
use crate::{ec2_operation, networks};
use breakwater_aws::AwsError;
use breakwater_compute_contract::volumes::{Attachment, AttachmentState, Volume, VolumeSource, VolumeState};
use breakwater_faults_contract::impairments::{self, ImpairmentRecord};
use breakwater_resources::seconds;
use serde::Deserialize;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::Instant;

/// How long a request for particular volumes waits for their host, because AWS's waiters poll only every 15 seconds.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) fn state_name(volume: &Volume, details: &VolumeDetails) -> &'static str {
    match volume.state {
        _ if details.is_deletion_deferred => "deleting",
        VolumeState::Creating if volume.moving_from.is_none() => "creating",
        VolumeState::Creating | VolumeState::Ready if volume.attachment.is_some() => "in-use",
        VolumeState::Creating | VolumeState::Ready => "available",
        VolumeState::Failed(_) => "error",
        VolumeState::Deleting => "deleting",
    }
}

pub(super) fn attachment(volume_id: &str, attachment: &Attachment) -> Value {
    json!({
        "VolumeId": volume_id,
        "InstanceId": attachment.instance_id,
        "Device": attachment.device,
        "State": match attachment.state {
            AttachmentState::Attaching => "attaching",
            AttachmentState::Attached => "attached",
            AttachmentState::Detaching { .. } => "detaching",
        },
        "AttachTime": seconds(attachment.attached_unix_ms),
        "DeleteOnTermination": attachment.delete_on_termination,
    })
}

pub fn volume(store: &Store<'_>, volume: &Volume) -> Result<Value, AwsError> {
    let details: VolumeDetails = store.get(&volume.id)?;
    Ok(json!({
        "VolumeId": volume.id,
        "Size": volume.size_gib,
        "SnapshotId": match &volume.source {
            VolumeSource::Snapshot(id) => id.as_str(),
            VolumeSource::Empty | VolumeSource::BaseImage => "",
        },
        "AvailabilityZone": store.zone_name(&volume.zone),
        "AvailabilityZoneId": networks::zone_id(store, &volume.zone),
        "State": state_name(volume, &details),
        "CreateTime": seconds(volume.created_unix_ms),
        "Attachments": volume.attachment.iter().map(|one| attachment(&volume.id, one)).collect::<Value>(),
        "Encrypted": volume.encryption.is_some(),
        "KmsKeyId": volume.encryption.as_ref().map(|encryption| &encryption.kms_key_arn),
        "VolumeType": details.performance.volume_type.name(),
        "Iops": details.performance.iops(volume.size_gib),
        "Throughput": details.performance.throughput,
        "MultiAttachEnabled": false,
        "Tags": store.describe_tags(&volume.id)?,
    }))
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeRequest {
    #[serde(default)]
    pub(super) volume_ids: Vec<String>,
}

fn is_in_transition(volume: &Volume) -> bool {
    matches!(volume.state, VolumeState::Creating | VolumeState::Deleting)
        || volume.attachment.as_ref().is_some_and(|attachment| attachment.state != AttachmentState::Attached)
}

pub struct DescribeVolumes;

impl Ec2Operation for DescribeVolumes {
    ec2_operation!(DescribeVolumes, DescribeRequest, List);

    async fn handle(op: &Invocation<'_>, request: &DescribeRequest) -> Result<Value, AwsError> {
        let (view, account) = (&op.ctx.view, &op.call.scope.account);
        let is_settled = |id: &String| !view.get(account, id).is_some_and(|volume| is_in_transition(&volume));
        let all_settled = || request.volume_ids.iter().all(is_settled).then_some(());
        view.mirror.until(Instant::now() + SETTLE_TIMEOUT, all_settled).await;
        op.describe("Volumes", &request.volume_ids, volume).await
    }
}

pub struct DescribeVolumeStatus;

impl Ec2Operation for DescribeVolumeStatus {
    ec2_operation!(DescribeVolumeStatus, DescribeRequest, List);

    async fn handle(op: &Invocation<'_>, request: &DescribeRequest) -> Result<Value, AwsError> {
        let hosts = op.read().await?.all::<Volume>()?.into_iter().map(|volume| volume.host).collect();
        let reachable = reachable(op.ctx, hosts).await;
        let records: Vec<ImpairmentRecord> = op.ctx.platform.rehearsals.records(impairments::PREFIX);
        op.describe("VolumeStatuses", &request.volume_ids, |store, volume: &Volume| {
            let is_paused = records.iter().any(|it| it.pauses_volume(&volume.account, &volume.id, store.now_unix_ms));
            let (status, io_enabled) = match volume.state {
                VolumeState::Creating | VolumeState::Deleting => ("insufficient-data", "insufficient-data"),
                VolumeState::Ready if reachable.contains(&volume.host) && !is_paused => ("ok", "passed"),
                VolumeState::Ready | VolumeState::Failed(_) => ("impaired", "failed"),
            };
            let events = match &volume.state {
                VolumeState::Failed(reason) => json!([{"EventType": "io-disabled", "Description": reason}]),
                _ => json!([]),
            };
            let details = json!([
                {"Name": "io-enabled", "Status": io_enabled},
                {"Name": "io-performance", "Status": "not-applicable"},
            ]);
            Ok(json!({
                "VolumeId": volume.id,
                "AvailabilityZone": store.zone_name(&volume.zone),
                "VolumeStatus": {"Status": status, "Details": details},
                "Actions": [],
                "Events": events,
            }))
        })
        .await
    }
}
