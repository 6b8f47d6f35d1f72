//! DescribeTable.

use breakwater_aws::{Access, Arn, AwsError, Call, Operation, Plane};
use breakwater_dynamodb::node::Context;
use breakwater_dynamodb::operations::conditions::until_known;
use breakwater_dynamodb::operations::errors::{from_meta, no_such_table};
use breakwater_dynamodb::operations::shapes::description;
use breakwater_dynamodb::operations::throughput::warm_description;
use breakwater_dynamodb::operations::validate::{Constraints, own_table, table_arn};
use breakwater_dynamodb::tables::limits::index_billing;
use breakwater_dynamodb::tables::{TableRecord, TableStatus};
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

pub struct DescribeTable;

/// A table that is being made or deleted usually is so within a second: a client that waits for it then needs one look.
const SETTLED: Duration = Duration::from_secs(1);

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Request {
    table_name: Option<String>,
}

impl Operation for DescribeTable {
    type Context = Context;
    type Request = Request;
    type Response = Value;
    const NAME: &'static str = "DescribeTable";
    const ACTION: &'static str = "dynamodb:DescribeTable";
    const ACCESS: Access = Access::Read;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "table";

    fn validate(_call: &Call, request: &Request) -> Result<(), AwsError> {
        let mut constraints = Constraints::default();
        constraints.control_table(request.table_name.as_deref());
        constraints.finish()
    }

    async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut Request) -> Result<(), AwsError> {
        until_known(ctx, call, request.table_name.as_deref()).await
    }

    fn resources(_ctx: &Context, call: &Call, request: &Request) -> Vec<Arn> {
        table_arn(&call.scope, request.table_name.as_deref())
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
        let name = own_table(&call.scope, request.table_name.as_deref())?;
        let known = |table: Option<Arc<TableRecord>>| table.ok_or_else(|| no_such_table(name));
        let mut table = known(ctx.table_to_describe(&call.scope, name).await.map_err(from_meta)?)?;
        let is_settled = |table: &TableRecord| {
            let mut all = table.global_indexes.iter().map(|index| index.status).chain([table.status]);
            all.all(|status| status == TableStatus::Active)
        };
        if !is_settled(&table) {
            let settled = || match ctx.known_table(&call.scope, name) {
                Some(mirrored) if mirrored.id == table.id && mirrored.feeds < table.feeds => None,
                Some(mirrored) if !is_settled(&mirrored) || !mirrored.pending.is_empty() => None,
                other => Some(other),
            };
            if let Some(settled) = ctx.tables.until(call.deadline.min(Instant::now() + SETTLED), settled).await {
                table = known(settled)?;
            }
        }
        let mut description = description(&table, |partitions| match table.status {
            TableStatus::Active => ctx.stats.of(partitions),
            TableStatus::Creating | TableStatus::Deleting => (0, 0),
        });
        if table.status == TableStatus::Active {
            description["WarmThroughput"] = warm_description(table.billing, &table.limits);
            for (place, index) in table.global_indexes.iter().enumerate() {
                let warm = warm_description(index_billing(index.throughput), &index.limits);
                description["GlobalSecondaryIndexes"][place]["WarmThroughput"] = warm;
            }
        }
        if let Some(restored) = super::restore_table_from_backup::restored(ctx, &table) {
            description["RestoreSummary"] = restored;
        }
        Ok(json!({"Table": description}))
    }
}
