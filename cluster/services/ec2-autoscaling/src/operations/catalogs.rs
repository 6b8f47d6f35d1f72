//! The operations that list what the service offers.

use super::METRICS;
use super::groups::GROUPS_MAX;
use super::launch_configurations::CONFIGURATIONS_MAX;
use super::notifications::EVENTS;
use crate::prelude::*;

pub const OPERATIONS: Operations = &[
    resource_entry::<DescribeAccountLimits>(),
    resource_entry::<DescribeAdjustmentTypes>(),
    resource_entry::<DescribeAutoScalingNotificationTypes>(),
    resource_entry::<DescribeLifecycleHookTypes>(),
    resource_entry::<DescribeMetricCollectionTypes>(),
    resource_entry::<DescribeScalingProcessTypes>(),
    resource_entry::<DescribeTerminationPolicyTypes>(),
];

#[derive(Deserialize)]
struct EmptyRequest {}

struct DescribeAccountLimits;

impl ResourceOperation for DescribeAccountLimits {
    operation!(DescribeAccountLimits, EmptyRequest, Access::List);

    async fn handle(ctx: &Arc<Context>, call: &Call, _: EmptyRequest) -> Result<Value, AwsError> {
        let (groups, configurations) = (ctx.all::<Group>(call).await?, ctx.all::<LaunchConfiguration>(call).await?);
        Ok(json!({
            "MaxNumberOfAutoScalingGroups": GROUPS_MAX,
            "MaxNumberOfLaunchConfigurations": CONFIGURATIONS_MAX,
            "NumberOfAutoScalingGroups": groups.len(),
            "NumberOfLaunchConfigurations": configurations.len(),
        }))
    }
}

/// Declares an operation whose response is constant.
macro_rules! catalog {
    ($name:ident, $response:expr) => {
        struct $name;

        impl ResourceOperation for $name {
            operation!($name, EmptyRequest, Access::List);

            async fn handle(_: &Arc<Context>, _: &Call, _: EmptyRequest) -> Result<Value, AwsError> {
                Ok($response)
            }
        }
    };
}

catalog!(DescribeAdjustmentTypes, {
    use AdjustmentType::*;
    let kinds = [ChangeInCapacity, ExactCapacity, PercentChangeInCapacity].map(|kind| json!({"AdjustmentType": kind}));
    json!({"AdjustmentTypes": kinds})
});
catalog!(DescribeAutoScalingNotificationTypes, json!({"AutoScalingNotificationTypes": EVENTS}));
catalog!(DescribeLifecycleHookTypes, json!({"LifecycleHookTypes": [Transition::Launching, Transition::Terminating]}));
catalog!(DescribeMetricCollectionTypes, {
    let metrics = METRICS.map(|(name, _)| json!({"Metric": name}));
    json!({"Metrics": metrics, "Granularities": [{"Granularity": "1Minute"}]})
});
catalog!(
    DescribeScalingProcessTypes,
    json!({"Processes": Process::ALL.map(|process| json!({"ProcessName": process}))})
);
catalog!(DescribeTerminationPolicyTypes, {
    use TerminationPolicy::*;
    let policies = [
        AllocationStrategy,
        ClosestToNextInstanceHour,
        Default,
        NewestInstance,
        OldestInstance,
        OldestLaunchConfiguration,
        OldestLaunchTemplate,
    ];
    json!({"TerminationPolicyTypes": policies})
});
