//! UpdateTable.

use super::create_table::{BILLING_MODES, TABLE_CLASSES};
use super::index_updates::{self, IndexUpdate};
use breakwater_audit::outbox;
use breakwater_aws::{Access, Arn, AwsError, Call, Operation, Part, Plane};
use breakwater_dynamodb::node::Context;
use breakwater_dynamodb::operations::conditions::until_known;
use breakwater_dynamodb::operations::encryption::{self, KEY_ACTIONS, SseSpecification};
use breakwater_dynamodb::operations::errors::{from_meta, invalid, no_such_table};
use breakwater_dynamodb::operations::global_indexes::check_format;
use breakwater_dynamodb::operations::new_partitions::NewPartitions;
use breakwater_dynamodb::operations::shapes::description;
use breakwater_dynamodb::operations::stream_specification::{self, StreamSpecification};
use breakwater_dynamodb::operations::table_schema::{
    AttributeDefinition, Throughput, constrain_definitions, constrain_throughput,
};
use breakwater_dynamodb::operations::throughput::{self, OnDemandThroughput, RequestedLimits, WarmThroughput, billing};
use breakwater_dynamodb::operations::validate::{Constraints, own_table, table_arn, table_name};
use breakwater_dynamodb::tables::{self, Billing, TableRecord, TableStatus};
use breakwater_kms_contract::Key;
use breakwater_meta::{Compare, Op, Txn};
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(2);

pub struct UpdateTable;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Request {
    table_name: Option<String>,
    attribute_definitions: Option<Vec<AttributeDefinition>>,
    billing_mode: Option<String>,
    provisioned_throughput: Option<Throughput>,
    global_secondary_index_updates: Option<Vec<IndexUpdate>>,
    stream_specification: Option<StreamSpecification>,
    #[serde(rename = "SSESpecification")]
    sse_specification: Option<SseSpecification>,
    replica_updates: Option<Vec<Value>>,
    table_class: Option<String>,
    deletion_protection_enabled: Option<bool>,
    on_demand_throughput: Option<OnDemandThroughput>,
    warm_throughput: Option<WarmThroughput>,
    multi_region_consistency: Option<Value>,
    global_table_witness_updates: Option<Value>,
    global_table_settings_replication_mode: Option<Value>,
    /// That of `sse_specification`.
    #[serde(skip)]
    key: Option<Arc<Key>>,
}

impl Request {
    fn limits(&self) -> RequestedLimits {
        RequestedLimits { on_demand: self.on_demand_throughput, warm: self.warm_throughput }
    }
}

impl Operation for UpdateTable {
    type Context = Context;
    type Request = Request;
    type Response = Value;
    const NAME: &'static str = "UpdateTable";
    const ACTION: &'static str = "dynamodb:UpdateTable";
    const ACCESS: Access = Access::Write;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "table";
    const FURTHER_ACTIONS: &'static [&'static str] = KEY_ACTIONS;

    fn validate(_call: &Call, request: &Request) -> Result<(), AwsError> {
        let mut constraints = Constraints::default();
        constraints.control_table(request.table_name.as_deref());
        constraints.one_of(request.billing_mode.as_deref(), "billingMode", BILLING_MODES);
        constraints.one_of(request.table_class.as_deref(), "tableClass", TABLE_CLASSES);
        constrain_throughput(&mut constraints, request.provisioned_throughput, "provisionedThroughput");
        constrain_definitions(&mut constraints, request.attribute_definitions.as_deref().unwrap_or_default());
        let updates = request.global_secondary_index_updates.as_deref().unwrap_or_default();
        index_updates::constrain(&mut constraints, updates);
        constraints.finish()?;
        for (given, name) in [
            (request.replica_updates.is_some(), "ReplicaUpdates"),
            (request.multi_region_consistency.is_some(), "MultiRegionConsistency"),
            (request.global_table_witness_updates.is_some(), "GlobalTableWitnessUpdates"),
            (request.global_table_settings_replication_mode.is_some(), "GlobalTableSettingsReplicationMode"),
        ] {
            if given {
                return Err(invalid(format!(
                    "One or more parameter values were invalid: {name} is not supported by this region yet"
                )));
            }
        }
        let nothing = request.billing_mode.is_none()
            && request.provisioned_throughput.is_none()
            && request.table_class.is_none()
            && request.deletion_protection_enabled.is_none()
            && request.stream_specification.is_none()
            && request.sse_specification.is_none()
            && request.limits().is_empty()
            && updates.is_empty();
        if nothing {
            return Err(invalid(
                "At least one of ProvisionedThroughput, BillingMode, UpdateStreamEnabled, GlobalSecondaryIndexUpdates or SSESpecification or ReplicaUpdates is required",
            ));
        }
        stream_specification::view(request.stream_specification.as_ref())?;
        request.sse_specification.as_ref().map_or(Ok(()), SseSpecification::validate)?;
        index_updates::validate(updates)
    }

    async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut Request) -> Result<(), AwsError> {
        until_known(ctx, call, request.table_name.as_deref()).await?;
        request.key = encryption::chosen(ctx, call, request.sse_specification.as_ref()).await?;
        Ok(())
    }

    fn parts<'r>(_ctx: &Context, call: &Call, request: &'r Request) -> Vec<Part<'r>> {
        encryption::permissions(
            call,
            table_name(request.table_name.as_deref().unwrap_or_default()),
            request.key.as_ref(),
        )
    }

    fn resources(_ctx: &Context, call: &Call, request: &Request) -> Vec<Arn> {
        table_arn(&call.scope, request.table_name.as_deref())
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
        let name = own_table(&call.scope, request.table_name.as_deref())?.to_owned();
        let (now, limits) = (call.clock.unix_ms(), request.limits());
        let updates = request.global_secondary_index_updates.unwrap_or_default();
        let definitions = request.attribute_definitions.unwrap_or_default();
        updates.iter().map(IndexUpdate::limits).chain([limits]).try_for_each(|limits| limits.check_format(ctx))?;
        let creates = index_updates::creates(&updates);
        if creates {
            check_format(ctx, "GlobalSecondaryIndexes")?;
        }
        if request.stream_specification.is_some() {
            check_format(ctx, "StreamSpecification")?;
        }
        let encryption = match &request.sse_specification {
            Some(_) => {
                let found = ctx.table_now(&call.scope, &name).await.map_err(from_meta)?;
                let (table, _) = found.ok_or_else(|| no_such_table(&name))?;
                let changed = encryption::changed(ctx, call, &table, request.key.as_ref()).await?;
                Some((table.encryption.clone(), changed))
            }
            None => None,
        };
        let answer = |table: &TableRecord| json!({"TableDescription": description(table, |partitions| ctx.stats.of(partitions))});
        change_named(ctx, call, (&name, creates), || no_such_table(&name), answer, |table, places| {
            if request.billing_mode.is_some() || request.provisioned_throughput.is_some() {
                let mode = request.billing_mode.as_deref().unwrap_or(match table.billing {
                    Billing::OnDemand => "PAY_PER_REQUEST",
                    Billing::Provisioned { .. } => "PROVISIONED",
                });
                if mode == "PROVISIONED" && request.provisioned_throughput.is_none() {
                    return Err(invalid(
                        "One or more parameter values were invalid: ProvisionedThroughput must be specified when BillingMode is PROVISIONED",
                    ));
                }
                let new = billing(Some(mode), request.provisioned_throughput)?;
                set_billing(table, new, now)?;
                index_updates::follow_billing(table, &updates)?;
            }
            limits.update(&mut table.limits, table.billing, None)?;
            if let Some(stream) = &request.stream_specification {
                stream_specification::change(table, stream, now)?;
            }
            if !updates.is_empty() {
                index_updates::apply(table, &updates, &definitions, (places, &ctx.settings.scaling), now)?;
            }
            if let Some((before, after)) = &encryption {
                if table.encryption != *before {
                    let message = format!("Attempt to change a resource which is still in use: Table is being updated: {name}");
                    return Err(AwsError::client("ResourceInUseException", message));
                }
                table.is_encrypting |= before.is_none();
                table.encryption = Some(after.clone());
            }
            if let Some(class) = &request.table_class {
                table.table_class = Some(class.clone());
            }
            if let Some(protected) = request.deletion_protection_enabled {
                table.deletion_protection = protected;
            }
            Ok(())
        })
        .await
    }
}

/// Partitions stay as they are. If the new throughput needs more, they are split in the background.
fn set_billing(table: &mut TableRecord, new: Billing, now_unix_ms: i64) -> Result<(), AwsError> {
    match (table.billing, new) {
        (Billing::Provisioned { read_units: r, write_units: w }, Billing::Provisioned { read_units, write_units }) => {
            if (r, w) == (read_units, write_units) {
                return Err(invalid(format!(
                    "The provisioned throughput for the table will not change. The requested value equals the current value. Current ReadCapacityUnits provisioned for the table: {r}. Requested ReadCapacityUnits: {read_units}. Current WriteCapacityUnits provisioned for the table: {w}. Requested WriteCapacityUnits: {write_units}. Refer to the Amazon DynamoDB Developer Guide for current limits and how to request higher limits."
                )));
            }
            if read_units > r || write_units > w {
                table.increased_unix_ms = Some(now_unix_ms);
            }
            if read_units < r || write_units < w {
                table.decreased_unix_ms = Some(now_unix_ms);
            }
        }
        (Billing::OnDemand, Billing::OnDemand) => {}
        (Billing::OnDemand, Billing::Provisioned { .. }) | (Billing::Provisioned { .. }, Billing::OnDemand) => {
            table.billing_changed_unix_ms = Some(now_unix_ms);
        }
    }
    table.billing = new;
    throughput::follow_billing(&mut table.limits, new);
    Ok(())
}

pub fn no_resource(arn: &str) -> AwsError {
    AwsError::client("ResourceNotFoundException", format!("Requested resource not found: ResourcArn: {arn} not found"))
}

/// The table that an ARN of this account and region names.
pub fn name_of_arn<'a>(call: &Call, arn: &'a str) -> Result<&'a str, AwsError> {
    let prefix = call.scope.arn("dynamodb", "table/");
    let name = arn
        .strip_prefix(&prefix)
        .filter(|name| !name.is_empty())
        .ok_or_else(|| invalid(format!("Invalid TableArn: Invalid ResourceArn provided as input {arn}")))?;
    if tables::is_internal(&call.scope.account, name) { Err(no_resource(arn)) } else { Ok(name) }
}

/// Changes the table that an ARN names, and answers nothing.
pub async fn change(
    ctx: &Context,
    call: &Call,
    arn: Option<&str>,
    edit: impl Fn(&mut TableRecord) -> Result<(), AwsError>,
) -> Result<Value, AwsError> {
    let arn = arn.unwrap_or("");
    let name = name_of_arn(call, arn)?;
    change_named(ctx, call, (name, false), || no_resource(arn), |_| json!({}), |table, _| edit(table)).await
}

/// `places`: whether the edit makes new partitions.
pub async fn change_named(
    ctx: &Context,
    call: &Call,
    (name, places): (&str, bool),
    missing: impl Fn() -> AwsError,
    answer: impl Fn(&TableRecord) -> Value,
    edit: impl Fn(&mut TableRecord, Option<&mut NewPartitions>) -> Result<(), AwsError>,
) -> Result<Value, AwsError> {
    let deadline = Instant::now() + Duration::from_secs(8);
    loop {
        let found = ctx.table_now(&call.scope, name).await.map_err(from_meta)?;
        let (table, revision) = found.ok_or_else(&missing)?;
        if table.status != TableStatus::Active {
            let message = format!(
                "Attempt to change a resource which is still in use: Table is being {}: {name}",
                if table.status == TableStatus::Creating { "created" } else { "deleted" }
            );
            return Err(AwsError::client("ResourceInUseException", message));
        }
        let mut changed = (*table).clone();
        let mut places = if places { Some(NewPartitions::begin(ctx, deadline).await?) } else { None };
        edit(&mut changed, places.as_mut())?;
        super::admission::admit(call, Some(&table), &changed, &[]).await?;
        if ctx.settings.formats.active() >= breakwater_types::formats::SPLITS {
            let shares_groups = tables::nodes::shares_groups(ctx);
            crate::splitting::mark_raised_throughput(&table, &mut changed, &ctx.settings.scaling, shares_groups);
        }
        if ctx.settings.formats.active() >= breakwater_types::formats::INTEGRITY {
            changed.mark_pending(&table);
        }
        let answer = answer(&changed);
        let mut success = outbox::ops(call, &answer)?;
        let key = tables::key(&call.scope, name);
        success.push(Op::put(key.clone(), changed.to_stored().map_err(AwsError::internal)?));
        let mut compares = vec![Compare::ModRevision(key, revision)];
        if let Some(places) = places {
            compares.push(places.compare());
            success.push(places.take());
        }
        let txn = Txn { compares, success, failure: vec![] };
        let outcome = ctx.meta.txn(txn, deadline).await.map_err(from_meta)?;
        if outcome.succeeded {
            outbox::committed(call);
            ctx.tables.wait_for(outcome.revision, Instant::now() + Duration::from_secs(1)).await;
            // The change is usually in effect when the call returns, also for clients that don't wait for ACTIVE.
            if changed.feeds > table.feeds
                && let Err(error) = ctx.router.await_config(&changed, Instant::now() + CONFIRMATION_TIMEOUT).await
            {
                tracing::debug!(table = name, %error, "not all partitions have confirmed the table's change yet");
            }
            return Ok(answer);
        }
        if Instant::now() > deadline {
            return Err(AwsError::unavailable("the table kept changing"));
        }
    }
}
