//! What requests say of an object beside its contents, and how answers tell it.

use crate::errors::argument;
use crate::lifecycle::add_end;
use crate::prelude::*;
use crate::record::{About, Checksum};
use time::OffsetDateTime;
use time::macros::format_description;

const HEADERS: &[&str] = &[
    "CacheControl",
    "ContentDisposition",
    "ContentEncoding",
    "ContentLanguage",
    "ContentType",
    "Expires",
    "WebsiteRedirectLocation",
];
/// All are read at once, and kept alike.
pub const CLASSES: &[&str] =
    &["STANDARD", "REDUCED_REDUNDANCY", "STANDARD_IA", "ONEZONE_IA", "INTELLIGENT_TIERING", "GLACIER_IR"];
const METADATA_BYTES_MAX: usize = 2_048;
const OBJECT_TAGS_MAX: usize = 10;
pub const BUCKET_TAGS_MAX: usize = 50;

pub fn check_tags(tags: &BTreeMap<String, String>, most: usize) -> Result<(), AwsError> {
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
    match tags.len() > most {
        true => Err(AwsError::client("BadRequest", format!("Object tags cannot be greater than {most}"))),
        false => Ok(()),
    }
}

/// From `TagSet` in a body.
pub fn tag_set(tagging: &Value, most: usize) -> Result<BTreeMap<String, String>, AwsError> {
    let mut tags = BTreeMap::new();
    for tag in tagging["TagSet"].as_array().into_iter().flatten() {
        let text = |name: &str| tag[name].as_str().unwrap_or_default().to_owned();
        if tags.insert(text("Key"), text("Value")).is_some() {
            return Err(AwsError::client("InvalidTag", "Cannot provide multiple Tags with the same key"));
        }
    }
    check_tags(&tags, most)?;
    Ok(tags)
}

pub fn told_tags(tags: &BTreeMap<String, String>) -> Value {
    tags.iter().map(|(key, value)| json!({"Key": key, "Value": value})).collect()
}

/// From a header, as `a=1&b=2`.
fn tags_of_header(text: &str) -> Result<BTreeMap<String, String>, AwsError> {
    let mut tags = BTreeMap::new();
    for pair in text.split('&').filter(|pair| !pair.is_empty()) {
        let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
        let decoded = |text: &str| crate::on_bucket::decoded(&text.replace('+', " "));
        let pair = decoded(key).zip(decoded(value)).filter(|(key, _)| !tags.contains_key(key));
        let (key, value) = pair.ok_or_else(|| argument("The header 'x-amz-tagging' shall be encoded as UTF-8 then URLEncoded URL query parameters without tag name duplicates."))?;
        tags.insert(key, value);
    }
    check_tags(&tags, OBJECT_TAGS_MAX)?;
    Ok(tags)
}

impl About {
    pub fn of(members: &Map<String, Value>) -> Result<About, AwsError> {
        let mut about = About::default();
        for name in HEADERS {
            if let Some(value) = members.get(*name) {
                about.headers.insert((*name).to_owned(), value.to_string());
            }
        }
        if let Some(encoding) = members.get("ContentEncoding").and_then(Value::as_str) {
            // How the body travelled isn't what the object is.
            let kept: Vec<&str> =
                encoding.split(',').map(str::trim).filter(|one| !["aws-chunked", ""].contains(one)).collect();
            match kept.is_empty() {
                true => drop(about.headers.remove("ContentEncoding")),
                false => drop(about.headers.insert("ContentEncoding".to_owned(), json!(kept.join(",")).to_string())),
            }
        }
        for (name, value) in members.get("Metadata").and_then(Value::as_object).into_iter().flatten() {
            about.metadata.insert(name.to_lowercase(), value.as_str().unwrap_or_default().to_owned());
        }
        if about.metadata.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>() > METADATA_BYTES_MAX {
            let message = "Your metadata headers exceed the maximum allowed metadata size";
            return Err(AwsError::client("MetadataTooLarge", message));
        }
        if let Some(tags) = members.get("Tagging").and_then(Value::as_str) {
            about.tags = tags_of_header(tags)?;
        }
        if let Some(class) = members.get("StorageClass").and_then(Value::as_str) {
            if !CLASSES.contains(&class) {
                return Err(AwsError::client("InvalidStorageClass", "The storage class you specified is not valid"));
            }
            about.storage_class = if class == "STANDARD" { String::new() } else { class.to_owned() };
        }
        Ok(about)
    }
}

pub fn add_checksum(answer: &mut Value, checksum: Option<&Checksum>) {
    if let Some(Checksum { member, value, is_whole }) = checksum {
        answer[member] = json!(value);
        answer["ChecksumType"] = json!(if *is_whole { "FULL_OBJECT" } else { "COMPOSITE" });
    }
}

pub fn quoted(etag: &str) -> String {
    format!("\"{etag}\"")
}

/// None beyond the year 9999.
pub fn http_date(unix_ms: i64) -> Option<String> {
    let format =
        format_description!("[weekday repr:short], [day] [month repr:short] [year] [hour]:[minute]:[second] GMT");
    OffsetDateTime::from_unix_timestamp(unix_ms.div_euclid(1_000)).ok()?.format(format).ok()
}

/// What a write answers.
pub fn written(bucket: &Bucket, key: &str, object: &Object) -> Value {
    let mut answer = json!({"ETag": quoted(&object.etag), "ServerSideEncryption": "AES256"});
    add_version(&mut answer, bucket, object);
    add_checksum(&mut answer, object.checksum.as_ref());
    add_end(&mut answer, bucket, key, object);
    answer
}

pub fn add_version(answer: &mut Value, bucket: &Bucket, object: &Object) {
    if bucket.versioning != Versioning::Never {
        answer["VersionId"] = json!(object.id());
    }
}

impl Object {
    /// As the answers to GetObject and HeadObject have it.
    pub fn told(&self, bucket: &Bucket, with_checksum: bool) -> Result<Value, AwsError> {
        let mut answer = json!({
            "AcceptRanges": "bytes",
            "ContentLength": self.bytes,
            "ContentType": "binary/octet-stream",
            "ETag": quoted(&self.etag),
            "LastModified": self.written_unix_ms.div_euclid(1_000),
            "Metadata": self.about.metadata,
            "ServerSideEncryption": "AES256",
        });
        for (name, value) in &self.about.headers {
            answer[name] = serde_json::from_str(value).map_err(AwsError::internal)?;
        }
        if !self.about.storage_class.is_empty() {
            answer["StorageClass"] = json!(self.about.storage_class);
        }
        if !self.about.tags.is_empty() {
            answer["TagCount"] = json!(self.about.tags.len());
        }
        add_version(&mut answer, bucket, self);
        if with_checksum {
            add_checksum(&mut answer, self.checksum.as_ref());
        }
        Ok(answer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(members: Value) -> Result<About, String> {
        let Value::Object(members) = members else { unreachable!() };
        About::of(&members).map_err(|e| e.code.into_owned())
    }

    #[test]
    fn what_a_body_travelled_as_is_not_kept() {
        let encoding = |text: &str| of(json!({"ContentEncoding": text})).unwrap().headers.remove("ContentEncoding");
        assert_eq!(encoding("aws-chunked"), None);
        assert_eq!(encoding("gzip,aws-chunked").as_deref(), Some("\"gzip\""));
        assert_eq!(encoding("gzip").as_deref(), Some("\"gzip\""));
    }

    #[test]
    fn tags_classes_and_metadata_are_checked() {
        let about =
            of(json!({"Tagging": "a=1&b%20c=d+e", "StorageClass": "STANDARD_IA", "Metadata": {"Who": "x"}})).unwrap();
        assert_eq!(about.tags, BTreeMap::from([("a".into(), "1".into()), ("b c".into(), "d e".into())]));
        assert_eq!((&*about.storage_class, &*about.metadata["who"]), ("STANDARD_IA", "x"));
        assert_eq!(of(json!({"StorageClass": "GLACIER"})).unwrap_err(), "InvalidStorageClass");
        assert_eq!(of(json!({"Tagging": "aws:a=1"})).unwrap_err(), "InvalidTag");
        assert_eq!(of(json!({"Metadata": {"a": "x".repeat(2_048)}})).unwrap_err(), "MetadataTooLarge");
        assert_eq!(of(json!({"Tagging": "a=1&a=2"})).unwrap_err(), "InvalidArgument");
    }
}
