//! Hidden copies of a table as of a point in time, for exports.
//!
//! A copy is a restored table with a name that no API accepts or lists. It has no indexes, and it is
//! encrypted with its source's data key. Start it with [`prepare`], poll [`state`] until it is ready, read it with
//! [`crate::backups::dump::dump_page`], and [`delete`] it. It never changes once it is ready.

use super::record::request_replay;
use crate::backups::loader::mark_deleting;
use crate::backups::record::{Restore, Source, partitions_for, restored_table};
use breakwater_aws::AwsError;
use breakwater_dynamodb::node::Context;
use breakwater_dynamodb::operations::errors::from_meta;
use breakwater_dynamodb::operations::new_partitions::NewPartitions;
use breakwater_dynamodb::tables::{self, Billing, COPY_PREFIX, TableRecord, TableStatus};
use breakwater_meta::{Compare, Op};
use breakwater_types::{AccountId, Scope};
use std::sync::Arc;
use tokio::time::Instant;
use uuid::Uuid;

const ACCOUNT: &str = tables::INTERNAL_ACCOUNT;

pub(super) fn scope(ctx: &Context) -> Result<Scope, String> {
    Ok(Scope { account: AccountId::new(ACCOUNT).map_err(|e| e.to_string())?, ..(*ctx.settings.scope).clone() })
}

/// The part of a transaction that starts a copy.
pub struct NewCopy {
    /// Identifies the copy in [`state`] and [`delete`].
    pub name: String,
    pub compares: Vec<Compare>,
    pub ops: Vec<Op>,
}

/// Prepares a copy of a table, given with its record's revision, at a time of its [`super::window`]. If the transaction's
/// compares fail, prepare again. Returns `None` if the time isn't restorable.
///
/// `holder` is the key of a record under `aws/` that the same transaction creates. The copy is deleted when that record
/// is, as happens when its account is deleted.
pub async fn prepare(
    ctx: &Context,
    (source, revision): (&TableRecord, u64),
    at_unix_ms: i64,
    holder: Vec<u8>,
    deadline: Instant,
) -> Result<Option<NewCopy>, AwsError> {
    let mut places = NewPartitions::begin(ctx, deadline).await?;
    let Some(request) = request_replay(ctx, (source, revision), at_unix_ms, deadline).await? else { return Ok(None) };
    let name = format!("{COPY_PREFIX}{}:{}:{}", source.scope.account, source.name, Uuid::new_v4().simple());
    let now = ctx.settings.clock.unix_ms();
    let mut table = restored_table(source, &name, now);
    table.scope = scope(ctx).map_err(AwsError::internal)?;
    table.billing = Billing::OnDemand;
    table.schema.local_indexes.clear();
    table.encryption.clone_from(&source.encryption);
    table.partitions = places.place(partitions_for(ctx, request.bytes))?;
    let restore = Restore { holder: Some(holder), ..Restore::new(&table, Source::PointInTime(request.replay), now) };
    let ops = vec![
        Op::put(tables::key(&table.scope, &name), table.to_stored().map_err(AwsError::internal)?),
        restore.put(&table).map_err(AwsError::internal)?,
        request.op,
        places.take(),
    ];
    Ok(Some(NewCopy { name, compares: [request.compares, vec![places.compare()]].concat(), ops }))
}

pub enum CopyState {
    Filling(Arc<TableRecord>),
    Ready(Arc<TableRecord>),
    /// It was deleted, or the restore has failed for good.
    Gone,
}

pub async fn state(ctx: &Context, name: &str) -> Result<CopyState, AwsError> {
    let found = ctx.table(&scope(ctx).map_err(AwsError::internal)?, name).await.map_err(from_meta)?;
    Ok(found.map_or(CopyState::Gone, |table| match table.status {
        TableStatus::Creating => CopyState::Filling(table),
        TableStatus::Active => CopyState::Ready(table),
        TableStatus::Deleting => CopyState::Gone,
    }))
}

/// Deletes a copy in any state. It does nothing if the copy is gone.
pub async fn delete(ctx: &Context, name: &str) -> Result<(), String> {
    let scope = scope(ctx)?;
    let Some(table) = ctx.table(&scope, name).await.map_err(|e| e.to_string())? else { return Ok(()) };
    while !mark_deleting(ctx, &scope, name, table.id).await? {}
    Ok(())
}
