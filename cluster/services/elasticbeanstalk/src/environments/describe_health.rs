//! DescribeEnvironmentHealth and DescribeInstancesHealth. Every control node has the instances' reports.

use super::fleet::{Fleet, Member};
use super::health::{self, Health, Status};
use super::observation;
use super::record::Environment;
use super::selection::{ENVIRONMENT, Selection};
use crate::instance_protocol::{DeploymentStatus, Statistics};
use crate::{API, Context};
use breakwater_aws::{Access, AwsError, Call};
use breakwater_resources::{ResourceKind, ResourceOperation, operation, seconds};
use serde::Deserialize;
use serde_json::{Map, Value, json};
use std::sync::Arc;

const STATISTICS_PERIOD_S: u32 = 10;
const PERCENTILES: [&str; 8] = ["P999", "P99", "P95", "P90", "P85", "P75", "P50", "P10"];
/// The model's limit.
const CAUSE_CHARS_MAX: usize = 255;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Request {
    #[serde(flatten)]
    selection: Selection,
    #[serde(default)]
    attribute_names: Vec<String>,
    next_token: Option<String>,
}

impl Request {
    async fn observe(&self, ctx: &Context, call: &Call) -> Result<(Environment, Option<Fleet>), AwsError> {
        let environment = self.selection.get(ctx, call).await?.record;
        if !environment.release.has_enhanced_health() {
            return Err(AwsError::client("InvalidRequestException", "DescribeEnvironmentHealth is not supported."));
        }
        let fleet = observation::fleet_with_targets(ctx, &environment).await?;
        Ok((environment, fleet))
    }

    /// Keeps the member `identity`, and the attributes that the request names.
    fn select(&self, mut description: Value, identity: &str) -> Value {
        if let Value::Object(members) = &mut description {
            members.retain(|name, _| {
                name == identity || self.attribute_names.iter().any(|one| one == name || one == "All")
            });
        }
        description
    }
}

fn causes(health: &Health) -> Vec<String> {
    health.causes.iter().map(|cause| cause.chars().take(CAUSE_CHARS_MAX).collect()).collect()
}

/// Percentiles can't be merged exactly, so those of several instances are averaged by their number of requests.
fn application_metrics(all: &[&Statistics]) -> Value {
    let sum = |counts: &mut dyn Iterator<Item = u64>| counts.fold(0, u64::saturating_add).min(i32::MAX as u64);
    let requests = |one: &Statistics| sum(&mut one.responses.into_iter()) as f64;
    let responses = [0, 1, 2, 3].map(|class| sum(&mut all.iter().map(|one| one.responses[class])));
    let total: f64 = all.iter().map(|one| requests(one)).sum();
    let percentile = |name: &str| {
        let weighted: f64 = all.iter().map(|one| one.latency.get(name).unwrap_or(&0.0) * requests(one)).sum();
        (name.to_owned(), json!(weighted / total))
    };
    let [ok, redirected, client, server] = responses;
    let codes = json!({"Status2xx": ok, "Status3xx": redirected, "Status4xx": client, "Status5xx": server});
    json!({
        "Duration": STATISTICS_PERIOD_S,
        "RequestCount": sum(&mut responses.into_iter()),
        "StatusCodes": (total > 0.0).then_some(codes),
        "Latency": (total > 0.0).then(|| Map::from_iter(PERCENTILES.map(percentile))),
    })
}

pub struct DescribeEnvironmentHealth;

impl ResourceOperation for DescribeEnvironmentHealth {
    operation!(DescribeEnvironmentHealth, Request, Access::Read, ENVIRONMENT);

    fn resources(request: &Request) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        request.selection.resources()
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
        let ((environment, fleet), now_unix_ms) = (request.observe(ctx, call).await?, ctx.now_ms());
        let health = health::of_environment(fleet.as_ref(), environment.activity(), now_unix_ms);
        let members = fleet.unwrap_or_default().members;
        let statuses: Vec<Status> =
            members.iter().map(|member| health::of_instance(member, now_unix_ms).status).collect();
        let count =
            |status: Status| (format!("{status:?}"), json!(statuses.iter().filter(|one| **one == status).count()));
        let statistics: Vec<&Statistics> = members.iter().filter_map(|member| member.statistics.as_ref()).collect();
        let description = json!({
            "EnvironmentName": environment.name,
            "HealthStatus": health.status,
            "Status": environment.status(),
            "Color": health.status.color(),
            "Causes": causes(&health),
            "ApplicationMetrics": application_metrics(&statistics),
            "InstancesHealth": Map::from_iter(Status::ALL.map(count)),
            "RefreshedAt": seconds(now_unix_ms),
        });
        Ok(request.select(description, "EnvironmentName"))
    }
}

fn describe_instance(environment: &Environment, member: &Member, now_unix_ms: i64) -> Value {
    let (health, statistics) = (health::of_instance(member, now_unix_ms), member.statistics.as_ref());
    let deployment = member.progress.as_ref().map(|progress| {
        let next = environment.operation.as_ref().and_then(|operation| operation.deployment.as_ref());
        let deployed = environment.deployed.iter().chain(next).find(|deployed| deployed.id == progress.deployment_id);
        json!({
            "DeploymentId": progress.deployment_id,
            "VersionLabel": deployed.map(|deployed| deployed.version_label.as_deref().unwrap_or("Sample Application")),
            "DeploymentTime": seconds(deployed.map_or(progress.changed_unix_ms, |deployed| deployed.started_unix_ms)),
            "Status": match progress.status {
                DeploymentStatus::Running => "In Progress",
                DeploymentStatus::Succeeded => "Deployed",
                DeploymentStatus::Failed => "Failed",
            },
        })
    });
    let system = statistics.map(|Statistics { cpu_user, cpu_system, .. }| {
        let idle = (100.0 - cpu_user - cpu_system).max(0.0);
        let [user, system, idle] = [*cpu_user, *cpu_system, idle].map(|percent| (percent * 10.0).round() / 10.0);
        json!({"CPUUtilization": {"User": user, "System": system, "Idle": idle}})
    });
    json!({
        "InstanceId": member.id,
        "HealthStatus": health.status,
        "Color": health.status.color(),
        "Causes": causes(&health),
        "LaunchedAt": seconds(member.launched_unix_ms),
        "ApplicationMetrics": application_metrics(statistics.as_slice()),
        "System": system,
        "Deployment": deployment,
        "AvailabilityZone": member.zone,
        "InstanceType": member.instance_type,
    })
}

pub struct DescribeInstancesHealth;

impl ResourceOperation for DescribeInstancesHealth {
    operation!(DescribeInstancesHealth, Request, Access::Read, ENVIRONMENT);

    fn resources(request: &Request) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        request.selection.resources()
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
        let ((environment, fleet), now_unix_ms) = (request.observe(ctx, call).await?, ctx.now_ms());
        let members = fleet.unwrap_or_default().members.into_iter().map(|member| (member.id.clone(), member));
        let page = API.page(members.collect(), request.next_token.as_deref(), None)?;
        let describe = |member| request.select(describe_instance(&environment, &member, now_unix_ms), "InstanceId");
        let mut response = API.page_response("InstanceHealthList", page, describe);
        response["RefreshedAt"] = seconds(now_unix_ms);
        Ok(response)
    }
}
