//! CopyDBSnapshot. A copy with another KMS key gets a backup of its own, which a task writes.

use super::{SnapshotRecord, new_backup_id};
use crate::admission::admit_snapshot;
use crate::arns;
use crate::encryption::key_name;
use crate::prelude::*;
use breakwater_sql_contract::{BackupRecord, BackupState, backup_key};

/// These concern Outposts or option groups. A source's ARN names its Region, which trusts this one without a signed URL.
#[rustfmt::skip]
pub const IGNORED: &[&str] = &[
    "CopyOptionGroup", "OptionGroupName", "PreSignedUrl", "SnapshotAvailabilityZone", "SnapshotTarget", "SourceRegion",
    "TargetCustomAvailabilityZone",
];

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CopyRequest {
    #[serde(rename = "SourceDBSnapshotIdentifier")]
    source: String,
    #[serde(rename = "TargetDBSnapshotIdentifier")]
    target: String,
    kms_key_id: Option<String>,
    #[serde(default)]
    copy_tags: bool,
    #[serde(default)]
    tags: Vec<Tag>,
}

pub struct CopyDBSnapshot;

impl ResourceOperation for CopyDBSnapshot {
    operation!(CopyDBSnapshot, CopyRequest, Access::Write, SNAPSHOT);
    const TAGS: RequestTags<CopyRequest> = RequestTags::Adds(|request| &request.tags);
    const TAGGED_RESOURCE: usize = 1;

    fn resources(request: &CopyRequest) -> Targets<'_> {
        Ok(arns::unless_arn(SNAPSHOT, &request.source).into_iter().chain([(SNAPSHOT, &*request.target)]).collect())
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: CopyRequest) -> Result<Value, AwsError> {
        let (source, tags) = (request.source.as_str(), &request.tags[..]);
        ctx.authorize_source::<SnapshotRecord>(call, ("rds:CopyDBSnapshot", source), tags, &|_| {}).await?;
        let name = validation::name("TargetDBSnapshotIdentifier", &request.target)?;
        if arns::parse(SNAPSHOT, source).is_some_and(|(owner, _)| owner.region != call.scope.region) {
            let kms_key = key_name(request.kms_key_id.as_ref());
            return ctx.request_peer_copy(call, (source, &name), kms_key, (request.copy_tags, tags)).await;
        }
        ctx.commit(call, || async {
            let (source, mut backup) = ctx.available_snapshot(call, &request.source).await?;
            ctx.check_absent::<SnapshotRecord>(call, &name).await?;
            let (old_encryption, requested) =
                (backup.record.encryption.as_ref(), key_name(request.kms_key_id.as_ref()));
            let new_encryption = ctx.key_of_copy(call, &source.database_id, old_encryption, requested).await?;
            let key = SNAPSHOT.key(&call.scope, &name);
            let mut copy = SnapshotRecord {
                name: name.clone(),
                created_unix_ms: ctx.clock.unix_ms(),
                is_automated: false,
                source: Some(source.name.clone()),
                shared_with: BTreeSet::new(),
                ..source
            };
            if !request.copy_tags {
                copy.tags.clear();
            }
            API.add_tags(&mut copy.tags, &request.tags)?;
            let (own_backup, mut ops) = match new_encryption {
                None => {
                    backup.record.owners.push(key.clone());
                    (backup.record.clone(), Vec::new())
                }
                Some(encryption) => {
                    (copy.backup, copy.kms_key) = (new_backup_id(), Some(encryption.key_arn.clone()));
                    let own = BackupRecord {
                        id: copy.backup.clone(),
                        database: String::new(),
                        state: BackupState::Requested,
                        owners: vec![key.clone()],
                        as_of: None,
                        wal_end: None,
                        encryption: Some(encryption),
                        copy_of: Some(backup.record.id.clone()),
                        peer_snapshot: None,
                    };
                    let ops = vec![put(backup_key(&own.id), &own)?];
                    (own, ops)
                }
            };
            admit_snapshot(call, None, &copy, &[]).await?;
            let response = json!({"DBSnapshot": copy.describe(&call.scope, Some(&own_backup))});
            let compares = vec![backup.unchanged(), Compare::Absent(key.clone())];
            // The source's backup is always written, so that a concurrent garbage collection of it fails.
            ops.extend([put(key, &copy)?, backup.put()?]);
            Ok(Change { compares, ops, response })
        })
        .await
    }
}
