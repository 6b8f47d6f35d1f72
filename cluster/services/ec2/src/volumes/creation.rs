//! CreateVolume, and the volumes of new instances.

use super::attachments::{check_device, new_attachment};
use super::performance::{Performance, VolumeType};
use super::{CONDITION_KEYS, VolumeDetails, describe, encryption, refuse_multi_attach, truncated};
use crate::errors::{invalid_combination, invalid_value, missing};
use crate::operation::{Ec2Operation, Invocation, Target};
use crate::store::Store;
use crate::{ec2_operation, instances, kinds, networks, snapshots};
use breakwater_aws::AwsError;
use breakwater_build::boxed;
use breakwater_compute_contract::images::BASE_IMAGE_GIB;
use breakwater_compute_contract::instances::Instance;
use breakwater_compute_contract::snapshots::Snapshot;
use breakwater_compute_contract::volumes::{AttachmentState, Encryption, Volume, VolumeSource, VolumeState};
use breakwater_types::{NodeName, Zone};
use serde::{Deserialize, Serialize};
use serde_json::Value;

const VOLUMES_MAX: usize = 5_000;
pub const DEFAULT_TYPE: &str = "gp2";

/// The member `Ebs` of a block device mapping.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct EbsMapping {
    pub delete_on_termination: Option<bool>,
    pub iops: Option<i64>,
    pub snapshot_id: Option<String>,
    pub volume_size: Option<i64>,
    pub volume_type: Option<String>,
    pub kms_key_id: Option<String>,
    pub throughput: Option<i64>,
    pub encrypted: Option<bool>,
}

/// Templates and modules pass an empty string for a value that isn't set.
fn non_empty(value: &Option<String>) -> Option<&str> {
    value.as_deref().filter(|value| !value.is_empty())
}

impl EbsMapping {
    fn snapshot(&self, store: &Store<'_>) -> Result<Option<Snapshot>, AwsError> {
        non_empty(&self.snapshot_id).map_or(Ok(None), |id| store.find(id))
    }

    fn type_name(&self) -> &str {
        non_empty(&self.volume_type).unwrap_or(DEFAULT_TYPE)
    }

    /// The volume that this mapping creates, with its condition keys.
    pub(super) fn new_target(&self, store: &Store<'_>, zone: Option<Zone>) -> Result<Target, AwsError> {
        let mut target = Target::created(kinds::VOLUME)
            .with("ec2:Encrypted", would_encrypt(store, self)?)
            .with("ec2:VolumeType", self.type_name());
        if let Some(size) = self.volume_size.or(self.snapshot(store)?.map(|snapshot| snapshot.size_gib.into())) {
            target = target.with("ec2:VolumeSize", size);
        }
        if let Some(zone) = zone {
            target = target.with("ec2:AvailabilityZone", store.zone_name(&zone));
        }
        Ok(target)
    }
}

/// A validated volume with its data key, not yet stored.
pub struct VolumePlan {
    pub id: String,
    pub size_gib: u32,
    source: VolumeSource,
    performance: Performance,
    encryption: Option<Encryption>,
    delete_on_termination: bool,
}

/// Validates a mapping, and creates a data key under the caller's permissions if the volume is encrypted. The source is
/// the mapping's snapshot if it has one, and `source` otherwise.
#[boxed]
pub async fn plan(op: &Invocation<'_>, mapping: &EbsMapping, source: VolumeSource) -> Result<VolumePlan, AwsError> {
    let store = op.read().await?;
    let source = non_empty(&mapping.snapshot_id).map_or(source, |id| VolumeSource::Snapshot(id.to_owned()));
    let (source_gib, source_encryption) = match &source {
        VolumeSource::Empty => (None, None),
        VolumeSource::BaseImage => (Some(BASE_IMAGE_GIB), None),
        VolumeSource::Snapshot(id) => {
            snapshots::completed(&store, id).map(|one| (Some(one.size_gib), one.encryption))?
        }
    };
    let volume_type = VolumeType::parse(mapping.type_name())?;
    let size_gib = mapping.volume_size.or(source_gib.map(i64::from)).ok_or_else(|| missing("size or snapshotId"))?;
    let size_gib = volume_type.check_size(size_gib)?;
    if let Some(source_gib) = source_gib.filter(|source_gib| *source_gib > size_gib) {
        let message = format!("Volume of size {size_gib}GB is smaller than its source, expect size >= {source_gib}GB");
        return Err(invalid_value(message));
    }
    let performance = Performance::new(volume_type, size_gib, mapping.iops, mapping.throughput)?;
    let id = kinds::VOLUME.new_id();
    let request = encryption::KeyRequest {
        resource_id: &id,
        is_encrypted: mapping.encrypted == Some(true),
        kms_key_id: non_empty(&mapping.kms_key_id),
        source: source_encryption.as_ref(),
    };
    let encryption = encryption::for_new_resource(op, &store, request).await?;
    let delete_on_termination = mapping.delete_on_termination.unwrap_or(true);
    Ok(VolumePlan { id, size_gib, source, performance, encryption, delete_on_termination })
}

/// Whether [`plan`] would encrypt the volume, for the condition key `ec2:Encrypted`.
pub fn would_encrypt(store: &Store<'_>, mapping: &EbsMapping) -> Result<bool, AwsError> {
    Ok(mapping.encrypted == Some(true)
        || encryption::is_on_by_default(store)?
        || mapping.snapshot(store)?.is_some_and(|snapshot| snapshot.encryption.is_some()))
}

pub(super) fn create(
    store: &mut Store<'_>,
    plan: &VolumePlan,
    host: &NodeName,
    zone: &Zone,
) -> Result<Volume, AwsError> {
    if store.all::<VolumeDetails>()?.len() >= VOLUMES_MAX {
        return Err(AwsError::client("VolumeLimitExceeded", format!("An account has at most {VOLUMES_MAX} volumes.")));
    }
    // The snapshot may have been deleted since the plan. From now on, this volume retains its data.
    if let VolumeSource::Snapshot(id) = &plan.source {
        snapshots::completed(store, id)?;
    }
    let volume = Volume {
        id: plan.id.clone(),
        account: store.account(),
        host: host.clone(),
        zone: zone.clone(),
        size_gib: plan.size_gib,
        actual_gib: 0,
        state: VolumeState::Creating,
        moving_from: None,
        source: plan.source.clone(),
        encryption: plan.encryption.clone(),
        attachment: None,
        created_unix_ms: store.now_unix_ms,
    };
    store.create(&volume)?;
    store.put(&VolumeDetails {
        id: plan.id.clone(),
        account: store.account(),
        performance: plan.performance,
        last_modification: None,
        is_deletion_deferred: false,
    })?;
    Ok(volume)
}

/// Stores a planned volume, attached to a new instance.
pub fn create_attached(
    store: &mut Store<'_>,
    plan: &VolumePlan,
    instance: &Instance,
    device: &str,
) -> Result<Volume, AwsError> {
    check_device(store, instance, device)?;
    let mut volume = create(store, plan, &instance.host, &instance.zone)?;
    volume.attachment =
        Some(new_attachment(store, &instance.id, device, AttachmentState::Attached, plan.delete_on_termination));
    store.put(&volume)?;
    if device == instance.root_device {
        super::root_replacement::record_launch_state(store, instance, &plan.source)?;
    }
    Ok(volume)
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CreateRequest {
    availability_zone: Option<String>,
    availability_zone_id: Option<String>,
    encrypted: Option<bool>,
    iops: Option<i64>,
    kms_key_id: Option<String>,
    size: Option<i64>,
    snapshot_id: Option<String>,
    volume_type: Option<String>,
    multi_attach_enabled: Option<bool>,
    throughput: Option<i64>,
}

impl CreateRequest {
    fn zone(&self, store: &Store<'_>) -> Result<Zone, AwsError> {
        let (zone, text) = match (non_empty(&self.availability_zone), non_empty(&self.availability_zone_id)) {
            (Some(name), None) => (store.zone(name), name),
            (None, Some(id)) => (store.zones().into_iter().find(|zone| networks::zone_id(store, zone) == id), id),
            (None, None) => return Err(missing("availabilityZone")),
            (Some(_), Some(_)) => return Err(invalid_combination("Specify either a zone's name or its id, not both.")),
        };
        zone.ok_or_else(|| {
            AwsError::client("InvalidZone.NotFound", format!("The zone '{}' does not exist.", truncated(text)))
        })
    }

    fn mapping(&self) -> EbsMapping {
        EbsMapping {
            delete_on_termination: None,
            iops: self.iops,
            snapshot_id: self.snapshot_id.clone(),
            volume_size: self.size,
            volume_type: self.volume_type.clone(),
            kms_key_id: self.kms_key_id.clone(),
            throughput: self.throughput,
            encrypted: self.encrypted,
        }
    }
}

pub struct CreateVolume;

impl Ec2Operation for CreateVolume {
    ec2_operation!(CreateVolume, CreateRequest, Write, kinds::VOLUME);
    const CREATES: &'static [kinds::Kind] = &[kinds::VOLUME];
    const CONDITION_KEYS: &'static [&'static str] = CONDITION_KEYS;

    fn targets(store: &Store<'_>, request: &CreateRequest) -> Result<Vec<Target>, AwsError> {
        let volume = request.mapping().new_target(store, request.zone(store).ok())?;
        let snapshot = non_empty(&request.snapshot_id).map(|id| snapshots::target(store, id)).transpose()?;
        Ok([volume].into_iter().chain(snapshot).collect())
    }

    async fn handle(op: &Invocation<'_>, request: &CreateRequest) -> Result<Value, AwsError> {
        refuse_multi_attach(request.multi_attach_enabled)?;
        let zone = request.zone(&op.read().await?)?;
        let plan = plan(op, &request.mapping(), VolumeSource::Empty).await?;
        op.transact(|store| {
            let host = instances::host_in(store, &zone)?;
            let volume = create(store, &plan, &host, &zone)?;
            describe::volume(store, &volume)
        })
        .await
    }
}
