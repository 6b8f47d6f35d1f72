//! The attributes of a classic load balancer. They are stored under keys, like those of the other kinds.

use super::classic_operation;
use super::records::{Parts, update};
use crate::attributes::{self as keys, Attribute, Attributes};
use crate::errors::invalid;
use crate::{Context, Operations, access_logs};
use breakwater_aws::{Access, AwsError, Call};
use breakwater_resources::{ResourceOperation, operation, resource_entry};
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;

pub const OPERATIONS: Operations =
    &[resource_entry::<DescribeLoadBalancerAttributes>(), resource_entry::<ModifyLoadBalancerAttributes>()];

fn describe(attributes: &Attributes) -> Value {
    let text = |key| Some(attributes.text(key)).filter(|text| !text.is_empty());
    let has_logs = attributes.flag(&keys::ACCESS_LOGS);
    let logs = json!({
        "Enabled": true,
        "S3BucketName": text(&keys::ACCESS_LOGS_BUCKET),
        "S3BucketPrefix": text(&keys::ACCESS_LOGS_PREFIX),
        "EmitInterval": attributes.number(&keys::EMIT_INTERVAL),
    });
    json!({
        "CrossZoneLoadBalancing": {"Enabled": attributes.flag(&keys::NETWORK_CROSS_ZONE)},
        "AccessLog": if has_logs { logs } else { json!({"Enabled": false}) },
        "ConnectionDraining": {
            "Enabled": attributes.flag(&keys::DRAINING),
            "Timeout": attributes.number(&keys::DRAINING_TIMEOUT),
        },
        "ConnectionSettings": {"IdleTimeout": attributes.number(&keys::IDLE_TIMEOUT)},
        "AdditionalAttributes": attributes.describe(keys::CLASSIC_ADDITIONAL)["Attributes"],
    })
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct DescribeRequest {
    load_balancer_name: String,
}

struct DescribeLoadBalancerAttributes;

impl ResourceOperation for DescribeLoadBalancerAttributes {
    operation!(DescribeLoadBalancerAttributes, DescribeRequest, Access::Read);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let parts = Parts::get(&ctx.read(call).await?, &request.load_balancer_name)?;
        Ok(json!({"LoadBalancerAttributes": describe(&parts.balancer.attributes)}))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct CrossZone {
    enabled: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct AccessLog {
    enabled: bool,
    #[serde(default)]
    s3_bucket_name: String,
    #[serde(default)]
    s3_bucket_prefix: String,
    emit_interval: Option<i64>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Draining {
    enabled: bool,
    timeout: Option<i64>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ConnectionSettings {
    idle_timeout: u32,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Changes {
    cross_zone_load_balancing: Option<CrossZone>,
    access_log: Option<AccessLog>,
    connection_draining: Option<Draining>,
    connection_settings: Option<ConnectionSettings>,
    additional_attributes: Vec<Attribute>,
}

impl Changes {
    fn apply(&self, attributes: &mut Attributes) -> Result<(), AwsError> {
        if let Some(cross_zone) = &self.cross_zone_load_balancing {
            attributes.insert(&keys::NETWORK_CROSS_ZONE, cross_zone.enabled)?;
        }
        if let Some(log) = &self.access_log {
            attributes.insert(&keys::ACCESS_LOGS, log.enabled)?;
            if log.enabled {
                if log.s3_bucket_name.is_empty() {
                    return Err(invalid("S3BucketName must be specified to enable access logs"));
                }
                attributes.insert(&keys::ACCESS_LOGS_BUCKET, &log.s3_bucket_name)?;
                attributes.insert(&keys::ACCESS_LOGS_PREFIX, &log.s3_bucket_prefix)?;
                attributes.insert(&keys::EMIT_INTERVAL, log.emit_interval.unwrap_or(60))?;
            }
        }
        if let Some(draining) = &self.connection_draining {
            attributes.insert(&keys::DRAINING, draining.enabled)?;
            // Clients send zero with draining that is off.
            if let Some(timeout) = draining.timeout.filter(|timeout| draining.enabled || *timeout != 0) {
                attributes.insert(&keys::DRAINING_TIMEOUT, timeout)?;
            }
        }
        if let Some(settings) = &self.connection_settings {
            attributes.insert(&keys::IDLE_TIMEOUT, settings.idle_timeout)?;
        }
        attributes.set(keys::CLASSIC_ADDITIONAL, &self.additional_attributes)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ModifyRequest {
    load_balancer_name: String,
    load_balancer_attributes: Changes,
}

struct ModifyLoadBalancerAttributes;

impl ResourceOperation for ModifyLoadBalancerAttributes {
    classic_operation!(ModifyLoadBalancerAttributes, ModifyRequest);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ModifyRequest) -> Result<Value, AwsError> {
        let (name, changes) = (&request.load_balancer_name, &request.load_balancer_attributes);
        if changes.access_log.is_some() {
            let mut balancer = Parts::get(&ctx.read(call).await?, name)?.balancer;
            access_logs::flush(ctx, call, &balancer).await;
            changes.apply(&mut balancer.attributes)?;
            access_logs::check(ctx, &balancer).await?;
        }
        update(ctx, call, name, &|_, Parts { balancer, .. }| {
            changes.apply(&mut balancer.attributes)?;
            Ok(json!({"LoadBalancerName": name, "LoadBalancerAttributes": describe(&balancer.attributes)}))
        })
        .await
    }
}
