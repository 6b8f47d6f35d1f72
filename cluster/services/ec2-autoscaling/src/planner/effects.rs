//! The calls to other services that a stored group requires. Each can be repeated.

use crate::records::{Group, Lifecycle, Link};

/// DeleteAlarms takes at most this many.
const ALARMS_MAX: usize = 100;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// With the number of the launch's activity.
    Launch(u64),
    /// Takes a registration on from the state `link`.
    Registration {
        instance_id: String,
        target_group_arn: String,
        link: Link,
    },
    /// Adds or removes the group's tag.
    Tag {
        instance_id: String,
        link: Link,
    },
    Terminate(String),
    /// The messages of the outbox.
    Publish,
    DeleteAlarms(Vec<String>),
}

impl Effect {
    /// Effects on the same subject must not run concurrently.
    pub fn subject(&self) -> String {
        match self {
            Effect::Launch(number) => format!("launch/{number}"),
            Effect::Registration { instance_id, target_group_arn, .. } => format!("{instance_id}/{target_group_arn}"),
            Effect::Tag { instance_id, .. } | Effect::Terminate(instance_id) => instance_id.clone(),
            Effect::Publish => "messages".to_owned(),
            Effect::DeleteAlarms(_) => "alarms".to_owned(),
        }
    }
}

pub fn effects(group: &Group, now: i64) -> Vec<Effect> {
    let is_due = |link: &Link| matches!(link, Link::Adding | Link::Removing | Link::Draining);
    let mut all: Vec<Effect> = group.launches.iter().map(|launch| Effect::Launch(launch.activity.number)).collect();
    for member in &group.members {
        for (arn, link) in member.registrations.iter().filter(|(_, link)| is_due(link)) {
            all.push(Effect::Registration {
                instance_id: member.id.clone(),
                target_group_arn: arn.clone(),
                link: *link,
            });
        }
        if member.state == Lifecycle::Terminating {
            all.push(Effect::Terminate(member.id.clone()));
        } else if let Some(link) = member.group_tag.filter(is_due) {
            all.push(Effect::Tag { instance_id: member.id.clone(), link });
        }
    }
    if !group.outbox.is_empty() {
        all.push(Effect::Publish);
    }
    let due = group.obsolete_alarms.iter().filter(|(_, from_unix_ms)| **from_unix_ms <= now);
    let alarms: Vec<String> = due.map(|(name, _)| name.clone()).take(ALARMS_MAX).collect();
    if !alarms.is_empty() {
        all.push(Effect::DeleteAlarms(alarms));
    }
    all
}
