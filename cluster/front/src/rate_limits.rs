//! AWS's request rates, as token buckets for each account (`api-throttling` in rehearsal mode).
//!
//! Each front door counts alone and grants the complete rate, so no client gets less than at AWS.

mod quotas;

use breakwater_types::AccountId;
use parking_lot::Mutex;
use quotas::Quota;
use std::collections::HashMap;
use tokio::time::Instant;

/// At this number, all buckets are full again.
const BUCKETS_MAX: usize = 100_000;

struct Bucket {
    tokens: f64,
    updated: Instant,
}

/// The account, the start of its rehearsal, the service and the bucket's name.
type BucketKey = (AccountId, i64, &'static str, &'static str);

#[derive(Default)]
pub struct RateLimits(Mutex<HashMap<BucketKey, Bucket>>);

/// A client's call. `request` is its JSON.
pub struct LimitedCall<'a> {
    pub account: &'a AccountId,
    pub rehearsal_unix_ms: i64,
    pub service: &'static str,
    pub operation: &'static str,
    pub request: &'a [u8],
}

impl RateLimits {
    /// Takes a token. Returns false if the call must be throttled.
    pub fn admit(&self, call: &LimitedCall<'_>, now: Instant) -> bool {
        let Some(Quota { bucket, size, per_s }) = quotas::find(call.service, call.operation, call.request) else {
            return true;
        };
        let mut buckets = self.0.lock();
        if buckets.len() >= BUCKETS_MAX {
            buckets.clear();
        }
        let key = (call.account.clone(), call.rehearsal_unix_ms, call.service, bucket);
        let bucket = buckets.entry(key).or_insert(Bucket { tokens: size, updated: now });
        bucket.tokens = size.min(bucket.tokens + now.saturating_duration_since(bucket.updated).as_secs_f64() * per_s);
        bucket.updated = bucket.updated.max(now);
        let has_token = bucket.tokens >= 1.0;
        if has_token {
            bucket.tokens -= 1.0;
        }
        has_token
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    /// Counts how many of 200 simultaneous calls pass.
    fn admitted(limits: &RateLimits, account: &str, action: &'static str, request: &str, now: Instant) -> usize {
        let (service, operation) = action.split_once(':').unwrap();
        let account = &AccountId::new(account.repeat(12)).unwrap();
        let call = LimitedCall { account, rehearsal_unix_ms: 0, service, operation, request: request.as_bytes() };
        (0..200).filter(|_| limits.admit(&call, now)).count()
    }

    #[test]
    fn a_bucket_refills_at_its_rate_up_to_its_size() {
        let limits = RateLimits::default();
        let start = Instant::now();
        let after = |seconds| admitted(&limits, "1", "ec2:DescribeVpcs", "{}", start + Duration::from_secs(seconds));
        assert_eq!([after(0), after(0), after(2), after(60)], [100, 0, 40, 100]);
    }

    #[test]
    fn accounts_and_operations_have_their_own_buckets_unless_aws_shares_one() {
        let limits = RateLimits::default();
        let now = Instant::now();
        for (account, action, request, expected) in [
            ("1", "ec2:DescribeInstances", "{}", 50),
            ("1", "ec2:DescribeInstances", r#"{"MaxResults":5}"#, 100),
            ("1", "ec2:RunInstances", "{}", 5),
            ("2", "ec2:RunInstances", "{}", 5),
            ("1", "ec2:CreateVpc", "{}", 50),
            ("1", "ec2:DeleteVpc", "{}", 50),
            ("1", "ssm:GetParameter", "{}", 200),
            ("1", "ssm:GetParametersByPath", "{}", 0),
            ("1", "ssm:PutParameter", "{}", 15),
            ("1", "dynamodb:PutItem", "{}", 200),
            ("1", "breakwater:DisableRehearsal", "{}", 200),
        ] {
            assert_eq!(admitted(&limits, account, action, request, now), expected, "{action} {request}");
        }
    }
}
