//! RestoreTableFromBackup. It creates the table, which [`crate::backups`] then loads with the backup's items.

use super::backups::{find, require_arn};
use super::restore_target::{FURTHER_ACTIONS, RestoreKeys, Target, summary, target_grants};
use crate::backups::record::{Backup, Restore, State};
use breakwater_aws::{Access, Arn, AwsError, Call, Operation, Part, Plane};
use breakwater_dynamodb::node::Context;
use breakwater_dynamodb::operations::conditions::until_known_by_arn;
use breakwater_dynamodb::operations::encryption::SseSpecification;
use breakwater_dynamodb::operations::new_partitions::NewPartitions;
use breakwater_dynamodb::operations::table_schema::{Index, Throughput};
use breakwater_dynamodb::operations::throughput::OnDemandThroughput;
use breakwater_dynamodb::operations::validate::{Constraints, table_arn};
use breakwater_dynamodb::tables::TableRecord;
use breakwater_meta::{Compare, Op};
use serde::Deserialize;
use serde_json::Value;
use std::sync::Arc;
use tokio::time::Instant;

pub use super::restore_target::restore_of;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Request {
    target_table_name: Option<String>,
    backup_arn: Option<String>,
    billing_mode_override: Option<String>,
    provisioned_throughput_override: Option<Throughput>,
    on_demand_throughput_override: Option<OnDemandThroughput>,
    global_secondary_index_override: Option<Vec<Index>>,
    local_secondary_index_override: Option<Vec<Index>>,
    #[serde(rename = "SSESpecificationOverride")]
    sse_specification_override: Option<SseSpecification>,
    #[serde(skip)]
    keys: RestoreKeys,
}

impl Request {
    fn target(&self) -> Target<'_> {
        Target {
            name: self.target_table_name.as_deref(),
            billing_mode: self.billing_mode_override.as_deref(),
            throughput: self.provisioned_throughput_override,
            on_demand: self.on_demand_throughput_override,
            is_on_demand_advisory: true,
            global_indexes: self.global_secondary_index_override.as_deref(),
            local_indexes: self.local_secondary_index_override.as_deref(),
            encryption: self.sse_specification_override.as_ref(),
            keys: &self.keys,
        }
    }
}

pub struct RestoreTableFromBackup;

impl Operation for RestoreTableFromBackup {
    type Context = Context;
    type Request = Request;
    type Response = Value;
    const NAME: &'static str = "RestoreTableFromBackup";
    const ACTION: &'static str = "dynamodb:RestoreTableFromBackup";
    const ACCESS: Access = Access::Write;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "backup, table";
    const FURTHER_ACTIONS: &'static [&'static str] = FURTHER_ACTIONS;

    fn validate(_call: &Call, request: &Request) -> Result<(), AwsError> {
        let mut constraints = Constraints::default();
        request.target().constrain(&mut constraints);
        constraints.finish()?;
        require_arn(request.backup_arn.as_deref())?;
        request.target().validate()
    }

    fn further_grants(_ctx: &Context, call: &Call, request: &Request) -> Vec<(&'static str, Arn)> {
        target_grants(call, request.target_table_name.as_deref())
    }

    async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut Request) -> Result<(), AwsError> {
        until_known_by_arn(ctx, call, request.backup_arn.as_deref()).await?;
        let source = match find(ctx, call, request.backup_arn.as_deref().unwrap_or_default()).await {
            Ok((backup, _)) => Some(source_of(&backup)?),
            // Only an authorized caller learns that the backup doesn't exist.
            Err(e) if e.status < 500 => None,
            Err(e) => return Err(e),
        };
        request.keys =
            RestoreKeys::find(ctx, call, source.as_ref(), request.sse_specification_override.as_ref()).await?;
        Ok(())
    }

    fn parts<'r>(_ctx: &Context, call: &Call, request: &'r Request) -> Vec<Part<'r>> {
        request.keys.permissions(call, request.target_table_name.as_deref())
    }

    fn resources(_ctx: &Context, call: &Call, request: &Request) -> Vec<Arn> {
        let backup = request.backup_arn.iter().map(|arn| Arn::raw(arn.clone()));
        backup.chain(table_arn(&call.scope, request.target_table_name.as_deref())).collect()
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
        // The task finishes even if the client disconnects, so the table is created completely or not at all.
        let (ctx, call) = (ctx.clone(), call.clone());
        tokio::spawn(async move { restore(&ctx, &call, request).await }).await.map_err(AwsError::internal)?
    }
}

/// Returns the table of a backup, with a data key only if the backup's files are sealed.
fn source_of(backup: &Backup) -> Result<TableRecord, AwsError> {
    let mut source = backup.source().map_err(AwsError::internal)?;
    source.encryption = source.encryption.filter(|_| backup.has_frames);
    Ok(source)
}

async fn restore(ctx: &Context, call: &Call, request: Request) -> Result<Value, AwsError> {
    let arn = request.backup_arn.as_deref().unwrap_or_default();
    let source = source_of(&find(ctx, call, arn).await?.0)?;
    let plan = request.target().plan(ctx, call, &source).await?;
    while Instant::now() < call.deadline {
        let (backup, entry) = find(ctx, call, arn).await?;
        if backup.state != State::Available {
            return Err(AwsError::client("BackupInUseException", format!("Backup {arn} is being created")));
        }
        let places = NewPartitions::begin(ctx, call.deadline).await?;
        let restore =
            Restore { backup: backup.id, backup_arn: arn.to_owned(), source_arn: source.arn(), ..Restore::default() };
        let unchanged = Compare::ModRevision(entry.key.to_vec(), entry.mod_revision);
        // Rewriting the unchanged record makes a concurrent DeleteBackup fail its compare and retry.
        let rewrite = Op::put(entry.key.to_vec(), entry.value.to_vec());
        let created =
            plan.create((ctx, call), places, (restore, backup.bytes), (vec![unchanged], vec![rewrite])).await?;
        if let Some(response) = created {
            return Ok(response);
        }
    }
    Err(AwsError::unavailable("failed to allocate group numbers"))
}

/// Returns the `RestoreSummary` if the table was restored.
pub fn restored(ctx: &Context, table: &TableRecord) -> Option<Value> {
    summary(table, &restore_of(ctx, table)?)
}
