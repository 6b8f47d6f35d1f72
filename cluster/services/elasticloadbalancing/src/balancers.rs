//! Creating, describing and deleting load balancers, and their attributes.

use crate::attributes::{self, Attribute, Attributes};
use crate::errors::{invalid, invalid_configuration, not_permitted, unsupported};
use crate::networking::{self, SECURITY_GROUP_KEY, SUBNET_KEY, SubnetsRequest};
use crate::records::{self, BALANCER, Balancer, Listener, NEW_BALANCER, NEW_NETWORK_BALANCER, Rule};
use crate::{CREATE_ACTION_KEY, Context, Operations, PageRequest, access_logs, given, limits, tags};
use breakwater_aws::{Access, AwsError, Call, ConditionKeys};
use breakwater_balancer_contract::balancers::BalancerKind;
use breakwater_balancer_contract::names::{self, DnsName, NameTarget};
use breakwater_ec2::Store;
use breakwater_meta::{Compare, Op};
use breakwater_resources::{
    RequestTags, ResourceKind, ResourceOperation, Tag, name_in, operation, put, resource_entry, seconds,
};
use serde::Deserialize;
use serde_json::{Value, json};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

pub const OPERATIONS: Operations = &[
    resource_entry::<CreateLoadBalancer>().refuses(&["CustomerOwnedIpv4Pool", "IpamPools"], invalid_configuration),
    resource_entry::<DescribeLoadBalancers>(),
    resource_entry::<DeleteLoadBalancer>(),
    resource_entry::<DescribeLoadBalancerAttributes>(),
    resource_entry::<ModifyLoadBalancerAttributes>(),
    resource_entry::<DescribeCapacityReservation>(),
];

pub const SCHEME_KEY: &str = "elasticloadbalancing:Scheme";
/// These are AWS's values in us-east-1.
pub const HOSTED_ZONE_ID: &str = "Z35SXDOTRQ7X7K";
const NETWORK_HOSTED_ZONE_ID: &str = "Z26RNL4JYFTOTI";
/// How long DescribeLoadBalancers waits for a new load balancer to become active.
const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(2);
/// A load balancer that is younger is expected to become active at any moment.
pub const STARTING_MS: i64 = 10_000;
/// A load balancer that hasn't served by then is reported as failed. It still becomes active if a node starts.
const PROVISIONING_TIMEOUT_MS: i64 = 180_000;

pub fn scheme(is_internal: bool) -> &'static str {
    if is_internal { "internal" } else { "internet-facing" }
}

fn describe(store: &Store<'_>, balancer: &Balancer) -> Value {
    let state = match (balancer.problem(), balancer.has_served) {
        (None, true) => json!({"Code": "active"}),
        (Some(reason), true) => json!({"Code": "active_impaired", "Reason": reason}),
        (Some(reason), false) => json!({"Code": "failed", "Reason": reason}),
        (None, false) if store.now_unix_ms > balancer.created_unix_ms + PROVISIONING_TIMEOUT_MS => {
            json!({"Code": "failed", "Reason": "No compute host has started a node of the load balancer."})
        }
        (None, false) => json!({"Code": "provisioning"}),
    };
    json!({
        "LoadBalancerArn": records::arn(store, BALANCER, &balancer.id),
        "LoadBalancerName": balancer.name,
        "DNSName": crate::moving_names::reported_name(store, balancer),
        "CanonicalHostedZoneId": if balancer.is_network() { NETWORK_HOSTED_ZONE_ID } else { HOSTED_ZONE_ID },
        "CreatedTime": seconds(balancer.created_unix_ms),
        "Scheme": scheme(balancer.is_internal),
        "VpcId": balancer.vpc_id,
        "State": state,
        "Type": if balancer.is_network() { "network" } else { "application" },
        "AvailabilityZones": networking::describe_zones(store, balancer),
        "SecurityGroups": Some(&balancer.security_group_ids).filter(|ids| !ids.is_empty()),
        "EnforceSecurityGroupInboundRulesOnPrivateLinkTraffic": balancer.private_link_enforcement,
        "IpAddressType": "ipv4",
    })
}

pub fn allocate_name(ctx: &Context, store: &mut Store<'_>, balancer_id: &str) -> Result<Ipv4Addr, AwsError> {
    let mut addresses = names::addresses(store.settings().public_addresses, rand::random());
    let address = addresses.find(|address| ctx.view.mirror.get(&names::key(*address)).is_none());
    let address = address.ok_or_else(|| AwsError::client("TooManyLoadBalancers", "The Region has no free DNS name"))?;
    let target = Some(NameTarget::LoadBalancer(records::short_id(balancer_id).to_owned()));
    store.compares.push(Compare::Absent(names::key(address)));
    store.ops.push(put(names::key(address), &DnsName { address, account: store.account(), target })?);
    Ok(address)
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct CreateRequest {
    name: String,
    #[serde(flatten)]
    subnets: SubnetsRequest,
    #[serde(default)]
    security_groups: Vec<String>,
    scheme: Option<String>,
    r#type: Option<String>,
    #[serde(default)]
    tags: Vec<Tag>,
}

impl CreateRequest {
    fn is_internal(&self) -> bool {
        given(&self.scheme) == Some("internal")
    }

    fn kind(&self) -> BalancerKind {
        if given(&self.r#type) == Some("network") { BalancerKind::Network } else { BalancerKind::Application }
    }

    /// Returns the existing load balancer if the request repeats the one that created it.
    fn create(&self, ctx: &Context, call: &Call, store: &mut Store<'_>) -> Result<Balancer, AwsError> {
        let all = records::all::<Balancer>(store)?;
        let kind = self.kind();
        let count = all.iter().filter(|balancer| balancer.kind() == kind).count();
        let existing = all.into_iter().find(|balancer| balancer.name == self.name);
        let (vpc_id, subnets) = self.subnets.resolve(store, kind, existing.as_ref().map_or(&[], |one| &one.subnets))?;
        let security_group_ids = match kind {
            BalancerKind::Network if self.security_groups.is_empty() => Vec::new(),
            _ => networking::resolve_security_groups(store, &vpc_id, &self.security_groups)?,
        };
        let (is_internal, tags) = (self.is_internal(), tags::parse(call, &self.tags)?);
        if let Some(existing) = existing {
            let settings = (existing.kind(), existing.is_internal, &existing.subnets, &existing.security_group_ids);
            if settings == (kind, is_internal, &subnets, &security_group_ids) && tags::includes(&existing.tags, &tags) {
                return Ok(existing);
            }
            let message =
                format!("A load balancer with the same name '{}' exists, but with different settings", self.name);
            return Err(AwsError::client("DuplicateLoadBalancerName", message));
        }
        limits::of(kind).balancers.check(count + 1)?;
        if !is_internal {
            networking::check_internet_gateway(store, &vpc_id)?;
        }
        let id =
            records::new_id(&format!("{}/{}", if kind == BalancerKind::Network { "net" } else { "app" }, self.name));
        let balancer = Balancer {
            address: allocate_name(ctx, store, &id)?,
            id,
            account: store.account(),
            name: self.name.clone(),
            vpc_id,
            is_internal,
            subnets,
            security_group_ids,
            has_served: false,
            host_problem: None,
            failure: None,
            created_unix_ms: store.now_unix_ms,
            attributes: Attributes::default(),
            tags,
            private_link_enforcement: None,
        };
        store.put(&balancer)?;
        Ok(balancer)
    }
}

struct CreateLoadBalancer;

impl ResourceOperation for CreateLoadBalancer {
    operation!(CreateLoadBalancer, CreateRequest, Access::Write, NEW_BALANCER);
    const TAGS: RequestTags<CreateRequest> = RequestTags::Adds(|request| &request.tags);
    const CONDITION_KEYS: &'static [&'static str] = &[CREATE_ACTION_KEY, SCHEME_KEY, SECURITY_GROUP_KEY, SUBNET_KEY];

    fn name(request: &CreateRequest) -> &str {
        &request.name
    }

    fn resources(request: &CreateRequest) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        let kind = if request.kind() == BalancerKind::Network { NEW_NETWORK_BALANCER } else { NEW_BALANCER };
        Ok(vec![(kind, &request.name)])
    }

    fn conditions(request: &CreateRequest, keys: &mut ConditionKeys) {
        keys.set(CREATE_ACTION_KEY, Self::NAME);
        keys.set(SCHEME_KEY, scheme(request.is_internal()));
        networking::set_if_any(keys, SECURITY_GROUP_KEY, request.security_groups.clone());
        request.subnets.conditions(keys);
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: CreateRequest) -> Result<Value, AwsError> {
        records::check_name("Load balancer", &request.name)?;
        if request.name.starts_with("internal-") {
            return Err(invalid(format!("Load balancer name '{}' cannot begin with 'internal-'", request.name)));
        }
        match given(&request.r#type) {
            None | Some("application") => {}
            Some("network") => ctx.require_upgrade("network load balancers")?,
            Some(other) => return Err(unsupported(&format!("{other} load balancers"))),
        }
        let response = ctx
            .transact(call, &|store| {
                let balancer = request.create(ctx, call, store)?;
                Ok(json!({"LoadBalancers": [describe(store, &balancer)]}))
            })
            .await?;
        let arn = response["LoadBalancers"][0]["LoadBalancerArn"].as_str().unwrap_or_default();
        networking::wait_for_interfaces(ctx, call, name_in(arn)).await;
        Ok(response)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct DescribeRequest {
    #[serde(default)]
    load_balancer_arns: Vec<String>,
    #[serde(default)]
    names: Vec<String>,
    #[serde(flatten)]
    page: PageRequest,
}

impl DescribeRequest {
    fn select(&self, store: &Store<'_>) -> Result<Vec<Balancer>, AwsError> {
        match (&self.load_balancer_arns[..], &self.names[..]) {
            ([], []) => records::all(store),
            (arns, []) => records::get_all(store, arns),
            ([], names) => records::named(store, names, |balancer: &Balancer| &balancer.name),
            _ => Err(invalid("Load balancer names and load balancer ARNs cannot be specified at the same time")),
        }
    }
}

struct DescribeLoadBalancers;

impl ResourceOperation for DescribeLoadBalancers {
    operation!(DescribeLoadBalancers, DescribeRequest, Access::List);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let store = ctx.read(call).await?;
        let is_starting = |one: &Balancer| {
            !one.has_served && one.problem().is_none() && store.now_unix_ms < one.created_unix_ms + STARTING_MS
        };
        let mut balancers = request.select(&store)?;
        if request.load_balancer_arns.len() + request.names.len() > 0 && balancers.iter().any(is_starting) {
            ctx.wait_until(call, DESCRIBE_TIMEOUT, &|store| Ok(!request.select(store)?.iter().any(is_starting))).await;
            balancers = request.select(&store)?;
        }
        let described = balancers.iter().map(|balancer| (balancer.id.clone(), describe(&store, balancer)));
        request.page.respond("LoadBalancers", described.collect())
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct BalancerRequest {
    load_balancer_arn: String,
}

struct DeleteLoadBalancer;

impl ResourceOperation for DeleteLoadBalancer {
    operation!(DeleteLoadBalancer, BalancerRequest, Access::Write, BALANCER);

    fn name(request: &BalancerRequest) -> &str {
        &request.load_balancer_arn
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: BalancerRequest) -> Result<Value, AwsError> {
        let arn = &request.load_balancer_arn;
        access_logs::flush_by_arn(ctx, call, arn).await?;
        let response = ctx
            .transact(call, &|store| {
                records::find(store, arn)?.map_or(Ok(()), |balancer| delete(store, &balancer))?;
                Ok(json!({}))
            })
            .await?;
        networking::wait_for_interfaces(ctx, call, name_in(arn)).await;
        Ok(response)
    }
}

fn delete(store: &mut Store<'_>, balancer: &Balancer) -> Result<(), AwsError> {
    if balancer.attributes.flag(&attributes::DELETION_PROTECTION) {
        let arn = records::arn(store, BALANCER, &balancer.id);
        return Err(not_permitted(format!(
            "Load balancer '{arn}' cannot be deleted because deletion protection is enabled"
        )));
    }
    records::delete_below::<Rule>(store, &balancer.id)?;
    records::delete_below::<Listener>(store, &balancer.id)?;
    store.delete::<Balancer>(&balancer.id);
    store.ops.push(Op::Delete { key: names::key(balancer.address) });
    Ok(())
}

struct DescribeLoadBalancerAttributes;

impl ResourceOperation for DescribeLoadBalancerAttributes {
    operation!(DescribeLoadBalancerAttributes, BalancerRequest, Access::Read);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: BalancerRequest) -> Result<Value, AwsError> {
        let balancer: Balancer = records::get(&ctx.read(call).await?, &request.load_balancer_arn)?;
        Ok(balancer.attributes.describe(attributes::of_balancer(balancer.kind())))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct AttributesRequest {
    load_balancer_arn: String,
    attributes: Vec<Attribute>,
}

struct ModifyLoadBalancerAttributes;

impl ResourceOperation for ModifyLoadBalancerAttributes {
    operation!(ModifyLoadBalancerAttributes, AttributesRequest, Access::Write, BALANCER);

    fn name(request: &AttributesRequest) -> &str {
        &request.load_balancer_arn
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: AttributesRequest) -> Result<Value, AwsError> {
        let changed = |store: &Store<'_>| {
            let mut balancer: Balancer = records::get(store, &request.load_balancer_arn)?;
            balancer.attributes.set(attributes::of_balancer(balancer.kind()), &request.attributes)?;
            Ok::<_, AwsError>(balancer)
        };
        if request.attributes.iter().any(|attribute| attribute.key.starts_with("access_logs.")) {
            let balancer = changed(&ctx.read(call).await?)?;
            access_logs::check(ctx, &balancer).await?;
            access_logs::flush_by_arn(ctx, call, &request.load_balancer_arn).await?;
        }
        ctx.transact(call, &|store| {
            let balancer = changed(store)?;
            store.put(&balancer)?;
            Ok(balancer.attributes.describe(attributes::of_balancer(balancer.kind())))
        })
        .await
    }
}

/// Terraform calls it for every load balancer. Capacity can't be reserved, so there is never a reservation.
struct DescribeCapacityReservation;

impl ResourceOperation for DescribeCapacityReservation {
    operation!(DescribeCapacityReservation, BalancerRequest, Access::Read);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: BalancerRequest) -> Result<Value, AwsError> {
        records::get::<Balancer>(&ctx.read(call).await?, &request.load_balancer_arn)?;
        Ok(json!({"CapacityReservationState": []}))
    }
}
