//! The bucket of a load balancer's access logs: the check of its policy, and the files that nodes hand over.

use crate::Context;
use crate::attributes::{ACCESS_LOGS, ACCESS_LOGS_BUCKET, ACCESS_LOGS_PREFIX, EMIT_INTERVAL};
use crate::errors::{excerpt, invalid, invalid_configuration};
use crate::records::{self, Balancer, short_id};
use breakwater_aws::{AwsError, Call};
use breakwater_balancer_contract::access_logs::LogFile;
use breakwater_balancer_contract::balancers::BalancerKind;
use breakwater_compute_contract::{Failure, Response};
use breakwater_meta::records::{from_message, to_stored};
use breakwater_s3::Sender;
use breakwater_transport::Inbound;
use breakwater_types::{Region, rfc3339, rfc3339_ms};
use bytes::Bytes;
use std::collections::BTreeMap;
use tokio::time::Instant;

/// S3 also accepts a policy that names the Region's account of Elastic Load Balancing instead.
const PRINCIPAL: &str = "logdelivery.elasticloadbalancing.amazonaws.com";
const NETWORK_PRINCIPAL: &str = "delivery.logs.amazonaws.com";
/// A file is named after the end of the interval in which it was closed.
const INTERVAL_S: i64 = 300;
/// The rest of an object's key must fit after it.
const PREFIX_BYTES_MAX: usize = 512;

fn account_folder(balancer: &Balancer) -> String {
    let prefix = balancer.attributes.text(&ACCESS_LOGS_PREFIX);
    let separator = if prefix.is_empty() { "" } else { "/" };
    format!("{prefix}{separator}AWSLogs/{}", balancer.account)
}

fn file_key(balancer: &Balancer, region: &Region, file: &LogFile) -> String {
    let interval_s = match balancer.kind() {
        BalancerKind::Application | BalancerKind::Network => INTERVAL_S,
        BalancerKind::Classic => i64::from(balancer.attributes.number(&EMIT_INTERVAL).max(1)) * 60,
    };
    let end = rfc3339((file.closed_unix_s.div_euclid(interval_s) + 1).saturating_mul(interval_s));
    let day = end.get(..10).unwrap_or_default().replace('-', "/");
    let minute = end.get(..16).unwrap_or_default().replace(['-', ':'], "");
    let (name, address, nonce) = (balancer.id.replace('/', "."), file.node_address, file.nonce);
    let rest = match balancer.kind() {
        BalancerKind::Application => format!("{name}_{minute}Z_{address}_{nonce:08x}.log.gz"),
        BalancerKind::Network => format!("{name}_{minute}Z_{nonce:08x}.log.gz"),
        BalancerKind::Classic => format!("{}_{minute}Z_{address}_{nonce:08x}.log", balancer.name),
    };
    let (folder, account) = (account_folder(balancer), &balancer.account);
    format!("{folder}/elasticloadbalancing/{region}/{day}/{account}_elasticloadbalancing_{region}_{rest}")
}

async fn put(ctx: &Context, balancer: &Balancer, key: &str, contents: Bytes) -> Result<(), AwsError> {
    let buckets = ctx.buckets.get().ok_or_else(|| AwsError::unavailable("S3 hasn't started"))?;
    let service = if balancer.is_network() { NETWORK_PRINCIPAL } else { PRINCIPAL };
    let sender = Sender { service, account: &balancer.account };
    buckets.put_for(sender, (balancer.attributes.text(&ACCESS_LOGS_BUCKET), key), &BTreeMap::new(), contents).await
}

/// If the load balancer's logs are on, fails unless AWS's test file can be written to their bucket.
pub async fn check(ctx: &Context, balancer: &Balancer) -> Result<(), AwsError> {
    if !balancer.attributes.flag(&ACCESS_LOGS) {
        return Ok(());
    }
    ctx.require_upgrade("access logs")?;
    let [bucket, prefix] = [ACCESS_LOGS_BUCKET, ACCESS_LOGS_PREFIX].map(|key| balancer.attributes.text(&key));
    if bucket.is_empty() {
        return Err(invalid("The value of 'access_logs.s3.bucket' cannot be empty"));
    }
    if prefix.starts_with('/') || prefix.ends_with('/') {
        return Err(invalid("The value of 'access_logs.s3.prefix' cannot start with or end with '/'"));
    }
    if prefix.contains("AWSLogs") || prefix.len() > PREFIX_BYTES_MAX || prefix.contains(char::is_control) {
        return Err(invalid(format!(
            "The value of 'access_logs.s3.prefix' must be at most {PREFIX_BYTES_MAX} bytes of text without 'AWSLogs'"
        )));
    }
    let key = format!("{}/ELBAccessLogTestFile", account_folder(balancer));
    let text =
        format!("Enable AccessLog for ELB: {} at {}", balancer.full_name(), rfc3339_ms(ctx.platform.clock.unix_ms()));
    put(ctx, balancer, &key, text.into()).await.map_err(|error| match (&*error.code, excerpt(bucket)) {
        ("NoSuchBucket", bucket) => invalid_configuration(format!("S3Bucket: {bucket} does not exist")),
        (_, bucket) if error.status < 500 => {
            invalid_configuration(format!("Access Denied for bucket: {bucket}. Please check S3bucket permission"))
        }
        _ => error.clone(),
    })
}

/// Delivers the entries that wait on the nodes. It precedes a change that may remove a node or replace the bucket, after
/// which their files would be refused. It takes at most half of the call's remaining time.
pub async fn flush(ctx: &Context, call: &Call, balancer: &Balancer) {
    if balancer.attributes.flag(&ACCESS_LOGS) {
        let now = Instant::now();
        ctx.nodes.flush_logs(balancer, now + call.deadline.saturating_duration_since(now) / 2).await;
    }
}

/// Like [`flush`], if the load balancer exists.
pub async fn flush_by_arn(ctx: &Context, call: &Call, arn: &str) -> Result<(), AwsError> {
    let found = records::find::<Balancer>(&ctx.read(call).await?, arn)?;
    if let Some(balancer) = found {
        flush(ctx, call, &balancer).await;
    }
    Ok(())
}

pub async fn deliver(ctx: &Context, call: &Inbound) -> Response {
    let file: LogFile = from_message(&call.payload).map_err(Failure::permanent)?;
    let failure = |error: AwsError| {
        let message = format!("{}: {}", error.code, error.message);
        Failure { message, is_retryable: error.status >= 500 }
    };
    let all = ctx.ec2.read(&file.account, call.deadline).await.and_then(|store| store.all::<Balancer>());
    let is_sender = |balancer: &Balancer| {
        short_id(&balancer.id) == file.load_balancer_id
            && balancer.attributes.flag(&ACCESS_LOGS)
            && balancer.subnets.iter().any(|(zone, _)| call.from.zone.as_ref() == Some(zone))
    };
    let balancer = all.map_err(failure)?.into_iter().find(is_sender);
    let balancer = balancer.ok_or_else(|| Failure::permanent("no load balancer on the calling host has these logs"))?;
    // Two concurrent changes of attributes can together enable a prefix that neither has checked.
    if balancer.attributes.text(&ACCESS_LOGS_PREFIX).contains("AWSLogs") {
        return Err(Failure::permanent("the prefix of the access logs contains AWSLogs"));
    }
    let key = file_key(&balancer, &ctx.platform.region, &file);
    put(ctx, &balancer, &key, file.contents.into()).await.map_err(failure)?;
    to_stored(&()).map(Bytes::from).map_err(Failure::permanent)
}
