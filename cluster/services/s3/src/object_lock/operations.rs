//! The operations on a bucket's Object Lock configuration, and on the retention and legal hold of a version.

use super::{
    BYPASS, Bypass, DefaultRetention, LEGAL_HOLD_KEY, MODE_KEY, Period, REMAINING_DAYS_KEY, UNTIL_KEY,
    legal_hold_status, parse_legal_hold, set_retention_keys,
};
use crate::errors::{invalid_value, malformed_xml};
use crate::prelude::*;
use crate::record::{Retention, RetentionMode};
use crate::requests::Timestamp;
use crate::settings::{not_set, setting};

const DAYS_MAX: u16 = 36_500;
const YEARS_MAX: u16 = 100;

setting!(GetObjectLockConfiguration, Access::Read, "GetBucketObjectLockConfiguration", |it| {
    if !it.bucket.has_object_lock() {
        let message = "Object Lock configuration does not exist for this bucket";
        return Err(not_set("ObjectLockConfigurationNotFoundError", message, it.bucket));
    }
    let mut configuration = json!({"ObjectLockEnabled": "Enabled"});
    if let Some(DefaultRetention { mode, period }) = it.bucket.default_retention()? {
        let (unit, count) = match period {
            Period::Days(days) => ("Days", days),
            Period::Years(years) => ("Years", years),
        };
        configuration["Rule"] = json!({"DefaultRetention": {"Mode": mode.name(), unit: count}});
    }
    Ok(json!({"ObjectLockConfiguration": configuration}))
});

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct DefaultRetentionElement {
    mode: String,
    days: Option<i64>,
    years: Option<i64>,
}

impl DefaultRetentionElement {
    fn validate(&self) -> Result<DefaultRetention, AwsError> {
        let mode = RetentionMode::parse(&self.mode).ok_or_else(malformed_xml)?;
        let count = |unit: &str, count: i64, max: u16| {
            let problem = if count > 0 { "is too large" } else { "must be a positive integer value" };
            let invalid = || invalid_value(unit, &count.to_string(), format!("Default retention period {problem}."));
            u16::try_from(count).ok().filter(|count| (1..=max).contains(count)).ok_or_else(invalid)
        };
        let period = match (self.days, self.years) {
            (Some(days), None) => Period::Days(count("Days", days, DAYS_MAX)?),
            (None, Some(years)) => Period::Years(count("Years", years, YEARS_MAX)?),
            _ => return Err(malformed_xml()),
        };
        Ok(DefaultRetention { mode, period })
    }
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Rule {
    default_retention: DefaultRetentionElement,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Configuration {
    object_lock_enabled: String,
    rule: Option<Rule>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ConfigurationRequest {
    object_lock_configuration: Configuration,
}

setting!(
    PutObjectLockConfiguration,
    Access::Write,
    "PutBucketObjectLockConfiguration",
    request = ConfigurationRequest,
    // AWS no longer requires a token to enable Object Lock on an existing bucket.
    other = Other { ignored: &["ChecksumAlgorithm", "RequestPayer", "Token"], ..Other::DOCUMENT },
    |it| {
        let Configuration { object_lock_enabled, rule } = &it.request.object_lock_configuration;
        if object_lock_enabled != "Enabled" {
            return Err(malformed_xml());
        }
        let default = rule.as_ref().map(|rule| rule.default_retention.validate()).transpose()?;
        it.ctx.check_upgraded()?;
        it.ctx
            .change_bucket(it.call, it.bucket, &|changed| {
                if changed.versioning != Versioning::Enabled {
                    let message = "Versioning must be 'Enabled' on the bucket to apply a Object Lock configuration";
                    return Err(AwsError::new("InvalidBucketState", 409, message));
                }
                changed.enable_object_lock(default);
                Ok(())
            })
            .await
    }
);

fn no_lock() -> AwsError {
    let message = "The specified object does not have a ObjectLock configuration";
    AwsError::new("NoSuchObjectLockConfiguration", 404, message)
}

pub struct GetObjectRetention;

impl OnBucket for GetObjectRetention {
    type Request = NoFields;
    on_bucket!(GetObjectRetention, Access::Read, Plane::Data);
    const SUBJECT: Subject = Subject::Version;
    const OTHER_MEMBERS: Other = Other::PAYER;
    const LOADS_OBJECT: bool = true;

    async fn handle(
        _ctx: &Arc<Context>,
        _call: &Call,
        bucket: Bucket,
        input: Input<NoFields>,
    ) -> Result<Value, AwsError> {
        bucket.check_object_lock()?;
        let Retention { mode, until_unix_ms } = input.object()?.lock.retention.ok_or_else(no_lock)?;
        Ok(json!({"Retention": {"Mode": mode.name(), "RetainUntilDate": seconds(until_unix_ms)}}))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct RetentionElement {
    mode: Option<String>,
    retain_until_date: Option<Timestamp>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct RetentionRequest {
    retention: Option<RetentionElement>,
    #[serde(flatten)]
    bypass: Bypass,
}

pub struct PutObjectRetention;

impl OnBucket for PutObjectRetention {
    type Request = RetentionRequest;
    on_bucket!(PutObjectRetention, Access::Write, Plane::Data);
    const SUBJECT: Subject = Subject::Version;
    const OTHER_MEMBERS: Other = Other::OBJECT_DOCUMENT;
    const CONDITION_KEYS: &[&[&str]] = &[&[MODE_KEY, REMAINING_DAYS_KEY, UNTIL_KEY]];
    const FURTHER_ACTIONS: &[&str] = &[BYPASS];
    const LOADS_OBJECT: bool = true;

    fn set_keys(request: &RetentionRequest, now_unix_ms: i64, keys: &mut ConditionKeys) {
        if let Some(RetentionElement { mode, retain_until_date }) = &request.retention {
            set_retention_keys(keys, mode.as_deref(), retain_until_date.as_ref(), now_unix_ms);
        }
    }

    fn further_actions(request: &RetentionRequest, bucket: &Bucket) -> Vec<&'static str> {
        request.bypass.further_actions(bucket)
    }

    async fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        bucket: Bucket,
        input: Input<RetentionRequest>,
    ) -> Result<Value, AwsError> {
        bucket.check_object_lock()?;
        let object = input.object().map_err(errors::for_update)?;
        let retention = match &input.request.retention {
            Some(RetentionElement { mode: None, retain_until_date: None }) => None,
            Some(RetentionElement { mode: Some(mode), retain_until_date: Some(until) }) => {
                let mode = RetentionMode::parse(mode).ok_or_else(malformed_xml)?;
                Some(Retention::new(mode, until, call.received_unix_ms, "RetainUntilDate")?)
            }
            _ => return Err(malformed_xml()),
        };
        let bypasses = input.request.bypass.is_granted(&bucket)?;
        let edit = |object: &mut Object| object.lock.set_retention(retention, ctx.clock.unix_ms(), bypasses);
        ctx.update_version(call, &bucket, (&input.key, input.version.as_deref()), object, None, &edit).await?;
        Ok(json!({}))
    }
}

pub struct GetObjectLegalHold;

impl OnBucket for GetObjectLegalHold {
    type Request = NoFields;
    on_bucket!(GetObjectLegalHold, Access::Read, Plane::Data);
    const SUBJECT: Subject = Subject::Version;
    const OTHER_MEMBERS: Other = Other::PAYER;
    const LOADS_OBJECT: bool = true;

    async fn handle(
        _ctx: &Arc<Context>,
        _call: &Call,
        bucket: Bucket,
        input: Input<NoFields>,
    ) -> Result<Value, AwsError> {
        bucket.check_object_lock()?;
        let is_on = input.object()?.lock.legal_hold.ok_or_else(no_lock)?;
        Ok(json!({"LegalHold": {"Status": legal_hold_status(is_on)}}))
    }
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct LegalHoldElement {
    status: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct LegalHoldRequest {
    legal_hold: LegalHoldElement,
}

pub struct PutObjectLegalHold;

impl OnBucket for PutObjectLegalHold {
    type Request = LegalHoldRequest;
    on_bucket!(PutObjectLegalHold, Access::Write, Plane::Data);
    const SUBJECT: Subject = Subject::Version;
    const OTHER_MEMBERS: Other = Other::OBJECT_DOCUMENT;
    const CONDITION_KEYS: &[&[&str]] = &[&[LEGAL_HOLD_KEY]];
    const LOADS_OBJECT: bool = true;

    fn set_keys(request: &LegalHoldRequest, _now_unix_ms: i64, keys: &mut ConditionKeys) {
        crate::conditions::set_keys(keys, &[LEGAL_HOLD_KEY], [&request.legal_hold.status]);
    }

    async fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        bucket: Bucket,
        input: Input<LegalHoldRequest>,
    ) -> Result<Value, AwsError> {
        bucket.check_object_lock()?;
        let object = input.object().map_err(errors::for_update)?;
        let is_on = input.request.legal_hold.status.as_deref().and_then(parse_legal_hold).ok_or_else(malformed_xml)?;
        let edit = |object: &mut Object| {
            object.lock.legal_hold = Some(is_on);
            Ok(())
        };
        ctx.update_version(call, &bucket, (&input.key, input.version.as_deref()), object, None, &edit).await?;
        Ok(json!({}))
    }
}
