//! Starts, cancels, rolls back and describes instance refreshes. The planner carries them out.

use super::group_request::non_negative;
use crate::context::given;
use crate::launch_sources::{self, TemplateSpecification};
use crate::prelude::*;

pub const OPERATIONS: Operations = &[
    resource_entry::<StartInstanceRefresh>(),
    // A cancellation is immediate, and instances that are launching or terminating continue to do so.
    resource_entry::<CancelInstanceRefresh>().ignores(&["WaitForTransitioningInstances"]),
    resource_entry::<RollbackInstanceRefresh>(),
    resource_entry::<DescribeInstanceRefreshes>(),
];

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct RequestedPreferences {
    min_healthy_percentage: Option<i32>,
    max_healthy_percentage: Option<i32>,
    instance_warmup: Option<i32>,
    bake_time: Option<i32>,
    skip_matching: bool,
    auto_rollback: bool,
    scale_in_protected_instances: Option<Treatment>,
    standby_instances: Option<Treatment>,
    checkpoint_percentages: Vec<i64>,
    alarm_specification: Value,
}

impl RequestedPreferences {
    fn resolve(&self, settings: &Settings) -> Result<Preferences, AwsError> {
        if !self.checkpoint_percentages.is_empty() || !self.alarm_specification["Alarms"][0].is_null() {
            return Err(invalid("Checkpoints and alarms of an instance refresh are not supported in this Region."));
        }
        let default = settings.maintenance.unwrap_or(HealthyRange { min_percent: 90, max_percent: 100 });
        let min_percent = self.min_healthy_percentage.map_or(default.min_percent, i64::from);
        let max_percent = self.max_healthy_percentage.map_or(default.max_percent.min(min_percent + 100), i64::from);
        let warmup_s = non_negative("InstanceWarmup", self.instance_warmup)?.or(settings.warmup_s);
        Ok(Preferences {
            healthy: HealthyRange::new(min_percent, max_percent)?,
            warmup_s: warmup_s.unwrap_or(settings.grace_period_s),
            bake_s: non_negative("BakeTime", self.bake_time)?.unwrap_or(0),
            skips_matching: self.skip_matching,
            rolls_back: self.auto_rollback,
            protected: self.scale_in_protected_instances.unwrap_or(Treatment::Wait),
            standby: self.standby_instances.unwrap_or(Treatment::Wait),
        })
    }
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct DesiredConfiguration {
    launch_template: Option<TemplateSpecification>,
    mixed_instances_policy: Option<Value>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct StartRequest {
    auto_scaling_group_name: String,
    strategy: Option<String>,
    desired_configuration: DesiredConfiguration,
    preferences: RequestedPreferences,
}

/// A rollback needs a previous configuration that can't have changed.
fn check_reversible(group: &Group, desired: Option<&Source>) -> Result<(), AwsError> {
    let is_fixed = matches!(group.source, Source::Configuration(_)) || group.source.version_number().is_some();
    let message = "A rollback needs a desired configuration, and a group whose launch template version is a number.";
    if is_fixed && desired.is_some() { Ok(()) } else { Err(AwsError::client("IrreversibleInstanceRefresh", message)) }
}

struct StartInstanceRefresh;

impl ResourceOperation for StartInstanceRefresh {
    group_operation!(StartInstanceRefresh, StartRequest);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: StartRequest) -> Result<Value, AwsError> {
        let (name, configuration) = (&request.auto_scaling_group_name, &request.desired_configuration);
        if given(&request.strategy).is_some_and(|one| one != "Rolling")
            || configuration.mixed_instances_policy.is_some()
        {
            return Err(invalid("Only the strategy Rolling with a launch template is supported in this Region."));
        }
        let before = ctx.group(call, name).await?.record;
        let (preferences, role) = (request.preferences.resolve(&before.settings)?, ctx.as_linked_role(&before).await?);
        let mut desired = None;
        if let Some(template) = &configuration.launch_template {
            let source = template.resolve(&role).await?;
            launch_sources::authorize(ctx, call, &source, &before.placements).await?;
            desired = Some(source);
        }
        let current = launch_sources::pinned(&role, desired.as_ref().unwrap_or(&before.source)).await?;
        ctx.change(call, name, &|group, now| {
            if group.active_refresh().is_some() {
                let message =
                    "An Instance Refresh is already in progress and blocks the execution of this Instance Refresh.";
                return Err(AwsError::client("InstanceRefreshInProgress", message));
            }
            if group.source != before.source || group.placements != before.placements {
                return Err((API.conflict)());
            }
            if preferences.rolls_back {
                check_reversible(group, desired.as_ref())?;
            }
            let matching = preferences.skips_matching.then_some(&current);
            Ok(json!({"InstanceRefreshId": group.start_refresh(preferences.clone(), desired.clone(), matching, now)}))
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ActiveRequest {
    auto_scaling_group_name: String,
}

fn active(group: &Group) -> Result<Refresh, AwsError> {
    group.active_refresh().cloned().ok_or_else(|| {
        let message = format!("No in progress or pending Instance Refresh found for Auto Scaling group {}", group.name);
        AwsError::client("ActiveInstanceRefreshNotFound", message)
    })
}

struct CancelInstanceRefresh;

impl ResourceOperation for CancelInstanceRefresh {
    group_operation!(CancelInstanceRefresh, ActiveRequest);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ActiveRequest) -> Result<Value, AwsError> {
        ctx.change(call, &request.auto_scaling_group_name, &|group, now| {
            let id = active(group)?.id;
            group.end_refresh(RefreshStatus::Cancelled, Some("Cancelled due to user request.".to_owned()), now);
            Ok(json!({"InstanceRefreshId": id}))
        })
        .await
    }
}

struct RollbackInstanceRefresh;

impl ResourceOperation for RollbackInstanceRefresh {
    group_operation!(RollbackInstanceRefresh, ActiveRequest);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ActiveRequest) -> Result<Value, AwsError> {
        ctx.change(call, &request.auto_scaling_group_name, &|group, now| {
            let refresh = active(group)?;
            check_reversible(group, refresh.desired_source.as_ref())?;
            if refresh.rollback.is_none() {
                group.roll_back("The instance refresh was rolled back due to user request.".to_owned(), now);
            }
            Ok(json!({"InstanceRefreshId": refresh.id}))
        })
        .await
    }
}

fn describe(group: &Group, refresh: &Refresh) -> Value {
    let preferences = &refresh.preferences;
    let treatment = |treatment, replacement: &str| {
        if treatment == Treatment::Replace { json!(replacement) } else { json!(treatment) }
    };
    let desired = refresh.desired_source.as_ref().map(|source| {
        let mut configuration = json!({});
        source.describe_in(&mut configuration);
        configuration
    });
    let rollback = refresh.rollback.as_ref().map(|rollback| {
        json!({"RollbackReason": rollback.reason, "RollbackStartTime": seconds(rollback.started_unix_ms),
            "PercentageCompleteOnRollback": rollback.percent_complete,
            "InstancesToUpdateOnRollback": rollback.remaining})
    });
    json!({
        "InstanceRefreshId": refresh.id,
        "AutoScalingGroupName": group.name,
        "Status": refresh.status,
        "StatusReason": refresh.reason,
        "StartTime": seconds(refresh.started_unix_ms),
        "EndTime": refresh.ended_unix_ms.map(seconds),
        "PercentageComplete": refresh.percent_complete(),
        "InstancesToUpdate": refresh.remaining,
        "Strategy": "Rolling",
        "Preferences": {
            "MinHealthyPercentage": preferences.healthy.min_percent,
            "MaxHealthyPercentage": preferences.healthy.max_percent,
            "InstanceWarmup": preferences.warmup_s,
            "BakeTime": preferences.bake_s,
            "SkipMatching": preferences.skips_matching,
            "AutoRollback": preferences.rolls_back,
            "ScaleInProtectedInstances": treatment(preferences.protected, "Refresh"),
            "StandbyInstances": treatment(preferences.standby, "Terminate"),
        },
        "DesiredConfiguration": desired,
        "RollbackDetails": rollback,
    })
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct DescribeRequest {
    auto_scaling_group_name: String,
    instance_refresh_ids: Vec<String>,
    next_token: Option<String>,
    max_records: Option<usize>,
}

struct DescribeInstanceRefreshes;

impl ResourceOperation for DescribeInstanceRefreshes {
    operation!(DescribeInstanceRefreshes, DescribeRequest, Access::List);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let (group, ids) =
            (ctx.group(call, &request.auto_scaling_group_name).await?.record, &request.instance_refresh_ids);
        let listed = group.refreshes.iter().filter(|refresh| ids.is_empty() || ids.contains(&refresh.id));
        // The newest comes first.
        let order = |refresh: &Refresh| format!("{:016x}{}", i64::MAX - refresh.started_unix_ms.max(0), refresh.id);
        let described = listed.map(|refresh| (order(refresh), describe(&group, refresh)));
        PageRequest(request.next_token, request.max_records).respond("InstanceRefreshes", described)
    }
}
