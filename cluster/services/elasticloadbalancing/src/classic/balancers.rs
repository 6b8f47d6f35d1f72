//! Creating, describing and deleting classic load balancers.

use super::listeners::{self, ListenerRequest};
use super::records::{Classic, Parts};
use super::{classic_operation, instances, networking, policies};
use crate::attributes::Attributes;
use crate::balancers::{HOSTED_ZONE_ID, SCHEME_KEY, allocate_name, scheme};
use crate::errors::excerpt;
use crate::moving_names::reported_name;
use crate::networking::{SECURITY_GROUP_KEY, SUBNET_KEY, set_if_any, wait_for_interfaces};
use crate::records::{self, Balancer, CLASSIC_PREFIX, TargetGroup, TargetType};
use crate::{CREATE_ACTION_KEY, Context, Operations, PageRequest, access_logs, given, limits, tags};
use breakwater_aws::{Access, AwsError, Call, ConditionKeys};
use breakwater_balancer_contract::names;
use breakwater_balancer_contract::targets::Protocol;
use breakwater_compute_contract::networks::SecurityGroup;
use breakwater_ec2::Store;
use breakwater_meta::Op;
use breakwater_resources::{RequestTags, ResourceOperation, Tag, Tags, operation, resource_entry, seconds};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;

pub const OPERATIONS: Operations = &[
    resource_entry::<CreateLoadBalancer>(),
    resource_entry::<DescribeLoadBalancers>(),
    resource_entry::<DeleteLoadBalancer>(),
    resource_entry::<DescribeAccountLimits>(),
];

fn describe(store: &Store<'_>, parts: &Parts) -> Result<Value, AwsError> {
    let Parts { classic, balancer, group } = parts;
    let dns_name = reported_name(store, balancer);
    let source = balancer.security_group_ids.first().map(|id| store.find::<SecurityGroup>(id)).transpose()?.flatten();
    let backends = classic.backend_policies.iter();
    let backends = backends.map(|(port, names)| json!({"InstancePort": port, "PolicyNames": names}));
    Ok(json!({
        "LoadBalancerName": classic.id,
        "DNSName": dns_name,
        "CanonicalHostedZoneName": (!balancer.is_internal).then_some(&dns_name),
        "CanonicalHostedZoneNameID": HOSTED_ZONE_ID,
        "ListenerDescriptions": listeners::describe(classic),
        "Policies": policies::summarize(classic),
        "BackendServerDescriptions": backends.collect::<Value>(),
        "AvailabilityZones": networking::zone_names(store, balancer),
        "Subnets": networking::subnet_ids(balancer),
        "VPCId": balancer.vpc_id,
        "Instances": instances::describe(group),
        "HealthCheck": instances::describe_check(group),
        "SourceSecurityGroup": source.map(|group| json!({"OwnerAlias": group.account.as_str(), "GroupName": group.name})),
        "SecurityGroups": balancer.security_group_ids,
        "CreatedTime": seconds(balancer.created_unix_ms),
        "Scheme": scheme(balancer.is_internal),
    }))
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct CreateRequest {
    load_balancer_name: String,
    listeners: Vec<ListenerRequest>,
    #[serde(default)]
    availability_zones: Vec<String>,
    #[serde(default)]
    subnets: Vec<String>,
    #[serde(default)]
    security_groups: Vec<String>,
    scheme: Option<String>,
    #[serde(default)]
    tags: Vec<Tag>,
}

impl CreateRequest {
    fn is_internal(&self) -> bool {
        given(&self.scheme) == Some("internal")
    }

    /// Returns the existing load balancer if the request repeats the one that created it.
    fn create(
        &self,
        ctx: &Context,
        store: &mut Store<'_>,
        mut classic: Classic,
        group_ids: &[String],
    ) -> Result<Balancer, AwsError> {
        let name = &self.load_balancer_name;
        let (vpc_id, subnets) = networking::place(store, &self.subnets, &self.availability_zones)?;
        let security_group_ids = crate::networking::resolve_security_groups(store, &vpc_id, group_ids)?;
        if let Some(Parts { classic: existing, balancer, .. }) = Parts::find(store, name)? {
            let settings = (balancer.is_internal, &balancer.subnets, &balancer.security_group_ids);
            if settings == (self.is_internal(), &subnets, &security_group_ids)
                && existing.listeners == classic.listeners
                && tags::includes(&existing.tags, &classic.tags)
            {
                return Ok(balancer);
            }
            let message =
                format!("Load Balancer named {name} already exists and it is configured with different parameters.");
            return Err(AwsError::client("DuplicateLoadBalancerName", message));
        }
        limits::CLASSIC_BALANCERS.check(store.all::<Classic>()?.len() + 1)?;
        if !self.is_internal() {
            crate::networking::check_internet_gateway(store, &vpc_id)?;
        }
        let id = records::new_id(&format!("{CLASSIC_PREFIX}{name}"));
        classic.balancer_id.clone_from(&id);
        listeners::reserve_certificates(store, &classic);
        let group = TargetGroup {
            id: id.clone(),
            account: store.account(),
            name: name.clone(),
            vpc_id: vpc_id.clone(),
            port: 0,
            target_type: TargetType::Instance,
            check: instances::default_check(self.listeners.first().map(|listener| listener.instance_port)),
            registrations: Vec::new(),
            balancer_id: Some(id.clone()),
            attributes: Attributes::default(),
            tags: Tags::new(),
            is_unchecked: false,
            protocol: Protocol::Tcp,
            check_protocol: Protocol::Tcp,
        };
        let balancer = Balancer {
            address: allocate_name(ctx, store, &id)?,
            id,
            account: store.account(),
            name: name.clone(),
            vpc_id,
            is_internal: self.is_internal(),
            subnets,
            security_group_ids,
            has_served: false,
            host_problem: None,
            failure: None,
            created_unix_ms: store.now_unix_ms,
            attributes: Attributes::default(),
            tags: Tags::new(),
            private_link_enforcement: None,
        };
        let parts = Parts { classic, balancer, group };
        parts.put(store)?;
        Ok(parts.balancer)
    }
}

struct CreateLoadBalancer;

impl ResourceOperation for CreateLoadBalancer {
    classic_operation!(CreateLoadBalancer, CreateRequest);
    const TAGS: RequestTags<CreateRequest> = RequestTags::Adds(|request| &request.tags);
    const CONDITION_KEYS: &'static [&'static str] = &[CREATE_ACTION_KEY, SCHEME_KEY, SECURITY_GROUP_KEY, SUBNET_KEY];

    fn conditions(request: &CreateRequest, keys: &mut ConditionKeys) {
        keys.set(CREATE_ACTION_KEY, Self::NAME);
        keys.set(SCHEME_KEY, scheme(request.is_internal()));
        set_if_any(keys, SECURITY_GROUP_KEY, request.security_groups.clone());
        set_if_any(keys, SUBNET_KEY, request.subnets.clone());
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: CreateRequest) -> Result<Value, AwsError> {
        let name = &request.load_balancer_name;
        ctx.require_upgrade("classic load balancers")?;
        records::check_name("Load balancer", name)?;
        if let Some(other) = given(&request.scheme).filter(|name| !["internal", "internet-facing"].contains(name)) {
            return Err(AwsError::client("InvalidScheme", format!("Invalid scheme: {}", excerpt(other))));
        }
        let tags = tags::parse(call, &request.tags)?;
        let listeners = listeners::parse_all(ctx, call, &request.listeners).await?;
        let draft = || {
            let mut classic = Classic {
                id: name.clone(),
                account: call.scope.account.clone(),
                balancer_id: String::new(),
                listeners: BTreeMap::new(),
                policies: BTreeMap::new(),
                backend_policies: BTreeMap::new(),
                tags: tags.clone(),
            };
            listeners::add(&mut classic, &listeners).map(|()| classic)
        };
        if !request.availability_zones.is_empty() {
            // An account gets its default VPC with its first call of EC2.
            ctx.call_ec2(&call.scope.account, "DescribeVpcs", json!({})).await?;
        }
        let mut group_ids = request.security_groups.clone();
        if group_ids.is_empty() {
            let (vpc_id, _) = networking::place(&ctx.read(call).await?, &request.subnets, &request.availability_zones)?;
            let ports = Vec::from_iter(draft()?.listeners.into_keys());
            group_ids.extend(networking::open_default_group(ctx, call, &vpc_id, &ports).await?);
        }
        let response = ctx
            .transact(call, &|store| {
                let balancer = request.create(ctx, store, draft()?, &group_ids)?;
                Ok(json!({"DNSName": reported_name(store, &balancer)}))
            })
            .await?;
        networking::wait_until_placed(ctx, call, name).await;
        Ok(response)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct DescribeRequest {
    #[serde(default)]
    load_balancer_names: Vec<String>,
    #[serde(flatten)]
    page: PageRequest,
}

struct DescribeLoadBalancers;

impl ResourceOperation for DescribeLoadBalancers {
    operation!(DescribeLoadBalancers, DescribeRequest, Access::List);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let store = ctx.read(call).await?;
        let mut selected = Vec::new();
        for name in &request.load_balancer_names {
            selected.push(Parts::get(&store, name)?);
        }
        if selected.is_empty() {
            for classic in store.all::<Classic>()? {
                selected.extend(Parts::find(&store, &classic.id)?);
            }
        }
        let described = selected.iter().map(|parts| Ok((parts.classic.id.clone(), describe(&store, parts)?)));
        request.page.respond("LoadBalancerDescriptions", described.collect::<Result<_, AwsError>>()?)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct DeleteRequest {
    load_balancer_name: String,
}

struct DeleteLoadBalancer;

impl ResourceOperation for DeleteLoadBalancer {
    classic_operation!(DeleteLoadBalancer, DeleteRequest);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DeleteRequest) -> Result<Value, AwsError> {
        let name = &request.load_balancer_name;
        let before = Parts::find(&ctx.read(call).await?, name)?;
        if let Some(parts) = &before {
            access_logs::flush(ctx, call, &parts.balancer).await;
        }
        let response = ctx
            .transact(call, &|store| {
                if let Some(Parts { classic, balancer, group }) = Parts::find(store, name)? {
                    store.delete::<Classic>(&classic.id);
                    store.delete::<Balancer>(&balancer.id);
                    store.delete::<TargetGroup>(&group.id);
                    store.ops.push(Op::Delete { key: names::key(balancer.address) });
                }
                Ok(json!({}))
            })
            .await?;
        if let Some(parts) = before {
            wait_for_interfaces(ctx, call, &parts.balancer.id).await;
        }
        Ok(response)
    }
}

struct DescribeAccountLimits;

impl ResourceOperation for DescribeAccountLimits {
    operation!(DescribeAccountLimits, PageRequest, Access::Read);

    async fn handle(_ctx: &Arc<Context>, _call: &Call, request: PageRequest) -> Result<Value, AwsError> {
        let all = [limits::CLASSIC_BALANCERS, limits::CLASSIC_LISTENERS, limits::CLASSIC_INSTANCES];
        request.respond("Limits", all.map(limits::Limit::describe).into())
    }
}
