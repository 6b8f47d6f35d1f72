//! The HTTP requests that carry a session's bytes. docs/services/ssm/sessions.md describes them.

use super::record::{Session, active_key, archive};
use super::{CALL_TIMEOUT, call_host, close, require_running};
use crate::prelude::*;
use breakwater_aws::mount::{Route, RouteBody};
use breakwater_commands_contract::Failure;
use breakwater_commands_contract::sessions::{CHUNK_BYTES_MAX, SessionAction, SessionReply};
use breakwater_meta::Txn;
use breakwater_meta::records::from_stored;
use breakwater_resources::{Blob, Versioned};
use breakwater_types::AccountId;
use bytes::Bytes;
use futures::future::BoxFuture;
use http::header::{AUTHORIZATION, CONTENT_LENGTH, CONTENT_TYPE};
use http::{HeaderValue, Method, Request, Response, StatusCode};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use std::net::SocketAddr;
use tokio::time::Instant;

pub const PATH: &str = "/_ssm/sessions";
/// A chunk in base64, with room for the JSON around it.
const BODY_BYTES_MAX: usize = 2 * CHUNK_BYTES_MAX;

pub fn path(session: &Session) -> String {
    format!("{PATH}/{}/{}", session.account, session.id)
}

pub struct Streams(pub Arc<Context>);

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Transfer {
    offset: u64,
    #[serde(default)]
    data: Blob,
}

struct Rejection(StatusCode, String);

impl From<Failure> for Rejection {
    fn from(failure: Failure) -> Rejection {
        let status = if failure.is_retryable { StatusCode::SERVICE_UNAVAILABLE } else { StatusCode::GONE };
        Rejection(status, failure.message)
    }
}

fn bad_request(message: &str) -> Rejection {
    Rejection(StatusCode::BAD_REQUEST, message.to_owned())
}

impl Route for Streams {
    fn serve(&self, request: Request<Incoming>, _source: SocketAddr) -> BoxFuture<'static, Response<RouteBody>> {
        let ctx = self.0.clone();
        Box::pin(async move {
            let (status, body) = match respond(&ctx, request).await {
                Ok(body) => (StatusCode::OK, body.to_string()),
                Err(Rejection(status, message)) => (status, json!({"Message": message}).to_string()),
            };
            let length = HeaderValue::from(body.len());
            let mut response = Response::new(Full::<Bytes>::from(body).map_err(|never| match never {}).boxed());
            *response.status_mut() = status;
            response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
            response.headers_mut().insert(CONTENT_LENGTH, length);
            response
        })
    }
}

async fn respond(ctx: &Context, request: Request<Incoming>) -> Result<Value, Rejection> {
    let (head, body) = request.into_parts();
    let segments: Vec<&str> = head.uri.path().strip_prefix(PATH).unwrap_or_default().split('/').collect();
    let (&Method::POST, &["", account, id, verb @ ("read" | "write" | "close")]) = (&head.method, &segments[..]) else {
        return Err(Rejection(StatusCode::NOT_FOUND, "Use POST with read, write or close.".to_owned()));
    };
    let body = Limited::new(body, BODY_BYTES_MAX).collect().await;
    let body = body.map_err(|_| bad_request("The body is incomplete or too long."))?.to_bytes();
    let token = head.headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok()?.strip_prefix("Bearer "));
    let stored = authenticate(ctx, account, id, token.unwrap_or_default()).await?;
    let session = &stored.record;
    if verb == "close" {
        let success = archive(&stored, ctx.clock.unix_ms(), None).map_err(|error| Failure::permanent(error.message))?;
        let txn = Txn { compares: vec![stored.unchanged()], success, failure: Vec::new() };
        ctx.meta.txn(txn, Instant::now() + CALL_TIMEOUT).await.map_err(|_| store_unavailable())?;
        close(ctx, session).await;
        return Ok(json!({}));
    }
    let Transfer { offset, data } = serde_json::from_slice(&body).map_err(|_| bad_request("The body is invalid."))?;
    let action = match verb {
        "read" => SessionAction::Read { offset },
        _ => SessionAction::Write { offset, bytes: data.0.into() },
    };
    require_running(ctx, session)?;
    match call_host(ctx, session, action).await {
        Ok(SessionReply::Output(bytes)) => Ok(json!({"Data": Blob::text(&bytes)})),
        Ok(SessionReply::Written(offset)) => Ok(json!({"Offset": offset})),
        Ok(SessionReply::Done) => Ok(json!({})),
        // The instance's state is a better reason than what its host has observed.
        Err(failure) => Err(require_running(ctx, session).err().unwrap_or(failure).into()),
    }
}

fn store_unavailable() -> Failure {
    Failure::retryable("The control store is unavailable.")
}

/// A wrong token gets the same response as a session that has ended, so it reveals nothing. The read is linearizable, so
/// a token is invalid as soon as TerminateSession has returned.
async fn authenticate(ctx: &Context, account: &str, id: &str, token: &str) -> Result<Versioned<Session>, Failure> {
    let ended = || Failure::permanent("The session was terminated, or its token is invalid.");
    let key = active_key(&AccountId::new(account).map_err(|_| ended())?, id);
    let entry = ctx.meta.get(&key, Instant::now() + CALL_TIMEOUT).await.map_err(|_| store_unavailable())?;
    let entry = entry.ok_or_else(ended)?;
    let record: Session = from_stored(&entry.value).map_err(|_| ended())?;
    record.has_token(token).then_some(Versioned { key, revision: entry.mod_revision, record }).ok_or_else(ended)
}
