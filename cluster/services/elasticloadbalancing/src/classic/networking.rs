//! The zones, subnets and security groups of a classic load balancer.

use super::classic_operation;
use super::records::{Change, Parts, update};
use crate::errors::{excerpt, invalid, invalid_configuration};
use crate::networking::{SECURITY_GROUP_KEY, SUBNET_KEY, SubnetsRequest, resolve_security_groups, set_if_any};
use crate::records::Balancer;
use crate::{Context, Operations, access_logs};
use breakwater_aws::{Access, AwsError, Call, ConditionKeys};
use breakwater_balancer_contract::balancers::BalancerKind;
use breakwater_compute_contract::networks::{SecurityGroup, Subnet, Vpc};
use breakwater_ec2::Store;
use breakwater_resources::{ResourceOperation, resource_entry};
use breakwater_types::Zone;
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;

pub const OPERATIONS: Operations = &[
    resource_entry::<AttachLoadBalancerToSubnets>(),
    resource_entry::<DetachLoadBalancerFromSubnets>(),
    resource_entry::<EnableAvailabilityZonesForLoadBalancer>(),
    resource_entry::<DisableAvailabilityZonesForLoadBalancer>(),
    resource_entry::<ApplySecurityGroupsToLoadBalancer>(),
];

pub fn zone_names(store: &Store<'_>, balancer: &Balancer) -> Vec<String> {
    balancer.subnets.iter().map(|(zone, _)| store.zone_name(zone)).collect()
}

pub fn subnet_ids(balancer: &Balancer) -> Vec<String> {
    balancer.subnets.iter().map(|(_, id)| id.clone()).collect()
}

/// A zone stands for its default subnet.
fn default_subnets(store: &Store<'_>, zones: &[String]) -> Result<Vec<String>, AwsError> {
    let all = store.all::<Subnet>()?;
    let default_subnet = |name: &String| {
        let zone = store.zone(name);
        let subnet = all.iter().find(|subnet| subnet.is_default && Some(&subnet.zone) == zone.as_ref());
        subnet
            .map(|subnet| subnet.id.clone())
            .ok_or_else(|| invalid(format!("Default subnet not found in {}", excerpt(name))))
    };
    zones.iter().map(default_subnet).collect()
}

/// Returns the VPC of a new load balancer, and its subnets with their zones.
pub fn place(
    store: &Store<'_>,
    subnets: &[String],
    zones: &[String],
) -> Result<(String, Vec<(Zone, String)>), AwsError> {
    let ids = match (subnets, zones) {
        ([], []) => return Err(invalid("Either AvailabilityZones or SubnetIds must be specified")),
        (ids, []) => ids.to_vec(),
        ([], zones) => default_subnets(store, zones)?,
        _ => return Err(invalid("Only one of SubnetIds or AvailabilityZones may be specified")),
    };
    SubnetsRequest::of(ids).resolve(store, BalancerKind::Classic, &[])
}

fn default_group_name(vpc_id: &str) -> String {
    format!("default_elb_{}", vpc_id.trim_start_matches("vpc-"))
}

/// In the default VPC, the load balancers without security groups share one that admits everyone to their listeners.
/// Returns its id, or None in another VPC. As at AWS, the group and its rules outlive them.
pub async fn open_default_group(
    ctx: &Context,
    call: &Call,
    vpc_id: &str,
    ports: &[u16],
) -> Result<Option<String>, AwsError> {
    if !ctx.read(call).await?.get::<Vpc>(vpc_id)?.is_default {
        return Ok(None);
    }
    let unless_duplicate = |result: Result<(), AwsError>| match result {
        Err(error) if error.code.ends_with(".Duplicate") => Ok(()),
        result => result,
    };
    let (account, name) = (&call.scope.account, default_group_name(vpc_id));
    let description = "ELB created security group used when no security group is specified during ELB creation";
    let input = json!({"GroupName": name, "Description": description, "VpcId": vpc_id});
    unless_duplicate(ctx.call_ec2(account, "CreateSecurityGroup", input).await)?;
    let groups = ctx.read(call).await?.all::<SecurityGroup>()?;
    let group = groups.into_iter().find(|group| group.vpc_id == vpc_id && group.name == name);
    let id = group.ok_or_else(|| AwsError::unavailable("the default security group was deleted concurrently"))?.id;
    for port in ports {
        let rule =
            json!({"IpProtocol": "tcp", "FromPort": port, "ToPort": port, "IpRanges": [{"CidrIp": "0.0.0.0/0"}]});
        let input = json!({"GroupId": id, "IpPermissions": [rule]});
        unless_duplicate(ctx.call_ec2(account, "AuthorizeSecurityGroupIngress", input).await)?;
    }
    Ok(Some(id))
}

pub fn has_default_group(store: &Store<'_>, balancer: &Balancer) -> Result<bool, AwsError> {
    let [id] = &balancer.security_group_ids[..] else { return Ok(false) };
    Ok(store.find::<SecurityGroup>(id)?.is_some_and(|group| group.name == default_group_name(&balancer.vpc_id)))
}

/// Waits briefly until the interfaces match the load balancer. The change is committed, so nothing here is an error.
pub async fn wait_until_placed(ctx: &Context, call: &Call, name: &str) {
    if let Ok(parts) = ctx.read(call).await.and_then(|store| Parts::get(&store, name)) {
        crate::networking::wait_for_interfaces(ctx, call, &parts.balancer.id).await;
    }
}

async fn change_interfaces(ctx: &Context, call: &Call, name: &str, change: &Change<'_>) -> Result<Value, AwsError> {
    let before = Parts::get(&ctx.read(call).await?, name)?;
    access_logs::flush(ctx, call, &before.balancer).await;
    let response = update(ctx, call, name, &|store, parts| {
        parts.balancer.failure = None;
        change(store, parts)
    })
    .await?;
    wait_until_placed(ctx, call, name).await;
    Ok(response)
}

fn attach(store: &Store<'_>, balancer: &mut Balancer, ids: &[String]) -> Result<(), AwsError> {
    let request = SubnetsRequest::of([&subnet_ids(balancer)[..], ids].concat());
    let (vpc_id, subnets) = request.resolve(store, BalancerKind::Classic, &balancer.subnets)?;
    if vpc_id != balancer.vpc_id {
        return Err(AwsError::client(
            "InvalidSubnet",
            format!("The subnets must belong to the VPC {}", balancer.vpc_id),
        ));
    }
    balancer.subnets = subnets;
    Ok(())
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct SubnetIdsRequest {
    load_balancer_name: String,
    subnets: Vec<String>,
}

struct AttachLoadBalancerToSubnets;

impl ResourceOperation for AttachLoadBalancerToSubnets {
    classic_operation!(AttachLoadBalancerToSubnets, SubnetIdsRequest);
    const CONDITION_KEYS: &'static [&'static str] = &[SUBNET_KEY];

    fn conditions(request: &SubnetIdsRequest, keys: &mut ConditionKeys) {
        set_if_any(keys, SUBNET_KEY, request.subnets.clone());
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: SubnetIdsRequest) -> Result<Value, AwsError> {
        change_interfaces(ctx, call, &request.load_balancer_name, &|store, Parts { balancer, .. }| {
            attach(store, balancer, &request.subnets)?;
            Ok(json!({"Subnets": subnet_ids(balancer)}))
        })
        .await
    }
}

/// The last subnet may be detached too, so that another of its zone can replace it.
struct DetachLoadBalancerFromSubnets;

impl ResourceOperation for DetachLoadBalancerFromSubnets {
    classic_operation!(DetachLoadBalancerFromSubnets, SubnetIdsRequest);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: SubnetIdsRequest) -> Result<Value, AwsError> {
        change_interfaces(ctx, call, &request.load_balancer_name, &|_, Parts { balancer, .. }| {
            balancer.subnets.retain(|(_, id)| !request.subnets.contains(id));
            Ok(json!({"Subnets": subnet_ids(balancer)}))
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ZonesRequest {
    load_balancer_name: String,
    availability_zones: Vec<String>,
}

struct EnableAvailabilityZonesForLoadBalancer;

impl ResourceOperation for EnableAvailabilityZonesForLoadBalancer {
    classic_operation!(EnableAvailabilityZonesForLoadBalancer, ZonesRequest);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ZonesRequest) -> Result<Value, AwsError> {
        change_interfaces(ctx, call, &request.load_balancer_name, &|store, Parts { balancer, .. }| {
            attach(store, balancer, &default_subnets(store, &request.availability_zones)?)?;
            Ok(json!({"AvailabilityZones": zone_names(store, balancer)}))
        })
        .await
    }
}

struct DisableAvailabilityZonesForLoadBalancer;

impl ResourceOperation for DisableAvailabilityZonesForLoadBalancer {
    classic_operation!(DisableAvailabilityZonesForLoadBalancer, ZonesRequest);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ZonesRequest) -> Result<Value, AwsError> {
        change_interfaces(ctx, call, &request.load_balancer_name, &|store, Parts { balancer, .. }| {
            let zones = Vec::from_iter(request.availability_zones.iter().filter_map(|name| store.zone(name)));
            balancer.subnets.retain(|(zone, _)| !zones.contains(zone));
            if balancer.subnets.is_empty() {
                return Err(invalid_configuration("You cannot remove all Availability Zones of a load balancer."));
            }
            Ok(json!({"AvailabilityZones": zone_names(store, balancer)}))
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct GroupsRequest {
    load_balancer_name: String,
    security_groups: Vec<String>,
}

struct ApplySecurityGroupsToLoadBalancer;

impl ResourceOperation for ApplySecurityGroupsToLoadBalancer {
    classic_operation!(ApplySecurityGroupsToLoadBalancer, GroupsRequest);
    const CONDITION_KEYS: &'static [&'static str] = &[SECURITY_GROUP_KEY];

    fn conditions(request: &GroupsRequest, keys: &mut ConditionKeys) {
        set_if_any(keys, SECURITY_GROUP_KEY, request.security_groups.clone());
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: GroupsRequest) -> Result<Value, AwsError> {
        if request.security_groups.is_empty() {
            return Err(invalid("A security group must be specified"));
        }
        change_interfaces(ctx, call, &request.load_balancer_name, &|store, Parts { balancer, .. }| {
            balancer.security_group_ids = resolve_security_groups(store, &balancer.vpc_id, &request.security_groups)?;
            Ok(json!({"SecurityGroups": balancer.security_group_ids}))
        })
        .await
    }
}
