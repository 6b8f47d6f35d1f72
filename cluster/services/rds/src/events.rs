//! The events of instances, and DescribeEvents. The leading control node derives events from changes to databases.
//!
//! Where RDS has the same event, the first sentence is RDS's.

use crate::health;
use crate::instances::{external_replica, owner_of};
use crate::prelude::*;
use crate::subscriptions::{INSTANCES, notification_ops};
use breakwater_failover::Group;
use breakwater_resources::{EventRecord, Period, TaskError, event};
use breakwater_sql_contract::KeyState;

const REPLICA_PROMOTED: &str = "Promoted Read Replica to a stand-alone database instance.";

/// A category and a message.
pub type Event = (&'static str, String);

/// Returns the writes that record an event and publish it to its subscriptions.
pub async fn event_ops(
    ctx: &Context,
    scope: &Scope,
    instance: &str,
    (category, message): Event,
    deadline: Instant,
) -> Result<Vec<Op>, TaskError> {
    let now = ctx.clock.unix_ms();
    let mut ops = notification_ops(ctx, scope, instance, (category, &message), now, deadline).await?;
    ops.extend(crate::bus_events::of_instance(ctx, scope, instance, category, &message));
    ops.push(event(API.name, scope, now, instance, (category, message))?);
    Ok(ops)
}

fn key_event(before: KeyState, now: &DatabaseRecord) -> Option<Event> {
    let key = &now.encryption.as_ref().filter(|_| before != now.key_state)?.key_arn;
    Some(match now.key_state {
        KeyState::Inaccessible => (
            "availability",
            format!(
                "The DB instance is stopped because its KMS key {key} is inaccessible. It starts when the key is \
                 enabled. If its grant was revoked, call StartDBInstance."
            ),
        ),
        KeyState::Deleted => {
            ("failure", format!("The DB instance can't be recovered, because its KMS key {key} has been deleted."))
        }
        KeyState::Accessible | KeyState::Recovered if before.is_accessible() => return None,
        KeyState::Accessible | KeyState::Recovered => ("recovery", format!("The KMS key {key} is accessible again.")),
    })
}

/// Returns the state in which a new database began. Its creation may have finished or failed before the first poll.
pub fn initial_state(new: &DatabaseRecord) -> DatabaseRecord {
    let group = if new.group.generation == 1 { Group::new(new.group.primary.clone()) } else { new.group.clone() };
    DatabaseRecord { group, restore_failed: false, ..new.clone() }
}

/// Returns the events between two polls of a database. `promoting_ms` is the time since its promotion began.
pub fn between(before: &DatabaseRecord, now: &DatabaseRecord, promoting_ms: Option<u128>) -> Vec<Event> {
    let mut events = Vec::new();
    let (was, is, primary) = (&before.group, &now.group, &now.group.primary);
    let is_new_generation = is.generation > was.generation;
    let is_promoted = before.source.is_some() && now.source.is_none();
    let is_cancelled = was.is_promoting && was.generation > 1 && was.primary != *primary && before.source.is_none();
    if is_new_generation && is_cancelled {
        let log = if now.engine == Engine::Postgres { "WAL" } else { "relay log" };
        let message = format!(
            "Multi-AZ instance failover cancelled. The standby on {} can't replay all of its {log}, which may be \
             damaged. {primary} has every commit, and remains the primary.",
            was.primary
        );
        events.push(("failover", message));
    } else if is_new_generation && !is_promoted {
        let message = format!("Multi-AZ instance failover started. {primary} replaces {} as the primary.", was.primary);
        events.push(("failover", message));
    }
    // A promotion may have begun and finished since the previous poll.
    if (was.is_promoting || is_new_generation) && !is.is_promoting {
        let took = promoting_ms.map(|ms| format!(" It took {ms} ms.")).unwrap_or_default();
        events.push(match (is.generation, &now.restore) {
            (1, Some(restore)) if restore.log.is_some() => ("restoration", "Restored to a point in time.".to_owned()),
            (1, Some(_)) => ("restoration", "Restored from snapshot.".to_owned()),
            (1, None) => ("creation", "DB instance created.".to_owned()),
            // A database with one copy can't fail over, so it was a read replica.
            _ if is_promoted || now.nodes.len() == 1 => ("read replica", REPLICA_PROMOTED.to_owned()),
            _ => ("failover", format!("Multi-AZ instance failover completed. The primary is {primary}.{took}")),
        });
    }
    match (&was.standby, &is.standby) {
        (Some(standby), None) if is.generation == was.generation && now.nodes == before.nodes => {
            let message = format!("The standby on {standby} is unavailable. The DB instance continues without it.");
            events.push(("availability", message));
        }
        (None, Some(standby)) => events.push(("availability", format!("The standby on {standby} is in sync."))),
        _ => {}
    }
    if let (Some((_, old)), Some((_, new))) = (owner_of(before), owner_of(now))
        && old != new
    {
        events.push(("configuration change", format!("Renamed the DB instance from {old} to {new}.")));
    }
    if let Some(port) = now.endpoint_port.filter(|_| now.endpoint_port != before.endpoint_port) {
        events.push(("configuration change", format!("Changed the port of the DB instance to {port}.")));
    }
    if before.is_full != now.is_full {
        let message = match now.is_full {
            true => {
                format!("Allocated storage has been exhausted. The disk of {primary} is full, so writes are rejected.")
            }
            false => format!("The disk of {primary} has free space, so writes are accepted."),
        };
        events.push(("low storage", message));
    }
    events.extend(key_event(before.key_state, now));
    let kind = |record: &DatabaseRecord| record.fault.as_ref().map(|fault| fault.kind);
    events.extend(external_replica::events(before, now));
    if kind(before) != kind(now) && !now.is_halted() && external_replica::termination(now).is_none() {
        events.extend(now.fault.as_ref().map(health::event).or_else(|| health::recovery_event(kind(before)?)));
    }
    if before.failover_requested && !now.failover_requested && !is_new_generation && now.restarts > before.restarts {
        events.push((
            "failover",
            "There is no standby to fail over to: the DB instance is rebooted in place.".to_owned(),
        ));
    }
    if before.size != now.size {
        events.push(("configuration change", "Applying modification to database instance class.".to_owned()));
    }
    if (before.resize.is_some() || before.size != now.size) && now.resize.is_none() {
        events.push(("configuration change", "Finished applying modification to DB instance class.".to_owned()));
    }
    // A reboot may have been requested and finished since the previous poll.
    if before.restarted != now.restarted && now.restarted == now.restarts {
        events.push(("availability", "DB instance restarted.".to_owned()));
    }
    if !before.is_stopped && now.is_stopped {
        events.push(("notification", "DB instance stopped.".to_owned()));
    }
    if !before.restore_failed && now.restore_failed {
        events.push((
            "failure",
            "The instance can't be restored. Delete it, and restore another snapshot or time.".to_owned(),
        ));
    }
    if !before.is_deleted && now.is_deleted {
        events.push(("deletion", "DB instance deleted.".to_owned()));
    }
    events
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeRequest {
    source_identifier: Option<String>,
    source_type: Option<String>,
    #[serde(flatten)]
    period: Period,
    #[serde(default)]
    event_categories: Vec<String>,
    #[serde(flatten)]
    page: PageRequest,
}

pub struct DescribeEvents;

impl ResourceOperation for DescribeEvents {
    operation!(DescribeEvents, DescribeRequest, Access::List, INSTANCE);

    fn name(request: &DescribeRequest) -> &str {
        request.source_identifier.as_deref().unwrap_or("*")
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        if request.source_identifier.is_some() && request.source_type.is_none() {
            return Err(invalid_combination("SourceType must be specified when SourceIdentifier is."));
        }
        let is_requested = |event: &EventRecord| {
            request.source_type.as_deref().is_none_or(|source| source == INSTANCES)
                && request.source_identifier.as_ref().is_none_or(|name| canonical_name(name) == event.source)
                && (request.event_categories.is_empty() || request.event_categories.contains(&event.category))
        };
        let period = (&request.period, ctx.clock.unix_ms());
        let paging = (request.page.marker.as_deref(), request.page.max_records);
        let page = ctx.store().events((call, &API), period, paging, is_requested).await?;
        let describe = |event: EventRecord| {
            json!({
                "SourceIdentifier": event.source,
                "SourceType": INSTANCES,
                "Message": event.message,
                "EventCategories": [event.category],
                "Date": seconds(event.at_unix_ms),
                "SourceArn": INSTANCE.arn(&call.scope, &event.source).to_string(),
            })
        };
        Ok(API.page_response("Events", page, describe))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::instances::test_database;

    #[test]
    fn a_creation_that_ends_before_the_first_poll_has_its_event() {
        let new = test_database();
        let categories = |first_seen: &DatabaseRecord| -> Vec<&str> {
            between(&initial_state(first_seen), first_seen, None).iter().map(|event| event.0).collect()
        };
        assert!(categories(&new).is_empty());
        assert_eq!(categories(&DatabaseRecord { group: new.group.finish_promotion(), ..new.clone() }), ["creation"]);
        assert_eq!(categories(&DatabaseRecord { restore_failed: true, ..new.clone() }), ["failure"]);
    }

    #[test]
    fn a_failover_has_events_for_its_start_and_its_completion() {
        let new = test_database();
        let with = |group| DatabaseRecord { group, ..new.clone() };
        let created = with(new.group.finish_promotion());
        let paired = with(created.group.with_standby(new.nodes[1].clone()));
        let promoting = with(paired.group.promote_standby().unwrap());
        let promoted = with(promoting.group.finish_promotion());
        let states = [&new, &created, &paired, &promoting, &promoted, &promoted];
        let events = states.windows(2).flat_map(|two| between(two[0], two[1], Some(270)));
        let events: Vec<String> = events.map(|(category, message)| format!("{category}: {message}")).collect();
        assert_eq!(
            events,
            [
                "creation: DB instance created.",
                "availability: The standby on sql-node-b1 is in sync.",
                "failover: Multi-AZ instance failover started. sql-node-b1 replaces sql-node-a1 as the primary.",
                "failover: Multi-AZ instance failover completed. The primary is sql-node-b1. It took 270 ms.",
            ]
        );
        assert_eq!(between(&paired, &promoted, None).len(), 2);
        let full = DatabaseRecord { is_full: true, ..paired.clone() };
        assert_eq!(
            [between(&paired, &full, None), between(&full, &paired, None)].map(|events| events[0].0),
            ["low storage"; 2]
        );
        let restarted = DatabaseRecord { restarts: 1, restarted: 1, ..paired.clone() };
        assert_eq!(between(&paired, &restarted, None)[0].1, "DB instance restarted.", "a reboot between two polls");
        let alone = |record: &DatabaseRecord| DatabaseRecord { nodes: record.nodes[1..].to_vec(), ..record.clone() };
        assert_eq!(between(&alone(&promoting), &alone(&promoted), None)[0].1, REPLICA_PROMOTED);
        let owned = DatabaseRecord { owner: b"aws/111122223333/us-east-1/rds/db/orders".to_vec(), ..new.clone() };
        assert_eq!(owner_of(&owned).unwrap().1, "orders");
    }
}
