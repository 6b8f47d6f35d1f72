//! Uploads and downloads of S3 objects. Both are streamed, as one PutObject or GetObject of the visitor.

use super::*;
use breakwater_iam::shapes;
use http::{HeaderName, HeaderValue, header};

/// S3's limit for one PutObject.
pub const UPLOAD_BYTES_MAX: u64 = 5 << 30;
const CONTENT_TYPE_BYTES_MAX: usize = 255;

/// Returns the members that name the object. Calls from the console skip the checks of S3's model.
fn object_members(asked: &Asked) -> Result<Value, AwsError> {
    let [bucket, key] = ["name", "key"].map(|field| asked.query.get(field).filter(|value| !value.is_empty()));
    let (bucket, key) = bucket.zip(key).ok_or_else(|| AwsError::validation("A bucket and a key are required."))?;
    Ok(json!({"Bucket": bucket, "Key": key}))
}

/// Stores the request's body as an object.
pub async fn upload(visitor: &Visitor<'_>) -> Reply {
    match put_object(visitor).await {
        Ok(()) => Reply::json(StatusCode::OK, &json!({})),
        Err(e) => failed_json(&e),
    }
}

async fn put_object(visitor: &Visitor<'_>) -> Result<(), AwsError> {
    let mut request = object_members(visitor.asked)?;
    if let Some(kind) = visitor.asked.query.get("type").filter(|kind| !kind.is_empty()) {
        // S3 returns it as a header.
        if kind.len() > CONTENT_TYPE_BYTES_MAX || !kind.bytes().all(|byte| matches!(byte, b' '..=b'~')) {
            return Err(AwsError::validation("The content type is invalid."));
        }
        request["ContentType"] = kind.into();
    }
    if visitor.asked.query.get("replace").is_none() {
        request["IfNoneMatch"] = "*".into();
    }
    visitor.put_object(request).await
}

/// Browsers save the object under the last part of its key (RFC 6266).
fn disposition(key: &str) -> String {
    let name = key.rsplit('/').find(|part| !part.is_empty()).unwrap_or("object");
    format!("attachment; filename*=UTF-8''{}", shapes::encoded(name))
}

pub async fn download(visitor: &Visitor<'_>) -> Reply {
    let query = |field: &str| visitor.asked.query.get(field).unwrap_or_default();
    let (bucket, key) = (query("name"), query("key"));
    // Another site's link must not make the visitor read an object. It leads to the object's folder instead.
    if visitor.asked.from_elsewhere {
        return Reply::go(&buckets::folder(bucket, key.rfind('/').map_or("", |at| &key[..=at])));
    }
    let (response, body) = match async { visitor.get_object(object_members(visitor.asked)?).await }.await {
        Ok(object) => object,
        Err(e) => return failed(visitor, bucket, buckets::SECTION, &e),
    };
    // The object's own type and disposition are ignored: whoever wrote it must not run anything in this origin.
    let mut reply = Reply::stream("application/octet-stream", body)
        .with_header(
            header::CONTENT_DISPOSITION,
            disposition(key).try_into().unwrap_or(HeaderValue::from_static("attachment")),
        )
        .with_header(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static("default-src 'none'; sandbox"))
        .with_header(HeaderName::from_static("cross-origin-resource-policy"), HeaderValue::from_static("same-origin"));
    if let Some(length) = response["ContentLength"].as_u64() {
        reply = reply.with_header(header::CONTENT_LENGTH, length.into());
    }
    reply
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_cannot_add_to_the_header() {
        assert_eq!(disposition("a/\"ö\";\r\n.html"), "attachment; filename*=UTF-8''%22%C3%B6%22%3B%0D%0A.html");
        assert_eq!(disposition("//"), "attachment; filename*=UTF-8''object");
    }
}
