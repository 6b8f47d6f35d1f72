//! Both ends of a snapshot's copy from a peer. The source decrypts each piece, and the destination encrypts it under a
//! new data key, so no key leaves its region.

use super::{SnapshotRecord, invalid_snapshot_state, new_backup_id, snapshot_ops};
use crate::admission::admit_snapshot;
use crate::peers::{PeerRequest, is_refusal};
use crate::prelude::*;
use crate::tasks::deadline;
use crate::{archive, arns};
use breakwater_build::boxed;
use breakwater_resources::{Leadership, TaskError};
use breakwater_sql_contract::{BackupRecord, BackupState, CompleteBackup, Encryption, backup_key, backup_pieces};
use breakwater_types::AccountId;
use breakwater_types::formats::RECOVERY;
use bytes::Bytes;
use tokio::task::spawn_blocking;

/// This leaves part of a call's deadline for the rest of its work.
const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(5);
const PIECE_TIMEOUT: Duration = Duration::from_secs(60);
/// A copy waits this long for a source that is unreachable.
const RETRY_MS_MAX: i64 = 3_600_000;

/// The snapshot comes last, so that it may get fields at its end.
#[derive(Serialize, Deserialize)]
pub struct PeerSnapshot {
    backup: CompleteBackup,
    pub snapshot: SnapshotRecord,
}

impl Context {
    /// Returns a snapshot that a peer's account may copy, with its data key. Any other looks like one that doesn't
    /// exist.
    async fn copyable(&self, account: &AccountId, arn: &str) -> Result<(PeerSnapshot, Option<Encryption>), AwsError> {
        let missing = || (SNAPSHOT.not_found)(arn);
        let (owner, name) = arns::parse(SNAPSHOT, arn).ok_or_else(missing)?;
        let is_own = owner.account == *account;
        let stored = self.read::<SnapshotRecord>(&SNAPSHOT.key(&owner, &name)).await.map_err(AwsError::unavailable)?;
        let stored = stored.filter(|snapshot| is_own || snapshot.is_shared_with(account)).ok_or_else(missing)?;
        // The permission on the key can't be checked for a caller of another Region.
        if !is_own && stored.kms_key.is_some() {
            return Err(invalid_combination(
                "An encrypted snapshot of another account can't be copied between Regions. Copy it within its Region \
                 first.",
            ));
        }
        let record = self.read::<BackupRecord>(&backup_key(&stored.backup)).await.map_err(AwsError::unavailable)?;
        let Some(BackupRecord { state: BackupState::Complete(backup), encryption, .. }) = record else {
            return Err(invalid_snapshot_state(format!("Snapshot {name} is not in available state.")));
        };
        let tags = if is_own { stored.tags.clone() } else { Tags::new() };
        Ok((
            PeerSnapshot { backup, snapshot: SnapshotRecord { tags, ..stored.shared_view(&owner, false) } },
            encryption,
        ))
    }

    pub async fn snapshot_for_peer(&self, account: &AccountId, arn: &str) -> Result<PeerSnapshot, AwsError> {
        let (source, encryption) = self.copyable(account, arn).await?;
        if let Some(encryption) = encryption {
            let key = self.backup_key(&encryption, deadline()).await;
            key.map_err(|error| crate::encryption::not_accessible(&encryption.key_arn, error))?;
        }
        Ok(source)
    }

    pub async fn piece_for_peer(
        &self,
        account: &AccountId,
        arn: &str,
        backup: &str,
        number: u32,
    ) -> Result<Bytes, AwsError> {
        let (source, encryption) = self.copyable(account, arn).await?;
        if source.snapshot.backup != backup {
            return Err(invalid_snapshot_state("The snapshot was replaced by another of the same name."));
        }
        let name = source.backup.piece_name(number);
        let piece = archive::get(&self.blobs, &name).await.map_err(AwsError::unavailable)?;
        let piece =
            piece.ok_or_else(|| invalid_snapshot_state(format!("Piece {number} of the snapshot is missing.")))?;
        let Some(encryption) = encryption else { return Ok(piece) };
        let key = self.backup_key(&encryption, deadline()).await?;
        let opened = spawn_blocking(move || key.open(&name, piece.to_vec())).await.map_err(AwsError::internal)?;
        opened.map(Bytes::from).map_err(|error| invalid_snapshot_state(error.to_string()))
    }

    async fn peer_snapshot(&self, account: &AccountId, arn: &str) -> Result<PeerSnapshot, AwsError> {
        let (owner, _) = arns::parse(SNAPSHOT, arn).ok_or_else(|| (SNAPSHOT.not_found)(arn))?;
        let requests = [
            PeerRequest::DescribeSnapshot { account: account.clone(), arn: arn.to_owned() },
            PeerRequest::DescribeSnapshotOfAnyEngine { account: account.clone(), arn: arn.to_owned() },
        ];
        self.describe_in_region(&owner.region, requests, Instant::now() + DESCRIBE_TIMEOUT).await
    }

    /// Handles a CopyDBSnapshot whose source is in another Region.
    #[boxed]
    pub(super) async fn request_peer_copy(
        &self,
        call: &Call,
        (arn, name): (&str, &str),
        kms_key: Option<&str>,
        (copies_tags, tags): (bool, &[Tag]),
    ) -> Result<Value, AwsError> {
        if self.formats.active() < RECOVERY {
            return Err(unsupported("Until every node is upgraded, a source in another Region"));
        }
        let source = self.peer_snapshot(&call.scope.account, arn).await?.snapshot;
        if source.kms_key.is_some() && kms_key.is_none() {
            return Err(invalid_combination("KmsKeyId is required to copy an encrypted snapshot between Regions."));
        }
        let encryption = self.key_of_copy(call, &source.database_id, None, kms_key).await?;
        let (key, source_backup) = (SNAPSHOT.key(&call.scope, name), source.backup.clone());
        let mut copy = SnapshotRecord {
            name: name.to_owned(),
            backup: new_backup_id(),
            created_unix_ms: self.clock.unix_ms(),
            is_automated: false,
            source: Some(arn.to_owned()),
            kms_key: encryption.as_ref().map(|encryption| encryption.key_arn.clone()),
            shared_with: BTreeSet::new(),
            ..source
        };
        if !copies_tags {
            copy.tags.clear();
        }
        API.add_tags(&mut copy.tags, tags)?;
        admit_snapshot(call, None, &copy, &[]).await?;
        let backup = BackupRecord {
            id: copy.backup.clone(),
            database: String::new(),
            state: BackupState::Requested,
            owners: vec![key.clone()],
            as_of: None,
            wal_end: None,
            encryption,
            copy_of: Some(source_backup),
            peer_snapshot: Some(arn.to_owned()),
        };
        self.commit(call, || async {
            self.check_absent::<SnapshotRecord>(call, name).await?;
            let response = json!({"DBSnapshot": copy.describe(&call.scope, Some(&backup))});
            let ops = snapshot_ops(self, &call.scope, &copy, &backup)?;
            Ok(Change { compares: vec![Compare::Absent(key.clone())], ops, response })
        })
        .await
    }
}

/// The call to a copy's source that is failing. Each attempt starts from the beginning, so a success of an earlier call
/// doesn't end the outage.
#[derive(Default)]
pub struct Outage {
    /// None for the snapshot's description.
    piece: Option<u32>,
    since_unix_ms: Option<i64>,
}

impl Outage {
    /// Turns an error into a refusal once the same call has failed for too long. The copy then fails.
    fn check<T>(&mut self, piece: Option<u32>, result: Result<T, AwsError>, now_unix_ms: i64) -> Result<T, AwsError> {
        let is_same_call = self.piece == piece;
        match result {
            Err(error) if !is_refusal(&error) => {
                let since_unix_ms = self.since_unix_ms.filter(|_| is_same_call).unwrap_or(now_unix_ms);
                *self = Outage { piece, since_unix_ms: Some(since_unix_ms) };
                if now_unix_ms - since_unix_ms < RETRY_MS_MAX {
                    return Err(error);
                }
                Err(invalid_snapshot_state(format!("The source has been unavailable for an hour: {error}")))
            }
            result => {
                if is_same_call {
                    self.since_unix_ms = None;
                }
                result
            }
        }
    }
}

/// Fetches and stores the pieces of a copy. `arn` is the source's.
pub async fn fetch(
    ctx: &Context,
    leadership: &Leadership,
    backup: &BackupRecord,
    arn: &str,
    outage: &mut Outage,
) -> Result<CompleteBackup, TaskError> {
    let owner = backup.owners.first().map(Vec::as_slice).unwrap_or_default();
    let copy = ctx.read::<SnapshotRecord>(owner).await?.filter(|snapshot| snapshot.backup == backup.id);
    let (Some(_), Some(Scope { account, .. }), Some((from, _)), Some(source_backup)) =
        (copy, breakwater_resources::vpcs::scope_of(owner), arns::parse(SNAPSHOT, arn), &backup.copy_of)
    else {
        return Err(invalid_snapshot_state("the copy was deleted").into());
    };
    let result = ctx.peer_snapshot(&account, arn).await;
    let source = outage.check(None, result, ctx.clock.unix_ms())?;
    let to = CompleteBackup { pieces: backup_pieces(&backup.id), ..source.backup };
    let key = match &backup.encryption {
        Some(encryption) => Some(ctx.backup_key(encryption, deadline()).await?),
        None => None,
    };
    for number in 0..to.count {
        if !leadership.is_leader() {
            return Err(TaskError::other("this node no longer leads"));
        }
        let (account, arn, name) = (account.clone(), arn.to_owned(), to.piece_name(number));
        let request = PeerRequest::ReadPiece { account, arn, backup: source_backup.clone(), number };
        let result = ctx.call_region(&from.region, request, Instant::now() + PIECE_TIMEOUT).await;
        let mut piece: Bytes = outage.check(Some(number), result, ctx.clock.unix_ms())?;
        if let Some(key) = key.clone() {
            let bound_name = name.clone();
            let sealed = spawn_blocking(move || key.seal(&bound_name, piece.to_vec())).await;
            piece = sealed.map_err(TaskError::other)?.map_err(TaskError::other)?.into();
        }
        archive::put(&ctx.blobs, &name, piece).await.map_err(TaskError::other)?;
    }
    Ok(to)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_fails_only_after_a_call_has_failed_for_an_hour() {
        let mut outage = Outage::default();
        let mut is_final = |piece: Option<u32>, succeeds: bool, minutes: i64| {
            let result = if succeeds { Ok(()) } else { Err(AwsError::unavailable("connection refused")) };
            outage.check(piece, result, minutes * 60_000).is_err_and(|error| is_refusal(&error))
        };
        // Each of these failures is the first since a success.
        assert!(!is_final(None, false, 100));
        assert!(!is_final(None, true, 101));
        assert!(!is_final(None, false, 200));
        assert!(!is_final(Some(7), false, 300));
        // Repeating the earlier calls is no progress.
        assert!(!is_final(None, true, 301));
        assert!(!is_final(Some(7), false, 359));
        assert!(is_final(Some(7), false, 360));
    }
}
