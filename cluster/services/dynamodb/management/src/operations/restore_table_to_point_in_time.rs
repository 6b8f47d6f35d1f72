//! RestoreTableToPointInTime. It creates the table, which [`crate::recovery`] then fills from the source's archive.

use super::continuous_backups::{find_table, no_table};
use super::restore_target::{FURTHER_ACTIONS, RestoreKeys, Target, target_grants};
use crate::backups::record::{Restore, Source};
use crate::recovery::record::request_replay;
use crate::recovery::window;
use breakwater_aws::{Access, Arn, AwsError, Call, Operation, Part, Plane};
use breakwater_dynamodb::node::Context;
use breakwater_dynamodb::operations::conditions::until_known;
use breakwater_dynamodb::operations::encryption::SseSpecification;
use breakwater_dynamodb::operations::errors::invalid;
use breakwater_dynamodb::operations::global_indexes::check_for;
use breakwater_dynamodb::operations::new_partitions::NewPartitions;
use breakwater_dynamodb::operations::table_schema::{Index, Throughput};
use breakwater_dynamodb::operations::throughput::OnDemandThroughput;
use breakwater_dynamodb::operations::validate::{Constraints, own_table, table_arn, table_name};
use breakwater_dynamodb::tables::{TableRecord, TableStatus};
use breakwater_types::formats::SPLITS;
use serde::Deserialize;
use serde_json::Value;
use std::sync::Arc;
use tokio::time::Instant;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Request {
    source_table_arn: Option<String>,
    source_table_name: Option<String>,
    target_table_name: Option<String>,
    use_latest_restorable_time: Option<bool>,
    restore_date_time: Option<f64>,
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
    /// Returns the source's name or ARN.
    fn source(&self) -> Option<&str> {
        self.source_table_arn.as_deref().or(self.source_table_name.as_deref())
    }

    fn target(&self) -> Target<'_> {
        Target {
            name: self.target_table_name.as_deref(),
            billing_mode: self.billing_mode_override.as_deref(),
            throughput: self.provisioned_throughput_override,
            on_demand: self.on_demand_throughput_override,
            is_on_demand_advisory: false,
            global_indexes: self.global_secondary_index_override.as_deref(),
            local_indexes: self.local_secondary_index_override.as_deref(),
            encryption: self.sse_specification_override.as_ref(),
            keys: &self.keys,
        }
    }
}

pub struct RestoreTableToPointInTime;

impl Operation for RestoreTableToPointInTime {
    type Context = Context;
    type Request = Request;
    type Response = Value;
    const NAME: &'static str = "RestoreTableToPointInTime";
    const ACTION: &'static str = "dynamodb:RestoreTableToPointInTime";
    const ACCESS: Access = Access::Write;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "table";
    const FURTHER_ACTIONS: &'static [&'static str] = FURTHER_ACTIONS;

    fn validate(_call: &Call, request: &Request) -> Result<(), AwsError> {
        let mut constraints = Constraints::default();
        if let Some(arn) = &request.source_table_arn {
            constraints.name(table_name(arn), "sourceTableArn");
        }
        if let Some(name) = &request.source_table_name {
            constraints.name(name, "sourceTableName");
        }
        request.target().constrain(&mut constraints);
        constraints.finish()?;
        if request.source_table_arn.is_some() == request.source_table_name.is_some() {
            return Err(invalid("Invalid Request: Specify exactly one of SourceTableArn and SourceTableName"));
        }
        if request.use_latest_restorable_time.unwrap_or(false) == request.restore_date_time.is_some() {
            return Err(invalid("Invalid Request: Specify exactly one of RestoreDateTime and UseLatestRestorableTime"));
        }
        request.target().validate()
    }

    fn further_grants(_ctx: &Context, call: &Call, request: &Request) -> Vec<(&'static str, Arn)> {
        target_grants(call, request.target_table_name.as_deref())
    }

    async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut Request) -> Result<(), AwsError> {
        until_known(ctx, call, request.source()).await?;
        let source = match find_table(ctx, call, request.source()).await {
            Ok((table, _)) => Some(table),
            // Only an authorized caller learns that the table doesn't exist.
            Err(e) if e.status < 500 => None,
            Err(e) => return Err(e),
        };
        request.keys =
            RestoreKeys::find(ctx, call, source.as_deref(), request.sse_specification_override.as_ref()).await?;
        Ok(())
    }

    fn parts<'r>(_ctx: &Context, call: &Call, request: &'r Request) -> Vec<Part<'r>> {
        request.keys.permissions(call, request.target_table_name.as_deref())
    }

    fn resources(_ctx: &Context, call: &Call, request: &Request) -> Vec<Arn> {
        table_arn(&call.scope, request.source())
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
        check_for(ctx, Self::NAME, SPLITS)?;
        // The task finishes even if the client disconnects, so the table is created completely or not at all.
        let (ctx, call) = (ctx.clone(), call.clone());
        tokio::spawn(async move { restore(&ctx, &call, request).await }).await.map_err(AwsError::internal)?
    }
}

fn invalid_time() -> AwsError {
    let message = "RestoreDateTime must be between EarliestRestorableDateTime and LatestRestorableDateTime";
    AwsError::client("InvalidRestoreTimeException", message)
}

/// Returns the time that the request restores to.
async fn restore_time(ctx: &Context, call: &Call, source: &TableRecord, given: Option<f64>) -> Result<i64, AwsError> {
    let name = &source.name;
    if source.status != TableStatus::Active {
        return Err(AwsError::client("TableInUseException", format!("Table is being created or deleted: {name}")));
    }
    let Some(window) = window(ctx, source, call.deadline).await? else {
        let message = match source.recovery {
            None => format!("Point in time recovery is not enabled for table '{name}'"),
            Some(_) => format!("Point in time recovery is still being enabled for table '{name}'"),
        };
        return Err(AwsError::client("PointInTimeRecoveryUnavailableException", message));
    };
    let at_unix_ms = given.map_or(window.latest_unix_ms, |seconds| (seconds * 1_000.0).round() as i64);
    if window.contains(at_unix_ms) { Ok(at_unix_ms) } else { Err(invalid_time()) }
}

async fn restore(ctx: &Context, call: &Call, request: Request) -> Result<Value, AwsError> {
    let (source, _) = find_table(ctx, call, request.source()).await?;
    let plan = request.target().plan(ctx, call, &source).await?;
    let at_unix_ms = restore_time(ctx, call, &source, request.restore_date_time).await?;
    while Instant::now() < call.deadline {
        let places = NewPartitions::begin(ctx, call.deadline).await?;
        let (current, revision) = find_table(ctx, call, request.source()).await?;
        if current.id != source.id || current.status != TableStatus::Active {
            return Err(no_table(own_table(&call.scope, request.source())?));
        }
        let replay =
            request_replay(ctx, (&current, revision), at_unix_ms, call.deadline).await?.ok_or_else(invalid_time)?;
        let restore =
            Restore { source_arn: source.arn(), source: Source::PointInTime(replay.replay), ..Restore::default() };
        let created =
            plan.create((ctx, call), places, (restore, replay.bytes), (replay.compares, vec![replay.op])).await?;
        if let Some(response) = created {
            return Ok(response);
        }
    }
    Err(AwsError::unavailable("the source table was modified concurrently"))
}
