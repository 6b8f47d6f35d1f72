//! DescribeDBLogFiles and DownloadDBLogFilePortion, which read the primary's server log.

use crate::prelude::*;
use breakwater_sql_contract::{NodeRequest, NodeResponse};

const NODE_TIMEOUT: Duration = Duration::from_secs(5);
const LINES_MAX: usize = 10_000;

/// `request` takes the database's id.
async fn call_primary(
    ctx: &Context,
    call: &Call,
    name: &str,
    request: impl Fn(String) -> NodeRequest + Send,
) -> Result<NodeResponse, AwsError> {
    let database = ctx.instance(call, name).await?.database.ok_or_else(|| (INSTANCE.not_found)(name))?.record;
    if database.encryption.is_some() && database.is_halted() {
        let message = format!("The logs of {name} are encrypted, and can be read only while the instance runs.");
        return Err(AwsError::client("DBInstanceNotReady", message));
    }
    ctx.hosts.call(&database.group.primary, &request(database.id), NODE_TIMEOUT).await.map_err(AwsError::unavailable)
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
    #[serde(flatten)]
    page: PageRequest,
}

pub struct DescribeDBLogFiles;

impl ResourceOperation for DescribeDBLogFiles {
    operation!(DescribeDBLogFiles, DescribeRequest, Access::List, INSTANCE);

    fn name(request: &DescribeRequest) -> &str {
        &request.name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        check_filters(&request.filters, &[])?;
        let NodeResponse::Logs(mut files) =
            call_primary(ctx, call, &request.name, |id| NodeRequest::Logs { id }).await?
        else {
            return Err(unexpected_response());
        };
        files.retain(|file| {
            request.filename_contains.as_ref().is_none_or(|part| file.name.contains(part.as_str()))
                && request.file_last_written.is_none_or(|since| file.written_unix_ms >= since)
                && request.file_size.is_none_or(|bytes| file.bytes > bytes)
        });
        let items = files.into_iter().map(|file| {
            let description =
                json!({"LogFileName": file.name, "LastWritten": file.written_unix_ms, "Size": file.bytes});
            (file.name, description)
        });
        request.page.response("DescribeDBLogFiles", items)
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

impl ResourceOperation for DownloadDBLogFilePortion {
    operation!(DownloadDBLogFilePortion, DownloadRequest, Access::Read, INSTANCE);

    fn name(request: &DownloadRequest) -> &str {
        &request.name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DownloadRequest) -> Result<Value, AwsError> {
        let from: Option<u64> =
            request.marker.as_deref().map(str::parse).transpose().map_err(|_| API.invalid_token())?;
        // 0 means the default.
        let lines_max = request.number_of_lines.filter(|lines| *lines > 0).unwrap_or(LINES_MAX).min(LINES_MAX);
        let file = &request.log_file_name;
        let response = call_primary(ctx, call, &request.name, |id| NodeRequest::LogPortion {
            id,
            file: file.clone(),
            from,
            lines_max,
        });
        match response.await? {
            NodeResponse::LogPortion(Some(portion)) => Ok(json!({
                "LogFileData": portion.text,
                "Marker": portion.end_offset.to_string(),
                "AdditionalDataPending": portion.has_more,
            })),
            NodeResponse::LogPortion(None) => Err(AwsError::new(
                "DBLogFileNotFoundFault",
                404,
                format!("DBLog File: {file}, is not found on the DB instance"),
            )),
            _ => Err(unexpected_response()),
        }
    }
}
