//! RequestEnvironmentInfo, RetrieveEnvironmentInfo, and the URLs that serve the logs.
//!
//! Instances write their logs to the account's bucket. A URL needs no signature: the secret in its path authorizes it,
//! and must not be logged.

use super::record::{self, Environment, Logs};
use super::selection::{ENVIRONMENT, Selection};
use super::{objects, observation};
use crate::errors::invalid;
use crate::events::Severity;
use crate::{Context, storage};
use breakwater_aws::mount::{Route, RouteBody};
use breakwater_aws::{Access, AwsError, Call};
use breakwater_meta::Op;
use breakwater_resources::{ResourceKind, ResourceOperation, StoredCaller, operation, seconds};
use breakwater_types::{AccountId, Scope};
use futures::future::BoxFuture;
use http::{HeaderValue, Method, Response, StatusCode, header};
use http_body_util::{BodyExt, Full};
use hyper::body::{Bytes, Incoming};
use serde::Deserialize;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::net::SocketAddr;
use std::sync::Arc;

pub const PATH: &str = "/_elasticbeanstalk";
const UPLOAD_TIMEOUT_MS: i64 = 60_000;
/// As at AWS.
const URL_LIFETIME_MS: i64 = 15 * 60_000;
const DOWNLOAD_BYTES_MAX: usize = 64 << 20;
const FAILED: &str = "Failed to pull logs for environment instances.";

impl Logs {
    fn is_expired(&self, now_unix_ms: i64) -> bool {
        now_unix_ms - self.requested_unix_ms > URL_LIFETIME_MS
    }
}

/// Records the instances that have finished their uploads, and returns the events.
pub fn collect_results(ctx: &Context, environment: &mut Environment) -> Result<Vec<Op>, AwsError> {
    let Some(index) = environment.logs.iter().position(|logs| !logs.pending_instance_ids.is_empty()) else {
        return Ok(Vec::new());
    };
    let fleet = observation::fleet(ctx, environment).unwrap_or_default();
    let (logs, mut messages) = (&mut environment.logs[index], Vec::new());
    let is_late = ctx.now_ms() - logs.requested_unix_ms > UPLOAD_TIMEOUT_MS;
    for id in std::mem::take(&mut logs.pending_instance_ids) {
        let report = ctx.environments.reports.logs(&id).filter(|report| report.id == logs.request_id);
        let error = match report.map(|report| report.error) {
            Some(Some(error)) => error,
            Some(None) => {
                logs.finished_instance_ids.push(id);
                continue;
            }
            None if is_late || fleet.member(&id).is_none_or(|member| member.is_unreachable) => {
                "The instance doesn't respond.".to_owned()
            }
            None => {
                logs.pending_instance_ids.push(id);
                continue;
            }
        };
        messages.push((Severity::Warn, format!("[Instance: {id}] Failed to upload the logs. {error}")));
    }
    match (logs.pending_instance_ids.is_empty(), logs.finished_instance_ids.is_empty()) {
        (true, true) => messages.push((Severity::Error, FAILED.to_owned())),
        (true, false) => messages.push((Severity::Info, "Pulled logs for environment instances.".to_owned())),
        (false, _) => {}
    }
    let request_id = logs.request_id.clone();
    messages
        .into_iter()
        .map(|(severity, message)| environment.event(ctx, Some(&request_id), severity, message))
        .collect()
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Request {
    #[serde(flatten)]
    selection: Selection,
    info_type: String,
}

impl Request {
    fn is_bundle(&self) -> Result<bool, AwsError> {
        match self.info_type.as_str() {
            "tail" => Ok(false),
            "bundle" => Ok(true),
            _ => Err(invalid("InfoType must be tail or bundle.".to_owned())),
        }
    }
}

pub struct RequestEnvironmentInfo;

impl ResourceOperation for RequestEnvironmentInfo {
    operation!(RequestEnvironmentInfo, Request, Access::Read, ENVIRONMENT);

    fn resources(request: &Request) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        request.selection.resources()
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
        let (is_bundle, request_id) = (request.is_bundle()?, call.request_id.as_str());
        request.selection.get(ctx, call).await?;
        storage::ensure_bucket(&ctx.clients.as_caller(call), &call.scope).await?;
        let change = |environment: &mut Environment| {
            if environment.logs.iter().any(|logs| !logs.pending_instance_ids.is_empty()) {
                return Err(AwsError::client("OperationInProgressFailure", "Another request for logs is in progress."));
            }
            let members = observation::fleet(ctx, environment).unwrap_or_default().members;
            let running: Vec<String> = members.into_iter().filter(|one| one.is_running).map(|one| one.id).collect();
            let mut events = vec![environment.event(
                ctx,
                Some(request_id),
                Severity::Info,
                "requestEnvironmentInfo is starting.",
            )?];
            if running.is_empty() {
                events.push(environment.event(
                    ctx,
                    Some(request_id),
                    Severity::Error,
                    format!("{FAILED} It has none."),
                )?);
            }
            environment.logs.retain(|logs| logs.is_bundle != is_bundle);
            environment.logs.push(Logs {
                is_bundle,
                request_id: request_id.to_owned(),
                requested_unix_ms: ctx.now_ms(),
                caller: StoredCaller::from(&*call.principal),
                secret: hex::encode(rand::random::<[u8; 32]>()),
                pending_instance_ids: running,
                finished_instance_ids: Vec::new(),
            });
            Ok((events, json!({})))
        };
        request.selection.update(ctx, call, &change).await
    }
}

pub struct RetrieveEnvironmentInfo;

impl ResourceOperation for RetrieveEnvironmentInfo {
    operation!(RetrieveEnvironmentInfo, Request, Access::Read, ENVIRONMENT);

    fn resources(request: &Request) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        request.selection.resources()
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
        let (is_bundle, environment) = (request.is_bundle()?, request.selection.get(ctx, call).await?.record);
        let logs = environment.logs.iter().find(|logs| logs.is_bundle == is_bundle && !logs.is_expired(ctx.now_ms()));
        let Some(logs) = logs else { return Ok(json!({"EnvironmentInfo": []})) };
        let (endpoint, mut all) = (ctx.environments.parts.endpoint.trim_end_matches('/'), Vec::new());
        for id in &logs.finished_instance_ids {
            // A URL must not give the caller more than S3 does.
            let object = objects::logs(&environment, id, is_bundle);
            let head = json!({"Bucket": object.bucket, "Key": object.key});
            match ctx.clients.as_caller(call).call::<Value>("s3", "HeadObject", head).await {
                Err(e) if e.status == 404 => continue,
                Err(e) if crate::errors::is_denied(&e) => {
                    return Err(AwsError::new("InsufficientPrivilegesException", 403, e.message));
                }
                result => result?,
            };
            let url = format!("{endpoint}{PATH}/{}/{}/{}/{id}", call.scope.account, environment.name, logs.secret);
            let time = seconds(logs.requested_unix_ms);
            all.push(
                json!({"InfoType": request.info_type, "Ec2InstanceId": id, "SampleTimestamp": time, "Message": url}),
            );
        }
        Ok(json!({"EnvironmentInfo": all}))
    }
}

pub struct Downloads(pub Arc<Context>);

/// Returns the content type and the contents.
async fn download(ctx: &Context, method: &Method, path: &str) -> Result<(&'static str, Vec<u8>), AwsError> {
    let denied = || AwsError::new("AccessDenied", 403, "The URL is invalid, or has expired.");
    let parts: Vec<&str> = path.strip_prefix(PATH).unwrap_or_default().split('/').collect();
    let (&Method::GET, ["", account, name, secret, instance_id]) = (method, &parts[..]) else { return Err(denied()) };
    let scope = Scope::new(AccountId::new(*account).map_err(|_| denied())?, ctx.platform.region.clone());
    let environment = record::read(ctx, &record::key(&scope, name)).await?.ok_or_else(denied)?.record;
    let logs = environment.logs.iter().find(|logs| {
        // The time of a comparison of digests says nothing about the secret.
        Sha256::digest(&logs.secret) == Sha256::digest(secret)
            && !logs.is_expired(ctx.now_ms())
            && logs.finished_instance_ids.iter().any(|id| id == instance_id)
    });
    let logs = logs.ok_or_else(denied)?;
    let object = objects::logs(&environment, instance_id, logs.is_bundle);
    let client = ctx.clients.as_stored_caller(logs.caller.principal());
    let contents = client.get_object(&object.bucket, &object.key, DOWNLOAD_BYTES_MAX).await?;
    Ok((if logs.is_bundle { "application/zip" } else { "text/plain; charset=utf-8" }, contents))
}

impl Route for Downloads {
    fn serve(&self, request: http::Request<Incoming>, _source: SocketAddr) -> BoxFuture<'static, Response<RouteBody>> {
        let (ctx, (head, _)) = (self.0.clone(), request.into_parts());
        Box::pin(async move {
            let (status, (content_type, body)) = match download(&ctx, &head.method, head.uri.path()).await {
                Ok(file) => (200, file),
                Err(e) => {
                    (e.status, ("application/json", json!({"Code": e.code, "Message": e.message}).to_string().into()))
                }
            };
            let mut response = Response::new(Full::<Bytes>::from(body).map_err(|never| match never {}).boxed());
            *response.status_mut() = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
            response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
            // The console has the same origin, and logs contain what any client of the application sent.
            response.headers_mut().insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
            response
        })
    }
}
