//! What EC2 Auto Scaling polls to run the policies that are actions of alarms. It is neither authorized nor audited.

use super::record::{ALARM, Alarm};
use crate::math;
use crate::prelude::*;
use crate::tasks::latest_value;
use breakwater_build::boxed;
use breakwater_meta::records::from_stored;
use breakwater_resources::evaluate;
use breakwater_types::Scope;

impl Context {
    /// Describes the alarms that mention a policy of an Auto Scaling group, from this node's mirror.
    pub fn scaling_alarms(&self, scope: &Scope) -> Vec<Value> {
        let entries = self.alarms.scan_prefix(&ALARM.prefix(scope));
        let alarms = entries.iter().filter_map(|entry| from_stored::<Alarm>(&entry.value).ok());
        alarms
            .filter(|alarm| alarm.definition.contains(":autoScalingGroupName/"))
            .map(|alarm| alarm.describe())
            .collect()
    }

    /// Returns the start, in seconds, and the value of the last period in which a metric alarm has data.
    #[boxed]
    pub async fn latest_alarm_value(&self, scope: &Scope, name: &str) -> Result<Option<(i64, f64)>, AwsError> {
        let Some(entry) = self.alarms.get(&ALARM.key(scope, name)) else { return Ok(None) };
        let alarm: Alarm = from_stored(&entry.value).map_err(AwsError::internal)?;
        let reader = self.reader(&scope.account).await?;
        evaluate(&math::ALARM, scope, move |budget| latest_value(&reader, &alarm, budget)).await?
    }
}
