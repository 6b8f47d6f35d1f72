//! Server access logs.
//!
//! A request to a bucket that has logging enabled carries a [`LoggedRequest`], which adds its line to the node's
//! [`LogBuffer`] when it ends. The task `s3.access_logs` of each node writes the buffered lines to the target buckets.
//! As at AWS, delivery is best effort: a node flushes its lines when it stops, but loses them in a crash.

mod buffer;
mod record;

pub use buffer::{Batch, BatchKey, LogBuffer};
pub use record::LoggedRequest;

use crate::acl::GrantElement;
use crate::context::Context;
use crate::errors::{invalid_argument, malformed_xml};
use crate::on_bucket::{Input, NoFields, OnBucket, Other};
use crate::prelude::on_bucket;
use crate::record::{Bucket, Grant};
use crate::settings::{remove_setting, setting, store_setting, stored_setting};
use breakwater_aws::{Access, AwsError, Call, Plane};
use breakwater_types::Region;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};
use std::sync::Arc;
use time::OffsetDateTime;

/// The setting has the member of this name, as it was sent.
pub const LOGGING: &str = "LoggingEnabled";
pub const LOGGING_PRINCIPAL: &str = "logging.s3.amazonaws.com";
const PREFIX_BYTES_MAX: usize = 512;
const GRANTS_MAX: usize = 99;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct PartitionedPrefix {
    partition_date_source: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct KeyFormat {
    simple_prefix: Option<IgnoredAny>,
    partitioned_prefix: Option<PartitionedPrefix>,
}

/// Where a bucket's logs are delivered.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct LogTarget {
    pub target_bucket: String,
    #[serde(default)]
    target_prefix: String,
    #[serde(default)]
    target_grants: Vec<GrantElement>,
    #[serde(default)]
    target_object_key_format: KeyFormat,
}

impl LogTarget {
    pub fn grants(&self) -> Result<Vec<Grant>, AwsError> {
        self.target_grants.iter().map(GrantElement::grant).collect()
    }

    fn date_source(&self) -> Option<&str> {
        self.target_object_key_format.partitioned_prefix.as_ref()?.partition_date_source.as_deref()
    }

    fn validate(&self) -> Result<(), AwsError> {
        let format = &self.target_object_key_format;
        if format.simple_prefix.is_some() && format.partitioned_prefix.is_some()
            || !matches!(self.date_source(), None | Some("DeliveryTime" | "EventTime"))
            || self.grants()?.len() > GRANTS_MAX
        {
            return Err(malformed_xml());
        }
        if self.target_prefix.len() > PREFIX_BYTES_MAX || self.target_prefix.contains('\0') {
            return Err(invalid_argument(format!(
                "The target prefix must be a key of at most {PREFIX_BYTES_MAX} bytes."
            )));
        }
        Ok(())
    }

    /// Returns a new key for a log object: <https://docs.aws.amazon.com/AmazonS3/latest/userguide/ServerLogs.html>.
    pub fn object_key(&self, batch: &BatchKey, region: &Region, now_unix_ms: i64) -> String {
        let unix_s = if self.date_source() == Some("EventTime") { batch.day_unix_s } else { now_unix_ms / 1_000 };
        let time = OffsetDateTime::from_unix_timestamp(unix_s).unwrap_or(OffsetDateTime::UNIX_EPOCH);
        let date = format!("{:04}-{:02}-{:02}", time.year(), u8::from(time.month()), time.day());
        let (hour, minute, second) = time.to_hms();
        let partition = match self.target_object_key_format.partitioned_prefix {
            Some(_) => format!("{}/{}/{}/{}/", batch.account, region.as_str(), batch.bucket, date.replace('-', "/")),
            None => String::new(),
        };
        let unique: u64 = rand::random();
        format!("{}{partition}{date}-{hour:02}-{minute:02}-{second:02}-{unique:016X}", self.target_prefix)
    }
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct LoggingRequest {
    bucket_logging_status: Value,
}

/// As at AWS, the target's permissions are checked only when logs are delivered.
async fn enable(ctx: &Arc<Context>, call: &Call, bucket: &Bucket, sent: &Value) -> Result<Value, AwsError> {
    ctx.check_newest_format()?;
    let target = LogTarget::deserialize(sent).map_err(|_| malformed_xml())?;
    target.validate()?;
    let invalid = |message: &'static str| {
        AwsError::client("InvalidTargetBucketForLogging", message)
            .with_extra("TargetBucket", json!(target.target_bucket))
    };
    let found = ctx.find_bucket(call, &target.target_bucket).await?;
    let found = found.ok_or_else(|| invalid("The target bucket for logging does not exist"))?.record;
    if found.account != bucket.account {
        return Err(invalid("The owner for the bucket to be logged and the target bucket must be the same."));
    }
    if !target.target_grants.is_empty() && !found.has_acls() {
        return Err(invalid_argument("Target grants not allowed for bucket owner enforced buckets"));
    }
    let mut stored = sent.clone();
    stored["TargetPrefix"] = json!(target.target_prefix);
    store_setting(ctx, call, bucket, LOGGING, &stored).await
}

setting!(GetBucketLogging, Access::Read, "GetBucketLogging", |it| {
    Ok(stored_setting(it.bucket, LOGGING)?.unwrap_or_else(|| json!({})))
});

setting!(PutBucketLogging, Access::Write, "PutBucketLogging", request = LoggingRequest, |it| {
    match &it.request.bucket_logging_status[LOGGING] {
        Value::Null => remove_setting(it.ctx, it.call, it.bucket, LOGGING).await,
        sent @ Value::Object(_) => enable(it.ctx, it.call, it.bucket, sent).await,
        _ => Err(malformed_xml()),
    }
});

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_have_the_layouts_of_aws() {
        let batch = BatchKey {
            account: "111122223333".parse().unwrap(),
            bucket: "photos".to_owned(),
            setting: String::new(),
            day_unix_s: 86_400,
        };
        let key = |format: Value| {
            let target = json!({"TargetBucket": "logs", "TargetPrefix": "p/", "TargetObjectKeyFormat": format});
            let key =
                LogTarget::deserialize(target).unwrap().object_key(&batch, &"us-east-1".parse().unwrap(), 176_523_000);
            key[..key.len() - 16].to_owned()
        };
        assert_eq!(key(json!({"SimplePrefix": {}})), "p/1970-01-03-01-02-03-");
        assert_eq!(
            key(json!({"PartitionedPrefix": {}})),
            "p/111122223333/us-east-1/photos/1970/01/03/1970-01-03-01-02-03-"
        );
        assert_eq!(
            key(json!({"PartitionedPrefix": {"PartitionDateSource": "EventTime"}})),
            "p/111122223333/us-east-1/photos/1970/01/02/1970-01-02-00-00-00-"
        );
    }
}
