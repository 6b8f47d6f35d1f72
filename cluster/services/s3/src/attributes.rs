//! Reads an object's headers, metadata and tags from requests, and adds them to responses.

use crate::encryption::add_encryption;
use crate::errors::invalid_argument;
use crate::lifecycle::add_expiration;
use crate::prelude::*;
use crate::record::{Attributes, Checksum};
use time::OffsetDateTime;
use time::macros::format_description;

pub const HEADERS: &[&str] = &[
    "CacheControl",
    "ContentDisposition",
    "ContentEncoding",
    "ContentLanguage",
    "ContentType",
    "Expires",
    "WebsiteRedirectLocation",
];
/// The classes whose objects can be read without a restore. All are stored in the same way.
pub const CLASSES: &[&str] =
    &["STANDARD", "REDUCED_REDUNDANCY", "STANDARD_IA", "ONEZONE_IA", "INTELLIGENT_TIERING", "GLACIER_IR"];
const METADATA_BYTES_MAX: usize = 2_048;
const OBJECT_TAGS_MAX: usize = 10;
pub const BUCKET_TAGS_MAX: usize = 50;

pub fn check_tags(tags: &BTreeMap<String, String>, count_max: usize) -> Result<(), AwsError> {
    let invalid = |message: &str| Err(AwsError::client("InvalidTag", message.to_owned()));
    for (key, value) in tags {
        if key.is_empty() || key.chars().count() > 128 {
            return invalid("The TagKey you have provided is invalid");
        }
        if value.chars().count() > 256 {
            return invalid("The TagValue you have provided is invalid");
        }
        if key.to_lowercase().starts_with("aws:") {
            return invalid("System tags cannot be added/updated by requester");
        }
    }
    match tags.len() > count_max {
        true => Err(AwsError::client("BadRequest", format!("Object tags cannot be greater than {count_max}"))),
        false => Ok(()),
    }
}

/// Reads the `TagSet` of a request body.
pub fn tag_set(tagging: &Value, count_max: usize) -> Result<BTreeMap<String, String>, AwsError> {
    let mut tags = BTreeMap::new();
    for tag in tagging["TagSet"].as_array().into_iter().flatten() {
        let text = |name: &str| tag[name].as_str().unwrap_or_default().to_owned();
        if tags.insert(text("Key"), text("Value")).is_some() {
            return Err(AwsError::client("InvalidTag", "Cannot provide multiple Tags with the same key"));
        }
    }
    check_tags(&tags, count_max)?;
    Ok(tags)
}

pub fn describe_tags(tags: &BTreeMap<String, String>) -> Value {
    tags.iter().map(|(key, value)| json!({"Key": key, "Value": value})).collect()
}

/// Parses the `x-amz-tagging` header, as `a=1&b=2`.
fn tags_of_header(text: &str) -> Result<BTreeMap<String, String>, AwsError> {
    let mut tags = BTreeMap::new();
    for pair in text.split('&').filter(|pair| !pair.is_empty()) {
        let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
        let decoded = |text: &str| crate::on_bucket::decoded(&text.replace('+', " "));
        let pair = decoded(key).zip(decoded(value)).filter(|(key, _)| !tags.contains_key(key));
        let (key, value) = pair.ok_or_else(|| invalid_argument("The header 'x-amz-tagging' shall be encoded as UTF-8 then URLEncoded URL query parameters without tag name duplicates."))?;
        tags.insert(key, value);
    }
    check_tags(&tags, OBJECT_TAGS_MAX)?;
    Ok(tags)
}

/// Reads an object's tags from a request, which has them in a header or in its body.
pub fn object_tags(members: &Map<String, Value>) -> Result<BTreeMap<String, String>, AwsError> {
    match members.get("Tagging").unwrap_or(&Value::Null) {
        Value::String(header) => tags_of_header(header),
        body => tag_set(body, OBJECT_TAGS_MAX),
    }
}

impl Attributes {
    pub fn of(members: &Map<String, Value>) -> Result<Attributes, AwsError> {
        let mut attributes = Attributes::default();
        for name in HEADERS {
            if let Some(value) = members.get(*name) {
                attributes.headers.insert((*name).to_owned(), value.to_string());
            }
        }
        if let Some(encoding) = members.get("ContentEncoding").and_then(Value::as_str) {
            // `aws-chunked` describes the transfer, not the object.
            let encodings: Vec<&str> =
                encoding.split(',').map(str::trim).filter(|one| !["aws-chunked", ""].contains(one)).collect();
            match encodings.is_empty() {
                true => drop(attributes.headers.remove("ContentEncoding")),
                false => drop(
                    attributes.headers.insert("ContentEncoding".to_owned(), json!(encodings.join(",")).to_string()),
                ),
            }
        }
        for (name, value) in members.get("Metadata").and_then(Value::as_object).into_iter().flatten() {
            attributes.metadata.insert(name.to_lowercase(), value.as_str().unwrap_or_default().to_owned());
        }
        if attributes.metadata.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>() > METADATA_BYTES_MAX
        {
            let message = "Your metadata headers exceed the maximum allowed metadata size";
            return Err(AwsError::client("MetadataTooLarge", message));
        }
        attributes.tags = object_tags(members)?;
        if let Some(class) = members.get("StorageClass").and_then(Value::as_str) {
            if !CLASSES.contains(&class) {
                return Err(AwsError::client("InvalidStorageClass", "The storage class you specified is not valid"));
            }
            attributes.storage_class = if class == "STANDARD" { String::new() } else { class.to_owned() };
        }
        Ok(attributes)
    }
}

pub fn add_checksum(response: &mut Value, checksum: Option<&Checksum>) {
    if let Some(Checksum { member, value, is_full_object }) = checksum {
        response[member] = json!(value);
        response["ChecksumType"] = json!(if *is_full_object { "FULL_OBJECT" } else { "COMPOSITE" });
    }
}

pub fn quoted(etag: &str) -> String {
    format!("\"{etag}\"")
}

/// Returns None for dates after the year 9999.
pub fn http_date(unix_ms: i64) -> Option<String> {
    let format =
        format_description!("[weekday repr:short], [day] [month repr:short] [year] [hour]:[minute]:[second] GMT");
    OffsetDateTime::from_unix_timestamp(unix_ms.div_euclid(1_000)).ok()?.format(format).ok()
}

/// Returns the response to a write.
pub fn write_response(bucket: &Bucket, key: &str, object: &Object) -> Value {
    let mut response = json!({"ETag": quoted(&object.etag)});
    add_encryption(&mut response, object.encryption.as_ref());
    add_version(&mut response, bucket, object);
    add_checksum(&mut response, object.checksum.as_ref());
    add_expiration(&mut response, bucket, key, object);
    response
}

pub fn add_version(response: &mut Value, bucket: &Bucket, object: &Object) {
    if bucket.versioning != Versioning::Never {
        response["VersionId"] = json!(object.id());
    }
}

impl Object {
    /// Returns the response members of GetObject and HeadObject.
    pub fn describe(&self, bucket: &Bucket, with_checksum: bool) -> Result<Value, AwsError> {
        let mut response = json!({
            "AcceptRanges": "bytes",
            "ContentLength": self.bytes,
            "ContentType": "binary/octet-stream",
            "ETag": quoted(&self.etag),
            "LastModified": self.written_unix_ms.div_euclid(1_000),
            "Metadata": self.attributes.metadata,
        });
        add_encryption(&mut response, self.encryption.as_ref());
        for (name, value) in &self.attributes.headers {
            response[name] = serde_json::from_str(value).map_err(AwsError::internal)?;
        }
        if !self.attributes.storage_class.is_empty() {
            response["StorageClass"] = json!(self.attributes.storage_class);
        }
        if !self.attributes.tags.is_empty() {
            response["TagCount"] = json!(self.attributes.tags.len());
        }
        add_version(&mut response, bucket, self);
        if with_checksum {
            add_checksum(&mut response, self.checksum.as_ref());
        }
        Ok(response)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(members: Value) -> Result<Attributes, String> {
        let Value::Object(members) = members else { unreachable!() };
        Attributes::of(&members).map_err(|e| e.code.into_owned())
    }

    #[test]
    fn the_transfer_encoding_is_not_stored() {
        let encoding = |text: &str| of(json!({"ContentEncoding": text})).unwrap().headers.remove("ContentEncoding");
        assert_eq!(encoding("aws-chunked"), None);
        assert_eq!(encoding("gzip,aws-chunked").as_deref(), Some("\"gzip\""));
        assert_eq!(encoding("gzip").as_deref(), Some("\"gzip\""));
    }

    #[test]
    fn tags_classes_and_metadata_are_checked() {
        let attributes =
            of(json!({"Tagging": "a=1&b%20c=d+e", "StorageClass": "STANDARD_IA", "Metadata": {"Who": "x"}})).unwrap();
        assert_eq!(attributes.tags, BTreeMap::from([("a".into(), "1".into()), ("b c".into(), "d e".into())]));
        assert_eq!((&*attributes.storage_class, &*attributes.metadata["who"]), ("STANDARD_IA", "x"));
        assert_eq!(of(json!({"StorageClass": "GLACIER"})).unwrap_err(), "InvalidStorageClass");
        assert_eq!(of(json!({"Tagging": "aws:a=1"})).unwrap_err(), "InvalidTag");
        assert_eq!(of(json!({"Metadata": {"a": "x".repeat(2_048)}})).unwrap_err(), "MetadataTooLarge");
        assert_eq!(of(json!({"Tagging": "a=1&a=2"})).unwrap_err(), "InvalidArgument");
    }
}
