//! `CreationPolicy`: a resource is complete only once it has received signals.

use super::{Outcome, Quorum, inbox};
use crate::prelude::*;
use crate::resource_types::GROUP_TYPE;
use crate::worker::Worker;
use breakwater_descriptions::stack::Stop;
use serde::Serialize;
use std::ops::RangeInclusive;

const TIMEOUT_DEFAULT_S: u32 = 300;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreationPolicy {
    count: u32,
    timeout_s: u32,
    /// Applies only to Auto Scaling groups.
    successful_percent: u32,
}

/// Fails unless the value is an object with only these members.
pub fn check_members(value: &Value, name: &str, allowed: &[&str]) -> Result<(), Stop> {
    match value.as_object() {
        Some(members) if members.keys().all(|key| allowed.contains(&key.as_str())) => Ok(()),
        _ => Err(Stop::Failed(format!("{name} must be an object with the members [{}].", allowed.join(", ")))),
    }
}

/// Reads a number that a template may have quoted.
pub fn whole_number(name: &str, value: Option<&Value>, range: RangeInclusive<u32>) -> Result<Option<u32>, Stop> {
    let Some(value) = value else { return Ok(None) };
    match breakwater_templates::text(value).and_then(|text| text.parse().ok()) {
        Some(number) if range.contains(&number) => Ok(Some(number)),
        _ => Err(Stop::Failed(format!("{name} must be a number from {} to {}.", range.start(), range.end()))),
    }
}

/// Parses `PT#H#M#S`.
pub fn duration_s(text: &str) -> Option<u32> {
    let (mut rest, mut total_s) = (text.strip_prefix("PT").filter(|rest| !rest.is_empty())?, 0_u32);
    for (unit, unit_s) in [('H', 3_600), ('M', 60), ('S', 1)] {
        if let Some((number, after)) = rest.split_once(unit) {
            total_s = total_s.checked_add(number.parse::<u32>().ok()?.checked_mul(unit_s)?)?;
            rest = after;
        }
    }
    rest.is_empty().then_some(total_s)
}

impl CreationPolicy {
    pub const COUNT_MAX: u32 = 1_000;
    pub const TIMEOUT_MAX_S: u32 = 12 * 3_600;

    /// Reads the evaluated attribute. Returns None if it requires no signals.
    pub fn read(policy: &Value) -> Result<Option<CreationPolicy>, Stop> {
        check_members(policy, "CreationPolicy", &["AutoScalingCreationPolicy", "ResourceSignal", "StartFleet"])?;
        let Some(signal) = policy.get("ResourceSignal") else { return Ok(None) };
        check_members(signal, "ResourceSignal", &["Count", "Timeout"])?;
        if let Some(of_group) = policy.get("AutoScalingCreationPolicy") {
            check_members(of_group, "AutoScalingCreationPolicy", &[Quorum::PERCENT])?;
        }
        let percent = whole_number(Quorum::PERCENT, policy["AutoScalingCreationPolicy"].get(Quorum::PERCENT), 0..=100)?;
        let count = whole_number("The Count of a ResourceSignal", signal.get("Count"), 0..=Self::COUNT_MAX)?;
        let timeout_s = signal.get("Timeout").map_or(Some(TIMEOUT_DEFAULT_S), |timeout| duration_s(timeout.as_str()?));
        let timeout_s = timeout_s.filter(|timeout_s| *timeout_s <= Self::TIMEOUT_MAX_S).ok_or_else(|| {
            Stop::Failed(
                "The Timeout of a ResourceSignal must be a duration such as PT15M, of at most 12 hours.".into(),
            )
        })?;
        Ok(Some(CreationPolicy { count: count.unwrap_or(1), timeout_s, successful_percent: percent.unwrap_or(100) }))
    }
}

impl Worker {
    /// Waits for the signals that the resource's creation policy requires.
    pub async fn fulfill_creation_policy(&mut self) -> Result<(), Stop> {
        let Some(CreationPolicy { count, timeout_s, successful_percent }) = self.details.creation_policy else {
            return Ok(());
        };
        if self.begin_wait("CreationPolicy", timeout_s) {
            self.store(false).await?;
        }
        let (key, count) = (inbox::resource_key(&self.stack, &self.resource.logical), count as usize);
        if self.resource.kind == GROUP_TYPE {
            let quorum = Quorum { total: count, percent: successful_percent, earlier_failures: 0 };
            return self.wait_for_quorum(quorum, count, None).await.map(drop);
        }
        Err(Stop::Failed(match self.wait_for_signals(&key, count, true).await? {
            Outcome::Succeeded(_) => return Ok(()),
            Outcome::Failed(signal) => format!("Received FAILURE signal with UniqueId {}", signal.unique_id),
            Outcome::TimedOut { received } => {
                format!("Failed to receive {} resource signal(s) within the specified duration", count - received)
            }
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_have_hours_minutes_and_seconds_in_that_order() {
        assert_eq!(["PT15M", "PT1H2M3S", "PT90S"].map(duration_s), [Some(900), Some(3_723), Some(90)]);
        for wrong in ["", "PT", "15M", "PT5", "PT5M1H", "PTM", "PT4000000000H", "P1D", "PT1.5H"] {
            assert_eq!(duration_s(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn a_policy_has_defaults_and_limits() {
        let read = |signal: Value| CreationPolicy::read(&json!({"ResourceSignal": signal})).ok();
        assert_eq!(read(json!({})), Some(Some(CreationPolicy { count: 1, timeout_s: 300, successful_percent: 100 })));
        assert_eq!(
            read(json!({"Count": "2", "Timeout": "PT12H"})),
            Some(Some(CreationPolicy { count: 2, timeout_s: 43_200, successful_percent: 100 }))
        );
        for wrong in [json!({"Count": -1}), json!({"Timeout": "PT13H"}), json!({"Timeout": 5}), json!({"count": 1})] {
            assert_eq!(read(wrong.clone()), None, "{wrong}");
        }
    }
}
