//! The requests that browsers send: CORS, upload forms, websites, and requests without a signature.
//!
//! This module authorizes nothing. It identifies the caller, and passes an ordinary S3 request to the front door.

mod limits;
mod text;

pub use text::{
    bad_argument, empty_response, encode, encode_path, escape, log_if_internal, set_header, whole_body, xml_error,
};

use crate::acl::OWNERSHIP;
use crate::errors::{denied, from_store, no_bucket};
use crate::prelude::*;
use crate::record::bucket_key;
use crate::requests::decoded;
use crate::{cors, post, website};
use breakwater_aws::Principal;
use breakwater_aws::content::{Authenticated, Authentication, Channel};
use breakwater_front::objects::{bucket_of, is_control, normalized, website_of};
use breakwater_front::{Next, RouteBody, WebHandler};
use breakwater_meta::records::from_stored;
use breakwater_protocols::{Model, Protocol, Request, RestXml};
use breakwater_signatures::{Verifier, is_legacy, is_unsigned, service_of};
use futures::future::BoxFuture;
use http::header::{
    AUTHORIZATION, CONTENT_LENGTH, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HOST, ORIGIN, REFERER, USER_AGENT,
};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method};
use http_body_util::BodyExt;
use hyper::body::Body;
use limits::{Limits, Transfer};
use std::time::Duration;
use tokio::time::Instant;

pub type HttpResponse = http::Response<RouteBody>;

const STORE_TIMEOUT: Duration = Duration::from_secs(5);
/// Larger responses count as transfers.
const SMALL_RESPONSE_BYTES_MAX: u64 = 256 << 10;
/// Documents are parsed before authorization. This suffices for DeleteObjects with 1,000 long keys.
const DOCUMENT_BYTES_MAX: u64 = 2 << 20;

pub fn model() -> &'static Model {
    breakwater_models::get("s3").expect("the model is embedded")
}

/// Returns the handler that serves browsers: forms, unsigned requests, CORS and websites.
pub fn web_handler(platform: &breakwater_resources::Platform, context: Arc<Context>) -> Arc<dyn WebHandler> {
    let verifier = Verifier::new(platform.region.as_str(), platform.secret_keys.clone(), platform.clock.clone());
    Arc::new(Web::new(context, verifier))
}

pub struct Web {
    pub ctx: Arc<Context>,
    pub verifier: Verifier,
    limits: Limits,
}

impl Web {
    pub fn new(ctx: Arc<Context>, verifier: Verifier) -> Web {
        Web { ctx, verifier, limits: Limits::default() }
    }
}

fn content_length(headers: &HeaderMap) -> Option<u64> {
    headers.get(CONTENT_LENGTH)?.to_str().ok()?.parse().ok()
}

/// Whether an unsigned request for `/` is a call of another service, as those of STS are.
fn is_other_api(parts: &Parts) -> bool {
    let content_type = parts.headers.get(CONTENT_TYPE).map_or(&b""[..], HeaderValue::as_bytes);
    let has_action = parts.uri.query().is_some_and(breakwater_aws::query::names_action);
    has_action || parts.method == Method::POST && content_type.starts_with(b"application/x-www-form-urlencoded")
}

/// Returns S3's error for a signature from which the front door can't tell the service.
fn unreadable_signature(parts: &Parts) -> Option<AwsError> {
    let (headers, query) = (&parts.headers, parts.uri.query());
    if let Some(authorization) = headers.get(AUTHORIZATION) {
        let message = "The authorization mechanism you have provided is not supported. Please use AWS4-HMAC-SHA256.";
        return authorization.as_bytes().starts_with(b"AWS ").then(|| errors::invalid_request(message));
    }
    let is_presigned = query.is_some_and(|query| query.contains("X-Amz-Algorithm=")) && !is_legacy(query);
    let message = "Query-string authentication version 4 requires valid X-Amz-Algorithm, X-Amz-Credential, \
                   X-Amz-Signature, X-Amz-Date, X-Amz-SignedHeaders, and X-Amz-Expires parameters.";
    (is_presigned && service_of(headers, query).is_none())
        .then(|| AwsError::client("AuthorizationQueryParametersError", message))
}

impl WebHandler for Web {
    fn accepts(&self, parts: &Parts) -> bool {
        let (headers, query) = (&parts.headers, parts.uri.query());
        if website_of(headers).is_some() {
            return true;
        }
        if headers.contains_key("x-amz-target") || is_control(parts) {
            return false;
        }
        let (is_bucket_host, is_root) = (bucket_of(headers).is_some(), parts.uri.path() == "/");
        if is_root && !is_bucket_host {
            return false;
        }
        if is_unsigned(headers, query) {
            return !(is_root && is_other_api(parts));
        }
        if !is_root && unreadable_signature(parts).is_some() {
            return true;
        }
        (is_bucket_host || headers.contains_key(ORIGIN) || parts.method == Method::OPTIONS)
            && (is_legacy(query) || service_of(headers, query).is_some_and(|service| service == "s3"))
    }

    fn serve(&self, parts: Parts, body: RouteBody, next: Next) -> BoxFuture<'_, HttpResponse> {
        Box::pin(async move {
            let exchange = Exchange { web: self, parts, next };
            let mut response = exchange.serve(body).await.unwrap_or_else(xml_error);
            // A bucket's host name is an origin of its own, on which the console is never served.
            if bucket_of(&exchange.parts.headers).is_some() {
                response.headers_mut().remove(CONTENT_SECURITY_POLICY);
            }
            response
        })
    }
}

/// One request in progress.
pub struct Exchange<'w> {
    pub web: &'w Web,
    pub parts: Parts,
    next: Next,
}

impl Exchange<'_> {
    async fn serve(&self, body: RouteBody) -> Result<HttpResponse, AwsError> {
        let (parts, is_website) = (&self.parts, website_of(&self.parts.headers).is_some());
        let is_preflight = parts.method == Method::OPTIONS;
        if !is_website && !is_preflight && !is_unsigned(&parts.headers, parts.uri.query()) {
            return self.serve_signed(body).await;
        }
        self.web.limits.count_request(self.next.source.ip())?;
        let turn = self.web.limits.turn().await?;
        let bucket = self.find_bucket().await?;
        drop(turn);
        let (name, key) = self.address();
        let bucket = match bucket {
            // A host such as `dynamodb.localhost` keeps the health page and the preflights of other services.
            None if parts.uri == "/" && !is_website && parts.method.is_safe() => return self.send(parts, body).await,
            _ if is_preflight => return cors::preflight(bucket.as_ref(), &parts.headers, key.is_empty()),
            None if is_website => return Ok(website::error_page(&no_bucket(&name))),
            None => return Err(no_bucket(&name)),
            Some(bucket) => bucket,
        };
        let mut response = if is_website {
            website::serve(self, &bucket, key).await.unwrap_or_else(|e| website::error_page(&e))
        } else {
            self.serve_unsigned(&bucket, key.is_empty(), body).await.unwrap_or_else(xml_error)
        };
        cors::add_headers(&bucket, parts, &mut response);
        Ok(response)
    }

    async fn serve_signed(&self, body: RouteBody) -> Result<HttpResponse, AwsError> {
        if let Some(error) = unreadable_signature(&self.parts) {
            return Err(error);
        }
        let mut response = self.send(&self.parts, body).await?;
        // After an error the signature may have been invalid, so reading the bucket counts as anonymous work.
        let may_read =
            || response.status().is_success() || self.web.limits.count_request(self.next.source.ip()).is_ok();
        if self.parts.headers.contains_key(ORIGIN) && may_read() {
            match self.find_bucket().await {
                Ok(Some(bucket)) => cors::add_headers(&bucket, &self.parts, &mut response),
                Ok(None) => {}
                Err(e) => tracing::warn!(error = %e, "failed to read CORS rules, responding without their headers"),
            }
        }
        Ok(response)
    }

    async fn serve_unsigned(
        &self,
        bucket: &Bucket,
        is_bucket: bool,
        body: RouteBody,
    ) -> Result<HttpResponse, AwsError> {
        let operation = RestXml.operation(model(), &Request { parts: &*normalized(&self.parts)?, body: b"" });
        let Ok(operation) = operation else {
            return match is_bucket && self.parts.method == Method::POST {
                true => post::serve(self, bucket, body).await,
                false => self.send(&self.parts, whole_body("")).await,
            };
        };
        let caller = self.anonymous(bucket, Channel::Api)?;
        self.check_anonymous_call(bucket, operation.name())?;
        let is_short = body.size_hint().upper().is_some_and(|bytes| bytes <= DOCUMENT_BYTES_MAX);
        if !operation.takes_bytes() && !is_short {
            return Err(AwsError::client("MaxMessageLengthExceeded", "Your request was too big."));
        }
        let mut parts = self.parts.clone();
        parts.extensions.insert(caller);
        if body.is_end_stream() {
            return self.send_without_body(&parts).await;
        }
        let _transfer = self.start_upload()?;
        self.send(&parts, body).await
    }

    /// Refuses what AWS never allows without a signature.
    fn check_anonymous_call(&self, bucket: &Bucket, operation: &str) -> Result<(), AwsError> {
        let refused = |action: &str| {
            Err(AwsError {
                message: format!("Anonymous users cannot {action}.  Please authenticate.").into(),
                ..denied()
            })
        };
        match operation {
            "CreateBucket" => Err(denied()),
            "CopyObject" | "UploadPartCopy" => refused("copy objects"),
            "CreateMultipartUpload" => refused("initiate multipart uploads"),
            _ if self
                .web
                .ctx
                .operations
                .iter()
                .any(|entry| entry.name == operation && entry.plane == Plane::Control) =>
            {
                self.web.limits.count_management_call(&bucket.account)
            }
            _ => Ok(()),
        }
    }

    /// Returns the bucket's name, and the key as it was sent.
    fn address(&self) -> (String, &str) {
        let path = self.parts.uri.path();
        let path = path.strip_prefix('/').unwrap_or(path);
        let (name, key) = match bucket_of(&self.parts.headers) {
            Some(name) => (name, path),
            None => path.split_once('/').unwrap_or((path, "")),
        };
        (decoded(name).unwrap_or_default(), key)
    }

    async fn find_bucket(&self) -> Result<Option<Bucket>, AwsError> {
        let (name, _) = self.address();
        if !(3..=63).contains(&name.len()) {
            return Ok(None);
        }
        let entry = self.web.ctx.meta.get(&bucket_key(&name), Instant::now() + STORE_TIMEOUT).await;
        let entry = entry.map_err(|e| from_store(&e))?;
        entry.map(|entry| from_stored(&entry.value).map_err(AwsError::internal)).transpose()
    }

    /// Returns the anonymous caller. It has the bucket's account only so that its audit events reach the owner. A bucket
    /// with neither a policy nor ACLs refuses it at once, without an event.
    pub fn anonymous(&self, bucket: &Bucket, channel: Channel) -> Result<Authenticated, AwsError> {
        let ownership = bucket.settings.get(OWNERSHIP);
        if bucket.policy.is_none() && ownership.is_some_and(|controls| controls.contains("BucketOwnerEnforced")) {
            return Err(denied());
        }
        let authentication = Authentication { channel, is_anonymous: true, ..Default::default() };
        Ok(Authenticated { principal: Arc::new(Principal::anonymous(bucket.account.clone())), authentication })
    }

    pub fn start_upload(&self) -> Result<Transfer, AwsError> {
        self.web.limits.start_upload(self.next.source.ip(), content_length(&self.parts.headers))
    }

    /// Builds a request for an object of this request's bucket. Of the client's headers it has those that policies see.
    pub fn object_request(&self, method: Method, key: &str, caller: Authenticated) -> Result<Parts, AwsError> {
        let path = match bucket_of(&self.parts.headers) {
            Some(_) => format!("/{}", encode_path(key)),
            None => format!("/{}/{}", self.address().0, encode_path(key)),
        };
        let request = http::Request::builder().method(method).uri(path).extension(caller).body(());
        let (mut parts, ()) =
            request.map_err(|_| AwsError::client("KeyTooLongError", "Your key is too long"))?.into_parts();
        for name in [HOST, REFERER, USER_AGENT] {
            parts.headers.extend(self.parts.headers.get(&name).map(|value| (name.clone(), value.clone())));
        }
        Ok(parts)
    }

    pub async fn send(&self, parts: &Parts, body: RouteBody) -> Result<HttpResponse, AwsError> {
        let incomplete = || AwsError::client("IncompleteBody", "The request body terminated unexpectedly");
        self.next.send(parts, body).await.ok_or_else(incomplete)
    }

    /// Sends an anonymous request in its turn. A large response counts as a transfer until the client has read it.
    pub async fn send_without_body(&self, parts: &Parts) -> Result<HttpResponse, AwsError> {
        let _turn = self.web.limits.turn().await?;
        let response = self.send(parts, whole_body("")).await?;
        let bytes = response.body().size_hint().exact().or(content_length(response.headers()));
        if parts.method == Method::HEAD || bytes.is_some_and(|bytes| bytes <= SMALL_RESPONSE_BYTES_MAX) {
            return Ok(response);
        }
        let transfer = self.web.limits.start_download(self.next.source.ip())?;
        let hold_transfer = move |error| {
            let _ = &transfer;
            error
        };
        Ok(response.map(|body| RouteBody::new(body.map_err(hold_transfer))))
    }

    pub fn scheme(&self) -> &'static str {
        if self.next.is_secure() { "https" } else { "http" }
    }

    pub fn host(&self) -> &str {
        self.parts.headers.get(HOST).and_then(|host| host.to_str().ok()).unwrap_or_default()
    }

    /// Returns the URL of a path on the host that the client addressed.
    pub fn url(&self, path: &str) -> String {
        format!("{}://{}{path}", self.scheme(), self.host())
    }
}
