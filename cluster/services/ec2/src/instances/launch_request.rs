//! The request of RunInstances, and the resources that it resolves to.

use super::from_template::UsedTemplate;
use super::given;
use super::key_pairs::{self, KeyPair};
use super::metadata::{self, RequestedOptions};
use super::profiles::ProfileSpecification;
use super::types::InstanceType;
use crate::errors::{invalid_combination, invalid_value, missing, unsupported};
use crate::images::{self, LaunchImage};
use crate::launch_templates::TemplateReference;
use crate::networks;
use crate::store::Store;
use crate::volumes::EbsMapping;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use breakwater_aws::AwsError;
use breakwater_compute_contract::images::{BASE_IMAGE_ID, parameter_names};
use breakwater_compute_contract::networks::{NetworkInterface, Subnet};
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::OnceLock;

pub const REFUSED: &[&str] = &[
    "ElasticGpuSpecification",
    "ElasticInferenceAccelerators",
    "EnablePrimaryIpv6",
    "EnclaveOptions",
    "HibernationOptions",
    "InstanceMarketOptions",
    "Ipv6Addresses",
    "KernelId",
    "LicenseSpecifications",
    "Operator",
    "RamdiskId",
    "SecondaryInterfaces",
];
pub const IGNORED: &[&str] = &["AdditionalInfo", "NetworkPerformanceOptions"];

const PARAMETER_REFERENCE: &str = "resolve:ssm:";
const USER_DATA_BYTES_MAX: usize = 16_384;
const MAPPINGS_MAX: usize = 27;
/// Templates name the root device as their usual image does, and many images stand for the base image.
const ROOT_DEVICES: &[&str] = &["/dev/xvda", "/dev/sda1", "/dev/sda", "xvda"];

/// The members of a nested structure that have no field.
type OtherMembers = BTreeMap<String, Value>;

/// Fails if a member asks for anything. `defaults` are the values that don't.
fn refuse_others(parent: &str, members: &OtherMembers, defaults: &[&str]) -> Result<(), AwsError> {
    let is_default = |value: &Value| match value {
        Value::Null => true,
        Value::Bool(flag) => !flag,
        Value::Number(number) => number.as_i64() == Some(0),
        Value::String(text) => text.is_empty() || defaults.contains(&text.as_str()),
        Value::Array(items) => items.is_empty(),
        Value::Object(members) => members.is_empty(),
    };
    match members.iter().find(|(_, value)| !is_default(value)) {
        Some((name, _)) => Err(unsupported(format!("The parameter {parent}.{name} is not supported in this Region."))),
        None => Ok(()),
    }
}

pub fn decode_user_data(encoded: &str) -> Result<Vec<u8>, AwsError> {
    let compact: String = encoded.split_ascii_whitespace().collect();
    let invalid = |_| AwsError::client("InvalidUserData.Malformed", "Invalid BASE64 encoding of user data.");
    let data = BASE64_STANDARD.decode(compact).map_err(invalid)?;
    if data.len() > USER_DATA_BYTES_MAX {
        return Err(invalid_value(format!("User data is limited to {USER_DATA_BYTES_MAX} bytes")));
    }
    Ok(data)
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct BlockDeviceMapping {
    #[serde(default)]
    device_name: String,
    ebs: Option<EbsMapping>,
    no_device: Option<String>,
    virtual_name: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Placement {
    availability_zone: Option<String>,
    availability_zone_id: Option<String>,
    #[serde(flatten)]
    others: OtherMembers,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct PrivateAddress {
    primary: Option<bool>,
    private_ip_address: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct InterfaceSpecification {
    associate_public_ip_address: Option<bool>,
    delete_on_termination: Option<bool>,
    description: String,
    groups: Vec<String>,
    network_interface_id: Option<String>,
    private_ip_address: Option<String>,
    private_ip_addresses: Vec<PrivateAddress>,
    subnet_id: Option<String>,
    #[serde(flatten)]
    others: OtherMembers,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Monitoring {
    pub enabled: bool,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CreditSpecification {
    pub cpu_credits: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CpuOptions {
    pub core_count: Option<i64>,
    pub threads_per_core: Option<i64>,
    #[serde(flatten)]
    others: OtherMembers,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct MaintenanceOptions {
    pub auto_recovery: Option<String>,
}

/// Replaces a reference to a public parameter with its value, so that authorization sees the image.
pub fn resolve_image_id(id: String) -> String {
    let is_public = id.strip_prefix(PARAMETER_REFERENCE).is_some_and(|name| parameter_names().any(|one| one == name));
    if is_public { BASE_IMAGE_ID.to_owned() } else { id }
}

fn resolve_image<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    String::deserialize(deserializer).map(resolve_image_id)
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct RunRequest {
    #[serde(deserialize_with = "resolve_image")]
    pub image_id: String,
    instance_type: Option<String>,
    pub min_count: i64,
    pub max_count: i64,
    key_name: Option<String>,
    subnet_id: Option<String>,
    placement: Placement,
    security_group_ids: Vec<String>,
    security_groups: Vec<String>,
    private_ip_address: Option<String>,
    network_interfaces: Vec<InterfaceSpecification>,
    ipv6_address_count: i64,
    private_dns_name_options: OtherMembers,
    capacity_reservation_specification: OtherMembers,
    block_device_mappings: Vec<BlockDeviceMapping>,
    pub user_data: String,
    pub iam_instance_profile: ProfileSpecification,
    pub metadata_options: RequestedOptions,
    pub monitoring: Monitoring,
    pub credit_specification: CreditSpecification,
    pub cpu_options: CpuOptions,
    pub maintenance_options: MaintenanceOptions,
    pub disable_api_stop: bool,
    pub disable_api_termination: bool,
    pub ebs_optimized: bool,
    pub instance_initiated_shutdown_behavior: Option<String>,
    pub launch_template: TemplateReference,
    #[serde(skip)]
    pub used_template: Option<UsedTemplate>,
    /// It is resolved once, so that the resources which are used are those which were authorized.
    #[serde(skip)]
    resolved: OnceLock<Result<Launch, AwsError>>,
}

pub enum Interface {
    Existing(String),
    New { private_address: Option<Ipv4Addr>, has_public_address: Option<bool>, description: String },
}

pub struct Network {
    /// Each instance goes into one of them. They are in one VPC and in different zones.
    pub subnets: Vec<Subnet>,
    pub group_ids: Vec<String>,
    pub interface: Interface,
}

/// The resources that a request uses.
pub struct Launch {
    /// With the request's mappings.
    pub image: LaunchImage,
    pub network: Network,
    pub key: Option<KeyPair>,
}

impl RunRequest {
    pub fn instance_type(&self) -> &str {
        given(&self.instance_type).unwrap_or(super::DEFAULT_TYPE)
    }

    pub fn resolve(&self, store: &Store<'_>) -> Result<&Launch, AwsError> {
        self.resolved.get_or_init(|| self.read(store)).as_ref().map_err(Clone::clone)
    }

    /// The checks that need no records, which also apply to a launch template.
    pub fn check_members(&self) -> Result<(), AwsError> {
        if self.image_id.starts_with(PARAMETER_REFERENCE) {
            let message = "ImageId can refer only to the public image parameters of this Region. Pass an image id.";
            return Err(unsupported(message.to_owned()));
        }
        if self.ipv6_address_count != 0 {
            return Err(unsupported("IPv6 is not supported in this Region.".to_owned()));
        }
        refuse_others("Placement", &self.placement.others, &["default"])?;
        refuse_others("CpuOptions", &self.cpu_options.others, &["disabled"])?;
        refuse_others("PrivateDnsNameOptions", &self.private_dns_name_options, &["ip-name"])?;
        refuse_others("CapacityReservationSpecification", &self.capacity_reservation_specification, &["open", "none"])?;
        match &self.network_interfaces[..] {
            [] => {}
            [specification] => refuse_others("NetworkInterfaces", &specification.others, &["interface"])?,
            _ => return Err(unsupported("An instance has one network interface in this Region.".to_owned())),
        }
        InstanceType::named(self.instance_type())?;
        decode_user_data(&self.user_data)?;
        self.metadata_options.apply(metadata::DEFAULT).map(drop)
    }

    fn read(&self, store: &Store<'_>) -> Result<Launch, AwsError> {
        if self.image_id.is_empty() {
            return Err(missing("ImageId"));
        }
        self.check_members()?;
        Ok(Launch {
            image: merge_mappings(images::for_launch(store, &self.image_id)?, &self.block_device_mappings)?,
            network: self.network(store)?,
            key: given(&self.key_name).map(|name| key_pairs::named(store, name)).transpose()?,
        })
    }

    fn network(&self, store: &Store<'_>) -> Result<Network, AwsError> {
        let (subnet_id, address) = (given(&self.subnet_id), given(&self.private_ip_address));
        let specification = match &self.network_interfaces[..] {
            [] => {
                let (private_address, description) = (self.parse_address(address)?, String::new());
                let interface = Interface::New { private_address, has_public_address: None, description };
                return self.in_subnet(store, subnet_id, &self.security_group_ids, interface);
            }
            [specification, ..] => specification,
        };
        let has_groups = !self.security_group_ids.is_empty() || !self.security_groups.is_empty();
        let conflicts = [
            (subnet_id.is_some(), "subnet ID"),
            (has_groups, "security groups"),
            (address.is_some(), "private IP address"),
        ];
        if let Some((_, member)) = conflicts.iter().find(|(is_given, _)| *is_given) {
            return Err(invalid_combination(format!(
                "Network interfaces and an instance-level {member} may not be specified on the same request"
            )));
        }
        if let Some(id) = given(&specification.network_interface_id) {
            return self.with_existing_interface(store, id, specification);
        }
        if specification.delete_on_termination == Some(false) {
            let message = "An interface that RunInstances creates is deleted with its instance in this Region.";
            return Err(unsupported(message.to_owned()));
        }
        let address = match &specification.private_ip_addresses[..] {
            [] => given(&specification.private_ip_address),
            [only] if only.primary != Some(false) => given(&only.private_ip_address),
            _ => return Err(unsupported("An interface has one private address in this Region.".to_owned())),
        };
        let interface = Interface::New {
            private_address: self.parse_address(address)?,
            has_public_address: specification.associate_public_ip_address,
            description: specification.description.chars().take(255).collect(),
        };
        self.in_subnet(store, given(&specification.subnet_id), &specification.groups, interface)
    }

    fn parse_address(&self, address: Option<&str>) -> Result<Option<Ipv4Addr>, AwsError> {
        if address.is_some() && self.max_count > 1 {
            return Err(invalid_combination("Cannot specify a private IP address for multiple instances"));
        }
        let invalid = |_| invalid_value("The private IP address is not a valid IPv4 address.".to_owned());
        address.map(|address| address.parse().map_err(invalid)).transpose()
    }

    fn with_existing_interface(
        &self,
        store: &Store<'_>,
        id: &str,
        specification: &InterfaceSpecification,
    ) -> Result<Network, AwsError> {
        if self.max_count > 1 {
            return Err(invalid_combination(
                "Multiple instances cannot be launched with an existing network interface",
            ));
        }
        let has_address = given(&specification.private_ip_address).is_some()
            || !specification.private_ip_addresses.is_empty()
            || specification.associate_public_ip_address == Some(true);
        if has_address || given(&specification.subnet_id).is_some() || !specification.groups.is_empty() {
            return Err(invalid_combination(
                "A network interface may not specify both a network interface ID and a subnet, groups or addresses",
            ));
        }
        if specification.delete_on_termination == Some(true) {
            return Err(invalid_combination(
                "A network interface may not specify a network interface ID and delete on termination as true",
            ));
        }
        let existing: NetworkInterface = store.get(id)?;
        let subnets = self.subnets(store, Some(&existing.subnet_id))?;
        Ok(Network { subnets, group_ids: existing.group_ids, interface: Interface::Existing(existing.id) })
    }

    fn in_subnet(
        &self,
        store: &Store<'_>,
        subnet_id: Option<&str>,
        group_ids: &[String],
        interface: Interface,
    ) -> Result<Network, AwsError> {
        let mut subnets = self.subnets(store, subnet_id)?;
        if let Interface::New { private_address: Some(address), .. } = &interface
            && let Some(subnet) = subnets.iter().find(|subnet| subnet.cidr.contains(address))
        {
            subnets = vec![subnet.clone()];
        }
        let no_subnet = || AwsError::client("MissingInput", "No default subnet found. Please specify a subnet.");
        let vpc_id = &subnets.first().ok_or_else(no_subnet)?.vpc_id;
        let group_ids = networks::resolve_groups(store, vpc_id, group_ids, &self.security_groups)?;
        Ok(Network { subnets, group_ids, interface })
    }

    /// The named subnet, or else the default subnets that agree with the placement.
    fn subnets(&self, store: &Store<'_>, subnet_id: Option<&str>) -> Result<Vec<Subnet>, AwsError> {
        let invalid_zone = |name: &str| {
            invalid_value(format!("Invalid availability zone: [{}]", name.chars().take(64).collect::<String>()))
        };
        let zone = match (given(&self.placement.availability_zone), given(&self.placement.availability_zone_id)) {
            (None, None) => None,
            (Some(name), None) => Some(store.zone(name).ok_or_else(|| invalid_zone(name))?),
            (None, Some(id)) => {
                let zone = store.zones().into_iter().find(|zone| networks::zone_id(store, zone) == id);
                Some(zone.ok_or_else(|| invalid_zone(id))?)
            }
            (Some(_), Some(_)) => return Err(invalid_combination("Specify AvailabilityZone or AvailabilityZoneId.")),
        };
        let is_in_zone = |subnet: &Subnet| zone.as_ref().is_none_or(|zone| *zone == subnet.zone);
        let Some(id) = subnet_id else {
            return Ok(networks::default_subnets(store)?.into_iter().filter(is_in_zone).collect());
        };
        let subnet: Subnet = store.get(id)?;
        if !is_in_zone(&subnet) {
            let name = store.zone_name(&subnet.zone);
            return Err(invalid_value(format!(
                "The value for parameter availabilityZone is invalid. Subnet '{id}' is in the availability zone {name}"
            )));
        }
        Ok(vec![subnet])
    }
}

/// A member that the request sets replaces the image's.
fn merge_mappings(image: LaunchImage, requested: &[BlockDeviceMapping]) -> Result<LaunchImage, AwsError> {
    let invalid = |message: String| AwsError::client("InvalidBlockDeviceMapping", message);
    let too_many = || invalid(format!("An instance has at most {MAPPINGS_MAX} volumes."));
    if requested.len() > MAPPINGS_MAX {
        return Err(too_many());
    }
    let LaunchImage { root_device, mut mappings } = image;
    let mut devices = Vec::new();
    for mapping in requested {
        let is_root = mapping.device_name == root_device || ROOT_DEVICES.contains(&mapping.device_name.as_str());
        let device: String = if is_root { root_device.clone() } else { mapping.device_name.chars().take(64).collect() };
        if device.is_empty() {
            return Err(missing("deviceName"));
        }
        if devices.contains(&device) {
            return Err(invalid(format!("The device '{device}' is used in more than one block-device mapping")));
        }
        devices.push(device.clone());
        let position = mappings.iter().position(|(name, _)| *name == device);
        // No type has instance store volumes, and AWS ignores their mappings for such types.
        let is_removed = mapping.no_device.is_some() || given(&mapping.virtual_name).is_some();
        match (mapping.ebs.clone(), position) {
            (None, _) if is_removed && is_root => return Err(invalid("The root device must be a volume".to_owned())),
            (None, _) if is_removed => mappings.retain(|(name, _)| *name != device),
            (None, Some(_)) => {}
            (None, None) => return Err(missing("ebs")),
            (Some(ebs), None) => mappings.push((device, ebs)),
            (Some(ebs), Some(position)) => {
                let base = mappings[position].1.clone();
                if is_root && given(&ebs.snapshot_id).is_some_and(|id| Some(id) != base.snapshot_id.as_deref()) {
                    return Err(invalid("snapshotId cannot be modified on root device".to_owned()));
                }
                mappings[position].1 = overlay(ebs, base);
            }
        }
    }
    if mappings.len() > MAPPINGS_MAX {
        return Err(too_many());
    }
    for (_, mapping) in &mut mappings {
        mapping.delete_on_termination.get_or_insert(true);
        mapping.snapshot_id.take_if(|id| id.is_empty());
    }
    Ok(LaunchImage { root_device, mappings })
}

fn overlay(requested: EbsMapping, base: EbsMapping) -> EbsMapping {
    // The image's performance settings may be invalid for another type.
    let keeps_type = requested.volume_type.is_none() || requested.volume_type == base.volume_type;
    EbsMapping {
        delete_on_termination: requested.delete_on_termination.or(base.delete_on_termination),
        iops: requested.iops.or(base.iops.filter(|_| keeps_type)),
        throughput: requested.throughput.or(base.throughput.filter(|_| keeps_type)),
        snapshot_id: requested.snapshot_id.filter(|id| !id.is_empty()).or(base.snapshot_id),
        volume_size: requested.volume_size.or(base.volume_size),
        volume_type: requested.volume_type.or(base.volume_type),
        kms_key_id: requested.kms_key_id.or(base.kms_key_id),
        // An image that isn't encrypted doesn't opt out of encryption by default.
        encrypted: requested.encrypted.or(base.encrypted.filter(|is_encrypted| *is_encrypted)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn merged(requested: Value) -> Result<Vec<(String, EbsMapping)>, AwsError> {
        let root = EbsMapping { volume_size: Some(8), iops: Some(3_000), ..EbsMapping::default() };
        let mappings = vec![("/dev/xvda".to_owned(), root), ("/dev/sdf".to_owned(), EbsMapping::default())];
        let requested: Vec<BlockDeviceMapping> = serde_json::from_value(requested).unwrap();
        Ok(merge_mappings(LaunchImage { root_device: "/dev/xvda".to_owned(), mappings }, &requested)?.mappings)
    }

    #[test]
    fn a_request_changes_removes_and_adds_devices() {
        let mappings = merged(json!([
            {"DeviceName": "/dev/sda1", "Ebs": {"VolumeType": "gp2"}},
            {"DeviceName": "/dev/sdf", "NoDevice": ""},
            {"DeviceName": "/dev/sdb", "VirtualName": "ephemeral0"},
            {"DeviceName": "/dev/sdg", "Ebs": {"VolumeSize": 1, "DeleteOnTermination": false}},
        ]))
        .unwrap();
        let summary =
            mappings.iter().map(|(name, ebs)| (&name[..], ebs.volume_size, ebs.iops, ebs.delete_on_termination));
        let expected = [("/dev/xvda", Some(8), None, Some(true)), ("/dev/sdg", Some(1), None, Some(false))];
        assert_eq!(summary.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn the_root_device_is_neither_removed_nor_replaced() {
        for requested in [
            json!([{"DeviceName": "/dev/xvda", "NoDevice": ""}]),
            json!([{"DeviceName": "/dev/xvda", "Ebs": {"SnapshotId": "snap-1"}}]),
            json!([{"DeviceName": "/dev/xvda", "Ebs": {}}, {"DeviceName": "/dev/sda1", "Ebs": {}}]),
        ] {
            assert_eq!(merged(requested).unwrap_err().code, "InvalidBlockDeviceMapping");
        }
    }
}
