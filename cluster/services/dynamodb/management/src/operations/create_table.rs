//! CreateTable.

use super::admission;
use super::tag_resource::{TAGS_MAX, too_many_tags};
use breakwater_audit::outbox;
use breakwater_aws::{Access, Arn, AwsError, Call, ConditionKeys, Deferred, Operation, Part, Plane};
use breakwater_dynamodb::node::Context;
use breakwater_dynamodb::operations::conditions::request_tags;
use breakwater_dynamodb::operations::encryption::{self, SseSpecification};
use breakwater_dynamodb::operations::errors::{from_meta, invalid};
use breakwater_dynamodb::operations::global_indexes;
use breakwater_dynamodb::operations::new_partitions::NewPartitions;
use breakwater_dynamodb::operations::shapes::{Tag, description};
use breakwater_dynamodb::operations::stream_specification::{self, StreamSpecification};
use breakwater_dynamodb::operations::table_schema::{
    self, AttributeDefinition, Compiled, Index, KeyElement, Throughput, constrain_definitions, constrain_keys,
    constrain_throughput,
};
use breakwater_dynamodb::operations::throughput::{OnDemandThroughput, RequestedLimits, WarmThroughput, billing};
use breakwater_dynamodb::operations::validate::{Constraints, check_not_reserved, own_table, table_arn, table_name};
use breakwater_dynamodb::tables::limits::{ThroughputLimits, initial_partitions};
use breakwater_dynamodb::tables::{self, TableRecord, TableStatus};
use breakwater_kms_contract::Key;
use breakwater_meta::{Compare, Op, Txn};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use uuid::Uuid;

pub struct CreateTable;

#[derive(Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Request {
    table_name: Option<String>,
    attribute_definitions: Option<Vec<AttributeDefinition>>,
    key_schema: Option<Vec<KeyElement>>,
    local_secondary_indexes: Option<Vec<Index>>,
    global_secondary_indexes: Option<Vec<Index>>,
    billing_mode: Option<String>,
    provisioned_throughput: Option<Throughput>,
    stream_specification: Option<StreamSpecification>,
    #[serde(rename = "SSESpecification")]
    sse_specification: Option<SseSpecification>,
    tags: Option<Vec<Tag>>,
    table_class: Option<String>,
    deletion_protection_enabled: Option<bool>,
    resource_policy: Option<String>,
    warm_throughput: Option<WarmThroughput>,
    on_demand_throughput: Option<OnDemandThroughput>,
    global_table_source_arn: Option<String>,
    /// That of `sse_specification`.
    #[serde(skip)]
    key: Option<Arc<Key>>,
}

pub const BILLING_MODES: &[&str] = &["PROVISIONED", "PAY_PER_REQUEST"];
pub const TABLE_CLASSES: &[&str] = &["STANDARD", "STANDARD_INFREQUENT_ACCESS"];

impl Request {
    fn compile(&self) -> Result<Compiled, AwsError> {
        table_schema::compile(
            self.attribute_definitions.as_deref().unwrap_or_default(),
            self.key_schema.as_deref().unwrap_or_default(),
            self.local_secondary_indexes.as_deref().unwrap_or_default(),
            self.global_secondary_indexes.as_deref().unwrap_or_default(),
        )
    }

    fn limits(&self) -> RequestedLimits {
        RequestedLimits { on_demand: self.on_demand_throughput, warm: self.warm_throughput }
    }

    /// What AWS can and we can't: said, never ignored.
    fn refuse_missing(&self) -> Result<(), AwsError> {
        let missing = if self.resource_policy.is_some() {
            "ResourcePolicy"
        } else if self.global_table_source_arn.is_some() {
            "GlobalTableSourceArn"
        } else {
            return Ok(());
        };
        Err(invalid(format!(
            "One or more parameter values were invalid: {missing} is not supported by this region yet"
        )))
    }
}

impl Operation for CreateTable {
    type Context = Context;
    type Request = Request;
    type Response = Value;
    const NAME: &'static str = "CreateTable";
    const ACTION: &'static str = "dynamodb:CreateTable";
    const ACCESS: Access = Access::Write;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "table";
    const CONDITION_KEYS: &'static [&'static str] = &["aws:RequestTag/${TagKey}", "aws:TagKeys"];
    const FURTHER_ACTIONS: &'static [&'static str] = &["dynamodb:TagResource", "kms:Decrypt", "kms:GenerateDataKey"];

    fn validate(_call: &Call, request: &Request) -> Result<(), AwsError> {
        let mut constraints = Constraints::default();
        match &request.table_name {
            None => constraints.null("tableName"),
            Some(name) => constraints.name(table_name(name), "tableName"),
        }
        match &request.attribute_definitions {
            None => constraints.null("attributeDefinitions"),
            Some(definitions) => constrain_definitions(&mut constraints, definitions),
        }
        match &request.key_schema {
            None => constraints.null("keySchema"),
            Some(keys) => constrain_keys(&mut constraints, keys, "keySchema", 2),
        }
        for (list, indexes) in [
            ("localSecondaryIndexes", &request.local_secondary_indexes),
            ("globalSecondaryIndexes", &request.global_secondary_indexes),
        ] {
            for (n, index) in indexes.iter().flatten().enumerate() {
                index.constrain(&mut constraints, &format!("{list}.{}.member", n + 1));
            }
        }
        constraints.one_of(request.billing_mode.as_deref(), "billingMode", BILLING_MODES);
        constraints.one_of(request.table_class.as_deref(), "tableClass", TABLE_CLASSES);
        constrain_throughput(&mut constraints, request.provisioned_throughput, "provisionedThroughput");
        let tags = request.tags.as_deref().unwrap_or_default();
        constraints.tags(tags);
        constraints.finish()?;
        if tags.len() > TAGS_MAX {
            return Err(too_many_tags());
        }
        request.refuse_missing()?;
        request.sse_specification.as_ref().map_or(Ok(()), SseSpecification::validate)?;
        let billing = billing(request.billing_mode.as_deref(), request.provisioned_throughput)?;
        request.limits().create(ThroughputLimits::default(), billing, None)?;
        for index in request.global_secondary_indexes.iter().flatten() {
            global_indexes::requested(index, billing)?;
        }
        stream_specification::view(request.stream_specification.as_ref())?;
        request.compile().map(|_| ())
    }

    fn conditions(_ctx: &Context, _call: &Call, request: &Request, keys: &mut ConditionKeys) {
        request_tags(request.tags.as_deref(), keys);
    }

    fn further_actions(request: &Request) -> Vec<&'static str> {
        let tagged = request.tags.as_ref().is_some_and(|tags| !tags.is_empty());
        if tagged { vec!["dynamodb:TagResource"] } else { Vec::new() }
    }

    async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut Request) -> Result<(), AwsError> {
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
        // The client may hang up: a table is made whole or not at all.
        let (ctx, call) = (ctx.clone(), call.clone());
        tokio::spawn(async move { create(&ctx, &call, request).await }).await.map_err(AwsError::internal)?
    }
}

async fn create(ctx: &Context, call: &Call, request: Request) -> Result<Value, AwsError> {
    let describe = |table: &mut TableRecord| Ok((vec![], json!({"TableDescription": description(table, |_| (0, 0))})));
    create_with(ctx, call, request, admission::AFTER_CREATION, &describe).await
}

/// Completes a new table's record. Returns what else its transaction writes, and the call's response.
pub type Completion<'a> = dyn Fn(&mut TableRecord) -> Result<(Vec<Op>, Value), AwsError> + Sync + 'a;

/// Creates the table of a request that was validated, prepared and authorized.
pub async fn create_with(
    ctx: &Context,
    call: &Call,
    request: Request,
    deferred: &[Deferred],
    complete: &Completion<'_>,
) -> Result<Value, AwsError> {
    let Compiled { schema, attributes, global } = request.compile()?;
    if !global.is_empty() {
        global_indexes::check_format(ctx, "GlobalSecondaryIndexes")?;
    }
    let view = stream_specification::view(request.stream_specification.as_ref())?;
    if view.is_some() {
        global_indexes::check_format(ctx, "StreamSpecification")?;
    }
    let billing = billing(request.billing_mode.as_deref(), request.provisioned_throughput)?;
    let of_indexes = request.global_secondary_indexes.iter().flatten().map(Index::limits);
    of_indexes.chain([request.limits()]).try_for_each(|limits| limits.check_format(ctx))?;
    let (limits, scaling) =
        (request.limits().create(ThroughputLimits::default(), billing, None)?, &ctx.settings.scaling);
    check_not_reserved(&call.scope, table_name(request.table_name.as_deref().unwrap_or_default()))?;
    let name = own_table(&call.scope, request.table_name.as_deref())?.to_owned();
    let encryption = match &request.key {
        Some(key) => {
            global_indexes::check_format(ctx, "SSESpecification")?;
            Some(encryption::new_record(ctx, call, &name, key).await?)
        }
        None => None,
    };
    let key = tables::key(&call.scope, &name);
    let needed = initial_partitions(billing, &limits, scaling);
    // A stream has a shard for each group, and its consumers should meet as many as at AWS.
    let groups_min = ctx.settings.partitions_min.max(if view.is_some() { needed } else { 1 });
    let deadline = Instant::now() + Duration::from_secs(8);
    loop {
        let mut places = NewPartitions::begin(ctx, deadline).await?;
        let mut limits = limits.clone();
        let mut table = TableRecord {
            scope: (*call.scope).clone(),
            name: name.clone(),
            id: Uuid::new_v4(),
            salt: rand::random(),
            schema: schema.clone(),
            attributes: attributes.clone(),
            partitions: places.place_declared(needed, groups_min, &mut limits)?,
            status: TableStatus::Creating,
            created_unix_ms: call.clock.unix_ms(),
            billing,
            increased_unix_ms: None,
            decreased_unix_ms: None,
            billing_changed_unix_ms: None,
            deletion_protection: request.deletion_protection_enabled.unwrap_or(false),
            table_class: request.table_class.clone(),
            tags: request.tags.iter().flatten().map(|t| (t.key.clone(), t.value.clone())).collect::<BTreeMap<_, _>>(),
            global_indexes: Vec::new(),
            feeds: 0,
            last_number: 0,
            streams: Vec::new(),
            time_to_live: None,
            encryption: encryption.clone(),
            splits: Vec::new(),
            retired: Vec::new(),
            moves: Vec::new(),
            recovery: None,
            limits,
            is_encrypting: false,
            pending: Default::default(),
        };
        if let Some(view) = view {
            stream_specification::open(&mut table, view, call.clock.unix_ms());
        }
        for (definition, index) in global.iter().zip(request.global_secondary_indexes.iter().flatten()) {
            let (throughput, created) = (global_indexes::requested(index, billing)?, table.created_unix_ms);
            global_indexes::add_with_limits(
                &mut table,
                definition.clone(),
                throughput,
                (&mut places, scaling),
                created,
            )?;
        }
        admission::admit(call, None, &table, deferred).await?;
        let (ops, answer) = complete(&mut table)?;
        let value = table.to_stored().map_err(AwsError::internal)?;
        let txn = Txn {
            compares: vec![Compare::Absent(key.clone()), places.compare()],
            success: [vec![Op::put(key.clone(), value), places.take()], ops, outbox::ops(call, &answer)?].concat(),
            failure: vec![Op::Get { key: key.clone() }],
        };
        let outcome = ctx.meta.txn(txn, deadline).await.map_err(from_meta)?;
        if outcome.succeeded {
            outbox::committed(call);
            ctx.tables.wait_for(outcome.revision, Instant::now() + Duration::from_secs(1)).await;
            return Ok(answer);
        }
        let exists = matches!(outcome.responses.first(), Some(breakwater_meta::OpResponse::Entry(Some(_))));
        if exists {
            return Err(AwsError::client("ResourceInUseException", format!("Table already exists: {name}")));
        }
        // Somebody else took these group numbers: again, with the next ones.
        if Instant::now() > deadline {
            return Err(AwsError::unavailable("group numbers could not be had"));
        }
    }
}
