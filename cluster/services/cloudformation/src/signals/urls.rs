//! The URLs of wait condition handles and of custom resources' responses. They accept an unsigned PUT: the secret in the
//! path authorizes it, and must not be logged.

use super::inbox::{self, Inbox, Signal, handles_prefix};
use crate::prelude::*;
use crate::record::receipts_prefix;
use breakwater_aws::mount::{Route, RouteBody};
use breakwater_templates::text;
use breakwater_types::{AccountId, Region, Scope};
use futures::future::BoxFuture;
use http::{HeaderValue, Method, Request, Response, StatusCode, header};
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper::body::{Bytes, Incoming};
use std::net::SocketAddr;
use std::time::Duration;
use uuid::Uuid;

pub const PATH: &str = "/_cloudformation";
/// AWS's limit of a custom resource's response.
const BODY_BYTES_MAX: usize = 4_096;
const BODY_TIMEOUT: Duration = Duration::from_secs(10);
const SECRET_CHARS: usize = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    Handle,
    Response,
}

/// The parts of a URL.
#[derive(Debug, PartialEq, Eq)]
pub struct Address {
    pub purpose: Purpose,
    pub scope: Scope,
    stack_id: String,
    secret: String,
}

/// Two random UUIDs have 244 random bits.
pub fn new_secret() -> String {
    format!("{}{}", Uuid::new_v4().simple(), Uuid::new_v4().simple())
}

impl Address {
    pub fn new(purpose: Purpose, stack: &Stack, secret: &str) -> Address {
        Address { purpose, scope: stack.scope.clone(), stack_id: stack.id.clone(), secret: secret.to_owned() }
    }

    /// Reads a URL, or its path.
    pub fn parse(region: &Region, url: &str) -> Option<Address> {
        let parts: Vec<&str> = url.rsplit_once(PATH)?.1.split('/').collect();
        let ["", purpose, account, stack_id, secret] = parts[..] else { return None };
        let purpose = match purpose {
            "handle" => Purpose::Handle,
            "response" => Purpose::Response,
            _ => return None,
        };
        let scope = Scope::new(AccountId::new(account).ok()?, region.clone());
        let is_valid = secret.len() == SECRET_CHARS && Uuid::try_parse(stack_id).is_ok();
        is_valid.then(|| Address { purpose, scope, stack_id: stack_id.to_owned(), secret: secret.to_owned() })
    }

    /// `endpoint` is the region's address for clients.
    pub fn url(&self, endpoint: &str) -> String {
        let purpose = if self.purpose == Purpose::Handle { "handle" } else { "response" };
        let (endpoint, account) = (endpoint.trim_end_matches('/'), self.scope.account.as_str());
        format!("{endpoint}{PATH}/{purpose}/{account}/{}/{}", self.stack_id, self.secret)
    }

    /// The key of its inbox.
    pub fn key(&self) -> Vec<u8> {
        let prefix = match self.purpose {
            Purpose::Handle => handles_prefix(&self.scope, &self.stack_id),
            Purpose::Response => [&receipts_prefix(&self.scope, &self.stack_id)[..], b"response/"].concat(),
        };
        [&prefix, self.secret.as_bytes()].concat()
    }
}

/// Reads the message to a handle.
fn signal(body: &[u8]) -> Result<Signal, AwsError> {
    let members: Map<String, Value> = serde_json::from_slice(body).unwrap_or_default();
    let member = |name: &str| members.get(name).and_then(text).unwrap_or_default();
    let (status, unique_id) = (member("Status"), member("UniqueId"));
    if !matches!(status.as_str(), "SUCCESS" | "FAILURE") || unique_id.is_empty() {
        return Err(invalid("A signal is a JSON object with a UniqueId, and the Status SUCCESS or FAILURE."));
    }
    Ok(Signal { unique_id, is_success: status == "SUCCESS", reason: member("Reason"), data: member("Data") })
}

fn denied() -> AwsError {
    AwsError::new("AccessDenied", 403, "The URL is invalid, or has expired.")
}

#[derive(Clone)]
pub struct Urls {
    pub ctx: Arc<Context>,
    pub region: Region,
}

impl Urls {
    async fn add(&self, address: &Address, signal: Signal) -> Result<(), AwsError> {
        inbox::commit(&self.ctx, || async {
            let mut stored = inbox::read::<Inbox>(&self.ctx, &address.key()).await?.ok_or_else(denied)?;
            let ops = if stored.record.add(signal.clone())? { vec![stored.put()?] } else { vec![] };
            Ok(Change { compares: vec![stored.unchanged()], ops, response: Value::Null })
        })
        .await
    }

    async fn receive(&self, request: Request<Incoming>) -> Result<(), AwsError> {
        if request.method() != Method::PUT {
            return Err(AwsError::new("MethodNotAllowed", 405, "Only PUT is supported."));
        }
        let address = Address::parse(&self.region, request.uri().path()).ok_or_else(denied)?;
        let body = tokio::time::timeout(BODY_TIMEOUT, Limited::new(request.into_body(), BODY_BYTES_MAX).collect());
        let body = match body.await {
            Ok(Ok(body)) => body.to_bytes(),
            Ok(Err(e)) if e.is::<LengthLimitError>() => {
                // As at AWS, the resource fails at once, instead of at its timeout.
                if address.purpose == Purpose::Response {
                    let reason = "Response object is too long.".to_owned();
                    self.add(&address, Signal { reason, ..Signal::default() }).await?;
                }
                return Err(AwsError::new("EntityTooLarge", 413, format!("The limit is {BODY_BYTES_MAX} bytes.")));
            }
            _ => return Err(AwsError::client("IncompleteBody", "The request's body is incomplete.")),
        };
        let signal = match address.purpose {
            Purpose::Handle => signal(&body)?,
            Purpose::Response => {
                Signal { is_success: true, data: String::from_utf8_lossy(&body).into_owned(), ..Signal::default() }
            }
        };
        self.add(&address, signal).await
    }
}

impl Route for Urls {
    fn serve(&self, request: Request<Incoming>, _source: SocketAddr) -> BoxFuture<'static, Response<RouteBody>> {
        let urls = self.clone();
        Box::pin(async move {
            let (status, text) = match urls.receive(request).await {
                Ok(()) => (200, String::new()),
                Err(e) => (e.status, json!({"Code": e.code, "Message": e.message}).to_string()),
            };
            let mut response = Response::new(Full::<Bytes>::from(text).map_err(|never| match never {}).boxed());
            *response.status_mut() = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
            response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
            response
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_complete_url_has_an_address() {
        let region = Region::new("us-east-1").unwrap();
        let scope = Scope::new(AccountId::new("123456789012").unwrap(), region.clone());
        let address =
            Address { purpose: Purpose::Handle, scope, stack_id: Uuid::new_v4().to_string(), secret: new_secret() };
        let url = address.url("http://127.0.0.1:4566/");
        for wrong in [&url[..url.len() - 1], &format!("{url}/"), &url.replace("handle", "receipt"), PATH, ""] {
            assert_eq!(Address::parse(&region, wrong), None, "{wrong}");
        }
        assert_eq!(Address::parse(&region, &url), Some(address));
    }
}
