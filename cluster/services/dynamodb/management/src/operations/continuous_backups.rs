//! DescribeContinuousBackups and UpdateContinuousBackups.

use super::backups::commit;
use crate::recovery::record::{Archive, ArchiveId, archive_of};
use crate::recovery::{Window, window};
use breakwater_aws::{Access, Arn, AwsError, Call, Operation, Plane};
use breakwater_dynamodb::node::Context;
use breakwater_dynamodb::operations::conditions::until_known;
use breakwater_dynamodb::operations::encryption::must_be_accessible;
use breakwater_dynamodb::operations::errors::from_meta;
use breakwater_dynamodb::operations::global_indexes::check_for;
use breakwater_dynamodb::operations::shapes::seconds;
use breakwater_dynamodb::operations::validate::{Constraints, own_table, table_arn};
use breakwater_dynamodb::operations::write::deadline;
use breakwater_dynamodb::tables::{self, RecoveryRecord, TableRecord, TableStatus};
use breakwater_meta::records::from_stored;
use breakwater_meta::{Compare, Op};
use breakwater_types::formats::SPLITS;
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const PERIOD_DAYS_MAX: u32 = 35;
/// How long a request waits for the archive: for its first base, or for the changes that a restore needs.
const ARCHIVE_TIMEOUT: Duration = Duration::from_secs(4);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(super) fn no_table(name: &str) -> AwsError {
    AwsError::client("TableNotFoundException", format!("Table not found: {name}"))
}

/// Reads a table from the control store, with its revision.
pub(super) async fn find_table(
    ctx: &Context,
    call: &Call,
    given: Option<&str>,
) -> Result<(Arc<TableRecord>, u64), AwsError> {
    let name = own_table(&call.scope, given).map_err(|_| no_table(given.unwrap_or_default()))?;
    ctx.table_now(&call.scope, name).await.map_err(from_meta)?.ok_or_else(|| no_table(name))
}

/// At AWS continuous backups are always enabled. The times are absent until the first base is complete.
pub(super) fn describe(table: &TableRecord, window: Option<Window>) -> Value {
    let mut recovery = match &table.recovery {
        Some(recovery) => json!({"PointInTimeRecoveryStatus": "ENABLED", "RecoveryPeriodInDays": recovery.period_days}),
        None => json!({"PointInTimeRecoveryStatus": "DISABLED"}),
    };
    if let Some(window) = window {
        recovery["EarliestRestorableDateTime"] = seconds(window.earliest_unix_ms).into();
        recovery["LatestRestorableDateTime"] = seconds(window.latest_unix_ms).into();
    }
    json!({"ContinuousBackupsDescription": {"ContinuousBackupsStatus": "ENABLED", "PointInTimeRecoveryDescription": recovery}})
}

pub struct DescribeContinuousBackups;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeRequest {
    table_name: Option<String>,
}

impl Operation for DescribeContinuousBackups {
    type Context = Context;
    type Request = DescribeRequest;
    type Response = Value;
    const NAME: &'static str = "DescribeContinuousBackups";
    const ACTION: &'static str = "dynamodb:DescribeContinuousBackups";
    const ACCESS: Access = Access::Read;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "table";

    fn validate(_call: &Call, request: &DescribeRequest) -> Result<(), AwsError> {
        let mut constraints = Constraints::default();
        constraints.control_table(request.table_name.as_deref());
        constraints.finish()
    }

    async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut DescribeRequest) -> Result<(), AwsError> {
        until_known(ctx, call, request.table_name.as_deref()).await
    }

    fn resources(_ctx: &Context, call: &Call, request: &DescribeRequest) -> Vec<Arn> {
        table_arn(&call.scope, request.table_name.as_deref())
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let name = own_table(&call.scope, request.table_name.as_deref())?;
        // The control store has an update that another node has just made. The mirror answers while the store is down.
        let table = match ctx.table_now(&call.scope, name).await {
            Ok(found) => found.ok_or_else(|| no_table(name))?.0,
            Err(e) => {
                let table = ctx.known_table(&call.scope, name).ok_or_else(|| from_meta(e))?;
                return Ok(describe(&table, mirrored_window(ctx, &table)));
            }
        };
        Ok(describe(&table, window(ctx, &table, call.deadline).await?))
    }
}

fn mirrored_window(ctx: &Context, table: &TableRecord) -> Option<Window> {
    let entry = ctx.tables.get(&ArchiveId::of(table)?.key(&table.scope))?;
    from_stored::<Archive>(&entry.value)
        .ok()?
        .window(table.recovery.as_ref()?.period_days, ctx.settings.clock.unix_ms())
}

pub struct UpdateContinuousBackups;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct UpdateRequest {
    table_name: Option<String>,
    point_in_time_recovery_specification: Option<Specification>,
}

#[derive(Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Specification {
    point_in_time_recovery_enabled: Option<bool>,
    recovery_period_in_days: Option<i64>,
}

impl Operation for UpdateContinuousBackups {
    type Context = Context;
    type Request = UpdateRequest;
    type Response = Value;
    const NAME: &'static str = "UpdateContinuousBackups";
    const ACTION: &'static str = "dynamodb:UpdateContinuousBackups";
    const ACCESS: Access = Access::Write;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "table";

    fn validate(_call: &Call, request: &UpdateRequest) -> Result<(), AwsError> {
        let mut constraints = Constraints::default();
        constraints.control_table(request.table_name.as_deref());
        match request.point_in_time_recovery_specification {
            None => constraints.null("pointInTimeRecoverySpecification"),
            Some(given) => {
                if given.point_in_time_recovery_enabled.is_none() {
                    constraints.null("pointInTimeRecoverySpecification.pointInTimeRecoveryEnabled");
                }
                let period = "pointInTimeRecoverySpecification.recoveryPeriodInDays";
                constraints.at_least(given.recovery_period_in_days, period, 1);
                constraints.at_most(given.recovery_period_in_days, period, PERIOD_DAYS_MAX.into());
            }
        }
        constraints.finish()
    }

    async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut UpdateRequest) -> Result<(), AwsError> {
        until_known(ctx, call, request.table_name.as_deref()).await
    }

    fn resources(_ctx: &Context, call: &Call, request: &UpdateRequest) -> Vec<Arn> {
        table_arn(&call.scope, request.table_name.as_deref())
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: UpdateRequest) -> Result<Value, AwsError> {
        check_for(ctx, Self::NAME, SPLITS)?;
        let given = request.point_in_time_recovery_specification.unwrap_or_default();
        let period_days = given.recovery_period_in_days.map_or(PERIOD_DAYS_MAX, |days| days as u32);
        let period_days = (given.point_in_time_recovery_enabled == Some(true)).then_some(period_days);
        let wait_until = deadline(call).min(Instant::now() + ARCHIVE_TIMEOUT);
        while Instant::now() < call.deadline {
            let Some(table) = update(ctx, call, request.table_name.as_deref(), period_days, wait_until).await? else {
                tokio::time::sleep(POLL_INTERVAL).await;
                continue;
            };
            // A small table is restorable when the request returns, as at AWS.
            while table.recovery.is_some() && mirrored_window(ctx, &table).is_none() && Instant::now() < wait_until {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            return Ok(describe(&table, mirrored_window(ctx, &table)));
        }
        Err(AwsError::unavailable("the table was modified concurrently"))
    }
}

fn unavailable(message: String) -> AwsError {
    AwsError::client("ContinuousBackupsUnavailableException", message)
}

/// Enables recovery with this period, or disables it. Returns the new record, or `None` if the caller should try again.
async fn update(
    ctx: &Context,
    call: &Call,
    name: Option<&str>,
    period_days: Option<u32>,
    wait_until: Instant,
) -> Result<Option<TableRecord>, AwsError> {
    let (before, revision) = find_table(ctx, call, name).await?;
    let (mut table, name) = ((*before).clone(), &before.name);
    match table.status {
        TableStatus::Active => {}
        TableStatus::Creating => {
            return Err(unavailable(format!("Backups are being enabled for the table: {name}. Please retry later")));
        }
        TableStatus::Deleting => return Err(no_table(name)),
    }
    let key = tables::key(&call.scope, name);
    let (mut compares, mut ops) = (vec![Compare::ModRevision(key.clone(), revision)], Vec::new());
    match (&mut table.recovery, period_days) {
        (None, None) => {}
        (Some(recovery), Some(days)) => recovery.period_days = days,
        (None, Some(period_days)) => {
            must_be_accessible(&table)?;
            let id = ArchiveId { table: table.id, number: table.next_number() };
            table.recovery =
                Some(RecoveryRecord { number: id.number, enabled_unix_ms: call.clock.unix_ms(), period_days });
            ops.push(Archive::new(id, name.clone()).put(&call.scope).map_err(AwsError::internal)?);
        }
        (Some(_), None) => {
            // Partitions delete their changes once recovery is disabled, so a restore must have got them first.
            if let Some((archive, revision)) = archive_of(ctx, &before, call.deadline).await? {
                if archive.is_behind() {
                    let message = format!("A restore or export is reading the table: {name}. Please retry later");
                    return if Instant::now() < wait_until { Ok(None) } else { Err(unavailable(message)) };
                }
                compares.push(Compare::ModRevision(archive.id.key(&call.scope), revision));
            }
            table.recovery = None;
            table.feeds += 1;
        }
    }
    if table != *before {
        super::admission::admit(call, Some(&before), &table, &[]).await?;
        ops.push(Op::put(key, table.to_stored().map_err(AwsError::internal)?));
    }
    Ok(commit(ctx, call, compares, ops, &describe(&table, None)).await?.then_some(table))
}
