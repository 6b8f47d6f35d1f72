//! An environment's instances, side by side by zone.

use super::*;
use std::collections::BTreeMap;

const BALANCING: &str = "elasticloadbalancing";

/// Returns the instances in the shape of DescribeInstancesHealth, which needs enhanced health reporting. Without that,
/// EC2 supplies their zones.
pub async fn instances(visitor: &Visitor<'_>, environment: &Value) -> Result<Vec<Value>, AwsError> {
    let id = text(environment, "EnvironmentId");
    let request = json!({"EnvironmentId": id, "AttributeNames": ["All"]});
    match describe_all(visitor, "DescribeInstancesHealth", request, "InstanceHealthList").await {
        Err(e) if is_health_unavailable(&e) => {}
        result => return result,
    }
    let filters = json!([
        {"Name": "tag:elasticbeanstalk:environment-id", "Values": [id]},
        {"Name": "instance-state-name", "Values": ["pending", "running", "stopping", "stopped"]},
    ]);
    let response = visitor.call("ec2", "DescribeInstances", json!({"Filters": filters})).await?;
    let all = list(&response, "Reservations").iter().flat_map(|reservation| list(reservation, "Instances"));
    let convert = |one: &Value| {
        let (zone, state) = (&one["Placement"]["AvailabilityZone"], &one["State"]["Name"]);
        json!({"InstanceId": one["InstanceId"], "AvailabilityZone": zone, "HealthStatus": state})
    };
    Ok(all.map(convert).collect())
}

/// Returns the TargetHealthDescriptions of all target groups of the environment's load balancer, if it has one.
pub async fn targets(visitor: &Visitor<'_>, environment: &Value) -> Result<Option<Vec<Value>>, AwsError> {
    let request = json!({"EnvironmentId": environment["EnvironmentId"]});
    let resources = visitor.call(SERVICE, "DescribeEnvironmentResources", request).await?;
    let Some(arn) = resources["EnvironmentResources"]["LoadBalancers"][0]["Name"].as_str() else { return Ok(None) };
    let groups = match visitor.call(BALANCING, "DescribeTargetGroups", json!({"LoadBalancerArn": arn})).await {
        // The environment is terminating.
        Err(e) if e.code.starts_with("LoadBalancerNotFound") => return Ok(None),
        response => response?,
    };
    let mut all = Vec::new();
    for group in list(&groups, "TargetGroups") {
        let request = json!({"TargetGroupArn": group["TargetGroupArn"]});
        let response = visitor.call(BALANCING, "DescribeTargetHealth", request).await?;
        all.extend_from_slice(list(&response, "TargetHealthDescriptions"));
    }
    Ok(Some(all))
}

fn target_health(instance_id: &str, targets: &[Value]) -> Markup {
    let own: Vec<&Value> = targets.iter().filter(|target| target["Target"]["Id"] == instance_id).collect();
    html! {
        @if own.is_empty() { (tag("Grey", "not registered")) }
        @for target in &own {
            @let state = text(&target["TargetHealth"], "State");
            @let colour = match state { "healthy" => "Green", "unhealthy" => "Red", "draining" => "Yellow", _ => "Grey" };
            div {
                (tag(colour, state))
                @if own.len() > 1 { " port " (target["Target"]["Port"]) }
                @if let Some(reason) = target["TargetHealth"]["Description"].as_str() { div.cause { (reason) } }
            }
        }
    }
}

fn card(instance: &Value, targets: Option<&[Value]>) -> Markup {
    let (id, deployment) = (text(instance, "InstanceId"), &instance["Deployment"]);
    let status = text(deployment, "Status");
    let colour = match status {
        "Deployed" => "Green",
        "In Progress" => "Yellow",
        "Failed" => "Red",
        _ => "Grey",
    };
    html! {
        div.instance.deploying[status == "In Progress"] {
            p { (layout::link("instance", "id", id)) }
            dl {
                dt { "Health" }
                dd.health { (tag(text(instance, "Color"), text(instance, "HealthStatus"))) (causes(instance)) }
                @if !status.is_empty() {
                    dt { "Version" } dd.version { (or_dash(text(deployment, "VersionLabel"))) }
                    dt { "Deployment" } dd.deployment { (tag(colour, status)) }
                }
                @if let Some(targets) = targets { dt { "Target" } dd.target { (target_health(id, targets)) } }
            }
        }
    }
}

/// Counts the instances that have finished the newest deployment. Returns nothing before any has started one.
fn progress(instances: &[Value]) -> Markup {
    let deployments = || instances.iter().map(|instance| &instance["Deployment"]);
    let Some(newest) = deployments().filter_map(|one| one["DeploymentId"].as_u64()).max() else { return html! {} };
    let count = |status| deployments().filter(|one| one["DeploymentId"] == newest && one["Status"] == status).count();
    let (deployed, failed) = (count("Deployed"), count("Failed"));
    html! {
        p #progress {
            progress value=(deployed) max=(instances.len()) aria-hidden="true" {}
            "Deployment " (newest) " is complete on " (deployed) " of " (instances.len())
            @if instances.len() == 1 { " instance" } @else { " instances" }
            @if failed > 0 { ", and failed on " (failed) }
            "."
        }
    }
}

pub fn render(instances: &[Value], targets: &Result<Option<Vec<Value>>, AwsError>) -> Markup {
    if instances.is_empty() {
        return html! { p.faint { "There are no instances." } };
    }
    let mut zones: BTreeMap<&str, BTreeMap<&str, &Value>> = BTreeMap::new();
    for instance in instances {
        zones.entry(text(instance, "AvailabilityZone")).or_default().insert(text(instance, "InstanceId"), instance);
    }
    let descriptions = targets.as_ref().ok().and_then(Option::as_deref);
    html! {
        (progress(instances))
        @if let Err(e) = targets { p.notice.hint { "Target health isn't shown. " (layout::words(e)) } }
        div #zones .zones {
            @for (zone, members) in zones {
                section {
                    h3 { (or_dash(zone)) }
                    @for instance in members.values() { (card(instance, descriptions)) }
                }
            }
        }
    }
}
