//! The subnets, security groups and network interfaces of a load balancer.

use crate::errors::{excerpt, invalid, invalid_configuration, unsupported};
use crate::records::{self, BALANCER, Balancer};
use crate::{Context, Operations, access_logs, given};
use breakwater_aws::{Access, AwsError, Call, ConditionKeys};
use breakwater_balancer_contract::balancers::BalancerKind;
use breakwater_compute_contract::networks::{InternetGateway, NetworkInterface, SecurityGroup, Subnet};
use breakwater_ec2::{BalancerInterface, Store};
use breakwater_resources::{ResourceOperation, operation, resource_entry, zones};
use breakwater_types::Zone;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

pub const OPERATIONS: Operations =
    &[resource_entry::<SetSubnets>(), resource_entry::<SetSecurityGroups>(), resource_entry::<SetIpAddressType>()];

pub const SUBNET_KEY: &str = "elasticloadbalancing:Subnet";
pub const SECURITY_GROUP_KEY: &str = "elasticloadbalancing:SecurityGroup";
const SECURITY_GROUPS_MAX: usize = 5;
const FREE_ADDRESSES_MIN: usize = 8;
/// The first four addresses of a subnet, and the last.
const RESERVED_ADDRESSES: usize = 5;
const INTERFACES_TIMEOUT: Duration = Duration::from_secs(5);

/// The description of a load balancer's interfaces, by which they are found.
pub fn interface_description(balancer_id: &str) -> String {
    format!("ELB {balancer_id}")
}

/// The ids of all interfaces that were created for a load balancer, also of those that it no longer needs.
fn created_interface_ids(store: &Store<'_>, balancer_id: &str) -> Result<Vec<String>, AwsError> {
    let description = interface_description(balancer_id);
    let all = store.all::<BalancerInterface>()?.into_iter();
    Ok(all.filter(|interface| interface.description == description).map(|interface| interface.id).collect())
}

/// The load balancer's interface in each of its subnets, as far as they exist.
pub fn interfaces(store: &Store<'_>, balancer: &Balancer) -> Result<Vec<NetworkInterface>, AwsError> {
    let mut created = Vec::new();
    for id in created_interface_ids(store, &balancer.id)? {
        created.extend(store.find::<NetworkInterface>(&id)?);
    }
    let in_subnet = |(_, id): &(Zone, String)| created.iter().find(|interface| interface.subnet_id == *id).cloned();
    Ok(balancer.subnets.iter().filter_map(in_subnet).collect())
}

/// Waits briefly until the interfaces match a load balancer that was changed or deleted. The caller can then delete
/// the subnets and security groups that it no longer uses.
pub async fn wait_for_interfaces(ctx: &Context, call: &Call, balancer_id: &str) {
    ctx.wait_until(call, INTERFACES_TIMEOUT, &|store| {
        let created = created_interface_ids(store, balancer_id)?.len();
        let Some(balancer) = store.find::<Balancer>(balancer_id)? else { return Ok(created == 0) };
        let current =
            interfaces(store, &balancer)?.into_iter().filter(|one| one.group_ids == balancer.security_group_ids);
        Ok(balancer.failure.is_some() || [created, current.count()] == [balancer.subnets.len(); 2])
    })
    .await;
}

fn check_address_type(name: Option<&str>) -> Result<(), AwsError> {
    if name.is_some_and(|name| name != "ipv4") { Err(unsupported("IPv6")) } else { Ok(()) }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct SubnetMapping {
    #[serde(default)]
    subnet_id: String,
    allocation_id: Option<String>,
    #[serde(rename = "PrivateIPv4Address")]
    private_address: Option<String>,
    #[serde(rename = "IPv6Address")]
    ipv6_address: Option<String>,
    source_nat_ipv6_prefix: Option<String>,
}

/// The members that CreateLoadBalancer and SetSubnets share.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct SubnetsRequest {
    subnets: Vec<String>,
    subnet_mappings: Vec<SubnetMapping>,
    ip_address_type: Option<String>,
    enable_prefix_for_ipv6_source_nat: Option<String>,
}

fn invalid_subnet(message: String) -> AwsError {
    AwsError::client("InvalidSubnet", message)
}

impl SubnetsRequest {
    pub fn of(subnets: Vec<String>) -> SubnetsRequest {
        SubnetsRequest { subnets, ..SubnetsRequest::default() }
    }

    fn ids(&self) -> BTreeSet<&String> {
        self.subnets.iter().chain(self.subnet_mappings.iter().map(|mapping| &mapping.subnet_id)).collect()
    }

    pub fn conditions(&self, keys: &mut ConditionKeys) {
        set_if_any(keys, SUBNET_KEY, self.ids().into_iter().cloned().collect());
    }

    fn check_members(&self, kind: BalancerKind) -> Result<(), AwsError> {
        check_address_type(given(&self.ip_address_type))?;
        if given(&self.enable_prefix_for_ipv6_source_nat) == Some("on") {
            return Err(unsupported("IPv6"));
        }
        if !self.subnets.is_empty() && !self.subnet_mappings.is_empty() {
            return Err(invalid("You can specify either subnets or subnet mappings, not both"));
        }
        let has_address = |one: &SubnetMapping| {
            let addresses = [&one.allocation_id, &one.private_address, &one.ipv6_address, &one.source_nat_ipv6_prefix];
            addresses.into_iter().any(|address| given(address).is_some())
        };
        if self.subnet_mappings.iter().any(has_address) {
            if kind == BalancerKind::Network {
                return Err(unsupported("Elastic or chosen private addresses for load balancers"));
            }
            return Err(invalid_configuration("You cannot specify the addresses of an application load balancer"));
        }
        Ok(())
    }

    /// Returns the VPC, and the subnets with their zones. `current` are those that already have an interface.
    pub fn resolve(
        &self,
        store: &Store<'_>,
        kind: BalancerKind,
        current: &[(Zone, String)],
    ) -> Result<(String, Vec<(Zone, String)>), AwsError> {
        self.check_members(kind)?;
        let mut subnets: Vec<Subnet> = Vec::new();
        for id in self.ids() {
            let not_found =
                || AwsError::client("SubnetNotFound", format!("The subnet ID '{}' is not valid", excerpt(id)));
            subnets.push(store.find(id)?.ok_or_else(not_found)?);
        }
        subnets.sort_by(|a, b| a.zone.cmp(&b.zone));
        if kind == BalancerKind::Application && subnets.len() < 2 {
            return Err(invalid("At least two subnets in two different Availability Zones must be specified"));
        }
        let first = subnets.first().ok_or_else(|| invalid("At least one subnet must be specified"))?;
        if subnets.iter().any(|subnet| subnet.vpc_id != first.vpc_id) {
            return Err(invalid_subnet("All subnets must belong to the same VPC".to_owned()));
        }
        if subnets.windows(2).any(|pair| pair[0].zone == pair[1].zone) {
            let message = "A load balancer cannot be attached to multiple subnets in the same Availability Zone";
            return Err(invalid_configuration(message));
        }
        let interfaces = store.all::<NetworkInterface>()?;
        for Subnet { id, cidr, .. } in subnets.iter().filter(|subnet| current.iter().all(|(_, id)| *id != subnet.id)) {
            let used = RESERVED_ADDRESSES + interfaces.iter().filter(|interface| interface.subnet_id == *id).count();
            if used + FREE_ADDRESSES_MIN > cidr.hostmask().to_bits() as usize + 1 {
                return Err(invalid_subnet(format!(
                    "Not enough IP space available in {id}. ELB requires at least {FREE_ADDRESSES_MIN} free IP \
                     addresses in each subnet."
                )));
            }
        }
        Ok((first.vpc_id.clone(), subnets.iter().map(|subnet| (subnet.zone.clone(), subnet.id.clone())).collect()))
    }
}

pub fn set_if_any(keys: &mut ConditionKeys, key: &'static str, values: Vec<String>) {
    if !values.is_empty() {
        keys.set_many(key, values);
    }
}

pub fn check_internet_gateway(store: &Store<'_>, vpc_id: &str) -> Result<(), AwsError> {
    let is_attached = store.all::<InternetGateway>()?.iter().any(|gateway| gateway.vpc_id.as_deref() == Some(vpc_id));
    if is_attached { Ok(()) } else { Err(invalid_subnet(format!("VPC {vpc_id} has no internet gateway"))) }
}

/// Returns sorted ids. Without any, it returns that of the VPC's default group.
pub fn resolve_security_groups(store: &Store<'_>, vpc_id: &str, ids: &[String]) -> Result<Vec<String>, AwsError> {
    let ids: BTreeSet<&String> = ids.iter().collect();
    if ids.is_empty() {
        let all = store.all::<SecurityGroup>()?.into_iter();
        return Ok(all
            .filter(|group| group.vpc_id == vpc_id && group.name == "default")
            .map(|group| group.id)
            .collect());
    }
    if ids.len() > SECURITY_GROUPS_MAX {
        return Err(invalid_configuration(format!("You can specify at most {SECURITY_GROUPS_MAX} security groups")));
    }
    for id in &ids {
        if store.find::<SecurityGroup>(id)?.is_none_or(|group| group.vpc_id != vpc_id) {
            let message = format!("Security group '{}' does not exist in the VPC {vpc_id}", excerpt(id));
            return Err(AwsError::client("InvalidSecurityGroup", message));
        }
    }
    Ok(ids.into_iter().cloned().collect())
}

pub fn describe_zones(store: &Store<'_>, balancer: &Balancer) -> Value {
    let describe = |(zone, id): &(Zone, String)| json!({"ZoneName": zones::aws_name(&store.scope.region, zone), "SubnetId": id, "LoadBalancerAddresses": []});
    balancer.subnets.iter().map(describe).collect()
}

type Change<'c> = dyn Fn(&Store<'_>, &mut Balancer) -> Result<Value, AwsError> + Sync + 'c;

async fn change_interfaces(ctx: &Context, call: &Call, arn: &str, change: &Change<'_>) -> Result<Value, AwsError> {
    let response = ctx
        .transact(call, &|store| {
            let mut balancer: Balancer = records::get(store, arn)?;
            let response = change(store, &mut balancer)?;
            store.put(&Balancer { failure: None, ..balancer })?;
            Ok(response)
        })
        .await?;
    wait_for_interfaces(ctx, call, breakwater_resources::name_in(arn)).await;
    Ok(response)
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct SetSubnetsRequest {
    load_balancer_arn: String,
    #[serde(flatten)]
    subnets: SubnetsRequest,
}

struct SetSubnets;

impl ResourceOperation for SetSubnets {
    operation!(SetSubnets, SetSubnetsRequest, Access::Write, BALANCER);
    const CONDITION_KEYS: &'static [&'static str] = &[SUBNET_KEY];

    fn name(request: &SetSubnetsRequest) -> &str {
        &request.load_balancer_arn
    }

    fn conditions(request: &SetSubnetsRequest, keys: &mut ConditionKeys) {
        request.subnets.conditions(keys);
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: SetSubnetsRequest) -> Result<Value, AwsError> {
        access_logs::flush_by_arn(ctx, call, &request.load_balancer_arn).await?;
        change_interfaces(ctx, call, &request.load_balancer_arn, &|store, balancer| {
            let (vpc_id, subnets) = request.subnets.resolve(store, balancer.kind(), &balancer.subnets)?;
            if vpc_id != balancer.vpc_id {
                return Err(invalid_subnet(format!("The subnets must belong to the VPC {}", balancer.vpc_id)));
            }
            balancer.subnets = subnets;
            Ok(json!({"AvailabilityZones": describe_zones(store, balancer), "IpAddressType": "ipv4"}))
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct SecurityGroupsRequest {
    load_balancer_arn: String,
    security_groups: Vec<String>,
    #[serde(rename = "EnforceSecurityGroupInboundRulesOnPrivateLinkTraffic")]
    private_link_enforcement: Option<String>,
}

struct SetSecurityGroups;

impl ResourceOperation for SetSecurityGroups {
    operation!(SetSecurityGroups, SecurityGroupsRequest, Access::Write, BALANCER);
    const CONDITION_KEYS: &'static [&'static str] = &[SECURITY_GROUP_KEY];

    fn name(request: &SecurityGroupsRequest) -> &str {
        &request.load_balancer_arn
    }

    fn conditions(request: &SecurityGroupsRequest, keys: &mut ConditionKeys) {
        set_if_any(keys, SECURITY_GROUP_KEY, request.security_groups.clone());
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: SecurityGroupsRequest) -> Result<Value, AwsError> {
        if request.security_groups.is_empty() {
            return Err(invalid("A security group must be specified"));
        }
        change_interfaces(ctx, call, &request.load_balancer_arn, &|store, balancer| {
            if balancer.security_group_ids.is_empty() {
                return Err(invalid_configuration(
                    "You cannot set security groups on a Network Load Balancer which was created without any security \
                     groups.",
                ));
            }
            balancer.security_group_ids = resolve_security_groups(store, &balancer.vpc_id, &request.security_groups)?;
            if let Some(value) = given(&request.private_link_enforcement).filter(|_| balancer.is_network()) {
                balancer.private_link_enforcement = Some(value.to_owned());
            }
            Ok(json!({
                "SecurityGroupIds": balancer.security_group_ids,
                "EnforceSecurityGroupInboundRulesOnPrivateLinkTraffic": balancer.private_link_enforcement,
            }))
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct AddressTypeRequest {
    load_balancer_arn: String,
    ip_address_type: String,
}

struct SetIpAddressType;

impl ResourceOperation for SetIpAddressType {
    operation!(SetIpAddressType, AddressTypeRequest, Access::Write, BALANCER);

    fn name(request: &AddressTypeRequest) -> &str {
        &request.load_balancer_arn
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: AddressTypeRequest) -> Result<Value, AwsError> {
        records::get::<Balancer>(&ctx.read(call).await?, &request.load_balancer_arn)?;
        check_address_type(Some(&request.ip_address_type))?;
        Ok(json!({"IpAddressType": request.ip_address_type}))
    }
}
