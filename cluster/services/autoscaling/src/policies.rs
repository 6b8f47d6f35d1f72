//! PutScalingPolicy, DescribeScalingPolicies, DeleteScalingPolicy.

use crate::alarms::{self, Tracking};
use crate::capacity::{self, Scaled};
use crate::context::listed;
use crate::prelude::*;
use crate::record::{Kind, Policy, key, prefix};
use uuid::Uuid;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PutRequest {
    policy_name: String,
    service_namespace: String,
    resource_id: String,
    scalable_dimension: String,
    policy_type: Option<String>,
    target_tracking_scaling_policy_configuration: Option<Value>,
}

fn check(place: &Place, configuration: &Value) -> Result<(), AwsError> {
    let tracking: Tracking = serde_json::from_value(configuration.clone()).map_err(|e| invalid(e.to_string()))?;
    let metric = tracking.predefined_metric_specification.map(|metric| metric.predefined_metric_type);
    let Some(metric) = metric.filter(|_| tracking.customized_metric_specification.is_none()) else {
        return Err(invalid("This region has only policies with a PredefinedMetricSpecification."));
    };
    let (expected, values) = match place.scaled()? {
        Scaled::Table { writes: true, .. } => ("DynamoDBWriteCapacityUtilization", 20.0..=90.0),
        Scaled::Table { writes: false, .. } => ("DynamoDBReadCapacityUtilization", 20.0..=90.0),
        Scaled::Replicas(_) => ("RDSReaderAverageCPUUtilization", 1.0..=100.0),
    };
    if metric != expected {
        return Err(invalid(format!("The metric type {metric} isn't valid for {}.", place.scalable_dimension)));
    }
    match values.contains(&tracking.target_value) {
        true => Ok(()),
        false => Err(invalid(format!("Target value must be between {} and {}.", values.start(), values.end()))),
    }
}

async fn put_policy(ctx: &Arc<Context>, call: &Call, request: PutRequest) -> Result<Value, AwsError> {
    let place = Place {
        service_namespace: request.service_namespace,
        resource_id: request.resource_id,
        scalable_dimension: request.scalable_dimension,
    };
    let configuration = request.target_tracking_scaling_policy_configuration;
    let configuration = configuration.filter(|_| request.policy_type.as_deref() != Some("StepScaling"));
    let configuration =
        configuration.ok_or_else(|| invalid("This region has only policies of the type TargetTrackingScaling."))?;
    check(&place, &configuration)?;
    let target = ctx.store().find::<Target>(call, key(&Kind::Target, &call.scope, &place, "")).await?;
    target.ok_or_else(|| no_object("scalable target", &place))?;
    let at = key(&Kind::Policy, &call.scope, &place, &request.policy_name);
    let found = ctx.store().find::<Policy>(call, at.clone()).await?;
    let (mut policy, compare) = match found {
        Some(found) => (found.record.clone(), found.unchanged()),
        None => {
            let policy = Policy {
                scope: (*call.scope).clone(),
                place: place.clone(),
                name: request.policy_name,
                id: Uuid::new_v4().to_string(),
                configuration: String::new(),
                alarms: vec![],
                created_unix_ms: ctx.clock.unix_ms(),
                capacity: 0,
                scaled_out_unix_ms: 0,
                scaled_in_unix_ms: 0,
            };
            (policy, Compare::Absent(at.clone()))
        }
    };
    policy.configuration = configuration.to_string();
    policy.capacity = capacity::of(ctx, &call.scope, &place).await?;
    policy.alarms = alarms::write(ctx, &policy, policy.capacity).await?;
    let response = json!({"PolicyARN": policy.arn(), "Alarms": shown_alarms(&policy)});
    let is_new = matches!(compare, Compare::Absent(_));
    let done = ctx
        .commit(call, || async {
            Ok(Change {
                compares: vec![compare.clone()],
                ops: vec![put(at.clone(), &policy)?],
                response: response.clone(),
            })
        })
        .await;
    if done.is_err() && is_new {
        alarms::delete(ctx, &call.scope, &policy.alarms).await;
    }
    done
}

operation!(PutScalingPolicy, PutRequest, Access::Write, put_policy);

fn shown_alarms(policy: &Policy) -> Value {
    let arn = |name: &String| policy.scope.arn("cloudwatch", &format!("alarm:{name}"));
    policy.alarms.iter().map(|name| json!({"AlarmName": name, "AlarmARN": arn(name)})).collect()
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeRequest {
    #[serde(default)]
    policy_names: Vec<String>,
    service_namespace: String,
    resource_id: Option<String>,
    scalable_dimension: Option<String>,
    max_results: Option<usize>,
    next_token: Option<String>,
}

async fn describe(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
    let all: Vec<Policy> = ctx.store().all(call, &prefix(&Kind::Policy, &call.scope)).await?;
    let fits = |policy: &Policy| {
        let place = &policy.place;
        request.service_namespace == place.service_namespace
            && (request.policy_names.is_empty() || request.policy_names.contains(&policy.name))
            && request.resource_id.as_ref().is_none_or(|id| *id == place.resource_id)
            && request.scalable_dimension.as_ref().is_none_or(|dimension| *dimension == place.scalable_dimension)
    };
    let shown = |policy: Policy| {
        let mut shown = policy.place.shown();
        shown["PolicyARN"] = policy.arn().into();
        shown["PolicyName"] = policy.name.as_str().into();
        shown["PolicyType"] = "TargetTrackingScaling".into();
        shown["TargetTrackingScalingPolicyConfiguration"] =
            serde_json::from_str(&policy.configuration).unwrap_or_default();
        shown["Alarms"] = shown_alarms(&policy);
        shown["CreationTime"] = seconds(policy.created_unix_ms);
        (format!("{}|{}", policy.place.text(), policy.name), shown)
    };
    let all = all.into_iter().filter(fits).map(shown).collect();
    listed("ScalingPolicies", all, request.next_token.as_deref(), request.max_results)
}

operation!(DescribeScalingPolicies, DescribeRequest, Access::Read, describe);

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeleteRequest {
    policy_name: String,
    service_namespace: String,
    resource_id: String,
    scalable_dimension: String,
}

async fn delete(ctx: &Arc<Context>, call: &Call, request: DeleteRequest) -> Result<Value, AwsError> {
    let place = Place {
        service_namespace: request.service_namespace,
        resource_id: request.resource_id,
        scalable_dimension: request.scalable_dimension,
    };
    let at = key(&Kind::Policy, &call.scope, &place, &request.policy_name);
    let alarms = ctx.store().find::<Policy>(call, at.clone()).await?.map(|found| found.record.alarms);
    let response = ctx
        .commit(call, || async {
            let found = ctx.store().find::<Policy>(call, at.clone()).await?;
            let found = found.ok_or_else(|| no_object("scaling policy", &place))?;
            Ok(Change { compares: vec![found.unchanged()], ops: vec![found.delete()], response: json!({}) })
        })
        .await?;
    alarms::delete(ctx, &call.scope, &alarms.unwrap_or_default()).await;
    Ok(response)
}

operation!(DeleteScalingPolicy, DeleteRequest, Access::Write, delete);
