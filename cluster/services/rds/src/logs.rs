//! DescribeDBLogFiles, DownloadDBLogFilePortion: what a primary's server has written to its log.

use crate::parameters::Filter;
use crate::prelude::*;
use breakwater_sql_contract::{NodeRequest, NodeResponse};
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(5);
const LINES_MAX: usize = 10_000;

/// Asks the host of an instance's primary.
async fn ask(
    ctx: &Context,
    call: &Call,
    named: &str,
    question: impl Fn(String) -> NodeRequest + Send,
) -> Result<NodeResponse, AwsError> {
    let database = ctx.named(call, named).await?.database.ok_or_else(|| not_found(named))?.record;
    let answer = ctx.hosts.ask(&database.group.primary, &question(database.id), PATIENCE).await;
    answer.map_err(AwsError::unavailable)
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeRequest {
    #[serde(rename = "DBInstanceIdentifier")]
    name: String,
    filename_contains: Option<String>,
    /// In milliseconds since 1970.
    file_last_written: Option<i64>,
    file_size: Option<u64>,
    #[serde(default)]
    filters: Vec<Filter>,
    max_records: Option<usize>,
    marker: Option<String>,
}

pub struct DescribeDBLogFiles;

impl OnResource for DescribeDBLogFiles {
    on_resource!(DescribeDBLogFiles, DescribeRequest, Access::List, INSTANCE);

    fn named(request: &DescribeRequest) -> &str {
        &request.name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        crate::parameters::known_filters(&request.filters, &[])?;
        let NodeResponse::Logs(mut files) = ask(ctx, call, &request.name, |id| NodeRequest::Logs { id }).await? else {
            return Err(AwsError::internal("an answer to another question"));
        };
        files.retain(|file| {
            request.filename_contains.as_ref().is_none_or(|part| file.name.contains(part.as_str()))
                && request.file_last_written.is_none_or(|since| file.written_unix_ms >= since)
                && request.file_size.is_none_or(|least| file.bytes > least)
        });
        let shown = files.into_iter().map(|file| {
            let shown = json!({"LogFileName": file.name, "LastWritten": file.written_unix_ms, "Size": file.bytes});
            (file.name, shown)
        });
        let page = page(shown.collect(), request.max_records, request.marker.as_deref())?;
        Ok(paged("DescribeDBLogFiles", page.items, page.next))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DownloadRequest {
    #[serde(rename = "DBInstanceIdentifier")]
    name: String,
    log_file_name: String,
    marker: Option<String>,
    number_of_lines: Option<usize>,
}

pub struct DownloadDBLogFilePortion;

impl OnResource for DownloadDBLogFilePortion {
    on_resource!(DownloadDBLogFilePortion, DownloadRequest, Access::Read, INSTANCE);

    fn named(request: &DownloadRequest) -> &str {
        &request.name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DownloadRequest) -> Result<Value, AwsError> {
        let invalid = |_| invalid_parameter("The parameter Marker is not valid.");
        let from: Option<u64> = request.marker.as_deref().map(str::parse).transpose().map_err(invalid)?;
        // None are asked for with 0.
        let lines_max = request.number_of_lines.filter(|lines| *lines > 0).unwrap_or(LINES_MAX).min(LINES_MAX);
        let file = &request.log_file_name;
        let answer =
            ask(ctx, call, &request.name, |id| NodeRequest::LogPortion { id, file: file.clone(), from, lines_max });
        match answer.await? {
            NodeResponse::LogPortion(Some(found)) => Ok(json!({
                "LogFileData": found.text,
                "Marker": found.end_offset.to_string(),
                "AdditionalDataPending": found.has_more,
            })),
            NodeResponse::LogPortion(None) => Err(AwsError::new(
                "DBLogFileNotFoundFault",
                404,
                format!("DBLog File: {file}, is not found on the DB instance"),
            )),
            _ => Err(AwsError::internal("an answer to another question")),
        }
    }
}
