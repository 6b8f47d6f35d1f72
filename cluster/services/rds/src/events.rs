//! What has happened to instances, for DescribeEvents. The control node that leads sees it in their databases' records.

use crate::health;
use crate::prelude::*;
use breakwater_resources::{EventRecord, Period, seconds};
use breakwater_types::Scope;

/// The account, region and name of an instance, from its record's key.
pub fn owner_of(key: &[u8]) -> Option<(Scope, &str)> {
    let mut parts = std::str::from_utf8(key).ok()?.splitn(6, '/').skip(1);
    let scope = Scope::new(parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
    Some((scope, parts.nth(2)?))
}

/// What has happened to a database between two looks. `after_ms`: since it began to move to another primary.
pub fn between(before: &DatabaseRecord, now: &DatabaseRecord, after_ms: Option<u128>) -> Vec<(&'static str, String)> {
    let mut all = Vec::new();
    let (was, is) = (&before.group, &now.group);
    let moved = is.generation > was.generation;
    if moved && now.source.is_none() && before.source.is_none() {
        all.push((
            "failover",
            format!("Multi-AZ instance failover started: {} takes over from {}.", is.primary, was.primary),
        ));
    }
    // It may have begun and ended since the last look.
    if (was.is_promoting || moved) && !is.is_promoting {
        let took = after_ms.map(|ms| format!(" It took {ms} ms.")).unwrap_or_default();
        all.push(match (is.generation, now.restore.is_some()) {
            (1, true) => ("restoration", "Restored from a backup.".to_owned()),
            (1, false) => ("creation", "DB instance created.".to_owned()),
            // With one copy there is nothing to fail over to.
            _ if now.nodes.len() == 1 => ("read replica", "The read replica was promoted.".to_owned()),
            _ => ("failover", format!("Multi-AZ instance failover completed: {} takes writes.{took}", is.primary)),
        });
    }
    match (&was.standby, &is.standby) {
        (Some(standby), None) if is.generation == was.generation && now.nodes == before.nodes => {
            all.push(("availability", format!("The standby on {standby} is away: the instance goes on without it.")));
        }
        (None, Some(standby)) => all.push(("availability", format!("The standby on {standby} has everything."))),
        _ => {}
    }
    match (before.is_full, now.is_full) {
        (false, true) => {
            all.push((
                "low storage",
                format!("The disk of {} is full: the instance takes no writes there.", is.primary),
            ));
        }
        (true, false) => all.push(("low storage", format!("The disk of {} has room.", is.primary))),
        _ => {}
    }
    let kind = |record: &DatabaseRecord| record.fault.as_ref().map(|fault| fault.kind);
    if kind(before) != kind(now) && !now.is_stopped {
        all.extend(now.fault.as_ref().map(health::event).or_else(|| health::recovery_event(kind(before)?)));
    }
    if before.failover_requested && !now.failover_requested && !moved && now.restarts > before.restarts {
        all.push(("failover", "There is no standby to fail over to: the DB instance is rebooted in place.".to_owned()));
    }
    // It may have been asked for and done since the last look.
    if before.restarted != now.restarted && now.restarted == now.restarts {
        all.push(("availability", "DB instance restarted.".to_owned()));
    }
    if !before.is_stopped && now.is_stopped {
        all.push(("notification", "DB instance stopped.".to_owned()));
    }
    if !before.restore_failed && now.restore_failed {
        all.push((
            "failure",
            "The instance can't be restored. Delete it, and restore another snapshot or time.".to_owned(),
        ));
    }
    if !before.is_deleted && now.is_deleted {
        all.push(("deletion", "DB instance deleted.".to_owned()));
    }
    all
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
    max_records: Option<usize>,
    marker: Option<String>,
}

pub struct DescribeEvents;

impl OnResource for DescribeEvents {
    type Context = Context;
    type Request = DescribeRequest;
    const NAME: &'static str = "DescribeEvents";
    const ACTION: &'static str = "rds:DescribeEvents";
    const ACCESS: Access = Access::List;
    const KIND: Kind = INSTANCE;

    fn named(request: &DescribeRequest) -> &str {
        request.source_identifier.as_deref().unwrap_or("*")
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        if request.source_identifier.is_some() && request.source_type.is_none() {
            return Err(invalid_combination("SourceType must be specified when SourceIdentifier is."));
        }
        let is_wished = |event: &EventRecord| {
            request.source_type.as_deref().is_none_or(|source| source == "db-instance")
                && request.source_identifier.as_ref().is_none_or(|named| name_of(named) == event.source)
                && (request.event_categories.is_empty() || request.event_categories.contains(&event.category))
        };
        let mut wished = ctx.store().events(call, "rds", &request.period, ctx.clock.unix_ms()).await?;
        wished.retain(|(_, event)| is_wished(event));
        let page = page(wished, request.max_records, request.marker.as_deref())?;
        let shown = page.items.iter().map(|event| {
            json!({
                "SourceIdentifier": event.source,
                "SourceType": "db-instance",
                "Message": event.message,
                "EventCategories": [event.category],
                "Date": seconds(event.at_unix_ms),
                "SourceArn": INSTANCE.arn(&call.scope, &event.source).to_string(),
            })
        });
        Ok(paged("Events", shown.collect(), page.next))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use breakwater_failover::Group;
    use breakwater_sql_contract::Master;
    use breakwater_types::NodeName;

    #[test]
    fn a_failover_is_told_from_its_beginning_to_its_end() {
        let node = |name: &str| name.parse::<NodeName>().unwrap();
        let (a, b) = (node("sql-node-a1"), node("sql-node-b1"));
        let new = DatabaseRecord {
            id: "db-A".to_owned(),
            number: 0,
            version: "15.18".to_owned(),
            group: Group::new(a.clone()),
            nodes: vec![a, b.clone()],
            source: None,
            master: Master { name: "app".to_owned(), verifier: String::new() },
            database: None,
            settings: vec![],
            is_stopped: false,
            is_deleted: false,
            restarts: 0,
            restarted: 0,
            failover_requested: false,
            owner: vec![],
            is_archived: false,
            restore: None,
            restore_failed: false,
            final_backup: None,
            iam_auth_enabled: false,
            secret: None,
            is_full: false,
            fault: None,
        };
        let with = |group| DatabaseRecord { group, ..new.clone() };
        let created = with(new.group.finish_promotion());
        let paired = with(created.group.with_standby(b));
        let moving = with(paired.group.promote_standby().unwrap());
        let moved = with(moving.group.finish_promotion());
        let story = [&new, &created, &paired, &moving, &moved, &moved];
        let told = story.windows(2).flat_map(|two| between(two[0], two[1], Some(270)));
        let told: Vec<String> = told.map(|(category, message)| format!("{category}: {message}")).collect();
        assert_eq!(
            told,
            [
                "creation: DB instance created.",
                "availability: The standby on sql-node-b1 has everything.",
                "failover: Multi-AZ instance failover started: sql-node-b1 takes over from sql-node-a1.",
                "failover: Multi-AZ instance failover completed: sql-node-b1 takes writes. It took 270 ms.",
            ]
        );
        assert_eq!(between(&paired, &moved, None).len(), 2);
        let full = DatabaseRecord { is_full: true, ..paired.clone() };
        assert_eq!(
            [between(&paired, &full, None), between(&full, &paired, None)].map(|told| told[0].0),
            ["low storage"; 2]
        );
        let restarted = DatabaseRecord { restarts: 1, restarted: 1, ..paired.clone() };
        assert_eq!(between(&paired, &restarted, None)[0].1, "DB instance restarted.", "between two looks");
        let alone = |record: &DatabaseRecord| DatabaseRecord { nodes: record.nodes[1..].to_vec(), ..record.clone() };
        assert_eq!(between(&alone(&moving), &alone(&moved), None)[0].1, "The read replica was promoted.");
        assert_eq!(owner_of(b"aws/111122223333/us-east-1/rds/db/orders").unwrap().1, "orders");
    }
}
