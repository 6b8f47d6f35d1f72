//! Uploads by an HTML form: <https://docs.aws.amazon.com/AmazonS3/latest/API/RESTObjectPOST.html>.
//!
//! After its signature and policy are checked, a form becomes a PutObject by its signer, with the file as the body.

mod file;
mod form;
pub mod fuzz;
mod policy;

use crate::errors::{denied, invalid_argument};
use crate::prelude::*;
use crate::web::{Exchange, HttpResponse, bad_argument, encode, escape, set_header, whole_body};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use breakwater_aws::content::{Authenticated, Authentication, Channel};
use breakwater_front::RouteBody;
use breakwater_protocols::{Protocol, Request, RestXml};
use breakwater_signatures::{ALGORITHM, Verifier};
use form::{FieldParser, Fields, Form};
use http::header::{CONTENT_LENGTH, CONTENT_TYPE, ETAG, LOCATION};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Uri};
use http_body_util::BodyExt;
use policy::Policy;
use std::ops::RangeInclusive;
use time::PrimitiveDateTime;
use time::macros::format_description;

/// The fields that are headers of PutObject. An entry that ends with a hyphen is a prefix.
const HEADER_FIELDS: &[&str] = &[
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-md5",
    "content-type",
    "expires",
    "x-amz-acl",
    "x-amz-checksum-",
    "x-amz-expected-bucket-owner",
    "x-amz-grant-",
    "x-amz-meta-",
    "x-amz-object-lock-",
    "x-amz-server-side-encryption",
    "x-amz-server-side-encryption-",
    "x-amz-storage-class",
    "x-amz-tagging",
    "x-amz-website-redirect-location",
];
const VERSION_4_FIELDS: &[&str] = &["x-amz-algorithm", "x-amz-credential", "x-amz-signature"];
const VERSION_2_FIELDS: &[&str] = &["awsaccesskeyid", "signature"];

fn required<'f>(fields: &'f Fields, name: &str) -> Result<&'f str, AwsError> {
    fields.get(&name.to_ascii_lowercase()).map(String::as_str).ok_or_else(|| {
        let advice = "If it is specified, please check the order of the fields.";
        bad_argument(name, "", format!("Bucket POST must contain a field named '{name}'.  {advice}"))
    })
}

/// Returns the form's signer, or None if it has no signature.
fn authenticate(verifier: &Verifier, fields: &Fields) -> Result<Option<Authenticated>, AwsError> {
    let has_any = |names: &[&str]| names.iter().any(|name| fields.contains_key(*name));
    let token = fields.get("x-amz-security-token").map(String::as_str);
    let mut authentication =
        Authentication { channel: Channel::Form, payload_hash: "UNSIGNED-PAYLOAD".to_owned(), ..Default::default() };
    let principal = if has_any(VERSION_4_FIELDS) {
        let (algorithm, date) = (required(fields, "X-Amz-Algorithm")?, required(fields, "X-Amz-Date")?);
        if algorithm != ALGORITHM {
            let message = format!("X-Amz-Algorithm only supports \"{ALGORITHM}\"");
            return Err(bad_argument("X-Amz-Algorithm", algorithm, message));
        }
        let signed = PrimitiveDateTime::parse(date, format_description!("[year][month][day]T[hour][minute][second]Z"));
        let message = "X-Amz-Date must be formatted as ISO 8601's basic format";
        let signed = signed.map_err(|_| bad_argument("X-Amz-Date", date, message))?;
        authentication.presigned_unix_s = Some(signed.assume_utc().unix_timestamp());
        let credential = (required(fields, "X-Amz-Credential")?, token);
        verifier.verify_policy(credential, required(fields, "policy")?, required(fields, "X-Amz-Signature")?)?
    } else if has_any(VERSION_2_FIELDS) {
        authentication.is_version_2 = true;
        let credential = (required(fields, "AWSAccessKeyId")?, token);
        verifier.verify_legacy_policy(credential, required(fields, "policy")?, required(fields, "Signature")?)?
    } else {
        return Ok(None);
    };
    Ok(Some(Authenticated { principal, authentication }))
}

/// Checks the fields against the form's policy, and returns the sizes that the file may have.
fn check_policy(fields: &Fields, now_unix_ms: i64) -> Result<RangeInclusive<u64>, AwsError> {
    let Some(encoded) = fields.get("policy") else { return Ok(0..=u64::MAX) };
    // Some encoders break lines.
    let document = BASE64_STANDARD.decode(encoded.split_ascii_whitespace().collect::<String>());
    let policy = Policy::parse(&document.map_err(|_| policy::invalid("Invalid 'Base64' encoding."))?)?;
    policy.check(fields, now_unix_ms)?;
    Ok(policy.sizes)
}

/// Converts the XML of the field `tagging` to the header `x-amz-tagging`.
fn tagging_header(xml: &str) -> Result<String, AwsError> {
    let operation = crate::web::model().operation("PutObjectTagging").ok_or_else(errors::malformed_xml)?;
    let (parts, ()) = http::Request::new(()).into_parts();
    let request = RestXml.read(operation, &Request { parts: &parts, body: xml.as_bytes() });
    let request = request.map_err(|_| errors::malformed_xml())?;
    let pair = |tag: &Value| Some(format!("{}={}", encode(tag["Key"].as_str()?), encode(tag["Value"].as_str()?)));
    let tags = request["Tagging"]["TagSet"].as_array().into_iter().flatten();
    let pairs: Option<Vec<String>> = tags.map(pair).collect();
    Ok(pairs.ok_or_else(errors::malformed_xml)?.join("&"))
}

fn add_headers(fields: &Fields, headers: &mut HeaderMap) -> Result<(), AwsError> {
    let is_header =
        |name: &str| HEADER_FIELDS.iter().any(|one| name == *one || one.ends_with('-') && name.starts_with(one));
    // Browsers send the inputs that were left empty.
    for (field, value) in fields.iter().filter(|(field, value)| !value.is_empty() || field.starts_with("x-amz-meta-")) {
        let (name, value) = match field.as_str() {
            "acl" => ("x-amz-acl", value.clone()),
            "tagging" => ("x-amz-tagging", tagging_header(value)?),
            "x-amz-checksum-algorithm" => ("x-amz-sdk-checksum-algorithm", value.clone()),
            name if is_header(name) => (name, value.clone()),
            _ => continue,
        };
        let (Ok(name), Ok(value)) = (name.parse::<HeaderName>(), HeaderValue::try_from(value)) else {
            return Err(invalid_argument(format!("The field {field} has characters that no header may have.")));
        };
        // Otherwise a field that the policy leaves open could replace one that it fixes.
        if headers.insert(&name, value).is_some() {
            return Err(invalid_argument(format!("Two fields of the form set the header {name}.")));
        }
    }
    Ok(())
}

async fn read_fields(parts: &Parts, body: &mut RouteBody) -> Result<Form, AwsError> {
    let content_type = parts.headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or_default();
    if !content_type.to_ascii_lowercase().starts_with("multipart/form-data") {
        return Err(errors::precondition("Bucket POST must be of the enclosure-type multipart/form-data"));
    }
    let mut parser = FieldParser::new(content_type)?;
    while let Some(Ok(frame)) = body.frame().await {
        if let Some(form) = parser.push(&frame.into_data().unwrap_or_default())? {
            return Ok(form);
        }
    }
    Err(form::malformed())
}

pub async fn serve(exchange: &Exchange<'_>, bucket: &Bucket, mut body: RouteBody) -> Result<HttpResponse, AwsError> {
    let Form { mut fields, file, rest } = read_fields(&exchange.parts, &mut body).await?;
    let key = required(&fields, "key")?.to_owned();
    if key.is_empty() {
        return Err(bad_argument("key", "", "User key must have a length greater than 0."));
    }
    let signer = authenticate(&exchange.web.verifier, &fields)?;
    if signer.is_none() && fields.contains_key("policy") {
        return Err(denied());
    }
    // The policy must name the bucket that receives the file, whatever the form's own field says.
    fields.insert("bucket".to_owned(), bucket.name.clone());
    let sizes = check_policy(&fields, exchange.web.ctx.clock.unix_ms())?;
    let (caller, _transfer) = match signer {
        Some(signer) => (signer, None),
        None => (exchange.anonymous(bucket, Channel::Form)?, Some(exchange.start_upload()?)),
    };
    let mut put = exchange.object_request(Method::PUT, &key, caller)?;
    add_headers(&fields, &mut put.headers)?;
    let response = exchange.send(&put, file::body(file, rest, body, sizes)).await?;
    if !response.status().is_success() {
        return Ok(response);
    }
    let location = exchange.url(&put.uri.to_string());
    Ok(success(response, &fields, &location))
}

/// Turns the response of PutObject into the one that the form requests.
fn success(mut response: HttpResponse, fields: &Fields, location: &str) -> HttpResponse {
    let field = |name: &str| fields.get(name).map_or("", String::as_str);
    let (bucket, key) = (field("bucket"), field("key"));
    let etag = response.headers().get(ETAG).and_then(|etag| etag.to_str().ok()).unwrap_or_default().to_owned();
    response.headers_mut().remove(CONTENT_LENGTH);
    set_header(&mut response, LOCATION, location);
    // As at AWS, a redirect that isn't a valid URL is ignored.
    let is_url = |url: &&str| url.parse::<Uri>().is_ok_and(|uri| matches!(uri.scheme_str(), Some("http" | "https")));
    let redirect = [field("success_action_redirect"), field("redirect")].into_iter().find(is_url);
    *response.status_mut() = match (redirect, field("success_action_status")) {
        (Some(url), _) => {
            let (url, fragment) = url.split_at(url.find('#').unwrap_or(url.len()));
            let separator = if url.contains('?') { '&' } else { '?' };
            let query = format!("bucket={bucket}&key={}&etag={}", encode(key), encode(&etag));
            set_header(&mut response, LOCATION, &format!("{url}{separator}{query}{fragment}"));
            StatusCode::SEE_OTHER
        }
        (None, "200") => StatusCode::OK,
        (None, "201") => {
            let (location, key) = (escape(location), escape(key));
            *response.body_mut() = whole_body(format!(
                "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<PostResponse><Location>{location}</Location>\
                 <Bucket>{bucket}</Bucket><Key>{key}</Key><ETag>{etag}</ETag></PostResponse>"
            ));
            set_header(&mut response, CONTENT_TYPE, "application/xml");
            StatusCode::CREATED
        }
        (None, _) => StatusCode::NO_CONTENT,
    };
    response
}
