//! What CloudFormation adds to the calls for an Auto Scaling group: it waits for instances, and replaces them.

mod capacity;
mod rolling_update;

pub use rolling_update::Rollout;

use crate::worker::Worker;
use breakwater_aws::AwsError;
use breakwater_descriptions::ResourceType;
use breakwater_descriptions::stack::{Change, Lifecycle, Pending, Properties, Stop, Work};
use serde_json::Value;

pub const GROUP_TYPE: &str = "AWS::AutoScaling::AutoScalingGroup";
const GROUP_NAME: &str = "AutoScalingGroupName";
const SIZES: [&str; 3] = ["DesiredCapacity", "MaxSize", "MinSize"];

pub fn group_type() -> &'static ResourceType {
    super::find(GROUP_TYPE).expect("Auto Scaling describes its groups")
}

fn failed(e: AwsError) -> Stop {
    group_type().failure(&e)
}

pub struct ScalingGroup;

impl Lifecycle<Worker> for ScalingGroup {
    fn create<'w>(
        &self,
        worker: &'w mut Worker,
        kind: &'static ResourceType,
        properties: Properties,
    ) -> Pending<'w, Value> {
        Box::pin(async move {
            let attributes = worker.create_plain(kind, properties).await?;
            capacity::wait_until_stable(worker).await.map(|_| attributes)
        })
    }

    fn update<'w>(&self, worker: &'w mut Worker, change: &'w mut Change) -> Pending<'w, Value> {
        Box::pin(rolling_update::update(worker, change))
    }

    fn delete<'w>(
        &self,
        worker: &'w mut Worker,
        kind: &'static ResourceType,
        properties: Properties,
    ) -> Pending<'w, ()> {
        Box::pin(async move {
            let Some(name) = worker.existing_id(kind, &properties).await? else { return Ok(()) };
            capacity::drain(worker, &name).await?;
            worker.delete_plain(kind, properties).await
        })
    }
}
