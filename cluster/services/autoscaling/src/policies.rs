//! PutScalingPolicy, DescribeScalingPolicies, DeleteScalingPolicy.

use crate::alarms::{self, Tracking};
use crate::capacity::{Scaled, check_permissions};
use crate::context::{API, ListFilter};
use crate::prelude::*;
use crate::record::{POLICY, Policy};
use uuid::Uuid;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PutRequest {
    #[serde(flatten)]
    target: TargetName,
    policy_name: String,
    policy_type: Option<String>,
    target_tracking_scaling_policy_configuration: Option<Value>,
}

fn validate(resource: &ScalableResource, configuration: &Value) -> Result<(), AwsError> {
    let tracking: Tracking = serde_json::from_value(configuration.clone()).map_err(|e| invalid(e.to_string()))?;
    let metric = tracking.predefined_metric_specification.map(|metric| metric.predefined_metric_type);
    let Some(metric) = metric.filter(|_| tracking.customized_metric_specification.is_none()) else {
        return Err(invalid("Only policies with a PredefinedMetricSpecification are supported in this Region."));
    };
    let (expected, values) = match resource.scaled()? {
        Scaled::Table { writes: true, .. } => ("DynamoDBWriteCapacityUtilization", 20.0..=90.0),
        Scaled::Table { writes: false, .. } => ("DynamoDBReadCapacityUtilization", 20.0..=90.0),
        Scaled::Replicas(_) => ("RDSReaderAverageCPUUtilization", 1.0..=100.0),
    };
    if metric != expected {
        return Err(invalid(format!("The metric type {metric} isn't valid for {}.", resource.scalable_dimension)));
    }
    match values.contains(&tracking.target_value) {
        true => Ok(()),
        false => Err(invalid(format!("Target value must be between {} and {}.", values.start(), values.end()))),
    }
}

pub struct PutScalingPolicy;

impl ResourceOperation for PutScalingPolicy {
    operation!(PutScalingPolicy, PutRequest, Access::Write, TARGET);
    const CONDITION_KEYS: &'static [&'static str] = CONDITION_KEYS;

    fn name(request: &PutRequest) -> &str {
        &request.target.name
    }

    fn conditions(request: &PutRequest, keys: &mut ConditionKeys) {
        request.target.set_conditions(keys);
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: PutRequest) -> Result<Value, AwsError> {
        let resource = &request.target.resource;
        let is_step = request.policy_type.as_deref() == Some("StepScaling");
        let configuration = request.target_tracking_scaling_policy_configuration.filter(|_| !is_step);
        let configuration = configuration
            .ok_or_else(|| invalid("Only TargetTrackingScaling policies are supported in this Region."))?;
        validate(resource, &configuration)?;
        let target = ctx.target(call, &request.target).await?.record;
        let caller = ctx.as_caller(call, resource);
        let capacity = check_permissions(&caller, resource).await?;
        let key = POLICY.key(&call.scope, &resource.record_name(&request.policy_name));
        let existing = ctx.store().find::<Policy>(call, key.clone()).await?.map(|stored| stored.record);
        let is_new = existing.is_none();
        let mut policy = existing.unwrap_or_else(|| Policy {
            scope: (*call.scope).clone(),
            resource: resource.clone(),
            name: request.policy_name,
            id: Uuid::new_v4().to_string(),
            configuration: String::new(),
            alarms: vec![],
            created_unix_ms: ctx.clock.unix_ms(),
            capacity,
            scaled_out_unix_ms: 0,
            scaled_in_unix_ms: 0,
        });
        (policy.configuration, policy.capacity) = (configuration.to_string(), capacity);
        policy.alarms = alarms::names(&policy)?;
        let plan = || async {
            let target = ctx.target(call, &request.target).await?;
            let (compare, policy) = match ctx.store().find::<Policy>(call, key.clone()).await? {
                None => (Compare::Absent(key.clone()), policy.clone()),
                // A concurrent request has created the policy, with alarms of other names.
                Some(stored) if stored.record.id != policy.id => return Err((API.conflict)()),
                Some(stored) => {
                    let configuration = policy.configuration.clone();
                    (stored.unchanged(), Policy { configuration, capacity, ..stored.record })
                }
            };
            let response = json!({"PolicyARN": policy.arn(), "Alarms": describe_alarms(&policy)});
            Ok(Change { compares: vec![target.unchanged(), compare], ops: vec![put(key.clone(), &policy)?], response })
        };
        // The caller creates the alarms, and so needs the permission for that.
        let result = match alarms::write(&caller, &policy).await {
            Ok(()) => ctx.commit(call, plan).await,
            Err(e) => Err(e),
        };
        if result.is_err() && is_new {
            alarms::delete(ctx, &target, &policy).await;
        }
        result
    }
}

fn describe_alarms(policy: &Policy) -> Value {
    let arn = |name: &String| policy.scope.arn("cloudwatch", &format!("alarm:{name}"));
    policy.alarms.iter().map(|name| json!({"AlarmName": name, "AlarmARN": arn(name)})).collect()
}

fn describe(policy: Policy) -> Value {
    let mut description = json!(policy.resource);
    description["PolicyARN"] = policy.arn().into();
    description["PolicyName"] = policy.name.as_str().into();
    description["PolicyType"] = "TargetTrackingScaling".into();
    description["TargetTrackingScalingPolicyConfiguration"] =
        serde_json::from_str(&policy.configuration).unwrap_or_default();
    description["Alarms"] = describe_alarms(&policy);
    description["CreationTime"] = seconds(policy.created_unix_ms);
    description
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

pub struct DescribeScalingPolicies;

impl ResourceOperation for DescribeScalingPolicies {
    operation!(DescribeScalingPolicies, DescribeRequest, Access::Read);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let filter = ListFilter {
            service_namespace: &request.service_namespace,
            resource_id: request.resource_id.as_deref(),
            scalable_dimension: request.scalable_dimension.as_deref(),
            max_results: request.max_results,
            next_token: request.next_token.as_deref(),
        };
        let names = &request.policy_names;
        let accepts =
            |policy: &Policy| filter.matches(&policy.resource) && (names.is_empty() || names.contains(&policy.name));
        Ok(API.page_response("ScalingPolicies", ctx.list(call, &filter, accepts).await?, describe))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeleteRequest {
    #[serde(flatten)]
    target: TargetName,
    policy_name: String,
}

pub struct DeleteScalingPolicy;

impl ResourceOperation for DeleteScalingPolicy {
    operation!(DeleteScalingPolicy, DeleteRequest, Access::Write, TARGET);
    const CONDITION_KEYS: &'static [&'static str] = CONDITION_KEYS;

    fn name(request: &DeleteRequest) -> &str {
        &request.target.name
    }

    fn conditions(request: &DeleteRequest, keys: &mut ConditionKeys) {
        request.target.set_conditions(keys);
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DeleteRequest) -> Result<Value, AwsError> {
        let resource = &request.target.resource;
        let name = resource.record_name(&request.policy_name);
        let policy = ctx.find::<Policy>(call, &name).await?.ok_or_else(|| not_found("scaling policy", resource))?;
        let target = ctx.target(call, &request.target).await;
        let response = ctx.delete(call, &name, |_: &Policy| Ok(json!({}))).await?;
        if let Ok(target) = target {
            alarms::delete(ctx, &target.record, &policy.record).await;
        }
        Ok(response)
    }
}
