//! Starts EC2 Auto Scaling with the reads of other services that it polls.

use breakwater_compute_contract::View;
use breakwater_ec2_autoscaling::{Groups, Parts};
use breakwater_resources::Platform;
use breakwater_types::NodeName;
use std::sync::Arc;

pub fn start(
    platform: &Arc<Platform>,
    ec2: Arc<breakwater_ec2::Context>,
    balancers: Arc<breakwater_elasticloadbalancing::Context>,
    cloudwatch: Arc<breakwater_cloudwatch::Context>,
    metric_replicas: Vec<NodeName>,
) -> Groups {
    let metrics = cloudwatch.clone();
    let parts = Parts {
        ec2: View { mirror: ec2.mirror() },
        probe_hosts: Box::new(move || {
            let ec2 = ec2.clone();
            Box::pin(async move { ec2.probe_hosts().await })
        }),
        target_states: Box::new(move |scope, arn| {
            let balancers = balancers.clone();
            Box::pin(async move {
                let targets = balancers.target_health(&scope, &arn).await?;
                Ok(targets.into_iter().map(|target| (target.id, target.state)).collect())
            })
        }),
        alarms: cloudwatch.alarms.clone(),
        scaling_alarms: Box::new(move |scope| cloudwatch.scaling_alarms(scope)),
        latest_value: Box::new(move |scope, name| {
            let metrics = metrics.clone();
            Box::pin(async move { metrics.latest_alarm_value(&scope, &name).await })
        }),
        metric_replicas,
    };
    breakwater_ec2_autoscaling::start(platform, parts)
}
