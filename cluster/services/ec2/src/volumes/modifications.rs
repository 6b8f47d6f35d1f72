//! ModifyVolume and DescribeVolumesModifications.

use super::describe::DescribeRequest;
use super::performance::{Performance, VolumeType};
use super::{CONDITION_KEYS, VolumeDetails, check_usable, refuse_multi_attach, required};
use crate::errors::invalid_value;
use crate::operation::{Ec2Operation, Invocation, Target};
use crate::store::Store;
use crate::{ec2_operation, kinds};
use breakwater_aws::AwsError;
use breakwater_compute_contract::volumes::Volume;
use breakwater_resources::seconds;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Modification {
    original_gib: u32,
    original: Performance,
    target_gib: u32,
    target: Performance,
    started_unix_ms: i64,
    ended_unix_ms: Option<i64>,
    error: Option<String>,
}

impl Modification {
    fn describe(&self, volume_id: &str) -> Value {
        let (state, progress) = match (&self.error, self.ended_unix_ms) {
            (Some(_), _) => ("failed", 0),
            (None, Some(_)) => ("completed", 100),
            (None, None) => ("modifying", 0),
        };
        json!({
            "VolumeId": volume_id,
            "ModificationState": state,
            "StatusMessage": self.error,
            "Progress": progress,
            "StartTime": seconds(self.started_unix_ms),
            "EndTime": self.ended_unix_ms.map(seconds),
            "OriginalSize": self.original_gib,
            "OriginalVolumeType": self.original.volume_type.name(),
            "OriginalIops": self.original.iops(self.original_gib),
            "OriginalThroughput": self.original.throughput,
            "OriginalMultiAttachEnabled": false,
            "TargetSize": self.target_gib,
            "TargetVolumeType": self.target.volume_type.name(),
            "TargetIops": self.target.iops(self.target_gib),
            "TargetThroughput": self.target.throughput,
            "TargetMultiAttachEnabled": false,
        })
    }
}

/// Ends the modification that waits for the volume to grow, if there is one. An error reverts it.
pub(super) fn finish(store: &mut Store<'_>, mut volume: Volume, error: Option<String>) -> Result<(), AwsError> {
    let mut details: VolumeDetails = store.get(&volume.id)?;
    let Some(modification) = details.last_modification.as_mut().filter(|one| one.ended_unix_ms.is_none()) else {
        return Ok(());
    };
    if error.is_some() {
        (volume.size_gib, details.performance) = (modification.original_gib, modification.original);
        store.put(&volume)?;
    }
    (modification.ended_unix_ms, modification.error) = (Some(store.now_unix_ms), error);
    store.put(&details)
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ModifyRequest {
    #[serde(default)]
    volume_id: String,
    size: Option<i64>,
    volume_type: Option<String>,
    iops: Option<i64>,
    throughput: Option<i64>,
    multi_attach_enabled: Option<bool>,
}

impl ModifyRequest {
    /// A value that the request omits stays as it is, if the new type has it.
    fn apply_to(&self, size_gib: u32, current: Performance) -> Result<(u32, Performance), AwsError> {
        let volume_type = self.volume_type.as_deref().map_or(Ok(current.volume_type), VolumeType::parse)?;
        let target_gib = volume_type.check_size(self.size.unwrap_or(size_gib.into()))?;
        if target_gib < size_gib {
            return Err(invalid_value("New size cannot be smaller than existing size".to_owned()));
        }
        let iops = current.provisioned_iops.filter(|_| volume_type.has_provisioned_iops()).map(i64::from);
        let throughput = current.throughput.filter(|_| volume_type == current.volume_type).map(i64::from);
        Ok((target_gib, Performance::new(volume_type, target_gib, self.iops.or(iops), self.throughput.or(throughput))?))
    }
}

pub struct ModifyVolume;

impl Ec2Operation for ModifyVolume {
    ec2_operation!(ModifyVolume, ModifyRequest, Write, kinds::VOLUME);
    const CONDITION_KEYS: &'static [&'static str] = CONDITION_KEYS;

    fn targets(store: &Store<'_>, request: &ModifyRequest) -> Result<Vec<Target>, AwsError> {
        Ok(vec![super::target(store, &request.volume_id)?])
    }

    async fn handle(op: &Invocation<'_>, request: &ModifyRequest) -> Result<Value, AwsError> {
        let id = required(&request.volume_id, "volume")?;
        refuse_multi_attach(request.multi_attach_enabled)?;
        let modify = |store: &mut Store<'_>| {
            let (volume, details): (Volume, VolumeDetails) = (store.get(id)?, store.get(id)?);
            let (target_gib, target) = request.apply_to(volume.size_gib, details.performance)?;
            let modification = Modification {
                original_gib: volume.size_gib,
                original: details.performance,
                target_gib,
                target,
                started_unix_ms: store.now_unix_ms,
                ended_unix_ms: (target_gib <= volume.actual_gib).then_some(store.now_unix_ms),
                error: None,
            };
            let response = json!({"VolumeModification": modification.describe(id)});
            store.put(&VolumeDetails { performance: target, last_modification: Some(modification), ..details })?;
            store.put(&Volume { size_gib: target_gib, ..volume })?;
            Ok(response)
        };
        op.admit_early(&|store| modify(store).map(drop)).await?;
        op.transact(|store| {
            let (volume, details): (Volume, VolumeDetails) = (store.get(id)?, store.get(id)?);
            check_usable(store, &volume)?;
            if details.last_modification.as_ref().is_some_and(|last| last.ended_unix_ms.is_none()) {
                let message = format!("Volume {id} cannot be modified in modification state MODIFYING");
                return Err(AwsError::client("IncorrectModificationState", message));
            }
            modify(store)
        })
        .await
    }
}

pub struct DescribeVolumesModifications;

impl Ec2Operation for DescribeVolumesModifications {
    ec2_operation!(DescribeVolumesModifications, DescribeRequest, List);

    async fn handle(op: &Invocation<'_>, request: &DescribeRequest) -> Result<Value, AwsError> {
        let (store, ids) = (op.read().await?, &request.volume_ids);
        for id in ids {
            store.get::<Volume>(id)?;
            if store.get::<VolumeDetails>(id)?.last_modification.is_none() {
                let message = format!("Modification for volume '{id}' does not exist.");
                return Err(AwsError::client("InvalidVolumeModification.NotFound", message));
            }
        }
        let selected = store.all::<VolumeDetails>()?.into_iter().filter(|one| ids.is_empty() || ids.contains(&one.id));
        let described = selected.filter_map(|one| Some((one.id.clone(), one.last_modification?.describe(&one.id))));
        op.page("VolumesModifications", described.collect())
    }
}
