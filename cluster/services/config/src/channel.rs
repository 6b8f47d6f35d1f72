//! The delivery channel. An account has one in each Region.

use crate::delivery::history::{self, HistoryStatus};
use crate::delivery::{self, Destination};
use crate::notifications::{StreamStatus, check_topic, stream_status_key};
use crate::prelude::*;
use crate::record::Channel;
use crate::recorder::{DEFAULT_NAME, text};

#[derive(Deserialize)]
pub struct NameRequest {
    #[serde(rename = "DeliveryChannelName", alias = "deliveryChannelName")]
    name: String,
}

fn no_such_channel(name: &str) -> AwsError {
    error("NoSuchDeliveryChannelException", format!("Cannot find delivery channel with specified name '{name}'."))
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PutRequest {
    delivery_channel: Value,
}

/// Checks that AWS Config can write to the bucket, with the key, and publish to the topic.
async fn validate(destination: Destination<'_>) -> Result<(), AwsError> {
    let (bucket, kms_key) = (destination.bucket(), text(&destination.channel, "s3KmsKeyArn"));
    let invalid_key = || error("InvalidS3KmsKeyArnException", format!("The KMS key ARN '{kms_key}' is not valid."));
    if !kms_key.is_empty() && !kms_key.starts_with("arn:aws:kms:") {
        return Err(invalid_key());
    }
    destination.check_writable().await.map_err(|e| match &*e.code {
        "NoSuchBucket" => error(
            "NoSuchBucketException",
            format!("Cannot find a S3 bucket with an empty bucket name or the name '{bucket}'."),
        ),
        _ if e.status >= 500 => e,
        "KMS.NotFoundException" if !kms_key.is_empty() => invalid_key(),
        _ => error(
            "InsufficientDeliveryPolicyException",
            format!("Insufficient delivery policy to s3 bucket: {bucket}, unable to write to bucket: {}", e.message),
        ),
    })?;
    let topic = text(&destination.channel, "snsTopicARN").to_owned();
    if !topic.is_empty()
        && let Some(reason) = check_topic(destination).await.map_err(AwsError::unavailable)?
    {
        return Err(error(
            "InvalidSNSTopicARNException",
            format!("The sns topic arn '{topic}' is not valid: {reason}"),
        ));
    }
    Ok(())
}

pub struct PutDeliveryChannel;

impl ResourceOperation for PutDeliveryChannel {
    operation!(PutDeliveryChannel, PutRequest, Access::Write);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: PutRequest) -> Result<Value, AwsError> {
        let mut definition = request.delivery_channel;
        let name = Some(text(&definition, "name")).filter(|name| !name.is_empty()).unwrap_or(DEFAULT_NAME).to_owned();
        definition["name"] = json!(name);
        if !ctx.has_recovery_format() && ["s3KmsKeyArn", "snsTopicARN"].iter().any(|m| !text(&definition, m).is_empty())
        {
            let message = "A channel can have a topic or a KMS key once the Region's upgrade is complete.";
            return Err(error("ValidationException", message));
        }
        let recorder = ctx.recorder(call).await?.ok_or_else(|| {
            let message = "Configuration recorder is not available to put delivery channel.";
            error("NoAvailableConfigurationRecorderException", message)
        })?;
        validate(Destination { ctx, scope: &call.scope, role: &recorder.record.role, channel: definition.clone() })
            .await?;
        let plan = || async {
            let key = Keys(&call.scope).channel();
            let (compare, delivered_unix_ms) = match ctx.channel(call).await? {
                Some(stored) if stored.record.name != name => {
                    let message = format!(
                        "Failed to put delivery channel '{name}' because the maximum number of delivery channels: 1 is reached."
                    );
                    return Err(error("MaxNumberOfDeliveryChannelsExceededException", message));
                }
                Some(stored) => (stored.unchanged(), stored.record.delivered_unix_ms),
                None => (Compare::Absent(key.clone()), None),
            };
            let channel =
                Channel { name: name.clone(), definition: definition.to_string(), delivered_unix_ms, error: None };
            let ops = vec![put(key, &channel)?, Op::Delete { key: stream_status_key(&call.scope) }];
            Ok(Change { compares: vec![compare], ops, response: json!({}) })
        };
        ctx.commit(call, plan).await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeRequest {
    #[serde(default)]
    delivery_channel_names: Vec<String>,
}

/// Returns the account's channel. It fails if one of the names is that of another channel.
async fn find(ctx: &Context, call: &Call, names: &[String]) -> Result<Option<Channel>, AwsError> {
    let stored = ctx.channel(call).await?.map(|stored| stored.record);
    match names.iter().find(|name| stored.as_ref().is_none_or(|channel| channel.name != **name)) {
        Some(missing) => Err(no_such_channel(missing)),
        None => Ok(stored),
    }
}

pub struct DescribeDeliveryChannels;

impl ResourceOperation for DescribeDeliveryChannels {
    operation!(DescribeDeliveryChannels, DescribeRequest, Access::List);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let stored = find(ctx, call, &request.delivery_channel_names).await?;
        let description = stored.map(|channel| serde_json::from_str::<Value>(&channel.definition)).transpose();
        Ok(json!({"DeliveryChannels": Vec::from_iter(description.map_err(AwsError::internal)?)}))
    }
}

pub struct DescribeDeliveryChannelStatus;

impl ResourceOperation for DescribeDeliveryChannelStatus {
    operation!(DescribeDeliveryChannelStatus, DescribeRequest, Access::List);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let stored = find(ctx, call, &request.delivery_channel_names).await?;
        let Some(channel) = stored else { return Ok(json!({"DeliveryChannelsStatus": []})) };
        let definition: Value = serde_json::from_str(&channel.definition).unwrap_or_default();
        let mut snapshots = status_info(channel.error.as_ref());
        if let Some(unix_ms) = channel.delivered_unix_ms {
            snapshots["lastAttemptTime"] = seconds(unix_ms);
            snapshots["nextDeliveryTime"] = seconds(unix_ms + delivery::interval_ms(&definition));
        }
        let history = ctx.store().find::<HistoryStatus>(call, history::status_key(&call.scope)).await?;
        let stream = ctx.store().find::<StreamStatus>(call, stream_status_key(&call.scope)).await?;
        let unused = || json!({"lastStatus": "Not_Applicable"});
        Ok(json!({"DeliveryChannelsStatus": [{
            "name": channel.name,
            "configSnapshotDeliveryInfo": snapshots,
            "configHistoryDeliveryInfo": history.map_or_else(unused, |status| history_info(ctx, &status.record)),
            "configStreamDeliveryInfo": stream.map_or_else(unused, |status| stream_info(status.record)),
        }]}))
    }
}

fn status_info(error: Option<&(String, String)>) -> Value {
    match error {
        Some((code, message)) => json!({"lastStatus": "Failure", "lastErrorCode": code, "lastErrorMessage": message}),
        None => json!({"lastStatus": "Success"}),
    }
}

fn history_info(ctx: &Context, status: &HistoryStatus) -> Value {
    let mut info = status_info(status.error.as_ref());
    if let Some(unix_ms) = status.attempted_unix_ms {
        info["lastAttemptTime"] = seconds(unix_ms);
        info["nextDeliveryTime"] = seconds(history::next_unix_ms(ctx, unix_ms));
    }
    if let Some(unix_ms) = status.succeeded_unix_ms {
        info["lastSuccessfulTime"] = seconds(unix_ms);
    }
    info
}

fn stream_info(status: StreamStatus) -> Value {
    let mut info = status_info(status.error.map(|reason| ("InvalidSNSTopicARNException".to_owned(), reason)).as_ref());
    info["lastStatusChangeTime"] = seconds(status.changed_unix_ms);
    info
}

pub struct DeleteDeliveryChannel;

impl ResourceOperation for DeleteDeliveryChannel {
    operation!(DeleteDeliveryChannel, NameRequest, Access::Write);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: NameRequest) -> Result<Value, AwsError> {
        let plan = || async {
            let stored = ctx.channel(call).await?.filter(|stored| stored.record.name == request.name);
            let stored = stored.ok_or_else(|| no_such_channel(&request.name))?;
            let recorder = ctx.recorder(call).await?;
            if recorder.is_some_and(|recorder| recorder.record.is_recording) {
                let message = format!(
                    "Failed to delete last specified delivery channel with name '{}', because there is a running configuration recorder.",
                    request.name
                );
                return Err(error("LastDeliveryChannelDeleteFailedException", message));
            }
            let mut ops = vec![stored.delete(), Op::Delete { key: stream_status_key(&call.scope) }];
            ops.extend(history::clear(&call.scope));
            Ok(Change { compares: vec![stored.unchanged()], ops, response: json!({}) })
        };
        ctx.commit(call, plan).await
    }
}

pub struct DeliverConfigSnapshot;

impl ResourceOperation for DeliverConfigSnapshot {
    operation!(DeliverConfigSnapshot, NameRequest, Access::Read);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: NameRequest) -> Result<Value, AwsError> {
        find(ctx, call, &[request.name]).await?;
        let recorder = ctx.recorder(call).await?.map(|stored| stored.record).filter(|recorder| recorder.is_recording);
        let recorder = recorder.ok_or_else(|| {
            error("NoRunningConfigurationRecorderException", "There is no running configuration recorder.")
        })?;
        let id = delivery::new_id();
        delivery::deliver(ctx, &call.scope, &recorder, &id).await.map_err(AwsError::unavailable)?;
        Ok(json!({"configSnapshotId": id}))
    }
}
