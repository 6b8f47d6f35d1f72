//! The attributes of an instance, and its detailed monitoring.

use super::describe::Describer;
use super::launch_request::decode_user_data;
use super::lifecycle::InstancesRequest;
use super::record::{self, InstanceDetails, incorrect_state, modifiable};
use super::types::InstanceType;
use crate::errors::{invalid_combination, invalid_value, missing, unsupported};
use crate::operation::{Ec2Operation, Invocation, Target, done};
use crate::store::Store;
use crate::{ec2_operation, kinds, networks, volumes};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use breakwater_aws::AwsError;
use breakwater_compute_contract::instances::{Instance, InstanceState};
use breakwater_compute_contract::networks::NetworkInterface;
use serde::Deserialize;
use serde_json::{Value, json};

const MAPPINGS_MAX: usize = 64;

pub fn terminates_on_shutdown(behavior: &str) -> Result<bool, AwsError> {
    match behavior {
        "stop" | "terminate" => Ok(behavior == "terminate"),
        _ => Err(invalid_value("instanceInitiatedShutdownBehavior must be stop or terminate.".to_owned())),
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct AttributeRequest {
    instance_id: String,
    attribute: String,
}

pub struct DescribeInstanceAttribute;

impl Ec2Operation for DescribeInstanceAttribute {
    ec2_operation!(DescribeInstanceAttribute, AttributeRequest, Read, kinds::INSTANCE);
    const CONDITION_KEYS: &'static [&'static str] = record::CONDITION_KEYS;

    fn targets(store: &Store<'_>, request: &AttributeRequest) -> Result<Vec<Target>, AwsError> {
        Ok(vec![record::target(store, &request.instance_id)?])
    }

    async fn handle(op: &Invocation<'_>, request: &AttributeRequest) -> Result<Value, AwsError> {
        let store = op.read().await?;
        let instance: Instance = store.get(&request.instance_id)?;
        let details: InstanceDetails = store.get(&instance.id)?;
        let description = Describer::new(&store)?.instance(&instance)?;
        let wrapped = |member, value: Value| (member, json!({"Value": value}));
        let described = |member| wrapped(member, description[member].clone());
        let (member, value) = match request.attribute.as_str() {
            "blockDeviceMapping" => ("BlockDeviceMappings", description["BlockDeviceMappings"].clone()),
            "disableApiStop" => wrapped("DisableApiStop", details.is_stop_disabled.into()),
            "disableApiTermination" => wrapped("DisableApiTermination", details.is_termination_disabled.into()),
            "ebsOptimized" => described("EbsOptimized"),
            "enaSupport" => described("EnaSupport"),
            "enclaveOptions" => ("EnclaveOptions", description["EnclaveOptions"].clone()),
            "groupSet" => ("Groups", description["SecurityGroups"].clone()),
            "instanceInitiatedShutdownBehavior" => {
                let behavior = if details.terminates_on_shutdown { "terminate" } else { "stop" };
                wrapped("InstanceInitiatedShutdownBehavior", behavior.into())
            }
            "instanceType" => described("InstanceType"),
            "kernel" => described("KernelId"),
            "productCodes" => ("ProductCodes", description["ProductCodes"].clone()),
            "ramdisk" => described("RamdiskId"),
            "rootDeviceName" => described("RootDeviceName"),
            "sourceDestCheck" => described("SourceDestCheck"),
            "sriovNetSupport" => described("SriovNetSupport"),
            "userData" if instance.user_data.is_empty() => wrapped("UserData", Value::Null),
            "userData" => wrapped("UserData", BASE64_STANDARD.encode(&instance.user_data).into()),
            other => return Err(invalid_value(format!("Value ({other}) for parameter attribute is invalid."))),
        };
        Ok(json!({"InstanceId": instance.id, member: value}))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Wrapped<T> {
    value: Option<T>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct AttachmentChange {
    volume_id: Option<String>,
    delete_on_termination: Option<bool>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct MappingChange {
    #[serde(default)]
    device_name: String,
    #[serde(default)]
    ebs: AttachmentChange,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ModifyRequest {
    instance_id: String,
    attribute: Option<String>,
    value: Option<String>,
    #[serde(default)]
    block_device_mappings: Vec<MappingChange>,
    #[serde(default)]
    groups: Vec<String>,
    disable_api_stop: Option<Wrapped<bool>>,
    disable_api_termination: Option<Wrapped<bool>>,
    ebs_optimized: Option<Wrapped<bool>>,
    source_dest_check: Option<Wrapped<bool>>,
    instance_initiated_shutdown_behavior: Option<Wrapped<String>>,
    instance_type: Option<Wrapped<String>>,
    user_data: Option<Wrapped<String>>,
}

enum Change<'r> {
    DisableApiStop(bool),
    DisableApiTermination(bool),
    EbsOptimized(bool),
    SourceDestCheck(bool),
    ShutdownBehavior(&'r str),
    InstanceType(&'r str),
    /// In base64.
    UserData(&'r str),
    Groups(&'r [String]),
    Mappings(&'r [MappingChange]),
}

impl ModifyRequest {
    /// A request changes one attribute, by its own member or by `Attribute` and `Value`.
    fn change(&self) -> Result<Change<'_>, AwsError> {
        fn text(member: &Option<Wrapped<String>>) -> Option<&str> {
            member.as_ref().map(|wrapped| wrapped.value.as_deref().unwrap_or_default())
        }
        let flag = |member: &Option<Wrapped<bool>>| member.as_ref().and_then(|wrapped| wrapped.value);
        let members = [
            flag(&self.disable_api_stop).map(Change::DisableApiStop),
            flag(&self.disable_api_termination).map(Change::DisableApiTermination),
            flag(&self.ebs_optimized).map(Change::EbsOptimized),
            flag(&self.source_dest_check).map(Change::SourceDestCheck),
            text(&self.instance_initiated_shutdown_behavior).map(Change::ShutdownBehavior),
            text(&self.instance_type).map(Change::InstanceType),
            text(&self.user_data).map(Change::UserData),
            (!self.groups.is_empty()).then_some(Change::Groups(&self.groups)),
            (!self.block_device_mappings.is_empty()).then_some(Change::Mappings(&self.block_device_mappings)),
            self.value.as_deref().map(|value| self.named_change(value)).transpose()?,
        ];
        let mut changes = members.into_iter().flatten();
        match (changes.next(), changes.next()) {
            (Some(change), None) => Ok(change),
            (None, _) => Err(invalid_combination("No attributes specified.")),
            (Some(_), Some(_)) => Err(invalid_combination("Fields for multiple attribute types specified")),
        }
    }

    fn named_change<'r>(&self, value: &'r str) -> Result<Change<'r>, AwsError> {
        let invalid = |_| invalid_value("The value of this attribute must be true or false.".to_owned());
        let flag = || value.to_ascii_lowercase().parse::<bool>().map_err(invalid);
        Ok(match self.attribute.as_deref().ok_or_else(|| missing("attribute"))? {
            "disableApiStop" => Change::DisableApiStop(flag()?),
            "disableApiTermination" => Change::DisableApiTermination(flag()?),
            "ebsOptimized" => Change::EbsOptimized(flag()?),
            "sourceDestCheck" => Change::SourceDestCheck(flag()?),
            "instanceInitiatedShutdownBehavior" => Change::ShutdownBehavior(value),
            "instanceType" => Change::InstanceType(value),
            "userData" => Change::UserData(value),
            other => return Err(unsupported(format!("The attribute {other} can't be set by Value in this Region."))),
        })
    }
}

impl Change<'_> {
    /// The attribute's name and value in condition keys.
    fn condition(&self) -> (&'static str, Option<String>) {
        match self {
            Change::DisableApiStop(flag) => ("DisableApiStop", Some(flag.to_string())),
            Change::DisableApiTermination(flag) => ("DisableApiTermination", Some(flag.to_string())),
            Change::EbsOptimized(flag) => ("EbsOptimized", Some(flag.to_string())),
            Change::SourceDestCheck(flag) => ("SourceDestCheck", Some(flag.to_string())),
            Change::ShutdownBehavior(text) => ("InstanceInitiatedShutdownBehavior", Some((*text).to_owned())),
            Change::InstanceType(text) => ("InstanceType", Some((*text).to_owned())),
            Change::UserData(_) => ("UserData", None),
            Change::Groups(_) => ("Groups", None),
            Change::Mappings(_) => ("BlockDeviceMappings", None),
        }
    }

    fn apply(&self, store: &mut Store<'_>, id: &str) -> Result<(), AwsError> {
        let (mut instance, mut details) = (modifiable(store, id)?, store.get::<InstanceDetails>(id)?);
        let needs_stop = matches!(self, Change::EbsOptimized(_) | Change::InstanceType(_) | Change::UserData(_));
        if needs_stop && instance.state != InstanceState::Stopped {
            return Err(incorrect_state(format!("The instance '{id}' is not in the 'stopped' state.")));
        }
        match *self {
            Change::DisableApiStop(flag) => details.is_stop_disabled = flag,
            Change::DisableApiTermination(flag) => details.is_termination_disabled = flag,
            Change::EbsOptimized(flag) => details.is_ebs_optimized = flag,
            Change::ShutdownBehavior(behavior) => details.terminates_on_shutdown = terminates_on_shutdown(behavior)?,
            Change::UserData(encoded) => instance.user_data = decode_user_data(encoded)?,
            Change::InstanceType(name) => {
                let size = InstanceType::named(name)?;
                (instance.instance_type, instance.vcpus, instance.memory_mib) =
                    (size.name(), size.vcpus, size.memory_mib);
            }
            Change::SourceDestCheck(flag) => networks::set_source_dest_check(store, &instance.interface_id, flag)?,
            Change::Groups(ids) => {
                let mut interface: NetworkInterface = store.get(&instance.interface_id)?;
                interface.group_ids = networks::resolve_groups(store, &interface.vpc_id, ids, &[])?;
                store.put(&interface)?;
            }
            Change::Mappings(mappings) => modify_mappings(store, id, mappings)?,
        }
        store.put(&instance)?;
        store.put(&details)
    }
}

fn modify_mappings(store: &mut Store<'_>, instance_id: &str, mappings: &[MappingChange]) -> Result<(), AwsError> {
    if mappings.len() > MAPPINGS_MAX {
        return Err(invalid_value(format!("A request has at most {MAPPINGS_MAX} block device mappings.")));
    }
    for MappingChange { device_name, ebs } in mappings {
        let volume = volumes::at_device(store, instance_id, device_name)?;
        let volume = volume.filter(|volume| ebs.volume_id.as_ref().is_none_or(|id| *id == volume.id));
        let mut volume = volume.ok_or_else(|| {
            let device: String = device_name.chars().take(64).collect();
            AwsError::client("InvalidInstanceAttributeValue", format!("No device is currently mapped at {device}"))
        })?;
        if let Some(attachment) = &mut volume.attachment {
            attachment.delete_on_termination = ebs.delete_on_termination.unwrap_or(true);
        }
        store.put(&volume)?;
    }
    Ok(())
}

pub struct ModifyInstanceAttribute;

impl Ec2Operation for ModifyInstanceAttribute {
    ec2_operation!(ModifyInstanceAttribute, ModifyRequest, Write, kinds::INSTANCE);
    crate::condition_keys!(record::ATTRIBUTE_CONDITION_KEYS, volumes::CONDITION_KEYS, &[networks::VPC_KEY]);

    fn targets(store: &Store<'_>, request: &ModifyRequest) -> Result<Vec<Target>, AwsError> {
        let attributes = request.change().iter().map(Change::condition).collect();
        let mut targets = record::attribute_targets(store, &request.instance_id, attributes)?;
        for id in &request.groups {
            targets.push(networks::target(store, kinds::SECURITY_GROUP, id)?);
        }
        for mapping in request.block_device_mappings.iter().take(MAPPINGS_MAX) {
            if let Some(volume) = volumes::at_device(store, &request.instance_id, &mapping.device_name)? {
                targets.push(volumes::target(store, &volume.id)?);
            }
        }
        Ok(targets)
    }

    async fn handle(op: &Invocation<'_>, request: &ModifyRequest) -> Result<Value, AwsError> {
        let change = request.change()?;
        op.transact(|store| change.apply(store, &request.instance_id).map(|()| done())).await
    }
}

pub struct ResetInstanceAttribute;

impl Ec2Operation for ResetInstanceAttribute {
    ec2_operation!(ResetInstanceAttribute, AttributeRequest, Write, kinds::INSTANCE);
    const CONDITION_KEYS: &'static [&'static str] = record::CONDITION_KEYS;

    fn targets(store: &Store<'_>, request: &AttributeRequest) -> Result<Vec<Target>, AwsError> {
        Ok(vec![record::target(store, &request.instance_id)?])
    }

    async fn handle(op: &Invocation<'_>, request: &AttributeRequest) -> Result<Value, AwsError> {
        op.transact(|store| {
            match request.attribute.as_str() {
                "sourceDestCheck" => Change::SourceDestCheck(true).apply(store, &request.instance_id)?,
                // They always have their defaults.
                "kernel" | "ramdisk" => drop(modifiable(store, &request.instance_id)?),
                other => return Err(invalid_value(format!("Value ({other}) for parameter attribute is invalid."))),
            }
            Ok(done())
        })
        .await
    }
}

async fn set_monitoring(
    op: &Invocation<'_>,
    request: &InstancesRequest,
    is_monitored: bool,
) -> Result<Value, AwsError> {
    let state = if is_monitored { "enabled" } else { "disabled" };
    op.transact(|store| {
        let mut monitorings = Vec::new();
        for id in request.instance_ids.unique() {
            modifiable(store, id)?;
            let details = InstanceDetails { is_monitored, ..store.get(id)? };
            store.put(&details)?;
            monitorings.push(json!({"InstanceId": id, "Monitoring": {"State": state}}));
        }
        Ok(json!({"InstanceMonitorings": monitorings}))
    })
    .await
}

pub struct MonitorInstances;

impl Ec2Operation for MonitorInstances {
    ec2_operation!(MonitorInstances, InstancesRequest, Write, kinds::INSTANCE);
    const CONDITION_KEYS: &'static [&'static str] = record::CONDITION_KEYS;

    fn targets(store: &Store<'_>, request: &InstancesRequest) -> Result<Vec<Target>, AwsError> {
        request.instance_ids.targets(store)
    }

    async fn handle(op: &Invocation<'_>, request: &InstancesRequest) -> Result<Value, AwsError> {
        set_monitoring(op, request, true).await
    }
}

pub struct UnmonitorInstances;

impl Ec2Operation for UnmonitorInstances {
    ec2_operation!(UnmonitorInstances, InstancesRequest, Write, kinds::INSTANCE);
    const CONDITION_KEYS: &'static [&'static str] = record::CONDITION_KEYS;

    fn targets(store: &Store<'_>, request: &InstancesRequest) -> Result<Vec<Target>, AwsError> {
        request.instance_ids.targets(store)
    }

    async fn handle(op: &Invocation<'_>, request: &InstancesRequest) -> Result<Value, AwsError> {
        set_monitoring(op, request, false).await
    }
}
