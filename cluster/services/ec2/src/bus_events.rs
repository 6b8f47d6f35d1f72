//! The events of instances, volumes and snapshots for EventBridge. They are derived from a transaction's writes.
//!
//! <https://docs.aws.amazon.com/ebs/latest/userguide/ebs-cloud-watch-events.html>

use crate::instances::describe_state;
use crate::kinds;
use crate::store::Store;
use breakwater_compute_contract::instances::Instance;
use breakwater_compute_contract::snapshots::{Snapshot, SnapshotState};
use breakwater_compute_contract::volumes::{Volume, VolumeState};
use breakwater_meta::Op;
use breakwater_resources::bus_events::BusEvent;
use breakwater_types::rfc3339_ms;
use serde_json::{Value, json};

/// A record before and after a transaction.
type Changed<R> = (Option<R>, Option<R>);

pub fn of_changes(store: &Store<'_>) -> Vec<Op> {
    let bus = &store.context().platform.events;
    if !bus.has_rules(&store.scope.account) {
        return Vec::new();
    }
    let instances = store.changes().into_iter().filter_map(|change| of_instance(store, change));
    let volumes = store.changes().into_iter().filter_map(|change| of_volume(store, change));
    let snapshots = store.changes().into_iter().filter_map(|change| of_snapshot(store, change));
    bus.outbox_all(&Vec::from_iter(instances.chain(volumes).chain(snapshots)))
}

fn event(store: &Store<'_>, detail_type: &str, arn: String, detail: &Value) -> BusEvent {
    BusEvent::new(&store.scope.account, store.now_unix_ms, "aws.ec2", detail_type, vec![arn], detail)
}

fn of_instance(store: &Store<'_>, (before, now): Changed<Instance>) -> Option<BusEvent> {
    let instance = now.filter(|now| before.is_none_or(|before| before.state != now.state))?;
    let detail = json!({"instance-id": instance.id, "state": describe_state(instance.state)["Name"]});
    let arn = kinds::INSTANCE.arn(&store.scope, &instance.id).to_string();
    Some(event(store, "EC2 Instance State-change Notification", arn, &detail))
}

fn of_volume(store: &Store<'_>, (before, now): Changed<Volume>) -> Option<BusEvent> {
    let before = before?;
    let (action, result, cause) = match (&before.state, now.as_ref().map(|volume| &volume.state)) {
        (_, Some(_)) if before.moving_from.is_some() => return None,
        (VolumeState::Creating, Some(VolumeState::Ready)) => ("createVolume", "available", ""),
        (VolumeState::Creating, Some(VolumeState::Failed(cause))) => ("createVolume", "failed", cause.as_str()),
        (_, None) => ("deleteVolume", "deleted", ""),
        _ => return None,
    };
    let detail = json!({"result": result, "cause": cause, "event": action, "request-id": ""});
    Some(event(store, "EBS Volume Notification", kinds::VOLUME.arn(&store.scope, &before.id).to_string(), &detail))
}

fn of_snapshot(store: &Store<'_>, (before, now): Changed<Snapshot>) -> Option<BusEvent> {
    let snapshot = now.filter(|_| before.is_none_or(|before| before.is_pending()))?;
    let (result, cause) = match &snapshot.state {
        SnapshotState::Pending { .. } => return None,
        SnapshotState::Completed => ("succeeded", ""),
        SnapshotState::Failed(cause) => ("failed", cause.as_str()),
    };
    // In these events, AWS writes the Region where the account belongs.
    let arn = |kind: &str, id: &str| format!("arn:aws:ec2::{}:{kind}/{id}", store.scope.region);
    let (action, source) = match &snapshot.copied_from {
        Some(original) => ("copySnapshot", arn("snapshot", original)),
        None => ("createSnapshot", arn("volume", &snapshot.volume_id)),
    };
    let detail = json!({
        "event": action,
        "result": result,
        "cause": cause,
        "request-id": "",
        "snapshot_id": arn("snapshot", &snapshot.id),
        "source": source,
        "startTime": rfc3339_ms(snapshot.started_unix_ms),
        "endTime": rfc3339_ms(store.now_unix_ms),
    });
    Some(event(store, "EBS Snapshot Notification", arn("snapshot", &snapshot.id), &detail))
}
