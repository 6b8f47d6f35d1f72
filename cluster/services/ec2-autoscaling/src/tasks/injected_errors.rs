//! The injected faults that a group's calls to EC2 meet. Others spare the calls that one service makes to another.

use crate::context::Context;
use crate::records::Group;
use breakwater_aws::AwsError;
use breakwater_faults_contract::api::{self, ApiFault, Effect};
use breakwater_faults_contract::impairments::{self, ImpairmentRecord, no_capacity_message};
use breakwater_meta::records::from_stored;
use breakwater_resources::zones;

fn is_drawn(percent: f64) -> bool {
    rand::random::<f64>() * 100.0 < percent
}

/// Fails during an outage of EC2's API.
pub fn check_outage(ctx: &Context, group: &Group, operation: &str) -> Result<(), AwsError> {
    let entries = ctx.platform.api_faults.scan_prefix(api::PREFIX.as_bytes());
    let is_hit = entries.iter().filter_map(|entry| from_stored::<ApiFault>(&entry.value).ok()).any(|fault| {
        matches!(fault.effect, Effect::Outage { .. })
            && fault.is_active(ctx.now_ms())
            && fault.matches_operation(&group.scope.account, "ec2", operation)
            && is_drawn(fault.percent)
    });
    if is_hit { Err(AwsError::new("Unavailable", 503, "The EC2 API is unavailable.")) } else { Ok(()) }
}

/// Fails if an experiment withholds the zone's capacity from this group.
pub fn check_capacity(ctx: &Context, group: &Group, zone: &str) -> Result<(), AwsError> {
    let records: Vec<ImpairmentRecord> = ctx.platform.rehearsals.records(impairments::PREFIX);
    let own_name = zones::own_name(&group.scope.region, zone);
    let is_hit = |record: &ImpairmentRecord| {
        record.applies(&group.scope.account, ctx.now_ms())
            && record.impairment.capacity_error_percent(&own_name, &group.arn()).is_some_and(is_drawn)
    };
    if records.iter().any(is_hit) {
        return Err(AwsError::new("InsufficientInstanceCapacity", 500, no_capacity_message(zone)));
    }
    Ok(())
}
