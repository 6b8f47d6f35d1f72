//! Relays requests, exactly as their clients signed them, to another front door of the region that has their service.

use crate::body::Room;
use crate::connection::AnswerBody;
use breakwater_aws::audit::Tls;
use breakwater_aws::error::AwsError;
use breakwater_faults_contract::api::{ApiFault, Effect};
use breakwater_signatures::service_of;
use bytes::Bytes;
use futures::future::BoxFuture;
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode, header};
use http_body_util::{BodyExt, Limited};
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use std::time::Duration;
use tokio::time::Instant;

/// The most that one call between nodes can carry.
pub const OBJECT_BYTES_MAX: usize = 15 << 20;
pub const TOO_LARGE: &str = "Through the data nodes' port, one request can carry 15 MiB of an object at most. \
                             Use the region's AWS endpoint.";
/// The other front door gives a request 30 s more once it has written, and then its response has to arrive.
const OVERTIME: Duration = Duration::from_secs(35);
/// More than a function runs, or a copy of an object takes.
const WAIT_MAX: Duration = Duration::from_secs(20 * 60);
const CODE_UPLOAD_WAIT: Duration = Duration::from_secs(120);
const LONG_POLL_WAIT: Duration = Duration::from_secs(20);
const COPY_SOURCE: &str = "x-amz-copy-source";

type Headers = Vec<(String, Bytes)>;

/// This type is sent between nodes and never stored.
#[derive(Debug, Serialize, Deserialize)]
pub struct RelayedRequest {
    method: String,
    uri: String,
    headers: Headers,
    body: Bytes,
    pub(crate) source: SocketAddr,
    /// The TLS version and cipher, if the client used TLS.
    tls: Option<(String, String)>,
}

/// This type is sent between nodes and never stored.
#[derive(Debug, Serialize, Deserialize)]
pub struct RelayedResponse {
    status: u16,
    headers: Headers,
    body: Bytes,
}

/// Sends requests to the other front doors.
pub trait Relay: Send + Sync + 'static {
    fn relay(
        &self,
        request: RelayedRequest,
        deadline: Instant,
    ) -> BoxFuture<'static, Result<RelayedResponse, AwsError>>;
}

/// Returns how long a request's operation may wait. This node lacks the services' lists of operations, so each operation
/// that `waits` needs a case here.
pub(crate) fn operation_wait(parts: &Parts) -> Duration {
    let text_of = |name: &str| parts.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let (path, query) = (parts.uri.path(), parts.uri.query());
    let is_copy = || parts.headers.contains_key(COPY_SOURCE) || query.is_some_and(|query| query.contains(COPY_SOURCE));
    // The paths of Lambda's API begin with a date. Any other is that of a function URL.
    let runs_function =
        || path.contains("/invocations") || !path.starts_with("/20") || text_of("host").contains(".lambda-url.");
    let target = text_of("x-amz-target");
    match service_of(&parts.headers, query).as_deref() {
        Some("lambda") if runs_function() => WAIT_MAX,
        Some("lambda") if parts.method != Method::GET => CODE_UPLOAD_WAIT,
        Some("s3") if is_copy() => WAIT_MAX,
        // The Query protocol names the operation in the body.
        Some("sqs") if target.is_empty() || target.ends_with(".ReceiveMessage") => LONG_POLL_WAIT,
        _ => Duration::ZERO,
    }
}

/// Returns how long these injected faults can delay a request.
pub(crate) fn injected_wait(faults: &[ApiFault]) -> Duration {
    let each = faults.iter().map(|fault| match fault.effect {
        Effect::Delay { ms } | Effect::Outage { hang_ms: ms } => ms,
        Effect::Error(_) => 0,
    });
    Duration::from_millis(each.fold(0, u64::saturating_add)).min(WAIT_MAX)
}

/// The other front door enforces the operation's deadline, and the one here ends the call if that node is stuck. It also
/// limits the requests that wait, so these give up their room here after `timeout`.
pub(crate) async fn send(
    relay: &dyn Relay,
    request: RelayedRequest,
    room: Room,
    timeout: Duration,
    wait: Duration,
) -> Result<RelayedResponse, AwsError> {
    let mut response = relay.relay(request, Instant::now() + timeout + wait + OVERTIME);
    let early = tokio::time::timeout(timeout, &mut response).await;
    drop(room);
    match early {
        Ok(response) => response,
        Err(_) => response.await,
    }
}

fn encode_headers(headers: &HeaderMap) -> Headers {
    let encode =
        |(name, value): (&HeaderName, &HeaderValue)| (name.to_string(), Bytes::copy_from_slice(value.as_bytes()));
    headers.iter().map(encode).collect()
}

fn decode_headers(headers: Headers) -> Option<HeaderMap> {
    let decode = |(name, value): (String, Bytes)| {
        Some((name.parse::<HeaderName>().ok()?, HeaderValue::from_bytes(&value).ok()?))
    };
    headers.into_iter().map(decode).collect()
}

impl RelayedRequest {
    pub(crate) fn new(parts: &Parts, body: Bytes, source: SocketAddr, tls: Option<&Tls>) -> Self {
        RelayedRequest {
            method: parts.method.to_string(),
            uri: parts.uri.to_string(),
            headers: encode_headers(&parts.headers),
            body,
            source,
            tls: tls.map(|tls| (tls.version.clone(), tls.cipher.clone())),
        }
    }

    pub(crate) fn tls(&self) -> Option<Tls> {
        self.tls.clone().map(|(version, cipher)| Tls { version, cipher })
    }

    /// Returns None if the request isn't valid HTTP.
    pub(crate) fn into_parts(self) -> Option<(Parts, Bytes)> {
        let mut request = Request::builder().method(self.method.as_str()).uri(self.uri).body(()).ok()?;
        *request.headers_mut() = decode_headers(self.headers)?;
        Some((request.into_parts().0, self.body))
    }
}

impl RelayedResponse {
    /// Returns None if the body is too long or ends early.
    pub(crate) async fn new(response: Response<AnswerBody>, bytes_max: usize) -> Option<Self> {
        let (parts, body) = response.into_parts();
        let body = Limited::new(body, bytes_max).collect().await.ok()?.to_bytes();
        Some(RelayedResponse { status: parts.status.as_u16(), headers: encode_headers(&parts.headers), body })
    }

    /// Returns None if the response isn't valid HTTP.
    pub(crate) fn into_response(self) -> Option<Response<AnswerBody>> {
        let mut response = Response::new(AnswerBody::whole(self.body));
        *response.status_mut() = StatusCode::from_u16(self.status).ok()?;
        *response.headers_mut() = decode_headers(self.headers)?;
        // This header applies only to the other front door's connection.
        response.headers_mut().remove(header::CONNECTION);
        Some(response)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    /// Fails with the whole seconds that the call may take.
    struct ReportsDeadline;

    impl Relay for ReportsDeadline {
        fn relay(&self, _: RelayedRequest, deadline: Instant) -> BoxFuture<'static, Result<RelayedResponse, AwsError>> {
            let seconds = (deadline - Instant::now()).as_secs();
            std::future::ready(Err(AwsError::client("Deadline", seconds.to_string()))).boxed()
        }
    }

    #[tokio::test]
    async fn only_operations_that_wait_get_a_long_deadline() {
        for (service, method, path, (name, value), expected_s) in [
            ("iam", "POST", "/", ("host", "localhost"), 45_u64),
            ("sqs", "POST", "/", ("x-amz-target", "AmazonSQS.SendMessage"), 45),
            ("sqs", "POST", "/", ("x-amz-target", "AmazonSQS.ReceiveMessage"), 65),
            ("s3", "PUT", "/bucket/key", ("host", "localhost"), 45),
            ("s3", "PUT", "/bucket/key", (COPY_SOURCE, "bucket/other"), 1_245),
            ("lambda", "GET", "/2015-03-31/functions/f", ("host", "localhost"), 45),
            ("lambda", "PUT", "/2015-03-31/functions/f/code", ("host", "localhost"), 165),
            ("lambda", "POST", "/2015-03-31/functions/f/invocations", ("host", "localhost"), 1_245),
        ] {
            let scope = format!("AKID/20250101/us-east-1/{service}/aws4_request");
            let authorization = format!("AWS4-HMAC-SHA256 Credential={scope}, SignedHeaders=host, Signature=00");
            let request = Request::builder().method(method).uri(path).header(name, value);
            let (parts, ()) = request.header(header::AUTHORIZATION, authorization).body(()).unwrap().into_parts();
            let request = RelayedRequest::new(&parts, Bytes::new(), ([127, 0, 0, 1], 1).into(), None);
            let (timeout, wait) = (Duration::from_secs(10), operation_wait(&parts));
            let error = send(&ReportsDeadline, request, Room::default(), timeout, wait).await.unwrap_err();
            let seconds: u64 = error.message.parse().unwrap();
            assert!((expected_s - 10..=expected_s).contains(&seconds), "{service} {method} {path}: {seconds}");
        }
    }
}
