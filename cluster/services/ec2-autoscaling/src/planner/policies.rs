//! Computes the desired capacity from the policies that were triggered.

use super::is_settled;
use crate::records::*;

/// One policy's cause to run.
pub struct Trigger {
    pub policy_id: String,
    /// None if a user runs the policy.
    pub alarm: Option<String>,
    /// The metric's value, and the time from which it was measured.
    pub datapoint: Option<(i64, f64)>,
    pub threshold: Option<f64>,
    pub honors_cooldown: bool,
}

pub fn is_cooling_down(group: &Group, now: i64) -> bool {
    now < group.cooldown_until_unix_ms || (!group.capacity_cause.is_empty() && !is_settled(group))
}

/// A change by a percentage is rounded toward zero, but is at least one instance.
fn adjusted(adjustment: Adjustment, amount: i64, capacity: i64) -> i64 {
    match adjustment.kind {
        AdjustmentType::ChangeInCapacity => capacity + amount,
        AdjustmentType::ExactCapacity => amount,
        AdjustmentType::PercentChangeInCapacity => {
            let magnitude = (capacity * amount.abs() / 100).max(adjustment.min_magnitude.unwrap_or(1).max(1));
            capacity + amount.signum() * magnitude
        }
    }
}

/// Of two steps that meet at a value, the one further from the threshold applies.
fn step_for(steps: &[Step], difference: f64) -> Option<&Step> {
    let lower = |step: &Step| step.metric_interval_lower_bound.unwrap_or(f64::NEG_INFINITY);
    let upper = |step: &Step| step.metric_interval_upper_bound.unwrap_or(f64::INFINITY);
    let matching = steps.iter().filter(|step| (lower(step)..=upper(step)).contains(&difference));
    let by_position = |a: &&Step, b: &&Step| lower(a).total_cmp(&lower(b));
    if difference >= 0.0 { matching.max_by(by_position) } else { matching.min_by(by_position) }
}

/// Returns the capacity that a policy asks for. Instances that are warming up don't contribute to the metric yet, so
/// they count toward an increase, and they prevent a decrease.
fn propose(group: &Group, policy: &Policy, trigger: &Trigger, now: i64) -> Option<i64> {
    let warming: i64 = group.warming_up.iter().filter(|(_, until)| *until > now).map(|(count, _)| count).sum();
    let warm = (group.desired - warming).max(0);
    let capacity = match &policy.rule {
        Rule::Simple { adjustment, amount, .. } => {
            let is_blocked = trigger.honors_cooldown && is_cooling_down(group, now);
            return (!is_blocked).then(|| adjusted(*adjustment, *amount, group.desired));
        }
        Rule::Steps { adjustment, steps, .. } => {
            let step = step_for(steps, trigger.datapoint?.1 - trigger.threshold?)?;
            adjusted(*adjustment, step.scaling_adjustment.into(), warm)
        }
        Rule::Tracking { target, high_alarm, low_alarm, .. } => {
            // An older value was measured with another number of instances.
            let (_, value) =
                trigger.datapoint.filter(|(from_unix_ms, _)| *from_unix_ms >= group.capacity_changed_unix_ms)?;
            let needed = (warm.max(1) as f64 * value / target).ceil() as i64;
            match trigger.alarm.as_ref()? {
                alarm if alarm == high_alarm => needed.max(group.desired),
                alarm if Some(alarm) == low_alarm.as_ref() => needed.min(group.desired),
                _ => return None,
            }
        }
    };
    Some(if warming > 0 { capacity.max(group.desired) } else { capacity })
}

/// The largest proposal wins. Target tracking scales in only if all such policies that may scale in agree.
pub fn apply(group: &mut Group, triggers: &[Trigger], now: i64) {
    let proposal = |trigger| {
        let trigger: &Trigger = trigger;
        let index = group.policies.iter().position(|policy| policy.id == trigger.policy_id && policy.is_enabled)?;
        let capacity = propose(group, &group.policies[index], trigger, now)?;
        Some((capacity.clamp(group.min, group.max).min(CAPACITY_MAX), index, trigger))
    };
    let mut proposals: Vec<_> = triggers.iter().filter_map(proposal).collect();
    let scales_in = |index: usize| {
        let policy = &group.policies[index];
        policy.is_enabled && matches!(policy.rule, Rule::Tracking { low_alarm: Some(_), .. })
    };
    let agrees = |index: usize| proposals.iter().any(|(capacity, of, _)| *of == index && *capacity < group.desired);
    let all_agree = (0..group.policies.len()).filter(|index| scales_in(*index)).all(agrees);
    proposals.retain(|(capacity, index, _)| {
        *capacity > group.desired || (*capacity < group.desired && (all_agree || !scales_in(*index)))
    });
    let Some((capacity, index, trigger)) = proposals.into_iter().max_by_key(|(capacity, ..)| *capacity) else { return };
    let (settings, policy) = (&group.settings, &mut group.policies[index]);
    policy.executed_unix_ms = now;
    group.warming_up.retain(|(_, until)| *until > now);
    if let Rule::Simple { cooldown_s, .. } = policy.rule {
        group.cooldown_until_unix_ms = now + cooldown_s.unwrap_or(settings.cooldown_s) * 1_000;
    } else if capacity > group.desired {
        let warmup_s = policy.warmup_s.or(settings.warmup_s).unwrap_or(settings.cooldown_s);
        group.warming_up.push((capacity - group.desired, now + warmup_s * 1_000));
    }
    let reason = match &trigger.alarm {
        Some(alarm) => format!("a monitor alarm {alarm} triggered policy {}", policy.name),
        None => format!("a user request executed policy {}", policy.name),
    };
    group.set_desired(capacity, &reason, now);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::planner::tests::group;

    const CHANGE: Adjustment = Adjustment { kind: AdjustmentType::ChangeInCapacity, min_magnitude: None };

    fn with_policies(desired: i64, rules: Vec<Rule>) -> Group {
        let policy = |(rule, number): (Rule, usize)| {
            let name = number.to_string();
            Policy { id: name.clone(), name, is_enabled: true, rule, warmup_s: Some(100), executed_unix_ms: 0 }
        };
        Group { policies: rules.into_iter().zip(0..).map(policy).collect(), ..group(desired) }
    }

    /// Takes the index of each policy, its alarm and the value. Returns the desired capacity.
    fn run(group: &mut Group, now_s: i64, fired: &[(usize, &str, f64)]) -> i64 {
        let trigger = |&(index, alarm, value): &(usize, &str, f64)| Trigger {
            policy_id: index.to_string(),
            alarm: Some(alarm.to_owned()),
            datapoint: Some((now_s * 1_000, value)),
            threshold: Some(50.0),
            honors_cooldown: true,
        };
        apply(group, &fired.iter().map(trigger).collect::<Vec<_>>(), now_s * 1_000);
        group.desired
    }

    #[test]
    fn percentages_are_rounded_as_at_aws() {
        let percent = |min_magnitude| Adjustment { kind: AdjustmentType::PercentChangeInCapacity, min_magnitude };
        assert_eq!([127, 6, -5, -66].map(|amount| adjusted(percent(None), amount, 10)), [22, 11, 9, 4]);
        assert_eq!(adjusted(percent(Some(2)), 25, 4), 6);
    }

    #[test]
    fn a_simple_policy_waits_for_its_cooldown() {
        let mut group = with_policies(2, vec![Rule::Simple { adjustment: CHANGE, amount: 5, cooldown_s: Some(60) }]);
        assert_eq!([0, 59, 60].map(|now_s| run(&mut group, now_s, &[(0, "high", 0.0)])), [7, 7, 10]);
    }

    #[test]
    fn instances_that_warm_up_count_toward_the_next_step() {
        let step = |metric_interval_lower_bound, metric_interval_upper_bound, scaling_adjustment| Step {
            metric_interval_lower_bound,
            metric_interval_upper_bound,
            scaling_adjustment,
        };
        let steps = vec![step(None, Some(0.0), -1), step(Some(0.0), Some(20.0), 1), step(Some(20.0), None, 3)];
        let mut group = with_policies(2, vec![Rule::Steps { adjustment: CHANGE, steps, aggregation: String::new() }]);
        let values = [(0, 50.0), (10, 69.0), (20, 70.0), (30, 10.0), (120, 10.0)];
        assert_eq!(values.map(|(now_s, value)| run(&mut group, now_s, &[(0, "any", value)])), [3, 3, 5, 5, 4]);
    }

    #[test]
    fn one_tracking_policy_scales_out_and_all_must_agree_to_scale_in() {
        let (high_alarm, low_alarm) = ("high".to_owned(), Some("low".to_owned()));
        let rule = Rule::Tracking { target: 50.0, configuration: String::new(), high_alarm, low_alarm };
        let mut group = with_policies(2, vec![rule.clone(), rule]);
        assert_eq!(run(&mut group, 0, &[(0, "high", 110.0), (1, "low", 1.0)]), 5);
        assert_eq!(run(&mut group, 200, &[(1, "low", 1.0)]), 5);
        assert_eq!(run(&mut group, 200, &[(0, "low", 25.0), (1, "low", 1.0)]), 3);
        // This value is older than the last change.
        assert_eq!(run(&mut group, 199, &[(0, "high", 500.0)]), 3);
    }
}
