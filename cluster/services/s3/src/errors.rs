//! S3's errors, with AWS's codes and messages.

use crate::attributes::{http_date, quoted};
use crate::record::Object;
use breakwater_aws::AwsError;
use breakwater_blobs::BlobError;
use breakwater_meta::MetaError;
use breakwater_protocols::RestXml;
use serde_json::{Value, json};

pub fn no_bucket(name: &str) -> AwsError {
    AwsError::new("NoSuchBucket", 404, "The specified bucket does not exist").with_extra("BucketName", json!(name))
}

pub fn no_key(key: &str) -> AwsError {
    AwsError::new("NoSuchKey", 404, "The specified key does not exist.").with_extra("Key", json!(key))
}

pub fn no_version(key: &str, version: &str) -> AwsError {
    AwsError::new("NoSuchVersion", 404, "The specified version does not exist.")
        .with_extra("Key", json!(key))
        .with_extra("VersionId", json!(version))
}

pub fn no_upload(id: &str) -> AwsError {
    let message = "The specified upload does not exist. The upload ID may be invalid, or the upload may have been aborted or completed.";
    AwsError::new("NoSuchUpload", 404, message).with_extra("UploadId", json!(id))
}

/// The current version of the key is this delete marker.
pub fn deleted(key: &str, marker: &Object) -> AwsError {
    let headers = json!({"x-amz-delete-marker": "true", "x-amz-version-id": marker.id()});
    no_key(key).with_extra(RestXml::ERROR_HEADERS, headers)
}

/// The request names a delete marker by its version id.
pub fn is_marker(marker: &Object) -> AwsError {
    let headers = json!({
        "allow": "DELETE",
        "last-modified": http_date(marker.written_unix_ms),
        "x-amz-delete-marker": "true",
        "x-amz-version-id": marker.id(),
    });
    not_allowed_on_marker("GET", headers)
}

fn not_allowed_on_marker(method: &str, headers: Value) -> AwsError {
    AwsError::new("MethodNotAllowed", 405, "The specified method is not allowed against this resource.")
        .with_extra("Method", json!(method))
        .with_extra("ResourceType", json!("DeleteMarker"))
        .with_extra(RestXml::ERROR_HEADERS, headers)
}

/// Converts the error of a read for an update, which is never allowed on a delete marker, even the current one.
pub fn for_update(e: AwsError) -> AwsError {
    let marker_headers = e.extra.as_ref().and_then(|extra| extra.get(RestXml::ERROR_HEADERS)).cloned();
    marker_headers.map_or(e, |headers| not_allowed_on_marker("PUT", headers))
}

/// The error has the headers that caches need to refresh their copy (RFC 9110, section 15.4.5).
pub fn not_modified(object: &Object) -> AwsError {
    let stored = |member: &str| object.attributes.headers.get(member).and_then(|text| text.parse::<Value>().ok());
    let expires = stored("Expires").and_then(|seconds| http_date((seconds.as_f64()? * 1_000.0) as i64));
    let headers = json!({
        "cache-control": stored("CacheControl"),
        "etag": quoted(&object.etag),
        "expires": expires,
        "last-modified": http_date(object.written_unix_ms),
        "x-amz-version-id": (!object.is_null).then(|| object.id()),
    });
    AwsError::new("NotModified", 304, "Not Modified").with_extra(RestXml::ERROR_HEADERS, headers)
}

pub fn unimplemented_header(header: &str) -> AwsError {
    AwsError::new("NotImplemented", 501, "A header you provided implies functionality that is not implemented")
        .with_extra("Header", json!(header))
}

pub fn malformed_xml() -> AwsError {
    let message = "The XML you provided was not well-formed or did not validate against our published schema";
    AwsError::client("MalformedXML", message)
}

pub fn denied() -> AwsError {
    AwsError::new("AccessDenied", 403, "Access Denied")
}

pub fn invalid_argument(message: impl Into<String>) -> AwsError {
    AwsError::client("InvalidArgument", message.into())
}

pub fn invalid_header(header: &str, message: impl Into<String>) -> AwsError {
    invalid_argument(message).with_extra("ArgumentName", json!(header))
}

pub fn invalid_value(argument: &str, value: &str, message: impl Into<String>) -> AwsError {
    invalid_header(argument, message).with_extra("ArgumentValue", json!(value))
}

pub fn invalid_request(message: impl Into<String>) -> AwsError {
    AwsError::client("InvalidRequest", message.into())
}

/// The error for a feature of AWS that the region lacks.
pub fn not_implemented(what: &str) -> AwsError {
    AwsError::new("NotImplemented", 501, format!("{what} is not available in this region yet"))
}

pub fn precondition(condition: &'static str) -> AwsError {
    AwsError::new("PreconditionFailed", 412, "At least one of the pre-conditions you specified did not hold")
        .with_extra("Condition", json!(condition))
}

/// The key was written or deleted during a multipart upload. The client has to start a new upload.
pub fn conditional_conflict(condition: &'static str, key: &str) -> AwsError {
    let message = "The conditional request cannot succeed due to a conflicting operation against this resource.";
    AwsError::new("ConditionalRequestConflict", 409, message)
        .with_extra("Condition", json!(condition))
        .with_extra("Key", json!(key))
}

/// The resource was modified concurrently in every attempt. Clients retry this error.
pub fn conflict() -> AwsError {
    AwsError::new("SlowDown", 503, "Please reduce your request rate.")
}

pub fn from_store(e: &MetaError) -> AwsError {
    match e {
        MetaError::NotApplied(reason) => AwsError::unavailable(reason),
        MetaError::Unknown(reason) | MetaError::Invalid(reason) => AwsError::internal(reason),
    }
}

pub fn from_blobs(e: &BlobError) -> AwsError {
    match e {
        BlobError::NotApplied(reason) => AwsError::unavailable(reason),
        // The error of S3 on Outposts, which also has disks of a fixed size.
        BlobError::NoSpace(reason) => {
            AwsError::new("InsufficientCapacity", 507, format!("Insufficient capacity: {reason}."))
        }
        e => AwsError::internal(e),
    }
}

/// S3 passes on the errors of KMS with a prefix, as `KMS.DisabledException`.
pub fn from_kms(e: AwsError) -> AwsError {
    match &*e.code {
        _ if e.status >= 500 => AwsError::unavailable(format_args!("failed to call KMS: {e}")),
        "AccessDeniedException" | "AccessDenied" => AwsError { message: e.message, ..denied() },
        "ThrottlingException" => conflict(),
        code => AwsError::client(format!("KMS.{code}"), e.message),
    }
}
