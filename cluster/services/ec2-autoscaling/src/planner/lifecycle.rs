//! Moves each instance through its lifecycle states.

use super::{Inputs, Power};
use crate::records::*;

/// A transaction holds the activities of at most this many instances. The next pass continues.
const ACTIVITIES_MAX: usize = 400;

/// Decides which target groups an instance should be in.
fn update_registrations(group: &mut Group, index: usize) {
    let added = if group.runs(Process::AddToLoadBalancer) { Link::Adding } else { Link::Skipped };
    let member = &mut group.members[index];
    let takes_traffic = matches!(member.state, Lifecycle::Registering | Lifecycle::InService);
    let is_desired = |arn: &String| takes_traffic && group.target_group_arns.contains(arn);
    member.registrations.retain(|arn, link| is_desired(arn) || *link != Link::Skipped);
    for (arn, link) in &mut member.registrations {
        *link = match (is_desired(arn), *link) {
            (true, Link::Removing | Link::Draining) => Link::Adding,
            (false, Link::Adding | Link::Added) => Link::Removing,
            (_, link) => link,
        };
    }
    for arn in group.target_group_arns.iter().filter(|_| takes_traffic) {
        member.registrations.entry(arn.clone()).or_insert(added);
    }
}

fn expire_waits(group: &mut Group, index: usize, now: i64) {
    while let Some(wait) = group.members[index].waits.iter().find(|wait| wait.deadline_unix_ms <= now).cloned() {
        let hook = group.hooks.iter().find(|hook| hook.name == wait.hook);
        let result = hook.map_or(HookResult::Abandon, |hook| hook.default_result);
        group.end_wait(index, &wait.hook, result, now);
    }
}

/// Ends the instance's activity successfully.
fn finish(group: &mut Group, index: usize, event: Option<&str>, now: i64) {
    let Some(mut activity) = group.members[index].activity.take() else { return };
    group.end_activity(&mut activity, ActivityStatus::Successful, None, now);
    if let Some(event) = event {
        group.notify(event, &activity, &group.members[index].id.clone(), now);
    }
}

enum Progress {
    None,
    To(Lifecycle),
    Removed,
}

fn step(group: &mut Group, index: usize, power: Option<&Power>, now: i64) -> Progress {
    let member = &group.members[index];
    let is_gone = matches!(power, Some(Power::Terminated(_)));
    let is_adding = member.registrations.values().chain(&member.group_tag).any(|link| *link == Link::Adding);
    let is_deregistered = member.registrations.is_empty();
    match (member.state, power) {
        (state, Some(Power::Stopped(reason) | Power::Terminated(reason))) if state.is_pending() => {
            group.fail_member(index, reason, now);
            Progress::To(Lifecycle::Draining)
        }
        (Lifecycle::Pending, Some(Power::Running)) => {
            group.begin_waits(index, Transition::Launching, now);
            Progress::To(Lifecycle::PendingWait)
        }
        (Lifecycle::PendingWait, _) if member.waits.is_empty() => Progress::To(Lifecycle::Registering),
        (Lifecycle::Registering, _) if !is_adding => {
            (group.members[index].in_service_unix_ms, group.launch_error) = (now, None);
            finish(group, index, Some(LAUNCH_EVENT), now);
            Progress::To(Lifecycle::InService)
        }
        (Lifecycle::EnteringStandby, _) if is_deregistered => {
            finish(group, index, None, now);
            Progress::To(Lifecycle::Standby)
        }
        (Lifecycle::Detaching, _) if is_deregistered && member.group_tag.is_none() => {
            finish(group, index, None, now);
            Progress::Removed
        }
        (Lifecycle::Detaching, _) if is_deregistered => {
            group.members[index].group_tag = Some(Link::Removing);
            Progress::None
        }
        (Lifecycle::Draining, _) if is_deregistered => {
            if !is_gone && !group.is_deleting {
                group.begin_waits(index, Transition::Terminating, now);
            }
            Progress::To(Lifecycle::TerminatingWait)
        }
        (Lifecycle::TerminatingWait, _) if member.waits.is_empty() || is_gone || group.is_deleting => {
            group.members[index].waits.clear();
            Progress::To(Lifecycle::Terminating)
        }
        (Lifecycle::Terminating | Lifecycle::ShuttingDown, _) if is_gone => {
            finish(group, index, Some(TERMINATE_EVENT), now);
            Progress::Removed
        }
        _ => Progress::None,
    }
}

/// Shows in an instance's activity what the instance is waiting for.
fn update_activity(group: &mut Group, index: usize) {
    let member = &mut group.members[index];
    let status = match member.state {
        Lifecycle::PendingWait | Lifecycle::TerminatingWait => ActivityStatus::MidLifecycleAction,
        Lifecycle::Pending | Lifecycle::Registering => ActivityStatus::PreInService,
        _ if !member.registrations.is_empty() => ActivityStatus::WaitingForELBConnectionDraining,
        _ => ActivityStatus::InProgress,
    };
    if let Some(activity) = member.activity.as_mut().filter(|activity| activity.status != status) {
        activity.status = status;
        group.changed_activities.insert(activity.number, activity.clone());
    }
}

pub(super) fn advance(group: &mut Group, inputs: Inputs<'_>) {
    // Going backwards, a removal doesn't move the instances that are still to come.
    for index in (0..group.members.len()).rev() {
        if group.changed_activities.len() >= ACTIVITIES_MAX {
            return;
        }
        let power = inputs.status(&group.members[index]).map(|status| &status.power);
        expire_waits(group, index, inputs.now);
        loop {
            update_registrations(group, index);
            match step(group, index, power, inputs.now) {
                Progress::To(state) => group.members[index].state = state,
                Progress::None => break update_activity(group, index),
                Progress::Removed => break drop(group.members.remove(index)),
            }
        }
    }
}
