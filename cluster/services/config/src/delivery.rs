//! Delivers snapshots of all configurations to the channel's bucket.

use crate::context::PRINCIPAL;
use crate::items::{describe_item, is_newest};
use crate::prelude::*;
use crate::record::{Channel, Item, Status};
use breakwater_meta::records::from_stored;
use breakwater_resources::TaskError;
use breakwater_s3::Sender;
use breakwater_types::Scope;
use flate2::Compression;
use flate2::write::GzEncoder;
use std::io::Write;
use time::OffsetDateTime;
use time::macros::format_description;

const HOUR_MS: i64 = 3_600_000;
const CONTENT_TYPE: &str = "application/json";

fn folder(scope: &Scope, channel: &Value) -> String {
    let prefix = channel["s3KeyPrefix"].as_str().filter(|prefix| !prefix.is_empty());
    let prefix = prefix.map(|prefix| format!("{}/", prefix.trim_end_matches('/'))).unwrap_or_default();
    format!("{prefix}AWSLogs/{}/Config", scope.account)
}

/// Writes an empty file, to check that the role or the service may write to the bucket.
pub async fn check_writable(ctx: &Context, scope: &Scope, role: &str, channel: &Value) -> Result<(), AwsError> {
    let key = format!("{}/ConfigWritabilityCheckFile", folder(scope, channel));
    write(ctx, scope, role, channel, key, Vec::new()).await
}

async fn write(
    ctx: &Context,
    scope: &Scope,
    role: &str,
    channel: &Value,
    key: String,
    contents: Vec<u8>,
) -> Result<(), AwsError> {
    let (bucket, encoding) =
        (channel["s3BucketName"].as_str().unwrap_or_default(), (!contents.is_empty()).then_some("gzip"));
    // The bucket policies that AWS recommends require this ACL.
    let request = json!({"Bucket": bucket, "Key": key, "ACL": "bucket-owner-full-control", "ContentType": CONTENT_TYPE,
        "ContentEncoding": encoding});
    match ctx.client(scope, role).await?.put_object(request, contents.clone()).await {
        // The bucket's policy may allow the service what it doesn't allow the role.
        Err(e) if e.status == 403 || e.code.contains("AccessDenied") => {
            let mut headers = BTreeMap::from([("content-type".to_owned(), CONTENT_TYPE.to_owned())]);
            headers.extend(encoding.map(|encoding| ("content-encoding".to_owned(), encoding.to_owned())));
            let sender = Sender { service: PRINCIPAL, account: &scope.account };
            ctx.buckets.put_for(sender, (bucket, &key), &headers, contents.into()).await
        }
        result => result,
    }
}

/// Returns a compressed file with the newest configuration of every resource.
async fn snapshot(ctx: &Context, scope: &Scope, id: &str) -> Result<Vec<u8>, TaskError> {
    let (mut items, is_newest) = (Vec::new(), is_newest());
    for entry in ctx.entries(&Keys(scope).items(None)).await? {
        let item: Item = from_stored(&entry.value).map_err(TaskError::other)?;
        if is_newest(&item) && item.status != Status::Deleted {
            items.push(in_file_format(describe_item(scope, &item)));
        }
    }
    let file = json!({"fileVersion": "1.0", "configSnapshotId": id, "configurationItems": items});
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(file.to_string().as_bytes()).and_then(|()| encoder.finish()).map_err(TaskError::other)
}

/// In a file, the configuration is an object instead of a string, and times are in RFC 3339 format.
fn in_file_format(mut item: Value) -> Value {
    item["configuration"] =
        item["configuration"].as_str().and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();
    for name in ["configurationItemCaptureTime", "resourceCreationTime"] {
        if let Some(seconds) = item[name].as_f64() {
            item[name] = breakwater_types::rfc3339(seconds as i64).into();
        }
    }
    item
}

/// Delivers a snapshot, and records the outcome in the channel.
pub async fn deliver(ctx: &Context, scope: &Scope, role: &str, id: &str) -> Result<(), TaskError> {
    let Some(mut channel) = ctx.read::<Channel>(Keys(scope).channel()).await? else { return Ok(()) };
    let definition: Value = serde_json::from_str(&channel.record.definition).unwrap_or_default();
    let now = ctx.clock.unix_ms();
    let at = OffsetDateTime::from_unix_timestamp(now.div_euclid(1_000)).map_err(TaskError::other)?;
    let day = at.format(format_description!("[year]/[month padding:none]/[day padding:none]")).unwrap_or_default();
    let stamp = at.format(format_description!("[year][month][day]T[hour][minute][second]Z")).unwrap_or_default();
    let (account, region) = (&scope.account, &scope.region);
    let name = format!("{account}_Config_{region}_ConfigSnapshot_{stamp}_{id}.json.gz");
    let key = format!("{}/{region}/{day}/ConfigSnapshot/{name}", folder(scope, &definition));
    let contents = snapshot(ctx, scope, id).await?;
    channel.record.error = match write(ctx, scope, role, &definition, key, contents).await {
        Ok(()) => None,
        Err(e) => Some((e.code.into_owned(), e.message.into_owned())),
    };
    channel.record.delivered_unix_ms = Some(now);
    Ok(ctx.write(vec![channel.unchanged()], vec![channel.put()?]).await?)
}

pub fn interval_ms(definition: &Value) -> i64 {
    let hours = match definition["configSnapshotDeliveryProperties"]["deliveryFrequency"].as_str() {
        Some("One_Hour") => 1,
        Some("Three_Hours") => 3,
        Some("Six_Hours") => 6,
        Some("Twelve_Hours") => 12,
        _ => 24,
    };
    hours * HOUR_MS
}

/// Returns a UUID for a snapshot.
pub fn new_id() -> String {
    breakwater_aws::audit::uuid(breakwater_aws::audit::new_id())
}
