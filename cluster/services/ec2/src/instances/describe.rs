//! DescribeInstances.

use super::record::{InstanceDetails, describe_state};
use super::types::{ARCHITECTURE, InstanceType};
use super::{metadata, profiles};
use crate::filters::FilterPaths;
use crate::operation::{Ec2Operation, Invocation};
use crate::store::Store;
use crate::{ec2_operation, networks};
use breakwater_aws::AwsError;
use breakwater_compute_contract::instances::{Instance, InstanceState};
use breakwater_compute_contract::networks::NetworkInterface;
use breakwater_compute_contract::volumes::{AttachmentState, Volume};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// How long after a change of state a description waits for the next one.
const SETTLE_TIMEOUT_MS: i64 = 3_000;

const FILTERS: FilterPaths = &[
    ("architecture", "Architecture"),
    ("availability-zone", "Placement.AvailabilityZone"),
    ("availability-zone-id", "Placement.AvailabilityZoneId"),
    ("block-device-mapping.delete-on-termination", "BlockDeviceMappings.Ebs.DeleteOnTermination"),
    ("block-device-mapping.device-name", "BlockDeviceMappings.DeviceName"),
    ("block-device-mapping.status", "BlockDeviceMappings.Ebs.Status"),
    ("block-device-mapping.volume-id", "BlockDeviceMappings.Ebs.VolumeId"),
    ("client-token", "ClientToken"),
    ("dns-name", "PublicDnsName"),
    ("ebs-optimized", "EbsOptimized"),
    ("group-id", "SecurityGroups.GroupId"),
    ("group-name", "SecurityGroups.GroupName"),
    ("iam-instance-profile.arn", "IamInstanceProfile.Arn"),
    ("iam-instance-profile.id", "IamInstanceProfile.Id"),
    ("image-id", "ImageId"),
    ("instance-id", "InstanceId"),
    ("instance-lifecycle", "InstanceLifecycle"),
    ("instance-state-code", "State.Code"),
    ("instance-state-name", "State.Name"),
    ("instance-type", "InstanceType"),
    ("instance.group-id", "SecurityGroups.GroupId"),
    ("instance.group-name", "SecurityGroups.GroupName"),
    ("ip-address", "PublicIpAddress"),
    ("key-name", "KeyName"),
    ("launch-index", "AmiLaunchIndex"),
    ("launch-time", "LaunchTime"),
    ("metadata-options.http-endpoint", "MetadataOptions.HttpEndpoint"),
    ("metadata-options.http-put-response-hop-limit", "MetadataOptions.HttpPutResponseHopLimit"),
    ("metadata-options.http-tokens", "MetadataOptions.HttpTokens"),
    ("metadata-options.instance-metadata-tags", "MetadataOptions.InstanceMetadataTags"),
    ("monitoring-state", "Monitoring.State"),
    ("network-interface.addresses.association.public-ip", "NetworkInterfaces.Association.PublicIp"),
    ("network-interface.addresses.private-ip-address", "NetworkInterfaces.PrivateIpAddress"),
    ("network-interface.association.public-ip", "NetworkInterfaces.Association.PublicIp"),
    ("network-interface.group-id", "NetworkInterfaces.Groups.GroupId"),
    ("network-interface.group-name", "NetworkInterfaces.Groups.GroupName"),
    ("network-interface.mac-address", "NetworkInterfaces.MacAddress"),
    ("network-interface.network-interface-id", "NetworkInterfaces.NetworkInterfaceId"),
    ("network-interface.private-ip-address", "NetworkInterfaces.PrivateIpAddress"),
    ("network-interface.subnet-id", "NetworkInterfaces.SubnetId"),
    ("network-interface.vpc-id", "NetworkInterfaces.VpcId"),
    ("owner-id", "OwnerId"),
    ("platform", "Platform"),
    ("platform-details", "PlatformDetails"),
    ("private-dns-name", "PrivateDnsName"),
    ("private-ip-address", "PrivateIpAddress"),
    ("reservation-id", "ReservationId"),
    ("root-device-name", "RootDeviceName"),
    ("root-device-type", "RootDeviceType"),
    ("source-dest-check", "SourceDestCheck"),
    ("state-reason-code", "StateReason.Code"),
    ("state-reason-message", "StateReason.Message"),
    ("subnet-id", "SubnetId"),
    ("tenancy", "Placement.Tenancy"),
    ("virtualization-type", "VirtualizationType"),
    ("vpc-id", "VpcId"),
];

/// Describes instances. It reads the account's volumes once.
pub struct Describer<'s> {
    store: &'s Store<'s>,
    /// By instance.
    mappings: BTreeMap<String, Vec<Value>>,
}

impl<'s> Describer<'s> {
    pub fn new(store: &'s Store<'s>) -> Result<Describer<'s>, AwsError> {
        let volumes = store.all::<Volume>()?.into_iter();
        let mut attached: Vec<_> = volumes.filter_map(|volume| Some((volume.attachment?, volume.id))).collect();
        // Scripts take the first mapping for the root device.
        attached.sort_by_key(|(one, _)| (!["/dev/xvda", "/dev/sda1"].contains(&&one.device[..]), one.device.clone()));
        let mut mappings: BTreeMap<String, Vec<Value>> = BTreeMap::new();
        for (attachment, volume_id) in attached {
            let status = match attachment.state {
                AttachmentState::Attaching => "attaching",
                AttachmentState::Attached => "attached",
                AttachmentState::Detaching { .. } => "detaching",
            };
            let ebs = json!({
                "VolumeId": volume_id,
                "Status": status,
                "AttachTime": attachment.attached_unix_ms / 1_000,
                "DeleteOnTermination": attachment.delete_on_termination,
            });
            let mapping = json!({"DeviceName": attachment.device, "Ebs": ebs});
            mappings.entry(attachment.instance_id).or_default().push(mapping);
        }
        Ok(Describer { store, mappings })
    }

    pub fn instance(&self, instance: &Instance) -> Result<Value, AwsError> {
        let store = self.store;
        let details: InstanceDetails = store.get(&instance.id)?;
        let (cores, threads) = InstanceType::named(&instance.instance_type)?.topology();
        // A terminated instance's interface is deleted, or may belong to another instance.
        let interface = store.find::<NetworkInterface>(&instance.interface_id)?;
        let interface = interface.filter(|interface| interface.instance_id.as_ref() == Some(&instance.id));
        let interface = interface.map(|one| networks::describe_instance_interface(store, &one)).transpose()?;
        let primary = interface.as_ref().unwrap_or(&Value::Null);
        let reason = instance.reason.as_ref();
        let mut description = json!({
            "InstanceId": instance.id,
            "ImageId": instance.image_id,
            "InstanceType": instance.instance_type,
            "State": describe_state(instance.state),
            "StateReason": reason.map(|one| json!({"Code": one.code, "Message": format!("{}: {}", one.code, one.message)})),
            "StateTransitionReason": reason.map_or("", |reason| &reason.message),
            "AmiLaunchIndex": instance.launch_index,
            "LaunchTime": instance.launched_unix_ms / 1_000,
            "ClientToken": details.client_token,
            "KeyName": instance.key.as_ref().map(|key| &key.name),
            "IamInstanceProfile": instance.profile.as_ref().map(profiles::describe_profile),
            "MetadataOptions": metadata::describe(instance.metadata),
            "Monitoring": {"State": if details.is_monitored { "enabled" } else { "disabled" }},
            "EbsOptimized": details.is_ebs_optimized,
            "RootDeviceName": instance.root_device,
            "BlockDeviceMappings": self.mappings.get(&instance.id).map_or(&[][..], Vec::as_slice),
            "CpuOptions": {"CoreCount": cores, "ThreadsPerCore": threads},
            "MaintenanceOptions": {"AutoRecovery": details.auto_recovery.as_deref().unwrap_or("default")},
            "Tags": store.describe_tags(&instance.id)?,
        });
        let network = json!({
            "Placement": {
                "AvailabilityZone": store.zone_name(&instance.zone),
                "AvailabilityZoneId": networks::zone_id(store, &instance.zone),
                "GroupName": "",
                "Tenancy": "default",
            },
            "VpcId": primary["VpcId"],
            "SubnetId": primary["SubnetId"],
            "PrivateIpAddress": primary["PrivateIpAddress"],
            "PrivateDnsName": primary["PrivateDnsName"].as_str().unwrap_or_default(),
            "PublicIpAddress": primary["Association"]["PublicIp"],
            "PublicDnsName": primary["Association"]["PublicDnsName"].as_str().unwrap_or_default(),
            "SourceDestCheck": primary["SourceDestCheck"],
            "SecurityGroups": primary["Groups"].as_array().map_or(&[][..], Vec::as_slice),
            "NetworkInterfaces": interface.as_slice(),
        });
        for part in [network, constant_members()] {
            if let (Value::Object(all), Value::Object(members)) = (&mut description, part) {
                all.extend(members);
            }
        }
        Ok(description)
    }
}

/// What is the same for every instance.
fn constant_members() -> Value {
    json!({
        "Architecture": ARCHITECTURE,
        "RootDeviceType": "ebs",
        "VirtualizationType": "hvm",
        "Hypervisor": "xen",
        "EnaSupport": true,
        "PlatformDetails": "Linux/UNIX",
        "UsageOperation": "RunInstances",
        "ProductCodes": [],
        "HibernationOptions": {"Configured": false},
        "EnclaveOptions": {"Enabled": false},
        "CapacityReservationSpecification": {"CapacityReservationPreference": "open"},
        "PrivateDnsNameOptions": {
            "HostnameType": "ip-name", "EnableResourceNameDnsARecord": false, "EnableResourceNameDnsAAAARecord": false,
        },
    })
}

pub fn reservation(store: &Store<'_>, id: &str, instances: Vec<Value>) -> Value {
    json!({"ReservationId": id, "OwnerId": store.scope.account, "Groups": [], "Instances": instances})
}

/// Waits briefly for those of the instances whose state is about to change, because waiters sleep 15 s between calls.
pub async fn settle(op: &Invocation<'_>, ids: &[String]) -> Result<(), AwsError> {
    if ids.is_empty() {
        return Ok(());
    }
    let store = op.read().await?;
    let remaining_ms = || {
        let instances = ids.iter().map_while(|id| store.find::<Instance>(id).ok().flatten());
        let changing = instances.filter(|instance| match instance.state {
            InstanceState::Pending => instance.reason.is_none(),
            InstanceState::Stopping | InstanceState::ShuttingDown => true,
            InstanceState::Running | InstanceState::Stopped | InstanceState::Terminated => false,
        });
        let remaining = changing.map(|one| one.state_changed_unix_ms + SETTLE_TIMEOUT_MS - store.now_unix_ms);
        remaining.max().unwrap_or(0).clamp(0, SETTLE_TIMEOUT_MS).unsigned_abs()
    };
    let deadline = Instant::now() + Duration::from_millis(remaining_ms());
    op.ctx.view.mirror.until(deadline, || (remaining_ms() == 0).then_some(())).await;
    Ok(())
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeRequest {
    #[serde(default)]
    pub instance_ids: Vec<String>,
}

pub struct DescribeInstances;

impl Ec2Operation for DescribeInstances {
    ec2_operation!(DescribeInstances, DescribeRequest, List);

    async fn handle(op: &Invocation<'_>, request: &DescribeRequest) -> Result<Value, AwsError> {
        settle(op, &request.instance_ids).await?;
        let store = op.read().await?;
        let describer = Describer::new(&store)?;
        let mut all = Vec::new();
        for instance in super::record::named_or_all(&store, &request.instance_ids)? {
            let mut description = describer.instance(&instance)?;
            // These are only there for filters and for grouping.
            description["OwnerId"] = json!(instance.account);
            description["ReservationId"] = json!(instance.reservation_id);
            all.push((format!("{}/{:04}", instance.reservation_id, instance.launch_index), description));
        }
        let mut response = op.page("Reservations", all, FILTERS)?;
        let mut reservations: BTreeMap<String, Vec<Value>> = BTreeMap::new();
        for instance in response["Reservations"].as_array_mut().into_iter().flatten().filter_map(Value::as_object_mut) {
            instance.remove("OwnerId");
            if let Some(Value::String(id)) = instance.remove("ReservationId") {
                reservations.entry(id).or_default().push(Value::Object(std::mem::take(instance)));
            }
        }
        response["Reservations"] = reservations.into_iter().map(|(id, all)| reservation(&store, &id, all)).collect();
        Ok(response)
    }
}
