//! The delivery channel. An account has one in each Region.

use crate::delivery;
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

pub struct PutDeliveryChannel;

impl ResourceOperation for PutDeliveryChannel {
    operation!(PutDeliveryChannel, PutRequest, Access::Write);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: PutRequest) -> Result<Value, AwsError> {
        let mut definition = request.delivery_channel;
        let name = Some(text(&definition, "name")).filter(|name| !name.is_empty()).unwrap_or(DEFAULT_NAME).to_owned();
        definition["name"] = json!(name);
        if !text(&definition, "s3KmsKeyArn").is_empty() {
            return Err(error("ValidationException", "Delivery with a KMS key is not supported in this Region."));
        }
        if !text(&definition, "snsTopicARN").is_empty() {
            return Err(error("ValidationException", "Notifications of AWS Config are not supported in this Region."));
        }
        let recorder = ctx.recorder(call).await?.ok_or_else(|| {
            let message = "Configuration recorder is not available to put delivery channel.";
            error("NoAvailableConfigurationRecorderException", message)
        })?;
        let bucket = text(&definition, "s3BucketName");
        delivery::check_writable(ctx, &call.scope, &recorder.record.role, &definition).await.map_err(
            |e| match &*e.code {
                "NoSuchBucket" => error(
                    "NoSuchBucketException",
                    format!("Cannot find a S3 bucket with an empty bucket name or the name '{bucket}'."),
                ),
                _ if e.status >= 500 => e,
                _ => error(
                    "InsufficientDeliveryPolicyException",
                    format!(
                        "Insufficient delivery policy to s3 bucket: {bucket}, unable to write to bucket: {}",
                        e.message
                    ),
                ),
            },
        )?;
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
            Ok(Change { compares: vec![compare], ops: vec![put(key, &channel)?], response: json!({}) })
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
        let description = stored.map(|channel| {
            let definition: Value = serde_json::from_str(&channel.definition).unwrap_or_default();
            let mut info = json!({"lastStatus": if channel.error.is_some() { "Failure" } else { "Success" }});
            if let Some(unix_ms) = channel.delivered_unix_ms {
                info["lastAttemptTime"] = seconds(unix_ms);
                info["nextDeliveryTime"] = seconds(unix_ms + delivery::interval_ms(&definition));
            }
            if let Some((code, message)) = &channel.error {
                (info["lastErrorCode"], info["lastErrorMessage"]) = (json!(code), json!(message));
            }
            json!({"name": channel.name, "configSnapshotDeliveryInfo": info,
            "configHistoryDeliveryInfo": {"lastStatus": "Not_Applicable"},
            "configStreamDeliveryInfo": {"lastStatus": "Not_Applicable"}})
        });
        Ok(json!({"DeliveryChannelsStatus": Vec::from_iter(description)}))
    }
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
            Ok(Change { compares: vec![stored.unchanged()], ops: vec![stored.delete()], response: json!({}) })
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
        delivery::deliver(ctx, &call.scope, &recorder.role, &id).await.map_err(AwsError::unavailable)?;
        Ok(json!({"configSnapshotId": id}))
    }
}
