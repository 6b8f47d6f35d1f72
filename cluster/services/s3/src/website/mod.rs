//! Static websites on `BUCKET.s3-website.localhost`. Every object is read by an anonymous GetObject or HeadObject.
//!
//! <https://docs.aws.amazon.com/AmazonS3/latest/userguide/WebsiteHosting.html>

mod configuration;

pub use configuration::{DeleteBucketWebsite, GetBucketWebsite, PutBucketWebsite, fuzz_website};

use crate::errors::{denied, no_key};
use crate::prelude::*;
use crate::requests::decoded;
use crate::web::{
    Exchange, HttpResponse, empty_response, encode_path, escape, log_if_internal, set_header, whole_body,
};
use breakwater_aws::content::Channel;
use configuration::{Configuration, Redirect};
use http::{HeaderName, Method, StatusCode, header};

const CONDITIONS: &[HeaderName] = &[
    header::IF_MATCH,
    header::IF_MODIFIED_SINCE,
    header::IF_NONE_MATCH,
    header::IF_RANGE,
    header::IF_UNMODIFIED_SINCE,
    header::RANGE,
];

fn redirect(status: StatusCode, location: &str) -> HttpResponse {
    let mut response = empty_response(status);
    set_header(&mut response, header::LOCATION, location);
    response
}

/// The page for an error that has no error document.
pub fn error_page(e: &AwsError) -> HttpResponse {
    log_if_internal(e);
    let status = StatusCode::from_u16(e.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let extra = e.extra.iter().flat_map(|extra| extra.iter());
    let details = extra.filter_map(|(name, value)| Some((name.as_str(), value.as_str()?)));
    let items = [("Code", &*e.code), ("Message", &*e.message)].into_iter().chain(details);
    let items: Vec<String> = items.map(|(name, value)| format!("<li>{name}: {}</li>", escape(value))).collect();
    let mut response = empty_response(status);
    set_header(&mut response, header::CONTENT_TYPE, "text/html; charset=utf-8");
    *response.body_mut() = whole_body(format!(
        "<html>\n<head><title>{status}</title></head>\n<body>\n<h1>{status}</h1>\n<ul>\n{}\n</ul>\n</body>\n</html>\n",
        items.join("\n")
    ));
    response
}

struct Visit<'a> {
    exchange: &'a Exchange<'a>,
    bucket: &'a Bucket,
    configuration: Configuration,
    /// The request's path without its first slash.
    key: String,
}

impl Visit<'_> {
    fn follow(&self, target: &Redirect, prefix: &str) -> HttpResponse {
        let path = target.path(&self.key, prefix);
        let scheme = target.protocol.as_deref().unwrap_or(self.exchange.scheme());
        let host = target.host_name.as_deref().unwrap_or(self.exchange.host());
        let query = self.exchange.parts.uri.query().filter(|_| !path.contains('?'));
        let query = query.map(|query| format!("?{query}")).unwrap_or_default();
        let status = target.http_redirect_code.as_ref().and_then(|code| code.parse().ok());
        redirect(status.unwrap_or(StatusCode::MOVED_PERMANENTLY), &format!("{scheme}://{host}/{path}{query}"))
    }

    fn route(&self, error: Option<StatusCode>) -> Option<HttpResponse> {
        self.configuration.route(&self.key, error).map(|(target, prefix)| self.follow(target, prefix))
    }

    /// `headers` are those of the client's headers that apply to this object.
    async fn read(&self, method: &Method, key: &str, headers: &[HeaderName]) -> Result<HttpResponse, AwsError> {
        let Ok(caller) = self.exchange.anonymous(self.bucket, Channel::Website) else {
            return Ok(empty_response(StatusCode::FORBIDDEN));
        };
        let mut parts = self.exchange.object_request(method.clone(), key, caller)?;
        for name in headers {
            parts.headers.extend(self.exchange.parts.headers.get(name).map(|value| (name.clone(), value.clone())));
        }
        self.exchange.send_without_body(&parts).await
    }

    async fn serve(&self) -> Result<HttpResponse, AwsError> {
        if let Some(target) = &self.configuration.redirect_all_requests_to {
            return Ok(self.follow(target, ""));
        }
        if let Some(redirect) = self.route(None) {
            return Ok(redirect);
        }
        let (method, key) = (&self.exchange.parts.method, &self.key);
        let suffix = self.configuration.index_document.as_ref().map_or("", |index| &index.suffix);
        let is_folder = key.is_empty() || key.ends_with('/');
        let object = if is_folder { format!("{key}{suffix}") } else { key.clone() };
        let response = self.read(method, &object, CONDITIONS).await?;
        if let Some(location) = response.headers().get("x-amz-website-redirect-location") {
            return Ok(redirect(StatusCode::MOVED_PERMANENTLY, &String::from_utf8_lossy(location.as_bytes())));
        }
        let status = response.status();
        let error = match status {
            StatusCode::NOT_FOUND => no_key(&object),
            StatusCode::FORBIDDEN => denied(),
            _ => return Ok(self.route(Some(status)).unwrap_or(response)),
        };
        // A location that begins with two slashes would name another host.
        if !is_folder
            && !key.starts_with('/')
            && self.read(&Method::HEAD, &format!("{key}/{suffix}"), &[]).await?.status().is_success()
        {
            return Ok(redirect(StatusCode::FOUND, &format!("/{}/", encode_path(key))));
        }
        if let Some(redirect) = self.route(Some(status)) {
            return Ok(redirect);
        }
        let Some(document) = &self.configuration.error_document else { return Err(error) };
        let mut page = self.read(method, &document.key, &[]).await?;
        if !page.status().is_success() {
            return Err(error.with_extra("ErrorDocument", json!(format!("{} could not be read", document.key))));
        }
        *page.status_mut() = status;
        Ok(page)
    }
}

/// `path` is the request's, without its first slash.
pub async fn serve(exchange: &Exchange<'_>, bucket: &Bucket, path: &str) -> Result<HttpResponse, AwsError> {
    let method = &exchange.parts.method;
    if method != Method::GET && method != Method::HEAD {
        let message = "The specified method is not allowed against this resource.";
        return Err(AwsError::new("MethodNotAllowed", 405, message).with_extra("Method", json!(method.as_str())));
    }
    let key = decoded(path).ok_or_else(|| AwsError::client("InvalidURI", "Couldn't parse the specified URI."))?;
    Visit { exchange, bucket, configuration: Configuration::of(bucket)?, key }.serve().await
}
