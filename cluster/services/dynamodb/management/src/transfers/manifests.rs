//! The keys of an export's objects, and its manifests in AWS's format.

use super::export::{DataFile, Export};
use super::record::Transfer;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use md5::{Digest, Md5};
use serde_json::json;
use time::OffsetDateTime;
use time::macros::format_description;

pub const SUMMARY: &str = "manifest-summary.json";
const FILES: &str = "manifest-files.json";
/// What the longest key has after the prefix.
pub const SUFFIX_BYTES_MAX: usize = "/AWSDynamoDB/01658528578619-c4d4e311/manifest-summary.json".len();

/// Returns the key of a file in the export's folder.
pub fn key(export: &Transfer<Export>, name: &str) -> String {
    let prefix = &export.location.prefix;
    let separator = if prefix.is_empty() || prefix.ends_with('/') { "" } else { "/" };
    format!("{prefix}{separator}AWSDynamoDB/{}/{name}", export.id)
}

pub fn data_key(export: &Transfer<Export>, number: usize) -> String {
    key(export, &format!("data/{number:06}.json.gz"))
}

/// Returns the key, content type and contents of each manifest and checksum. The summary is last, because programs wait
/// for it.
pub fn all(export: &Transfer<Export>, ended_unix_ms: i64) -> [(String, &'static str, String); 4] {
    let describe = |(number, file): (usize, &DataFile)| {
        let line = json!({
            "itemCount": file.items,
            "md5Checksum": BASE64_STANDARD.encode(file.md5),
            "etag": hex(&file.md5),
            "dataFileS3Key": data_key(export, number),
        });
        format!("{line}\n")
    };
    let files: String = export.job.files.iter().enumerate().map(describe).collect();
    let summary = json!({
        "version": "2020-06-30",
        "exportArn": export.arn(),
        "startTime": timestamp(export.started_unix_ms),
        "endTime": timestamp(ended_unix_ms),
        "tableArn": export.table_arn(),
        "tableId": export.table_id.to_string(),
        "exportTime": timestamp(export.job.at_unix_ms),
        "s3Bucket": export.location.bucket,
        "s3Prefix": Some(&export.location.prefix).filter(|prefix| !prefix.is_empty()),
        "s3SseAlgorithm": export.job.encryption.algorithm(),
        "s3SseKmsKeyId": export.job.encryption.key_id(),
        "manifestFilesS3Key": key(export, FILES),
        "billedSizeBytes": export.job.item_bytes,
        "itemCount": export.job.item_count(),
        "outputFormat": "DYNAMODB_JSON",
        "exportType": "FULL_EXPORT",
    })
    .to_string();
    [
        (key(export, "manifest-files.md5"), "text/plain", hex(&Md5::digest(&files))),
        (key(export, FILES), "application/json", files),
        (key(export, "manifest-summary.md5"), "text/plain", hex(&Md5::digest(&summary))),
        (key(export, SUMMARY), "application/json", summary),
    ]
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn timestamp(unix_ms: i64) -> Option<String> {
    let format = format_description!("[year]-[month]-[day]T[hour]:[minute]:[second].[subsecond digits:3]Z");
    OffsetDateTime::from_unix_timestamp_nanos(i128::from(unix_ms) * 1_000_000).ok()?.format(format).ok()
}
