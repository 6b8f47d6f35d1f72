//! Attaches and detaches target groups, which the API also calls traffic sources.

use crate::context::{as_invalid, elements, given, limit_exceeded};
use crate::prelude::*;
use breakwater_build::boxed;
use std::collections::BTreeSet;

const TARGET_GROUPS_MAX: usize = 10;
const ARNS_KEY: &str = "autoscaling:TargetGroupARNs";
const SOURCES_KEY: &str = "autoscaling:TrafficSourceIdentifiers";

pub const OPERATIONS: Operations = &[
    resource_entry::<AttachLoadBalancerTargetGroups>(),
    resource_entry::<DetachLoadBalancerTargetGroups>(),
    resource_entry::<DescribeLoadBalancerTargetGroups>(),
    resource_entry::<AttachTrafficSources>().ignores(&["SkipZonalShiftValidation"]),
    resource_entry::<DetachTrafficSources>(),
    resource_entry::<DescribeTrafficSources>(),
];

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct TrafficSource {
    identifier: String,
    #[serde(rename = "Type")]
    kind: Option<String>,
}

impl TrafficSource {
    pub fn arns(sources: &[TrafficSource]) -> Result<BTreeSet<String>, AwsError> {
        let arn = |source: &TrafficSource| match given(&source.kind).is_none_or(|kind| kind == "elbv2")
            && source.identifier.contains(":elasticloadbalancing:")
        {
            true => Ok(source.identifier.clone()),
            false => Err(invalid("Only target groups (elbv2) are supported as traffic sources in this Region.")),
        };
        sources.iter().map(arn).collect()
    }
}

/// Fails unless the group's instances can be registered with these target groups.
#[boxed]
pub async fn check(ctx: &Context, group: &Group, arns: &BTreeSet<String>) -> Result<(), AwsError> {
    if arns.is_empty() {
        return Ok(());
    }
    if group.target_group_arns.union(arns).count() > TARGET_GROUPS_MAX {
        return Err(limit_exceeded("target groups for each Auto Scaling group", TARGET_GROUPS_MAX));
    }
    let (role, request) = (ctx.as_linked_role(group).await?, json!({"TargetGroupArns": arns}));
    let response = role.call::<Value>("elasticloadbalancing", "DescribeTargetGroups", request).await;
    let response = response.map_err(|error| as_invalid("Provided Target Groups may not be valid. ", error))?;
    for described in elements(&response["TargetGroups"]) {
        if described["TargetType"] != "instance" {
            return Err(invalid(
                "Provided Target Groups have invalid target type. Please ensure all provided Target Groups \
                 have target type of instance.",
            ));
        }
        if group.vpc_id.as_ref().is_some_and(|vpc_id| described["VpcId"] != *vpc_id) {
            return Err(invalid("Provided Target Groups are not in the VPC of the Auto Scaling group."));
        }
    }
    Ok(())
}

async fn attach(ctx: &Context, call: &Call, name: &str, arns: BTreeSet<String>) -> Result<Value, AwsError> {
    check(ctx, &ctx.group(call, name).await?.record, &arns).await?;
    ctx.change(call, name, &|group, _| {
        group.target_group_arns.extend(arns.clone());
        Ok(json!({}))
    })
    .await
}

async fn detach(ctx: &Context, call: &Call, name: &str, arns: BTreeSet<String>) -> Result<Value, AwsError> {
    ctx.change_even_if_deleting(
        call,
        name,
        &|group, _| match arns.iter().all(|arn| group.target_group_arns.remove(arn)) {
            true => Ok(json!({})),
            false => Err(invalid("Trying to remove Target Groups that are not part of the group")),
        },
    )
    .await
}

/// Returns the state of each target group that is attached, or that still has instances of the group.
async fn states(ctx: &Context, group: &Group) -> Vec<(String, &'static str)> {
    let registered = group.members.iter().flat_map(|member| member.registrations.keys());
    let mut all = Vec::new();
    for arn in BTreeSet::from_iter(registered.chain(&group.target_group_arns).cloned()) {
        let is_adding = |member: &Member| {
            member.state == Lifecycle::InService
                && member.registrations.get(&arn).is_none_or(|link| *link == Link::Adding)
        };
        let state = if !group.target_group_arns.contains(&arn) {
            "Removing"
        } else if group.members.iter().any(is_adding) {
            "Adding"
        } else {
            // A target group that was deleted has no healthy target.
            let targets = (ctx.parts.target_states)(group.scope.clone(), arn.clone()).await.unwrap_or_default();
            let is_serving = targets.iter().any(|(id, state)| *state == "healthy" && group.position(id).is_some());
            if is_serving { "InService" } else { "Added" }
        };
        all.push((arn, state));
    }
    all
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ArnsRequest {
    auto_scaling_group_name: String,
    #[serde(default, rename = "TargetGroupARNs")]
    arns: BTreeSet<String>,
}

struct AttachLoadBalancerTargetGroups;

impl ResourceOperation for AttachLoadBalancerTargetGroups {
    group_operation!(AttachLoadBalancerTargetGroups, ArnsRequest);
    const CONDITION_KEYS: &'static [&'static str] = &[ARNS_KEY];

    fn conditions(request: &ArnsRequest, keys: &mut ConditionKeys) {
        keys.set_many(ARNS_KEY, request.arns.iter().cloned().collect());
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ArnsRequest) -> Result<Value, AwsError> {
        attach(ctx, call, &request.auto_scaling_group_name, request.arns).await
    }
}

struct DetachLoadBalancerTargetGroups;

impl ResourceOperation for DetachLoadBalancerTargetGroups {
    group_operation!(DetachLoadBalancerTargetGroups, ArnsRequest);
    const CONDITION_KEYS: &'static [&'static str] = &[ARNS_KEY];

    fn conditions(request: &ArnsRequest, keys: &mut ConditionKeys) {
        AttachLoadBalancerTargetGroups::conditions(request, keys);
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ArnsRequest) -> Result<Value, AwsError> {
        detach(ctx, call, &request.auto_scaling_group_name, request.arns).await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct SourcesRequest {
    auto_scaling_group_name: String,
    #[serde(default)]
    traffic_sources: Vec<TrafficSource>,
}

struct AttachTrafficSources;

impl ResourceOperation for AttachTrafficSources {
    group_operation!(AttachTrafficSources, SourcesRequest);
    const CONDITION_KEYS: &'static [&'static str] = &[SOURCES_KEY];

    fn conditions(request: &SourcesRequest, keys: &mut ConditionKeys) {
        keys.set_many(SOURCES_KEY, request.traffic_sources.iter().map(|source| source.identifier.clone()).collect());
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: SourcesRequest) -> Result<Value, AwsError> {
        attach(ctx, call, &request.auto_scaling_group_name, TrafficSource::arns(&request.traffic_sources)?).await
    }
}

struct DetachTrafficSources;

impl ResourceOperation for DetachTrafficSources {
    group_operation!(DetachTrafficSources, SourcesRequest);
    const CONDITION_KEYS: &'static [&'static str] = &[SOURCES_KEY];

    fn conditions(request: &SourcesRequest, keys: &mut ConditionKeys) {
        AttachTrafficSources::conditions(request, keys);
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: SourcesRequest) -> Result<Value, AwsError> {
        detach(ctx, call, &request.auto_scaling_group_name, TrafficSource::arns(&request.traffic_sources)?).await
    }
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct DescribeRequest {
    auto_scaling_group_name: String,
    traffic_source_type: Option<String>,
    next_token: Option<String>,
    max_records: Option<usize>,
}

struct DescribeLoadBalancerTargetGroups;

impl ResourceOperation for DescribeLoadBalancerTargetGroups {
    operation!(DescribeLoadBalancerTargetGroups, DescribeRequest, Access::List);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let states = states(ctx, &ctx.group(call, &request.auto_scaling_group_name).await?.record).await;
        let described = states
            .into_iter()
            .map(|(arn, state)| (arn.clone(), json!({"LoadBalancerTargetGroupARN": arn, "State": state})));
        PageRequest(request.next_token, request.max_records).respond("LoadBalancerTargetGroups", described)
    }
}

struct DescribeTrafficSources;

impl ResourceOperation for DescribeTrafficSources {
    operation!(DescribeTrafficSources, DescribeRequest, Access::List);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let mut states = states(ctx, &ctx.group(call, &request.auto_scaling_group_name).await?.record).await;
        states.retain(|_| given(&request.traffic_source_type).is_none_or(|kind| kind == "elbv2"));
        let describe = |(arn, state): (String, &str)| {
            (arn.clone(), json!({"TrafficSource": arn, "Identifier": arn, "Type": "elbv2", "State": state}))
        };
        PageRequest(request.next_token, request.max_records).respond("TrafficSources", states.into_iter().map(describe))
    }
}
