//! ExportTableToPointInTime, DescribeExport and ListExports.

use super::{
    admit, constrain_bucket, constrain_length, constrain_token, describe, find, list, repeated, select, unsupported,
    validate_arn, validate_list, without_nulls,
};
use crate::recovery::{self, Window, copy};
use crate::transfers::bucket::{Encryption, Location};
use crate::transfers::export::{Export, holder_key};
use crate::transfers::manifests;
use crate::transfers::record::{Transfer, new_id};
use breakwater_audit::outbox;
use breakwater_aws::{Access, Arn, AwsError, Call, Operation, Part, Plane};
use breakwater_dynamodb::node::{Context, key_context};
use breakwater_dynamodb::operations::conditions::{until_known, until_known_by_arn};
use breakwater_dynamodb::operations::encryption::{key_of, must_be_accessible};
use breakwater_dynamodb::operations::errors::{from_meta, invalid};
use breakwater_dynamodb::operations::global_indexes::check_for;
use breakwater_dynamodb::operations::shapes::seconds;
use breakwater_dynamodb::operations::validate::{Constraints, own_table, table_arn};
use breakwater_dynamodb::tables::{TableRecord, TableStatus};
use breakwater_kms_contract::Key;
use breakwater_meta::{Op, Txn};
use breakwater_types::formats::SPLITS;
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How long a request waits for the first backup of a table whose recovery was just enabled.
const FIRST_BACKUP_TIMEOUT: Duration = Duration::from_secs(6);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// S3's limit for a key.
const KEY_BYTES_MAX: usize = 1_024;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ExportRequest {
    table_arn: Option<String>,
    export_time: Option<f64>,
    client_token: Option<String>,
    s3_bucket: Option<String>,
    s3_bucket_owner: Option<String>,
    s3_prefix: Option<String>,
    s3_sse_algorithm: Option<String>,
    s3_sse_kms_key_id: Option<String>,
    export_format: Option<String>,
    export_type: Option<String>,
    /// The table's KMS key and name, which are looked up before the request is authorized.
    #[serde(skip)]
    key: Option<(Arc<Key>, String)>,
}

impl ExportRequest {
    fn encryption(&self) -> Encryption {
        match self.s3_sse_algorithm.as_deref() {
            Some("KMS") => Encryption::Kms(self.s3_sse_kms_key_id.clone()),
            _ => Encryption::S3,
        }
    }
}

pub struct ExportTableToPointInTime;

impl Operation for ExportTableToPointInTime {
    type Context = Context;
    type Request = ExportRequest;
    type Response = Value;
    const NAME: &'static str = "ExportTableToPointInTime";
    const ACTION: &'static str = "dynamodb:ExportTableToPointInTime";
    const ACCESS: Access = Access::Write;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "table";
    const FURTHER_ACTIONS: &'static [&'static str] = &["kms:Decrypt"];

    fn validate(_call: &Call, request: &ExportRequest) -> Result<(), AwsError> {
        let mut constraints = Constraints::default();
        if request.table_arn.is_none() {
            constraints.null("tableArn");
        }
        constrain_length(&mut constraints, request.table_arn.as_deref(), "tableArn", (1, 1_024));
        constrain_token(&mut constraints, request.client_token.as_deref());
        constrain_bucket(&mut constraints, "", request.s3_bucket.as_deref(), request.s3_bucket_owner.as_deref());
        let prefix_bytes_max = KEY_BYTES_MAX - manifests::SUFFIX_BYTES_MAX;
        constrain_length(&mut constraints, request.s3_prefix.as_deref(), "s3Prefix", (0, prefix_bytes_max));
        constraints.one_of(request.s3_sse_algorithm.as_deref(), "s3SseAlgorithm", &["AES256", "KMS"]);
        let key_id = request.s3_sse_kms_key_id.as_deref();
        constrain_length(&mut constraints, key_id, "s3SseKmsKeyId", (1, 2_048));
        let choices = [
            (&request.export_format, "exportFormat", "ExportFormat", ["DYNAMODB_JSON", "ION"]),
            (&request.export_type, "exportType", "ExportType", ["FULL_EXPORT", "INCREMENTAL_EXPORT"]),
        ];
        for (given, at, _, allowed) in &choices {
            constraints.one_of(given.as_deref(), at, allowed);
        }
        constraints.finish()?;
        if key_id.is_some() && request.encryption() == Encryption::S3 {
            return Err(invalid("Invalid Request: S3SseKmsKeyId can be specified only if S3SseAlgorithm is KMS"));
        }
        if key_id.is_some_and(|id| !id.bytes().all(|byte| byte.is_ascii_graphic())) {
            return Err(invalid("Invalid Request: S3SseKmsKeyId is not the ID, alias or ARN of a KMS key"));
        }
        // Of each pair, only the first is supported.
        match choices.iter().find(|(given, _, _, [_, second])| given.as_deref() == Some(*second)) {
            Some((_, _, member, [_, second])) => Err(unsupported(&format!("{member} {second}"))),
            None => Ok(()),
        }
    }

    async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut ExportRequest) -> Result<(), AwsError> {
        until_known(ctx, call, request.table_arn.as_deref()).await?;
        let Ok(name) = own_table(&call.scope, request.table_arn.as_deref()) else { return Ok(()) };
        let found = ctx.table_now(&call.scope, name).await.map_err(from_meta)?;
        if let Some(encryption) = found.as_ref().and_then(|(table, _)| table.encryption.as_ref()) {
            request.key = key_of(ctx, call, encryption).await?.map(|key| (key, name.to_owned()));
        }
        Ok(())
    }

    /// An export stores the items without the table's key, so that key's policy has to allow it.
    fn parts<'r>(_ctx: &Context, call: &Call, request: &'r ExportRequest) -> Vec<Part<'r>> {
        Vec::from_iter(request.key.as_ref().and_then(|(key, table)| {
            key.permission("kms:Decrypt", "dynamodb", &call.principal.account, key_context(&call.scope, table))
        }))
    }

    fn resources(_ctx: &Context, call: &Call, request: &ExportRequest) -> Vec<Arn> {
        table_arn(&call.scope, request.table_arn.as_deref())
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ExportRequest) -> Result<Value, AwsError> {
        check_for(ctx, Self::NAME, SPLITS)?;
        // The task finishes even if the client disconnects.
        let (ctx, call) = (ctx.clone(), call.clone());
        tokio::spawn(async move { start(&ctx, &call, &request).await }).await.map_err(AwsError::internal)?
    }
}

fn recovery_unavailable(message: String) -> AwsError {
    AwsError::client("PointInTimeRecoveryUnavailableException", message)
}

/// Returns a table that can be exported, its record's revision, and its restorable times.
async fn source(ctx: &Context, call: &Call, arn: &str) -> Result<(Arc<TableRecord>, u64, Window), AwsError> {
    let not_found = || AwsError::client("TableNotFoundException", format!("Table not found: {arn}"));
    let name = own_table(&call.scope, Some(arn)).map_err(|_| not_found())?;
    let deadline = Instant::now() + FIRST_BACKUP_TIMEOUT;
    loop {
        let found = ctx.table_now(&call.scope, name).await.map_err(from_meta)?;
        let (table, revision) =
            found.filter(|(table, _)| table.status != TableStatus::Deleting).ok_or_else(not_found)?;
        if table.recovery.is_none() {
            return Err(recovery_unavailable(format!("Point in time recovery is not enabled for table '{name}'")));
        }
        must_be_accessible(&table)?;
        match recovery::window(ctx, &table, call.deadline).await? {
            Some(window) => return Ok((table, revision, window)),
            None if Instant::now() < deadline => tokio::time::sleep(POLL_INTERVAL).await,
            None => {
                let message = format!("Point in time recovery is still being enabled for table '{name}'. Retry later");
                return Err(recovery_unavailable(message));
            }
        }
    }
}

async fn start(ctx: &Context, call: &Call, request: &ExportRequest) -> Result<Value, AwsError> {
    let requested_unix_ms = request.export_time.map(|time| (time * 1_000.0).round() as i64);
    let parameters = without_nulls(json!({
        "TableArn": request.table_arn,
        "ExportTime": requested_unix_ms.map(seconds),
        "S3Bucket": request.s3_bucket,
        "S3BucketOwner": request.s3_bucket_owner,
        "S3Prefix": request.s3_prefix,
        "S3SseAlgorithm": request.s3_sse_algorithm.as_ref().filter(|algorithm| *algorithm == "KMS"),
        "S3SseKmsKeyId": request.s3_sse_kms_key_id,
    }));
    let (bucket, owner) = (request.s3_bucket.as_deref(), request.s3_bucket_owner.as_deref());
    while Instant::now() < call.deadline {
        let source = source(ctx, call, request.table_arn.as_deref().unwrap_or_default()).await;
        let id = new_id(call.clock.unix_ms());
        let holder = holder_key(&call.scope, &id);
        let copy = match source {
            Ok((table, revision, window)) => {
                prepare_copy(ctx, call, (&table, revision, window), requested_unix_ms, &holder)
                    .await
                    .map(|copy| (table, copy))
            }
            Err(e) => Err(e),
        };
        // The token and the quota are checked after the copy was prepared. Its compares fail if another export has
        // started since then, so these checks still hold at the commit.
        if let Some(earlier) = repeated(ctx, call, request.client_token.as_deref(), &parameters).await? {
            return response(&earlier);
        }
        let (table, (copy, at_unix_ms)) = copy?;
        if table.encryption.as_ref().map(|record| &record.key_arn) != request.key.as_ref().map(|(key, _)| &key.arn) {
            return Err(AwsError::unavailable("the table's KMS key changed during the request"));
        }
        let expired = admit::<Export>(ctx, call).await?;
        let export = Transfer {
            scope: table.scope.clone(),
            id,
            table_name: table.name.clone(),
            table_id: table.id,
            client_token: request.client_token.clone(),
            parameters: parameters.to_string(),
            location: Location::new(call, bucket, owner, request.s3_prefix.as_deref()),
            started_unix_ms: call.clock.unix_ms(),
            ended_unix_ms: None,
            failure: None,
            job: Export::new(at_unix_ms, copy.name, request.encryption()),
        };
        let response = response(&export)?;
        let own = vec![export.put()?, export.put_marker(), Op::put(holder, export.arn().into_bytes())];
        let success = [copy.ops, own, expired, outbox::ops(call, &response)?].concat();
        let txn = Txn { compares: copy.compares, success, failure: vec![] };
        if ctx.meta.txn(txn, call.deadline).await.map_err(from_meta)?.succeeded {
            outbox::committed(call);
            return Ok(response);
        }
    }
    Err(AwsError::unavailable("the table was modified concurrently"))
}

/// Also returns the export's time, which is the latest one unless the request has one.
async fn prepare_copy(
    ctx: &Context,
    call: &Call,
    (table, revision, window): (&TableRecord, u64, Window),
    requested_unix_ms: Option<i64>,
    holder: &[u8],
) -> Result<(copy::NewCopy, i64), AwsError> {
    let invalid_time = || {
        let (earliest, latest) = (seconds(window.earliest_unix_ms), seconds(window.latest_unix_ms));
        let message =
            format!("ExportTime must be within the point in time recovery window, from {earliest} to {latest}");
        AwsError::client("InvalidExportTimeException", message)
    };
    let at_unix_ms = requested_unix_ms.unwrap_or(window.latest_unix_ms);
    if !window.contains(at_unix_ms) {
        return Err(invalid_time());
    }
    let copy = copy::prepare(ctx, (table, revision), at_unix_ms, holder.to_vec(), call.deadline).await?;
    Ok((copy.ok_or_else(invalid_time)?, at_unix_ms))
}

fn description(export: &Transfer<Export>) -> Result<Value, AwsError> {
    let completed = (export.ended_unix_ms.is_some() && export.failure.is_none()).then_some(&export.job);
    let members = json!({
        "ExportTime": seconds(export.job.at_unix_ms),
        "ExportFormat": "DYNAMODB_JSON",
        "ExportType": "FULL_EXPORT",
        "S3SseAlgorithm": export.job.encryption.algorithm(),
        "ExportManifest": completed.map(|_| manifests::key(export, manifests::SUMMARY)),
        "BilledSizeBytes": completed.map(|job| job.item_bytes),
        "ItemCount": completed.map(Export::item_count),
    });
    describe(export, members)
}

fn response(export: &Transfer<Export>) -> Result<Value, AwsError> {
    Ok(json!({"ExportDescription": description(export)?}))
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeRequest {
    export_arn: Option<String>,
}

pub struct DescribeExport;

impl Operation for DescribeExport {
    type Context = Context;
    type Request = DescribeRequest;
    type Response = Value;
    const NAME: &'static str = "DescribeExport";
    const ACTION: &'static str = "dynamodb:DescribeExport";
    const ACCESS: Access = Access::Read;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "export";

    fn validate(_call: &Call, request: &DescribeRequest) -> Result<(), AwsError> {
        validate_arn(request.export_arn.as_deref(), "exportArn")
    }

    async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut DescribeRequest) -> Result<(), AwsError> {
        until_known_by_arn(ctx, call, request.export_arn.as_deref()).await
    }

    fn resources(_ctx: &Context, _call: &Call, request: &DescribeRequest) -> Vec<Arn> {
        request.export_arn.iter().map(|arn| Arn::raw(arn.clone())).collect()
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        response(&find(ctx, call, &request.export_arn.unwrap_or_default()).await?)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ListRequest {
    table_arn: Option<String>,
    max_results: Option<i64>,
    next_token: Option<String>,
}

pub struct ListExports;

impl Operation for ListExports {
    type Context = Context;
    type Request = ListRequest;
    type Response = Value;
    const NAME: &'static str = "ListExports";
    const ACTION: &'static str = "dynamodb:ListExports";
    const ACCESS: Access = Access::List;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "*";

    fn validate(_call: &Call, request: &ListRequest) -> Result<(), AwsError> {
        validate_list(request.table_arn.as_deref(), request.max_results, "maxResults")
    }

    fn resources(_ctx: &Context, _call: &Call, _request: &ListRequest) -> Vec<Arn> {
        vec![Arn::any()]
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ListRequest) -> Result<Value, AwsError> {
        const MEMBERS: &[&str] = &["ExportArn", "ExportStatus", "ExportType"];
        let (table, token) = (request.table_arn.as_deref(), request.next_token.as_deref());
        let (page, next) = list(ctx, call, table, request.max_results, token).await?;
        let summaries: Result<Vec<Value>, AwsError> =
            page.iter().map(|export| Ok(select(&description(export)?, MEMBERS))).collect();
        Ok(without_nulls(json!({"ExportSummaries": summaries?, "NextToken": next})))
    }
}
