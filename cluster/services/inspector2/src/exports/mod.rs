//! CreateFindingsReport, GetFindingsReportStatus, CreateSbomExport and GetSbomExport.

mod report;
mod sbom;
mod task;

pub use task::RunExports;

use crate::criteria::Criteria;
use crate::prelude::*;
use crate::{accounts, coverage, filters, not_found, store};
use breakwater_resources::StoredCaller;

pub const OPERATIONS: &[OperationEntry<Context>] = &[
    resource_entry::<CreateFindingsReport>(),
    resource_entry::<GetFindingsReportStatus>(),
    resource_entry::<CreateSbomExport>(),
    resource_entry::<GetSbomExport>(),
];

/// A new export evicts the records of older ones, but not their objects.
const RETAINED_MAX: usize = 100;
const NAME_BYTES_MAX: usize = 800;

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
enum Format {
    #[serde(rename = "CSV")]
    Csv,
    #[serde(rename = "JSON")]
    Json,
    #[serde(rename = "CYCLONEDX_1_4")]
    CycloneDx,
    #[serde(rename = "SPDX_2_3")]
    Spdx,
}

impl Format {
    fn is_sbom(self) -> bool {
        matches!(self, Format::CycloneDx | Format::Spdx)
    }
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Destination {
    bucket_name: String,
    key_prefix: Option<String>,
    kms_key_arn: String,
}

#[derive(Clone, Serialize, Deserialize)]
enum Status {
    InProgress,
    Succeeded,
    Failed { code: String, message: String },
}

#[derive(Clone, Serialize, Deserialize)]
struct Export {
    id: String,
    format: Format,
    /// JSON.
    criteria: String,
    destination: Destination,
    created_unix_ms: i64,
    status: Status,
}

/// An account runs one findings report and one SBOM export at a time.
#[derive(Serialize, Deserialize)]
struct RunningExport {
    account: AccountId,
    caller: StoredCaller,
    export: Export,
}

impl Export {
    fn criteria(&self) -> Value {
        serde_json::from_str(&self.criteria).unwrap_or_default()
    }

    fn describe(&self) -> Value {
        let (status, code, message) = match &self.status {
            Status::InProgress => ("IN_PROGRESS", None, None),
            Status::Succeeded => ("SUCCEEDED", None, None),
            Status::Failed { code, message } => ("FAILED", Some(code), Some(message)),
        };
        let mut description = json!({
            "reportId": self.id,
            "status": status,
            "errorCode": code,
            "errorMessage": message,
            "filterCriteria": self.criteria(),
        });
        if self.format.is_sbom() {
            description["format"] = json!(self.format);
            description["s3Destination"] = json!(self.destination);
        } else {
            description["destination"] = json!(self.destination);
        }
        description
    }
}

async fn create(
    ctx: &Context,
    call: &Call,
    format: Format,
    criteria: String,
    destination: Destination,
) -> Result<Value, AwsError> {
    let account = &call.scope.account;
    ctx.require_current_format()?;
    let names = [Some(&destination.bucket_name), destination.key_prefix.as_ref(), Some(&destination.kms_key_arn)];
    if names.into_iter().flatten().any(|name| name.len() > NAME_BYTES_MAX) {
        return Err(invalid(format!("Each member of s3Destination can have at most {NAME_BYTES_MAX} bytes.")));
    }
    if !accounts::is_enabled(ctx, account).await? {
        return Err(AwsError::new("AccessDeniedException", 403, "Amazon Inspector is not enabled for this account."));
    }
    let (id, created_unix_ms) = (uuid::Uuid::new_v4().to_string(), call.received_unix_ms);
    let export = Export { id, format, criteria, destination, created_unix_ms, status: Status::InProgress };
    let running = RunningExport { account: account.clone(), caller: StoredCaller::from(&*call.principal), export };
    let key = store::key(store::RUNNING_EXPORTS, account, if format.is_sbom() { "sbom" } else { "findings" });
    ctx.commit(call, || async {
        if ctx.read::<RunningExport>(&key).await?.is_some() {
            return Err(invalid("Another export of this kind is in progress. Wait until it has finished."));
        }
        let export = &running.export;
        let mut ops = vec![put(key.clone(), &running)?, put(store::key(store::EXPORTS, account, &export.id), export)?];
        let evicted = newest_first(ctx, account).await?.into_iter().skip(RETAINED_MAX - 1);
        ops.extend(evicted.map(|old| Op::Delete { key: store::key(store::EXPORTS, account, &old.id) }));
        Ok(Change { compares: vec![Compare::Absent(key.clone())], ops, response: json!({"reportId": export.id}) })
    })
    .await
}

async fn newest_first(ctx: &Context, account: &AccountId) -> Result<Vec<Export>, AwsError> {
    let mut exports = ctx.read_all::<Export>(&store::key(store::EXPORTS, account, "")).await?;
    exports.sort_by_key(|export| std::cmp::Reverse(export.created_unix_ms));
    Ok(exports)
}

/// Without an id, it describes the newest export of the kind.
async fn describe(ctx: &Context, call: &Call, id: Option<&str>, is_sbom: bool) -> Result<Value, AwsError> {
    let exports = match id {
        Some(id) => Vec::from_iter(ctx.read::<Export>(&store::key(store::EXPORTS, &call.scope.account, id)).await?),
        None => newest_first(ctx, &call.scope.account).await?,
    };
    let export = exports.iter().find(|export| export.format.is_sbom() == is_sbom);
    export.map(Export::describe).ok_or_else(|| not_found("The report does not exist."))
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ReportRequest {
    #[serde(default)]
    filter_criteria: Value,
    report_format: Format,
    s3_destination: Destination,
}

pub struct CreateFindingsReport;

impl ResourceOperation for CreateFindingsReport {
    operation!(CreateFindingsReport, ReportRequest, Access::Write);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ReportRequest) -> Result<Value, AwsError> {
        let criteria = filters::validate_criteria(&request.filter_criteria)?;
        create(ctx, call, request.report_format, criteria, request.s3_destination).await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SbomRequest {
    #[serde(default)]
    resource_filter_criteria: Value,
    report_format: Format,
    s3_destination: Destination,
}

pub struct CreateSbomExport;

impl ResourceOperation for CreateSbomExport {
    operation!(CreateSbomExport, SbomRequest, Access::Write);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: SbomRequest) -> Result<Value, AwsError> {
        Criteria::parse(&request.resource_filter_criteria, &[coverage::RESOURCE_CRITERIA])?;
        let criteria = filters::criteria_text(&request.resource_filter_criteria)?;
        create(ctx, call, request.report_format, criteria, request.s3_destination).await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StatusRequest {
    report_id: Option<String>,
}

pub struct GetFindingsReportStatus;

impl ResourceOperation for GetFindingsReportStatus {
    operation!(GetFindingsReportStatus, StatusRequest, Access::Read);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: StatusRequest) -> Result<Value, AwsError> {
        describe(ctx, call, request.report_id.as_deref(), false).await
    }
}

pub struct GetSbomExport;

impl ResourceOperation for GetSbomExport {
    operation!(GetSbomExport, StatusRequest, Access::Read);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: StatusRequest) -> Result<Value, AwsError> {
        describe(ctx, call, request.report_id.as_deref(), true).await
    }
}
