//! PutScalingPolicy, DeletePolicy, ExecutePolicy and DescribePolicies.

use super::group_request::non_negative;
use super::groups::{activity_in_progress, check_name};
use crate::context::{as_invalid, elements, given, limit_exceeded};
use crate::planner::policies::{self, Trigger};
use crate::prelude::*;
use crate::tracking_alarms;
use breakwater_aws::audit::{new_id, uuid};

const POLICIES_MAX: usize = 50;
const STEPS_MAX: usize = 20;
const CONFIGURATION_BYTES_MAX: usize = 8 << 10;
/// If a request is interrupted after it has created alarms, the reconciler deletes them after this long.
const ALARM_GRACE_PERIOD_MS: i64 = 60_000;
const TRACKING: &str = "TargetTrackingScaling";

pub const OPERATIONS: Operations = &[
    resource_entry::<PutScalingPolicy>().refuses(&["PredictiveScalingConfiguration"], API.invalid),
    resource_entry::<DeletePolicy>(),
    resource_entry::<ExecutePolicy>(),
    resource_entry::<DescribePolicies>(),
];

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct PutRequest {
    auto_scaling_group_name: String,
    policy_name: String,
    policy_type: Option<String>,
    adjustment_type: Option<String>,
    min_adjustment_step: Option<i32>,
    min_adjustment_magnitude: Option<i32>,
    scaling_adjustment: Option<i32>,
    cooldown: Option<i32>,
    metric_aggregation_type: Option<String>,
    step_adjustments: Vec<Step>,
    estimated_instance_warmup: Option<i32>,
    target_tracking_configuration: serde_json::Map<String, Value>,
    enabled: Option<bool>,
}

fn check_steps(steps: &[Step]) -> Result<(), AwsError> {
    let bounds = |step: &Step| {
        (
            step.metric_interval_lower_bound.unwrap_or(f64::NEG_INFINITY),
            step.metric_interval_upper_bound.unwrap_or(f64::INFINITY),
        )
    };
    let mut intervals: Vec<(f64, f64)> = steps.iter().map(bounds).collect();
    intervals.sort_by(|a, b| a.0.total_cmp(&b.0));
    let is_valid = (1..=STEPS_MAX).contains(&steps.len())
        && intervals.iter().all(|(lower, upper)| lower < upper && (lower.is_finite() || upper.is_finite()))
        && intervals.windows(2).all(|pair| pair[0].1 == pair[1].0);
    let message = "A step scaling policy has 1 to 20 StepAdjustments, each with a bound, and without overlaps or gaps.";
    if is_valid { Ok(()) } else { Err(invalid(message)) }
}

impl PutRequest {
    fn adjustment(&self) -> Result<Adjustment, AwsError> {
        let kind =
            given(&self.adjustment_type).ok_or_else(|| invalid("AdjustmentType is required for this policy type."))?;
        let min_magnitude =
            non_negative("MinAdjustmentMagnitude", self.min_adjustment_magnitude.or(self.min_adjustment_step))?;
        Ok(Adjustment { kind: parse_name("adjustment type", kind)?, min_magnitude })
    }

    fn tracking(&self) -> Result<Rule, AwsError> {
        let mut members = self.target_tracking_configuration.clone();
        let scales_in = *members.entry("DisableScaleIn").or_insert(false.into()) != true;
        let target = members.get("TargetValue").and_then(Value::as_f64).filter(|target| *target > 0.0);
        let target = target.ok_or_else(|| invalid("TargetTrackingConfiguration needs a positive TargetValue."))?;
        let configuration = Value::Object(members).to_string();
        if configuration.len() > CONFIGURATION_BYTES_MAX {
            return Err(invalid(format!("TargetTrackingConfiguration is limited to {CONFIGURATION_BYTES_MAX} bytes.")));
        }
        // An alarm's name has at most 255 characters.
        let group: String = self.auto_scaling_group_name.chars().take(190).collect();
        let alarm = |kind: &str| format!("TargetTracking-{group}-{kind}-{}", uuid(new_id()));
        Ok(Rule::Tracking {
            target,
            configuration,
            high_alarm: alarm("AlarmHigh"),
            low_alarm: scales_in.then(|| alarm("AlarmLow")),
        })
    }

    fn rule(&self) -> Result<Rule, AwsError> {
        match given(&self.policy_type).unwrap_or("SimpleScaling") {
            "SimpleScaling" => Ok(Rule::Simple {
                adjustment: self.adjustment()?,
                amount: self
                    .scaling_adjustment
                    .ok_or_else(|| invalid("ScalingAdjustment is required for SimpleScaling."))?
                    .into(),
                cooldown_s: non_negative("Cooldown", self.cooldown)?,
            }),
            "StepScaling" => {
                check_steps(&self.step_adjustments)?;
                let aggregation = given(&self.metric_aggregation_type).unwrap_or("Average").to_owned();
                if !["Average", "Maximum", "Minimum"].contains(&aggregation.as_str()) {
                    return Err(invalid("MetricAggregationType must be Average, Maximum or Minimum."));
                }
                Ok(Rule::Steps { adjustment: self.adjustment()?, steps: self.step_adjustments.clone(), aggregation })
            }
            TRACKING => self.tracking(),
            _ => {
                Err(invalid("Only SimpleScaling, StepScaling and TargetTrackingScaling are supported in this Region."))
            }
        }
    }
}

/// Creates a new policy's alarms. They are recorded as obsolete first, so that none remains if the request fails.
async fn create_alarms(ctx: &Context, group: &Group, policy: &Policy) -> Result<(), AwsError> {
    let requests = tracking_alarms::requests(group, policy)?;
    if requests.is_empty() {
        return Ok(());
    }
    let delete_after = |delay_ms: i64| {
        ctx.edit_group(group, move |group, now| {
            group.obsolete_alarms.extend(policy.own_alarms().into_iter().map(|name| (name, now + delay_ms)));
        })
    };
    delete_after(ALARM_GRACE_PERIOD_MS).await.map_err(AwsError::unavailable)?;
    let role = ctx.as_linked_role(group).await?;
    for request in requests {
        if let Err(error) = role.call::<Value>("monitoring", "PutMetricAlarm", request).await {
            delete_after(0).await.map_err(AwsError::unavailable)?;
            return Err(as_invalid("The policy's alarms are not valid. ", error));
        }
    }
    Ok(())
}

struct PutScalingPolicy;

impl ResourceOperation for PutScalingPolicy {
    group_operation!(PutScalingPolicy, PutRequest);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: PutRequest) -> Result<Value, AwsError> {
        let name = &request.policy_name;
        check_name("PolicyName", name)?;
        let before = ctx.group(call, &request.auto_scaling_group_name).await?.record;
        before.require_active()?;
        let id_in =
            |group: &Group| group.policies.iter().find(|policy| policy.name == *name).map(|policy| policy.id.clone());
        if id_in(&before).is_none() && before.policies.len() >= POLICIES_MAX {
            return Err(limit_exceeded("scaling policies for each Auto Scaling group", POLICIES_MAX));
        }
        let policy = Policy {
            name: name.clone(),
            id: id_in(&before).unwrap_or_else(|| uuid(new_id())),
            is_enabled: request.enabled.unwrap_or(true),
            rule: request.rule()?,
            warmup_s: non_negative("EstimatedInstanceWarmup", request.estimated_instance_warmup)?,
            executed_unix_ms: 0,
        };
        create_alarms(ctx, &before, &policy).await?;
        ctx.change(call, &before.name, &|group, _| {
            let alarms = policy.own_alarms();
            if id_in(group) != id_in(&before)
                || !alarms.iter().all(|alarm| group.obsolete_alarms.remove(alarm).is_some())
            {
                return Err((API.conflict)());
            }
            group.remove_policies(|existing| existing.name == *name);
            group.policies.push(policy.clone());
            let alarms: Value = alarms.iter().map(|alarm| describe_alarm(group, alarm)).collect();
            Ok(json!({"PolicyARN": policy.arn(group), "Alarms": alarms}))
        })
        .await
    }
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct PolicyRequest {
    auto_scaling_group_name: String,
    /// A name or an ARN.
    policy_name: String,
    honor_cooldown: bool,
    metric_value: Option<f64>,
    breach_threshold: Option<f64>,
}

impl PolicyRequest {
    fn group_name(&self) -> &str {
        let in_arn = self.policy_name.split(':').find_map(|part| part.strip_prefix("autoScalingGroupName/"));
        in_arn.filter(|_| self.policy_name.starts_with("arn:")).unwrap_or(&self.auto_scaling_group_name)
    }

    fn find(&self, group: &Group) -> Result<Policy, AwsError> {
        let policy = group
            .policies
            .iter()
            .find(|policy| policy.name == self.policy_name || policy.arn(group) == self.policy_name);
        policy.cloned().ok_or_else(|| invalid(format!("Policy '{}' not found", self.policy_name)))
    }
}

struct DeletePolicy;

impl ResourceOperation for DeletePolicy {
    operation!(DeletePolicy, PolicyRequest, Access::Write, GROUP);

    fn name(request: &PolicyRequest) -> &str {
        request.group_name()
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: PolicyRequest) -> Result<Value, AwsError> {
        ctx.change_even_if_deleting(call, request.group_name(), &|group, _| {
            let id = request.find(group)?.id;
            group.remove_policies(|policy| policy.id == id);
            Ok(json!({}))
        })
        .await
    }
}

struct ExecutePolicy;

impl ResourceOperation for ExecutePolicy {
    operation!(ExecutePolicy, PolicyRequest, Access::Write, GROUP);

    fn name(request: &PolicyRequest) -> &str {
        request.group_name()
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: PolicyRequest) -> Result<Value, AwsError> {
        ctx.change(call, request.group_name(), &|group, now| {
            let policy = request.find(group)?;
            match (&policy.rule, request.metric_value.zip(request.breach_threshold)) {
                _ if !policy.is_enabled => return Err(invalid("A disabled policy cannot be executed.")),
                (Rule::Simple { .. }, _) if request.honor_cooldown && policies::is_cooling_down(group, now) => {
                    return Err(activity_in_progress("The group's cooldown period has not ended."));
                }
                (Rule::Simple { .. }, None) | (Rule::Steps { .. }, Some(_)) => {}
                (Rule::Tracking { .. }, _) => return Err(invalid("A target tracking policy cannot be executed.")),
                _ => {
                    return Err(invalid(
                        "MetricValue and BreachThreshold are required for StepScaling, and only for that.",
                    ));
                }
            }
            let (datapoint, threshold) = (request.metric_value.map(|value| (now, value)), request.breach_threshold);
            policies::apply(
                group,
                &[Trigger { policy_id: policy.id, alarm: None, datapoint, threshold, honors_cooldown: false }],
                now,
            );
            Ok(json!({}))
        })
        .await
    }
}

fn describe_alarm(group: &Group, name: &str) -> Value {
    json!({"AlarmName": name, "AlarmARN": group.scope.arn("cloudwatch", &format!("alarm:{name}"))})
}

fn describe(group: &Group, policy: &Policy, alarms: &[Value]) -> Value {
    let (mut description, adjustment) = match &policy.rule {
        Rule::Simple { adjustment, amount, cooldown_s } => (
            json!({"PolicyType": "SimpleScaling", "ScalingAdjustment": amount, "Cooldown": cooldown_s}),
            Some(adjustment),
        ),
        Rule::Steps { adjustment, steps, aggregation } => (
            json!({"PolicyType": "StepScaling", "StepAdjustments": steps, "MetricAggregationType": aggregation}),
            Some(adjustment),
        ),
        Rule::Tracking { configuration, .. } => {
            let configuration: Value = serde_json::from_str(configuration).unwrap_or_default();
            (json!({"PolicyType": TRACKING, "TargetTrackingConfiguration": configuration}), None)
        }
    };
    let arn = json!(policy.arn(group));
    let uses_it = |alarm: &&Value| {
        ["AlarmActions", "OKActions", "InsufficientDataActions"]
            .iter()
            .any(|member| elements(&alarm[member]).contains(&arn))
    };
    let mut names: Vec<String> = policy.own_alarms();
    if names.is_empty() {
        names.extend(alarms.iter().filter(uses_it).filter_map(|alarm| alarm["AlarmName"].as_str().map(str::to_owned)));
    }
    description["Alarms"] = names.iter().map(|name| describe_alarm(group, name)).collect();
    description["AutoScalingGroupName"] = group.name.as_str().into();
    description["PolicyName"] = policy.name.as_str().into();
    description["PolicyARN"] = arn;
    description["Enabled"] = policy.is_enabled.into();
    description["EstimatedInstanceWarmup"] = policy.warmup_s.into();
    description["AdjustmentType"] = json!(adjustment.map(|adjustment| adjustment.kind));
    description["MinAdjustmentMagnitude"] = adjustment.and_then(|adjustment| adjustment.min_magnitude).into();
    if description["StepAdjustments"].is_null() {
        description["StepAdjustments"] = json!([]);
    }
    description
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct DescribeRequest {
    auto_scaling_group_name: Option<String>,
    policy_names: Vec<String>,
    policy_types: Vec<String>,
    next_token: Option<String>,
    max_records: Option<usize>,
}

struct DescribePolicies;

impl ResourceOperation for DescribePolicies {
    operation!(DescribePolicies, DescribeRequest, Access::List);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let groups = ctx.named_or_all(call, given(&request.auto_scaling_group_name)).await?;
        let (alarms, mut all) = ((ctx.parts.scaling_alarms)(&call.scope), Vec::new());
        for (group, policy) in groups.iter().flat_map(|group| group.policies.iter().map(move |policy| (group, policy)))
        {
            let description = describe(group, policy, &alarms);
            let has = |values: &[String], member: &str| {
                values.is_empty() || values.iter().any(|value| description[member] == *value)
            };
            let is_named = has(&request.policy_names, "PolicyName") || has(&request.policy_names, "PolicyARN");
            if is_named && has(&request.policy_types, "PolicyType") {
                all.push((format!("{}:{}", group.name, policy.name), description));
            }
        }
        PageRequest(request.next_token, request.max_records).respond("ScalingPolicies", all)
    }
}
