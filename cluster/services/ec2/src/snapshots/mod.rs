//! Snapshots of volumes.
//!
//! Hosts upload and restore snapshots ([`transfers`]), whose packs and manifests are blobs ([`storage`]). A snapshot's
//! [`SnapshotData`] outlives its deletion while an upload or a restore depends on it ([`garbage_collection`]).

mod creation;
mod deletion;
mod describe;
mod garbage_collection;
mod storage;
mod transfers;

pub use creation::{copying_host, create, create_for_import, wait_for_capture};
pub use deletion::delete;
pub use transfers::on_request;

use crate::context::Context;
use crate::errors::unsupported;
use crate::operation::{Target, entry};
use crate::store::Store;
use crate::volumes::{self, incorrect_state, truncated};
use crate::{Operations, kinds};
use breakwater_aws::AwsError;
use breakwater_compute_contract::resource;
use breakwater_compute_contract::snapshots::{Snapshot, SnapshotState};
use breakwater_compute_contract::volumes::Encryption;
use breakwater_types::{AccountId, NodeName};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

pub const OPERATIONS: Operations = &[
    entry::<creation::CreateSnapshot>().refuses(&["OutpostArn"], unsupported),
    entry::<creation::CreateSnapshots>().refuses(&["OutpostArn"], unsupported),
    entry::<creation::CopySnapshot>()
        .refuses(&["DestinationOutpostArn", "DestinationAvailabilityZone", "CompletionDurationMinutes"], unsupported)
        .ignores(&["DestinationRegion", "PresignedUrl"]),
    entry::<describe::DescribeSnapshots>(),
    entry::<describe::DescribeSnapshotAttribute>(),
    entry::<describe::ModifySnapshotAttribute>().ignores(&[
        "Attribute",
        "CreateVolumePermission",
        "GroupNames",
        "OperationType",
        "UserIds",
    ]),
    entry::<deletion::DeleteSnapshot>(),
];

pub const CONDITION_KEYS: &[&str] = &["ec2:Encrypted", "ec2:VolumeSize"];

/// Spawns the module's tasks.
pub fn start(ctx: &Arc<Context>) {
    ctx.platform.tasks.spawn(garbage_collection::CollectGarbage { ctx: ctx.clone() });
}

/// What a snapshot has stored. Garbage collection decides by these records alone, so one scan gives it a consistent
/// view.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct SnapshotData {
    id: String,
    account: AccountId,
    encryption: Option<Encryption>,
    content: Content,
}

resource!(SnapshotData, "snapshot-data");

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Content {
    Uploading {
        host: NodeName,
        is_captured: bool,
        /// The snapshots that the host may read: its bases, and the source of a copy.
        readable_ids: Vec<String>,
    },
    Stored {
        manifest_number: u64,
        data_bytes: u64,
        completed_unix_ms: i64,
    },
}

/// A snapshot with its condition keys, if it exists.
pub fn target(store: &Store<'_>, id: &str) -> Result<Target, AwsError> {
    let target = Target::of(kinds::SNAPSHOT, id);
    Ok(match store.find::<Snapshot>(id)? {
        Some(one) => target.with("ec2:Encrypted", one.encryption.is_some()).with("ec2:VolumeSize", one.size_gib),
        None => target,
    })
}

/// Fails unless the snapshot exists and is completed.
pub fn completed(store: &Store<'_>, id: &str) -> Result<Snapshot, AwsError> {
    let snapshot: Snapshot = store.get(id)?;
    match snapshot.state {
        SnapshotState::Completed => Ok(snapshot),
        _ => Err(incorrect_state(format!("Snapshot is in invalid state - {}", describe::state_name(&snapshot)))),
    }
}

/// The number of a volume's pending snapshots.
pub fn pending_of(store: &Store<'_>, volume_id: &str) -> Result<usize, AwsError> {
    Ok(store.all::<Snapshot>()?.iter().filter(|one| one.volume_id == volume_id && one.is_pending()).count())
}

/// Moves a snapshot to the state `error`, if it is pending.
pub fn fail(store: &mut Store<'_>, id: &str, reason: &str) -> Result<(), AwsError> {
    let Some(mut snapshot) = store.find::<Snapshot>(id)?.filter(Snapshot::is_pending) else { return Ok(()) };
    snapshot.state = SnapshotState::Failed(truncated(reason));
    store.put(&snapshot)?;
    store.delete::<SnapshotData>(id);
    volumes::resume_deletion(store, &snapshot.volume_id)
}
