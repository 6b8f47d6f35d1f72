//! DescribeInstances.

use super::record::{InstanceDetails, describe_state, named_or_all};
use super::types::{ARCHITECTURE, InstanceType};
use super::{metadata, profiles};
use crate::filters::FILTERS_ONLY;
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

/// Describes instances. It reads the account's volumes once.
pub struct Describer<'s> {
    store: &'s Store<'s>,
    /// By instance.
    mappings: BTreeMap<String, Vec<Value>>,
}

impl<'s> Describer<'s> {
    pub fn new(store: &'s Store<'s>) -> Result<Describer<'s>, AwsError> {
        Ok(Describer::with_volumes(store, store.all()?))
    }

    fn with_volumes(store: &'s Store<'s>, volumes: Vec<Volume>) -> Describer<'s> {
        let mut attached: Vec<_> =
            volumes.into_iter().filter_map(|volume| Some((volume.attachment?, volume.id))).collect();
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
        Describer { store, mappings }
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
pub fn constant_members() -> Value {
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

/// Names instances by reservation and launch index. Each has its own id, and then those of its volumes.
fn index(store: &Store<'_>, instance_ids: &[String]) -> Result<Vec<(String, Vec<String>)>, AwsError> {
    let mut entries = BTreeMap::new();
    for Instance { id, reservation_id, launch_index, .. } in named_or_all(store, instance_ids)? {
        entries.insert(id.clone(), (format!("{reservation_id}/{launch_index:04}"), vec![id]));
    }
    for volume in store.all::<Volume>()? {
        if let Some((_, ids)) = volume.attachment.and_then(|attachment| entries.get_mut(&attachment.instance_id)) {
            ids.push(volume.id);
        }
    }
    Ok(entries.into_values().collect())
}

/// Describes an entry of [`index`], with the `ReservationId` by which the response is grouped.
fn describe_indexed(store: &Store<'_>, ids: &[String], needs_interface: bool) -> Result<Option<Value>, AwsError> {
    let Some(instance) = store.find::<Instance>(&ids[0])? else { return Ok(None) };
    let volumes = ids[1..].iter().filter_map(|id| store.find(id).transpose()).collect::<Result<_, _>>()?;
    let mut description = Describer::with_volumes(store, volumes).instance(&instance)?;
    description["ReservationId"] = json!(instance.reservation_id);
    description[FILTERS_ONLY] = json!({"OwnerId": instance.account});
    // Filters also reach the members that only DescribeNetworkInterfaces returns.
    if needs_interface
        && description["NetworkInterfaces"][0].is_object()
        && let Some(interface) = store.find(&instance.interface_id)?
    {
        description[FILTERS_ONLY]["NetworkInterfaces"] = json!([networks::describe_interface(store, &interface)?]);
    }
    Ok(Some(description))
}

pub struct DescribeInstances;

impl Ec2Operation for DescribeInstances {
    ec2_operation!(DescribeInstances, DescribeRequest, List);

    async fn handle(op: &Invocation<'_>, request: &DescribeRequest) -> Result<Value, AwsError> {
        settle(op, &request.instance_ids).await?;
        let store = op.read().await?;
        let needs_interface = op.filters().iter().any(|filter| filter.name.starts_with("network-interface."));
        let describe = |_: &str, ids: &[String]| describe_indexed(&store, ids, needs_interface);
        let mut response = op.page_by_index("Reservations", || index(&store, &request.instance_ids), describe)?;
        let mut reservations: BTreeMap<String, Vec<Value>> = BTreeMap::new();
        for instance in response["Reservations"].as_array_mut().into_iter().flatten().filter_map(Value::as_object_mut) {
            if let Some(Value::String(id)) = instance.remove("ReservationId") {
                reservations.entry(id).or_default().push(Value::Object(std::mem::take(instance)));
            }
        }
        response["Reservations"] = reservations.into_iter().map(|(id, all)| reservation(&store, &id, all)).collect();
        Ok(response)
    }
}
