//! Derives the states of composite alarms from those of their children.

use super::order::children_first;
use super::record::{ALARM, Alarm, State, name_of};
use super::rule::Rule;
use super::transition::{NewState, StoredAlarm};
use crate::prelude::*;
use std::collections::BTreeSet;
use time::OffsetDateTime;
use time::macros::format_description;

pub type AlarmsByKey = BTreeMap<Vec<u8>, StoredAlarm>;

/// Formats a time as `Wednesday 10 November, 2021 02:45:55 UTC`.
fn time(unix_ms: i64) -> String {
    let format = format_description!("[weekday] [day] [month repr:long], [year] [hour]:[minute]:[second] UTC");
    let at = OffsetDateTime::from_unix_timestamp(unix_ms.div_euclid(1_000));
    at.ok().and_then(|at| at.format(&format).ok()).unwrap_or_default()
}

pub fn find<'a>(all: &'a AlarmsByKey, parent: &Alarm, named: &str) -> Option<&'a StoredAlarm> {
    let name = name_of(&parent.scope, named)?;
    all.get(&ALARM.key(&parent.scope, name))
}

fn rule(alarm: &Alarm) -> Option<Rule> {
    alarm.is_composite.then_some(())?;
    Rule::parse(&alarm.definition().ok()?.alarm_rule?).ok()
}

/// Returns the names of the alarms in a composite alarm's rule.
pub fn children(alarm: &Alarm) -> Vec<String> {
    let Some(rule) = rule(alarm) else { return vec![] };
    rule.children().into_iter().filter_map(|child| name_of(&alarm.scope, child)).map(str::to_owned).collect()
}

/// The keys of all composite alarms, children first, so that a change passes through a chain of them in one pass. Each
/// has its rule, except those that depend on themselves: they aren't evaluated.
pub fn in_order(all: &AlarmsByKey) -> Vec<(Vec<u8>, Option<Rule>)> {
    let composites: Vec<(&Vec<u8>, &StoredAlarm)> =
        all.iter().filter(|(_, stored)| stored.record.is_composite).collect();
    let mut rules: Vec<Option<Rule>> = composites.iter().map(|(_, stored)| rule(&stored.record)).collect();
    let children = composites.iter().zip(&rules).map(|((_, parent), rule)| {
        let scope = &parent.record.scope;
        let index = |child: &str| {
            let child_key = ALARM.key(scope, name_of(scope, child)?);
            composites.binary_search_by(|(key, _)| (*key).cmp(&child_key)).ok()
        };
        rule.iter().flat_map(Rule::children).filter_map(index).collect()
    });
    let order = children_first(&children.collect::<Vec<_>>());
    let acyclic: BTreeSet<usize> = order.iter().copied().collect();
    let cyclic = (0..composites.len()).filter(|n| !acyclic.contains(n)).map(|n| (composites[n].0.clone(), None));
    order.into_iter().map(|n| (composites[n].0.clone(), rules[n].take())).chain(cyclic).collect()
}

/// Returns the alarm's new state, if it changes.
pub fn evaluate(all: &AlarmsByKey, alarm: &Alarm, rule: &Rule) -> Option<NewState> {
    let state_of = |name: &str| find(all, alarm, name).map(|child| child.record.state);
    let state = if rule.holds(&state_of) { State::Alarm } else { State::Ok };
    if state == alarm.state {
        return None;
    }
    let children = rule.children();
    let children = children.iter().filter_map(|name| find(all, alarm, name));
    let last = children.max_by_key(|child| child.record.transitioned_unix_ms).map(|child| &child.record);
    let (mut reason, mut reason_data) = (String::new(), String::new());
    if let Some(last) = last {
        reason = format!("{} transitioned to {} at {}", last.arn(), last.state.name(), time(last.transitioned_unix_ms));
        let state =
            json!({"value": last.state.name(), "timestamp": super::reason::long_time(last.transitioned_unix_ms)});
        reason_data = json!({"triggeringAlarms": [{"arn": last.arn(), "state": state}]}).to_string();
    }
    if alarm.state == State::InsufficientData || last.is_none() {
        reason = format!("{} was created and its alarm rule evaluates to {}", alarm.arn(), state.name());
    }
    Some(NewState { state, reason, reason_data })
}

/// Whether the alarm's suppressor is in the state ALARM.
pub fn is_suppressed(all: &AlarmsByKey, alarm: &Alarm) -> bool {
    let suppressor = alarm.definition().ok().and_then(|definition| definition.actions_suppressor);
    suppressor.and_then(|named| find(all, alarm, &named)).is_some_and(|found| found.record.state == State::Alarm)
}

#[cfg(test)]
mod tests {
    use super::super::record::Definition;
    use super::*;
    use breakwater_types::Scope;

    fn all(alarms: &[(&str, &str, State)]) -> AlarmsByKey {
        let scope = Scope::new("111122223333".parse().unwrap(), "us-east-1".parse().unwrap());
        let stored = |(name, rule, state): &(&str, &str, State)| {
            let definition = Definition {
                alarm_name: (*name).to_owned(),
                alarm_rule: (!rule.is_empty()).then(|| (*rule).to_owned()),
                ..Definition::default()
            };
            let alarm = Alarm { state: *state, ..Alarm::new(&scope, &definition, 1_636_512_355_000) };
            (alarm.key(), StoredAlarm { key: alarm.key(), record: alarm, revision: 1 })
        };
        alarms.iter().map(stored).collect()
    }

    fn evaluated(all: &AlarmsByKey, name: &str) -> Option<(State, String)> {
        let (key, rule) = in_order(all).into_iter().find(|(key, _)| all[key].record.name == name).unwrap();
        evaluate(all, &all[&key].record, &rule?).map(|new| (new.state, new.reason))
    }

    #[test]
    fn the_reason_names_the_child_that_changed() {
        let alarms =
            all(&[("a", "", State::Alarm), ("both", "ALARM(a)", State::Ok), ("new", "OK(a)", State::InsufficientData)]);
        let arn = "arn:aws:cloudwatch:us-east-1:111122223333:alarm:";
        let reason = format!("{arn}a transitioned to ALARM at Wednesday 10 November, 2021 02:45:55 UTC");
        assert_eq!(evaluated(&alarms, "both"), Some((State::Alarm, reason)));
        let reason = format!("{arn}new was created and its alarm rule evaluates to OK");
        assert_eq!(evaluated(&alarms, "new"), Some((State::Ok, reason)));
    }

    #[test]
    fn alarms_in_a_cycle_keep_their_state() {
        let alarms =
            all(&[("a", "OK(b)", State::Ok), ("b", "ALARM(a)", State::Ok), ("c", "ALARM(a) OR TRUE", State::Ok)]);
        assert_eq!((evaluated(&alarms, "a"), evaluated(&alarms, "b")), (None, None));
        assert!(evaluated(&alarms, "c").is_some());
    }
}
