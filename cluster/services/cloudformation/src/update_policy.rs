//! The `UpdatePolicy` of an Auto Scaling group. That of other types has no effect.

use crate::prelude::*;
use crate::resource_types::GROUP_TYPE;
use crate::signals::{Quorum, check_members, duration_s, whole_number};
use breakwater_descriptions::stack::{Comparison, Effect, Stop};
use breakwater_templates::{Resource, Scope, flag, text};
use serde::Serialize;

/// The properties whose change makes a group's instances obsolete.
pub const LAUNCH_PROPERTIES: [&str; 3] = ["LaunchConfigurationName", "LaunchTemplate", "VPCZoneIdentifier"];
const PAUSE_MAX_S: u32 = 3_600;
const SIGNAL_TIMEOUT_DEFAULT_S: u32 = 300;
const INSTANCES_MAX: u32 = 100_000;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdatePolicy {
    /// Whether obsolete instances are replaced together with their group.
    pub will_replace: bool,
    /// None if `will_replace` holds, which takes precedence.
    pub rolling: Option<RollingPolicy>,
    pub ignores_unmodified_sizes: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RollingPolicy {
    pub batch_size_max: usize,
    pub in_service_min: usize,
    pub successful_percent: u32,
    /// The pause after each batch, or the timeout of its signals.
    pub pause_s: u32,
    pub waits_on_signals: bool,
    pub suspended_processes: Vec<String>,
}

/// False if the member is absent.
fn switch(parent: &Value, name: &str) -> Result<bool, Stop> {
    parent.get(name).map_or(Some(false), flag).ok_or_else(|| Stop::Failed(format!("{name} must be true or false.")))
}

/// Reads a policy that consists of one switch.
fn sole_switch(all: &Value, policy: &str, name: &str) -> Result<bool, Stop> {
    let Some(members) = all.get(policy) else { return Ok(false) };
    check_members(members, policy, &[name])?;
    switch(members, name)
}

impl RollingPolicy {
    fn read(policy: &Value) -> Result<RollingPolicy, Stop> {
        let members = [
            "MaxBatchSize",
            "MinActiveInstancesPercent",
            "MinInstancesInService",
            Quorum::PERCENT,
            "PauseTime",
            "SuspendProcesses",
            "WaitOnResourceSignals",
        ];
        check_members(policy, "AutoScalingRollingUpdate", &members)?;
        let number = |name: &str, range| whole_number(name, policy.get(name), range);
        // An update always waits until all instances are in service, which meets every percentage.
        number("MinActiveInstancesPercent", 0..=100)?;
        let waits_on_signals = switch(policy, "WaitOnResourceSignals")?;
        let pause_s = match policy.get("PauseTime") {
            Some(time) => time.as_str().and_then(duration_s).filter(|pause_s| *pause_s <= PAUSE_MAX_S),
            None => Some(if waits_on_signals { SIGNAL_TIMEOUT_DEFAULT_S } else { 0 }),
        };
        let processes =
            policy.get("SuspendProcesses").map_or(Some(vec![]), |all| all.as_array()?.iter().map(text).collect());
        let failed = |reason: &str| Stop::Failed(reason.to_owned());
        Ok(RollingPolicy {
            batch_size_max: number("MaxBatchSize", 1..=INSTANCES_MAX)?.unwrap_or(1) as usize,
            in_service_min: number("MinInstancesInService", 0..=INSTANCES_MAX)?.unwrap_or(0) as usize,
            successful_percent: number(Quorum::PERCENT, 0..=100)?.unwrap_or(100),
            pause_s: pause_s
                .ok_or_else(|| failed("PauseTime must be a duration such as PT5M, of at most one hour."))?,
            waits_on_signals,
            suspended_processes: processes.ok_or_else(|| failed("SuspendProcesses must be a list of names."))?,
        })
    }
}

impl UpdatePolicy {
    pub fn evaluate(scope: &Scope<'_>, resource: &Resource) -> Result<UpdatePolicy, Stop> {
        let policy = resource.update_policy.as_ref().filter(|_| resource.kind == GROUP_TYPE);
        let policy = policy.map(|policy| scope.resolve(policy)).transpose()?.flatten();
        policy.map_or(Ok(UpdatePolicy::default()), |policy| UpdatePolicy::read(&policy))
    }

    fn read(policy: &Value) -> Result<UpdatePolicy, Stop> {
        let [replacing, rolling, scheduled] =
            ["AutoScalingReplacingUpdate", "AutoScalingRollingUpdate", "AutoScalingScheduledAction"];
        check_members(policy, "UpdatePolicy", &[replacing, rolling, scheduled])?;
        let will_replace = sole_switch(policy, replacing, "WillReplace")?;
        Ok(UpdatePolicy {
            will_replace,
            rolling: policy.get(rolling).map(RollingPolicy::read).transpose()?.filter(|_| !will_replace),
            ignores_unmodified_sizes: sole_switch(policy, scheduled, "IgnoreUnmodifiedGroupSizeProperties")?,
        })
    }

    /// Turns the changes for which the policy replaces the group into replacements.
    pub fn with_replacements(&self, mut comparison: Comparison) -> Comparison {
        for (name, effect) in &mut comparison.changes {
            if self.will_replace && *effect == Effect::InPlace && LAUNCH_PROPERTIES.contains(&name.as_str()) {
                *effect = Effect::Replacement;
            }
        }
        comparison
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rolling(members: Value) -> Option<RollingPolicy> {
        UpdatePolicy::read(&json!({"AutoScalingRollingUpdate": members})).ok()?.rolling
    }

    #[test]
    fn the_default_pause_depends_on_signals() {
        let pause_s = |members| rolling(members).unwrap().pause_s;
        assert_eq!([json!({}), json!({"WaitOnResourceSignals": "true"})].map(pause_s), [0, 300]);
    }

    #[test]
    fn invalid_members_are_refused() {
        for wrong in [
            json!({"MaxBatchSize": 0}),
            json!({"PauseTime": "PT2H"}),
            json!({"SuspendProcesses": "Launch"}),
            json!({"WaitOnResourceSignals": 3}),
            json!({"maxBatchSize": 1}),
            json!([]),
        ] {
            assert_eq!(rolling(wrong.clone()), None, "{wrong}");
        }
    }

    #[test]
    fn a_replacing_update_takes_precedence_and_applies_to_launch_properties() {
        let both = json!({"AutoScalingRollingUpdate": {}, "AutoScalingReplacingUpdate": {"WillReplace": true}});
        let policy = UpdatePolicy::read(&both).ok().unwrap();
        assert_eq!(policy.rolling, None);
        let replaces = |name: &str| {
            let new = Map::from_iter([(name.to_owned(), json!("2"))]);
            policy
                .with_replacements(Comparison::new(crate::resource_types::group_type(), &Map::new(), &new))
                .is_replacement()
        };
        assert_eq!(["LaunchConfigurationName", "MaxSize"].map(replaces), [true, false]);
    }
}
