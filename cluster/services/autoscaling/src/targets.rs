//! RegisterScalableTarget, DescribeScalableTargets, DeregisterScalableTarget.

use crate::alarms;
use crate::capacity::{LinkedRole, check_permissions};
use crate::context::{API, ListFilter};
use crate::prelude::*;
use crate::record::{POLICY, Policy, SCHEDULED_ACTION, Suspended};
use breakwater_meta::prefix_end;
use breakwater_resources::{Blob, RequestTags, Tag, list_or_map};
use uuid::Uuid;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct RegisterRequest {
    #[serde(flatten)]
    target: TargetName,
    min_capacity: Option<i64>,
    max_capacity: Option<i64>,
    suspended_state: Option<Suspended>,
    #[serde(default, deserialize_with = "list_or_map")]
    tags: Vec<Tag>,
}

pub struct RegisterScalableTarget;

impl ResourceOperation for RegisterScalableTarget {
    operation!(RegisterScalableTarget, RegisterRequest, Access::Write, TARGET);
    const CONDITION_KEYS: &'static [&'static str] = CONDITION_KEYS;
    const TAGS: RequestTags<RegisterRequest> = RequestTags::Adds(|request| &request.tags);

    fn name(request: &RegisterRequest) -> &str {
        &request.target.name
    }

    fn conditions(request: &RegisterRequest, keys: &mut ConditionKeys) {
        request.target.set_conditions(keys);
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: RegisterRequest) -> Result<Value, AwsError> {
        let resource = &request.target.resource;
        check_permissions(&ctx.as_caller(call, resource), resource).await?;
        ctx.commit(call, || async {
            let key = TARGET.key(&call.scope, &request.target.name);
            let (compare, mut target) = match ctx.store().find::<Target>(call, key.clone()).await? {
                Some(stored) => (stored.unchanged(), stored.record),
                None => {
                    let (Some(min), Some(max)) = (request.min_capacity, request.max_capacity) else {
                        return Err(invalid("MinCapacity and MaxCapacity are required for a new scalable target."));
                    };
                    let target = Target {
                        scope: (*call.scope).clone(),
                        resource: resource.clone(),
                        id: Uuid::new_v4().simple().to_string(),
                        min,
                        max,
                        suspended: Suspended::default(),
                        tags: API.new_tags_of(call, &request.tags)?,
                        created_unix_ms: ctx.clock.unix_ms(),
                    };
                    (Compare::Absent(key.clone()), target)
                }
            };
            target.min = request.min_capacity.unwrap_or(target.min);
            target.max = request.max_capacity.unwrap_or(target.max);
            target.suspended = request.suspended_state.unwrap_or(target.suspended);
            if target.min < 0 || target.min > target.max {
                return Err(invalid("Maximum capacity cannot be less than minimum capacity"));
            }
            let response = json!({"ScalableTargetARN": target.arn()});
            Ok(Change { compares: vec![compare], ops: vec![put(key, &target)?], response })
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeRequest {
    service_namespace: String,
    #[serde(default)]
    resource_ids: Vec<String>,
    scalable_dimension: Option<String>,
    max_results: Option<usize>,
    next_token: Option<String>,
}

fn describe(target: Target) -> Value {
    let mut description = json!(target.resource);
    description["MinCapacity"] = target.min.into();
    description["MaxCapacity"] = target.max.into();
    description["RoleARN"] = LinkedRole::of(&target.resource).arn(&target.scope).into();
    description["CreationTime"] = seconds(target.created_unix_ms);
    description["SuspendedState"] = json!(target.suspended);
    description["ScalableTargetARN"] = target.arn().into();
    description
}

pub struct DescribeScalableTargets;

impl ResourceOperation for DescribeScalableTargets {
    operation!(DescribeScalableTargets, DescribeRequest, Access::Read);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        // A token has the name of the resource, without the separator that ends the key.
        let token = request.next_token.as_deref().map(|token| Blob::read(token).ok_or_else(|| API.invalid_token()));
        let token = token.transpose()?.map(|name| Blob::text(&[&name.0[..], b"|"].concat()));
        let ids = &request.resource_ids;
        let filter = ListFilter {
            service_namespace: &request.service_namespace,
            resource_id: ids.first().filter(|_| ids.len() == 1).map(String::as_str),
            scalable_dimension: request.scalable_dimension.as_deref(),
            max_results: request.max_results,
            next_token: token.as_deref(),
        };
        let accepts = |target: &Target| {
            filter.matches(&target.resource) && (ids.is_empty() || ids.contains(&target.resource.resource_id))
        };
        let mut page = ctx.list(call, &filter, accepts).await?;
        page.next = page.next.and(page.items.last()).map(|last| Blob::text(last.resource.name().as_bytes()));
        Ok(API.page_response("ScalableTargets", page, describe))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeregisterRequest {
    #[serde(flatten)]
    target: TargetName,
}

/// Also deletes the target's policies, their alarms, and its scheduled actions.
pub struct DeregisterScalableTarget;

impl ResourceOperation for DeregisterScalableTarget {
    operation!(DeregisterScalableTarget, DeregisterRequest, Access::Write, TARGET);
    const CONDITION_KEYS: &'static [&'static str] = CONDITION_KEYS;

    fn name(request: &DeregisterRequest) -> &str {
        &request.target.name
    }

    fn conditions(request: &DeregisterRequest, keys: &mut ConditionKeys) {
        request.target.set_conditions(keys);
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DeregisterRequest) -> Result<Value, AwsError> {
        let target = ctx.target(call, &request.target).await?.record;
        let prefixes = [POLICY, SCHEDULED_ACTION].map(|kind| kind.key(&call.scope, &request.target.name));
        let policies: Vec<Policy> = ctx.store().all(call, &prefixes[0]).await?;
        let plan = || async {
            let stored = ctx.target(call, &request.target).await?;
            let mut ops = vec![stored.delete()];
            ops.extend(prefixes.clone().map(|start| Op::DeleteRange { end: prefix_end(&start), start }));
            Ok(Change { compares: vec![stored.unchanged()], ops, response: json!({}) })
        };
        let response = ctx.commit(call, plan).await?;
        for policy in &policies {
            alarms::delete(ctx, &target, policy).await;
        }
        Ok(response)
    }
}
