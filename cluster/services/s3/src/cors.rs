//! A bucket's CORS rules: <https://docs.aws.amazon.com/AmazonS3/latest/userguide/cors.html>.

use crate::errors::{invalid_request, malformed_xml};
use crate::prelude::*;
use crate::settings::{not_set, remove_setting, setting, store_setting};
use crate::web::{HttpResponse, empty_response, set_header};
use http::request::Parts;
use http::{HeaderMap, HeaderName, StatusCode, header};
use serde::Serialize;

const SETTING: &str = "CORSConfiguration";
const METHODS: &[&str] = &["DELETE", "GET", "HEAD", "POST", "PUT"];
const RULES_MAX: usize = 100;
const CONFIGURATION_BYTES_MAX: usize = 64 << 10;
const ID_CHARS_MAX: usize = 255;
/// Each is compared with every pattern, for a client without credentials.
const REQUESTED_HEADERS_MAX: usize = 200;

#[derive(Default, Serialize, Deserialize)]
struct Configuration {
    #[serde(rename = "CORSRules", default)]
    rules: Vec<Rule>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Rule {
    #[serde(rename = "ID", skip_serializing_if = "Option::is_none")]
    id: Option<String>,
    allowed_headers: Vec<String>,
    allowed_methods: Vec<String>,
    allowed_origins: Vec<String>,
    expose_headers: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    max_age_seconds: Option<i64>,
}

/// Whether a text matches a pattern with at most one `*`.
fn matches(pattern: &str, text: &str) -> bool {
    match pattern.split_once('*') {
        Some((prefix, suffix)) => text.strip_prefix(prefix).is_some_and(|rest| rest.ends_with(suffix)),
        None => pattern == text,
    }
}

impl Rule {
    fn validate(&self) -> Result<(), AwsError> {
        let has_long_id = self.id.as_ref().is_some_and(|id| id.chars().count() > ID_CHARS_MAX);
        if self.allowed_methods.is_empty() || self.allowed_origins.is_empty() || has_long_id {
            return Err(malformed_xml());
        }
        if let Some(method) = self.allowed_methods.iter().find(|method| !METHODS.contains(&method.as_str())) {
            let problem = "Found unsupported HTTP method in CORS config.";
            return Err(invalid_request(format!("{problem} Unsupported method is {method}")));
        }
        for (element, patterns) in [("AllowedOrigin", &self.allowed_origins), ("AllowedHeader", &self.allowed_headers)]
        {
            if let Some(pattern) = patterns.iter().find(|pattern| pattern.matches('*').count() > 1) {
                return Err(invalid_request(format!("{element} \"{pattern}\" can not have more than one wildcard.")));
            }
        }
        match self.expose_headers.iter().find(|name| name.contains('*')) {
            Some(name) => Err(invalid_request(format!(
                "ExposeHeader \"{name}\" contains wildcard. We currently do not support wildcard for ExposeHeader."
            ))),
            None => Ok(()),
        }
    }

    fn allows(&self, request: &CorsRequest<'_>) -> bool {
        let has_headers = || {
            let patterns: Vec<String> = self.allowed_headers.iter().map(|name| name.to_ascii_lowercase()).collect();
            request.headers.iter().all(|name| patterns.iter().any(|pattern| matches(pattern, name)))
        };
        self.allowed_origins.iter().any(|pattern| matches(pattern, request.origin))
            && self.allowed_methods.iter().any(|method| method == request.method)
            && has_headers()
    }

    fn add_headers(&self, request: &CorsRequest<'_>, response: &mut HttpResponse) {
        let allows_any = self.allowed_origins.iter().any(|pattern| pattern == "*");
        let max_age = self.max_age_seconds.map(|seconds| seconds.to_string()).unwrap_or_default();
        for (name, value) in [
            (header::ACCESS_CONTROL_ALLOW_ORIGIN, if allows_any { "*" } else { request.origin }),
            (header::ACCESS_CONTROL_ALLOW_CREDENTIALS, if allows_any { "" } else { "true" }),
            (header::ACCESS_CONTROL_ALLOW_METHODS, &self.allowed_methods.join(", ")),
            (header::ACCESS_CONTROL_ALLOW_HEADERS, &request.headers.join(", ")),
            (header::ACCESS_CONTROL_EXPOSE_HEADERS, &self.expose_headers.join(", ")),
            (header::ACCESS_CONTROL_MAX_AGE, &max_age),
            (header::VARY, "Origin, Access-Control-Request-Headers, Access-Control-Request-Method"),
        ] {
            if !value.is_empty() {
                set_header(response, name, value);
            }
        }
    }
}

impl Configuration {
    fn of(bucket: &Bucket) -> Result<Option<Configuration>, AwsError> {
        bucket.settings.get(SETTING).map(|text| serde_json::from_str(text).map_err(AwsError::internal)).transpose()
    }

    /// The first rule that matches decides.
    fn rule(&self, request: &CorsRequest<'_>) -> Option<&Rule> {
        self.rules.iter().find(|rule| request.headers.len() <= REQUESTED_HEADERS_MAX && rule.allows(request))
    }
}

struct CorsRequest<'r> {
    origin: &'r str,
    method: &'r str,
    /// In lower case.
    headers: Vec<String>,
}

impl<'r> CorsRequest<'r> {
    fn read(headers: &'r HeaderMap, own_method: &'r str) -> Option<CorsRequest<'r>> {
        let text = |name: HeaderName| headers.get(name).and_then(|value| value.to_str().ok());
        let lines = headers.get_all(header::ACCESS_CONTROL_REQUEST_HEADERS).iter();
        let names = lines.filter_map(|line| line.to_str().ok()).flat_map(|line| line.split(',')).map(str::trim);
        Some(CorsRequest {
            origin: text(header::ORIGIN)?,
            method: text(header::ACCESS_CONTROL_REQUEST_METHOD).unwrap_or(own_method),
            headers: names.filter(|name| !name.is_empty()).map(str::to_ascii_lowercase).collect(),
        })
    }
}

/// Lets the page that sent a request read its response or error, if a rule allows that.
pub fn add_headers(bucket: &Bucket, parts: &Parts, response: &mut HttpResponse) {
    if let Some(request) = CorsRequest::read(&parts.headers, parts.method.as_str())
        && let Ok(Some(configuration)) = Configuration::of(bucket)
        && let Some(rule) = configuration.rule(&request)
    {
        rule.add_headers(&request, response);
    }
}

pub fn preflight(bucket: Option<&Bucket>, headers: &HeaderMap, is_bucket: bool) -> Result<HttpResponse, AwsError> {
    let request = CorsRequest::read(headers, "OPTIONS")
        .ok_or_else(|| AwsError::client("BadRequest", "Insufficient information. Origin request header needed."))?;
    let forbidden = |problem: &str, is_bucket: bool| {
        AwsError::new("AccessForbidden", 403, format!("CORSResponse: {problem}"))
            .with_extra("Method", json!(request.method))
            .with_extra("ResourceType", json!(if is_bucket { "BUCKET" } else { "OBJECT" }))
    };
    let configuration = Configuration::of(bucket.ok_or_else(|| forbidden("Bucket not found", true))?)?;
    let configuration = configuration.ok_or_else(|| forbidden("CORS is not enabled for this bucket.", true))?;
    if !METHODS.contains(&request.method) {
        return Err(AwsError::client(
            "BadRequest",
            format!("Invalid Access-Control-Request-Method: {}", request.method),
        ));
    }
    // The misspelling is AWS's.
    let problem = "This CORS request is not allowed. This is usually because the evalution of Origin, request method / \
                   Access-Control-Request-Method or Access-Control-Request-Headers are not whitelisted by the \
                   resource's CORS spec.";
    let rule = configuration.rule(&request).ok_or_else(|| forbidden(problem, is_bucket))?;
    let mut response = empty_response(StatusCode::OK);
    rule.add_headers(&request, &mut response);
    Ok(response)
}

#[derive(Deserialize)]
pub struct PutRequest {
    #[serde(rename = "CORSConfiguration", default)]
    configuration: Configuration,
}

setting!(PutBucketCors, Access::Write, "PutBucketCORS", request = PutRequest, |it| {
    let configuration = &it.request.configuration;
    let stored = json!(configuration);
    if !(1..=RULES_MAX).contains(&configuration.rules.len()) || stored.to_string().len() > CONFIGURATION_BYTES_MAX {
        return Err(malformed_xml());
    }
    configuration.rules.iter().try_for_each(Rule::validate)?;
    it.ctx.check_upgraded()?;
    store_setting(it.ctx, it.call, it.bucket, SETTING, &stored).await
});

setting!(GetBucketCors, Access::Read, "GetBucketCORS", |it| match Configuration::of(it.bucket)? {
    Some(configuration) => Ok(json!(configuration)),
    None => Err(not_set("NoSuchCORSConfiguration", "The CORS configuration does not exist", it.bucket)),
});

setting!(DeleteBucketCors, Access::Write, "PutBucketCORS", |it| {
    remove_setting(it.ctx, it.call, it.bucket, SETTING).await
});

/// A target of `tests/fuzz`, for rules, an origin, a method and requested headers. No response allows another origin.
pub fn fuzz_cors(data: &[u8]) {
    let Ok((rules, origin, method, names)) = serde_json::from_slice::<(Vec<Rule>, String, String, String)>(data) else {
        return;
    };
    let (Ok(origin), Ok(names)) = (origin.parse(), names.parse()) else { return };
    let headers = HeaderMap::from_iter([(header::ORIGIN, origin), (header::ACCESS_CONTROL_REQUEST_HEADERS, names)]);
    let configuration = Configuration { rules: rules.into_iter().filter(|rule| rule.validate().is_ok()).collect() };
    let Some(request) = CorsRequest::read(&headers, &method) else { return };
    let Some(rule) = configuration.rule(&request) else { return };
    let mut response = empty_response(StatusCode::OK);
    rule.add_headers(&request, &mut response);
    let allowed = response.headers().get(header::ACCESS_CONTROL_ALLOW_ORIGIN);
    let has_credentials = response.headers().contains_key(header::ACCESS_CONTROL_ALLOW_CREDENTIALS);
    assert!(allowed.is_none_or(|allowed| allowed == request.origin || allowed == "*" && !has_credentials));
    assert!(METHODS.contains(&request.method));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_matches_any_text_between_its_prefix_and_suffix() {
        for (pattern, text, expected) in [
            ("http://*.example.com", "http://a.b.example.com", true),
            ("http://*.example.com", "http://a.example.com.evil.test", false),
            ("ab*ba", "aba", false),
            ("ab*ba", "abba", true),
            ("http://example.com", "http://example.com:81", false),
        ] {
            assert_eq!(matches(pattern, text), expected, "{pattern} {text}");
        }
    }
}
