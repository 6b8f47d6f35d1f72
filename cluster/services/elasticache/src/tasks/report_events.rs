//! Derives events from changes to a cache's record and to its members' health. It is a step of
//! [`super::Reconcile`], so that a new leader knows a cache's state from before any failover that it starts.

use super::write;
use crate::events::{cache_event, owner_of};
use crate::health::{Fault, is_growing, node_name};
use crate::prelude::*;
use breakwater_resources::TaskError;
use std::mem::{Discriminant, discriminant};

/// Returns the write of an event, or none if the key of the cache's owner is malformed.
pub fn event_op(ctx: &Context, record: &CacheRecord, message: &str) -> Result<Option<Op>, AwsError> {
    owner_of(&record.owner).map(|(scope, kind, name)| cache_event(ctx, (&scope, kind, name), message)).transpose()
}

#[derive(Default)]
pub struct EventReporter {
    /// The last state of each cache outside of a failover, by its id.
    previous: BTreeMap<String, CacheRecord>,
    /// The faults that events have reported, by the cache's id and the member's number.
    faults: BTreeMap<(String, u8), Discriminant<Fault>>,
}

impl EventReporter {
    /// Records what has changed since the previous pass.
    pub async fn report_changes(&mut self, ctx: &Context, record: &CacheRecord) -> Result<(), TaskError> {
        let previous = self.previous.get(&record.id);
        if record.group.is_promoting || previous == Some(record) {
            return Ok(());
        }
        let mut ops = Vec::new();
        for message in previous.map(|previous| changes(previous, record)).unwrap_or_default() {
            ops.extend(event_op(ctx, record, &message)?);
        }
        if !ops.is_empty() {
            write(ctx, vec![], ops).await?;
        }
        self.previous.insert(record.id.clone(), record.clone());
        Ok(())
    }

    /// Records an event when a member gets a fault, and another when it has recovered.
    pub async fn report_faults(&mut self, ctx: &Context, record: &CacheRecord) -> Result<(), TaskError> {
        self.faults.retain(|(id, n), _| *id != record.id || record.member(*n).is_some());
        for member in &record.members {
            let Some(health) = ctx.hosts.health(record, member) else { continue };
            let (key, node) = ((record.id.clone(), member.n), node_name(record, member));
            let reported = self.faults.get(&key).copied();
            let message = match health.stable_fault() {
                Some(fault) if reported != Some(discriminant(fault)) => {
                    let may_be_starting =
                        !health.has_served && matches!(fault, Fault::Stopped(None) | Fault::NotReplicating);
                    if may_be_starting && is_growing(ctx, record).await {
                        continue;
                    }
                    format!("Cache node {node} {}. {}", fault.description(member), fault.remedy(record.engine))
                }
                None if reported.is_some() && health.fault.is_none() => {
                    format!("Finished recovery for cache node {node}")
                }
                _ => continue,
            };
            write(ctx, vec![], Vec::from_iter(event_op(ctx, record, &message)?)).await?;
            match &health.fault {
                Some(fault) => self.faults.insert(key, discriminant(fault)),
                None => self.faults.remove(&key),
            };
        }
        Ok(())
    }
}

/// Describes the difference between two states of a cache, neither of which is in the middle of a failover.
fn changes(before: &CacheRecord, after: &CacheRecord) -> Vec<String> {
    let name = |n: u8| after.member_name(n);
    let mut messages = Vec::new();
    for member in &after.members {
        match before.member(member.n) {
            None => messages.push(format!("Added cache node {}", name(member.n))),
            Some(previous) if previous.restarts != member.restarts => {
                messages.push(format!("Cache node {} restarted", name(member.n)));
            }
            Some(_) => {}
        }
    }
    let removed = before.members.iter().filter(|member| after.member(member.n).is_none());
    messages.extend(removed.map(|member| format!("Removed cache node {}", name(member.n))));
    let (old, new) = (name(before.group.primary), name(after.group.primary));
    if before.group.primary != after.group.primary {
        messages.push(format!("Failover from primary node {old} to replica node {new} completed"));
    }
    messages
}
