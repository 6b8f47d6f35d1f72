//! Scaling policies.

use super::Group;
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(clippy::enum_variant_names, reason = "these are the names in requests")]
pub enum AdjustmentType {
    ChangeInCapacity,
    ExactCapacity,
    PercentChangeInCapacity,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Adjustment {
    pub kind: AdjustmentType,
    /// The least change by a percentage.
    pub min_magnitude: Option<i64>,
}

/// The bounds are relative to the alarm's threshold.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Step {
    pub metric_interval_lower_bound: Option<f64>,
    pub metric_interval_upper_bound: Option<f64>,
    pub scaling_adjustment: i32,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Rule {
    Simple {
        adjustment: Adjustment,
        amount: i64,
        cooldown_s: Option<i64>,
    },
    Steps {
        adjustment: Adjustment,
        steps: Vec<Step>,
        aggregation: String,
    },
    Tracking {
        target: f64,
        /// `TargetTrackingConfiguration`, as JSON.
        configuration: String,
        high_alarm: String,
        /// None if the policy doesn't scale in.
        low_alarm: Option<String>,
    },
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Policy {
    pub name: String,
    pub id: String,
    pub is_enabled: bool,
    pub rule: Rule,
    pub warmup_s: Option<i64>,
    /// When it last changed the desired capacity.
    pub executed_unix_ms: i64,
}

impl Policy {
    pub fn arn(&self, group: &Group) -> String {
        group.arn_of_part("scalingPolicy", &self.id, &format!("policyName/{}", self.name))
    }

    /// The alarms that were created for it.
    pub fn own_alarms(&self) -> Vec<String> {
        match &self.rule {
            Rule::Tracking { high_alarm, low_alarm, .. } => {
                [high_alarm].into_iter().chain(low_alarm).cloned().collect()
            }
            Rule::Simple { .. } | Rule::Steps { .. } => Vec::new(),
        }
    }
}

impl Group {
    /// Removes the policies that `is_removed` selects. The reconciler then deletes their alarms.
    pub fn remove_policies(&mut self, is_removed: impl Fn(&Policy) -> bool) {
        let alarms = self.policies.iter().filter(|policy| is_removed(policy)).flat_map(Policy::own_alarms);
        self.obsolete_alarms.extend(alarms.map(|name| (name, 0)));
        self.policies.retain(|policy| !is_removed(policy));
    }
}
