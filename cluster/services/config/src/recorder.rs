//! The recorder and the delivery channel: an account has one of each in a region.

use crate::delivery;
use crate::kinds::KINDS;
use crate::on_rule::{CONDITION_KEYS, TAGGING};
use crate::prelude::*;
use crate::record::{Channel, Recorder};
use crate::rules::add_tags;
use breakwater_aws::ConditionKeys;
use breakwater_resources::{Tag, request_tags, tagging};

const USUAL: &str = "default";

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PutRecorder {
    configuration_recorder: Value,
    #[serde(default)]
    tags: Vec<Tag>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Recorders {
    #[serde(default)]
    configuration_recorder_names: Vec<String>,
}

/// Of requests that name one recorder or one channel.
#[derive(Deserialize)]
pub struct One {
    #[serde(rename = "ConfigurationRecorderName", alias = "DeliveryChannelName", alias = "deliveryChannelName")]
    name: String,
}

fn no_recorder(name: &str) -> AwsError {
    let message = format!("Cannot find configuration recorder with the specified name '{name}'.");
    error("NoSuchConfigurationRecorderException", message)
}

fn no_channel(name: &str) -> AwsError {
    error("NoSuchDeliveryChannelException", format!("Cannot find delivery channel with specified name '{name}'."))
}

fn text<'v>(value: &'v Value, name: &str) -> &'v str {
    value[name].as_str().unwrap_or_default()
}

pub struct PutConfigurationRecorder;

impl Operation for PutConfigurationRecorder {
    type Context = Context;
    type Request = PutRecorder;
    type Response = Value;
    const NAME: &'static str = "PutConfigurationRecorder";
    const ACTION: &'static str = "config:PutConfigurationRecorder";
    const ACCESS: Access = Access::Write;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "*";
    const CONDITION_KEYS: &'static [&'static str] = CONDITION_KEYS;
    const FURTHER_ACTIONS: &'static [&'static str] = &["iam:PassRole", TAGGING];

    fn conditions(_ctx: &Context, _call: &Call, request: &PutRecorder, keys: &mut ConditionKeys) {
        request_tags(keys, Some(&request.tags));
    }

    fn further_actions(request: &PutRecorder) -> Vec<&'static str> {
        tagging(TAGGING, Some(&request.tags))
    }

    fn resources(_ctx: &Context, _call: &Call, _request: &PutRecorder) -> Vec<Arn> {
        vec![Arn::any()]
    }

    fn further_grants(_ctx: &Context, _call: &Call, request: &PutRecorder) -> Vec<(&'static str, Arn)> {
        vec![("iam:PassRole", Arn::raw(text(&request.configuration_recorder, "roleARN")))]
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: PutRecorder) -> Result<Value, AwsError> {
        let wanted = &request.configuration_recorder;
        let name = Some(text(wanted, "name")).filter(|name| !name.is_empty()).unwrap_or(USUAL);
        let role = text(wanted, "roleARN");
        ctx.region.role(&call.scope, role).await.map_err(|e| match e.status {
            500.. => e,
            _ => error("InvalidRoleException", format!("AWS Config can't assume the role {role}: {}", e.message)),
        })?;
        let group = match &wanted["recordingGroup"] {
            Value::Null => json!({"allSupported": true, "includeGlobalResourceTypes": false}),
            group => group.clone(),
        };
        let named = group["resourceTypes"].as_array().is_some_and(|all| !all.is_empty());
        if group["allSupported"] == true && named {
            let message =
                "The recording group provided is not valid: allSupported and resourceTypes exclude each other.";
            return Err(error("InvalidRecordingGroupException", message));
        }
        let mut tags = BTreeMap::new();
        add_tags(&mut tags, &request.tags)?;
        let plan = || async {
            let found = ctx.recorder(call).await?;
            let key = Place(&call.scope).recorder();
            let (compare, mut recorder) = match found {
                Some(found) if found.record.name != name => {
                    let message = format!(
                        "Failed to put configuration recorder '{name}' because the maximum number of configuration recorders: 1 is reached."
                    );
                    return Err(error("MaxNumberOfConfigurationRecordersExceededException", message));
                }
                Some(found) => (found.unchanged(), found.record),
                None => (
                    Compare::Absent(key.clone()),
                    Recorder {
                        name: name.to_owned(),
                        role: String::new(),
                        group: String::new(),
                        mode: String::new(),
                        is_recording: false,
                        started_unix_ms: None,
                        stopped_unix_ms: None,
                        error: None,
                        looked_unix_ms: None,
                        tags: tags.clone(),
                    },
                ),
            };
            recorder.role = role.to_owned();
            recorder.group = group.to_string();
            recorder.mode = match &wanted["recordingMode"] {
                Value::Null => json!({"recordingFrequency": "CONTINUOUS"}).to_string(),
                mode => mode.to_string(),
            };
            Ok(Change { compares: vec![compare], ops: vec![put(key, &recorder)?], response: json!({}) })
        };
        ctx.store().commit(call, plan).await.map(|(response, _)| response)
    }
}

/// The account's recorder, if it is among those that a request names.
async fn named(ctx: &Context, call: &Call, names: &[String]) -> Result<Option<Recorder>, AwsError> {
    let found = ctx.recorder(call).await?.map(|found| found.record);
    match names.iter().find(|name| found.as_ref().is_none_or(|recorder| recorder.name != **name)) {
        Some(missing) => Err(no_recorder(missing)),
        None => Ok(found),
    }
}

async fn describe(ctx: &Context, call: &Call, request: Recorders) -> Result<Value, AwsError> {
    let parsed = |text: &str| serde_json::from_str::<Value>(text).unwrap_or_default();
    let told = named(ctx, call, &request.configuration_recorder_names).await?.map(|recorder| {
        json!({"name": recorder.name, "roleARN": recorder.role, "recordingGroup": parsed(&recorder.group),
            "recordingMode": parsed(&recorder.mode), "recordingScope": "PAID",
            "arn": Place(&call.scope).recorder_arn(&recorder.name)})
    });
    Ok(json!({"ConfigurationRecorders": Vec::from_iter(told)}))
}

async fn status(ctx: &Context, call: &Call, request: Recorders) -> Result<Value, AwsError> {
    let told = named(ctx, call, &request.configuration_recorder_names).await?.map(|recorder| {
        let status = match (&recorder.error, recorder.looked_unix_ms) {
            (Some(_), _) => "Failure",
            (None, Some(_)) => "Success",
            (None, None) => "Pending",
        };
        let mut told = json!({"name": recorder.name, "recording": recorder.is_recording, "lastStatus": status});
        let times = [
            ("lastStartTime", recorder.started_unix_ms),
            ("lastStopTime", recorder.stopped_unix_ms),
            ("lastStatusChangeTime", recorder.looked_unix_ms),
        ];
        for (name, at) in times {
            if let Some(at) = at {
                told[name] = seconds(at);
            }
        }
        if let Some((code, message)) = &recorder.error {
            (told["lastErrorCode"], told["lastErrorMessage"]) = (json!(code), json!(message));
        }
        told
    });
    Ok(json!({"ConfigurationRecordersStatus": Vec::from_iter(told)}))
}

async fn set_recording(ctx: &Context, call: &Call, name: &str, is_recording: bool) -> Result<Value, AwsError> {
    let plan = || async {
        let found = ctx.recorder(call).await?.filter(|found| found.record.name == name);
        let mut found = found.ok_or_else(|| no_recorder(name))?;
        if is_recording && ctx.channel(call).await?.is_none() {
            let message = "Delivery channel is not available to start configuration recorder.";
            return Err(error("NoAvailableDeliveryChannelException", message));
        }
        let now = Some(ctx.clock.unix_ms());
        if is_recording && !found.record.is_recording {
            (found.record.started_unix_ms, found.record.looked_unix_ms) = (now, None);
        }
        if !is_recording {
            found.record.stopped_unix_ms = now;
        }
        found.record.is_recording = is_recording;
        Ok(Change { compares: vec![found.unchanged()], ops: vec![found.put()?], response: json!({}) })
    };
    ctx.store().commit(call, plan).await.map(|(response, _)| response)
}

async fn start(ctx: &Context, call: &Call, request: One) -> Result<Value, AwsError> {
    set_recording(ctx, call, &request.name, true).await
}

async fn stop(ctx: &Context, call: &Call, request: One) -> Result<Value, AwsError> {
    set_recording(ctx, call, &request.name, false).await
}

async fn delete(ctx: &Context, call: &Call, request: One) -> Result<Value, AwsError> {
    let plan = || async {
        let found = ctx.recorder(call).await?.filter(|found| found.record.name == request.name);
        let found = found.ok_or_else(|| no_recorder(&request.name))?;
        Ok(Change { compares: vec![found.unchanged()], ops: vec![found.delete()], response: json!({}) })
    };
    ctx.store().commit(call, plan).await.map(|(response, _)| response)
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PutChannel {
    delivery_channel: Value,
}

async fn put_channel(ctx: &Context, call: &Call, request: PutChannel) -> Result<Value, AwsError> {
    let mut wanted = request.delivery_channel;
    let name = Some(text(&wanted, "name")).filter(|name| !name.is_empty()).unwrap_or(USUAL).to_owned();
    wanted["name"] = json!(name);
    if !text(&wanted, "s3KmsKeyArn").is_empty() {
        return Err(error("ValidationException", "Delivery under a KMS key is not available in this region yet"));
    }
    if !text(&wanted, "snsTopicARN").is_empty() {
        return Err(error("ValidationException", "Notifications of AWS Config are not available in this region yet"));
    }
    let recorder = ctx.recorder(call).await?.ok_or_else(|| {
        let message = "Configuration recorder is not available to put delivery channel.";
        error("NoAvailableConfigurationRecorderException", message)
    })?;
    let bucket = text(&wanted, "s3BucketName");
    delivery::check(ctx, &call.scope, &recorder.record.role, &wanted).await.map_err(|e| match &*e.code {
        "NoSuchBucket" => error(
            "NoSuchBucketException",
            format!("Cannot find a S3 bucket with an empty bucket name or the name '{bucket}'."),
        ),
        _ if e.status >= 500 => e,
        _ => error(
            "InsufficientDeliveryPolicyException",
            format!("Insufficient delivery policy to s3 bucket: {bucket}, unable to write to bucket: {}", e.message),
        ),
    })?;
    let plan = || async {
        let key = Place(&call.scope).channel();
        let (compare, delivered_unix_ms) = match ctx.channel(call).await? {
            Some(found) if found.record.name != name => {
                let message = format!(
                    "Failed to put delivery channel '{name}' because the maximum number of delivery channels: 1 is reached."
                );
                return Err(error("MaxNumberOfDeliveryChannelsExceededException", message));
            }
            Some(found) => (found.unchanged(), found.record.delivered_unix_ms),
            None => (Compare::Absent(key.clone()), None),
        };
        let channel = Channel { name: name.clone(), wanted: wanted.to_string(), delivered_unix_ms, error: None };
        Ok(Change { compares: vec![compare], ops: vec![put(key, &channel)?], response: json!({}) })
    };
    ctx.store().commit(call, plan).await.map(|(response, _)| response)
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Channels {
    #[serde(default)]
    delivery_channel_names: Vec<String>,
}

async fn channel(ctx: &Context, call: &Call, names: &[String]) -> Result<Option<Channel>, AwsError> {
    let found = ctx.channel(call).await?.map(|found| found.record);
    match names.iter().find(|name| found.as_ref().is_none_or(|channel| channel.name != **name)) {
        Some(missing) => Err(no_channel(missing)),
        None => Ok(found),
    }
}

async fn channels(ctx: &Context, call: &Call, request: Channels) -> Result<Value, AwsError> {
    let found = channel(ctx, call, &request.delivery_channel_names).await?;
    let told = found.map(|channel| serde_json::from_str::<Value>(&channel.wanted)).transpose();
    Ok(json!({"DeliveryChannels": Vec::from_iter(told.map_err(AwsError::internal)?)}))
}

async fn channel_status(ctx: &Context, call: &Call, request: Channels) -> Result<Value, AwsError> {
    let found = channel(ctx, call, &request.delivery_channel_names).await?;
    let told = found.map(|channel| {
        let wanted: Value = serde_json::from_str(&channel.wanted).unwrap_or_default();
        let mut info = json!({"lastStatus": if channel.error.is_some() { "Failure" } else { "Success" }});
        if let Some(at) = channel.delivered_unix_ms {
            info["lastAttemptTime"] = seconds(at);
            info["nextDeliveryTime"] = seconds(at + delivery::every_ms(&wanted));
        }
        if let Some((code, message)) = &channel.error {
            (info["lastErrorCode"], info["lastErrorMessage"]) = (json!(code), json!(message));
        }
        json!({"name": channel.name, "configSnapshotDeliveryInfo": info,
            "configHistoryDeliveryInfo": {"lastStatus": "Not_Applicable"},
            "configStreamDeliveryInfo": {"lastStatus": "Not_Applicable"}})
    });
    Ok(json!({"DeliveryChannelsStatus": Vec::from_iter(told)}))
}

async fn delete_channel(ctx: &Context, call: &Call, request: One) -> Result<Value, AwsError> {
    let plan = || async {
        let found = ctx.channel(call).await?.filter(|found| found.record.name == request.name);
        let found = found.ok_or_else(|| no_channel(&request.name))?;
        let recorder = ctx.recorder(call).await?;
        if recorder.is_some_and(|recorder| recorder.record.is_recording) {
            let message = format!(
                "Failed to delete last specified delivery channel with name '{}', because there is a running configuration recorder.",
                request.name
            );
            return Err(error("LastDeliveryChannelDeleteFailedException", message));
        }
        Ok(Change { compares: vec![found.unchanged()], ops: vec![found.delete()], response: json!({}) })
    };
    ctx.store().commit(call, plan).await.map(|(response, _)| response)
}

async fn deliver_now(ctx: &Context, call: &Call, request: One) -> Result<Value, AwsError> {
    channel(ctx, call, &[request.name]).await?;
    let recorder = ctx.recorder(call).await?.map(|found| found.record).filter(|recorder| recorder.is_recording);
    let recorder = recorder.ok_or_else(|| {
        error("NoRunningConfigurationRecorderException", "There is no running configuration recorder.")
    })?;
    let id = delivery::new_id();
    delivery::deliver(ctx, &call.scope, &recorder.role, &id).await.map_err(AwsError::unavailable)?;
    Ok(json!({"configSnapshotId": id}))
}

#[derive(Deserialize)]
pub struct Counts {
    #[serde(rename = "resourceTypes", default)]
    pub kinds: Vec<String>,
}

pub fn is_known(kind: &str) -> bool {
    KINDS.iter().any(|known| known.name == kind)
}

operation!(DeleteConfigurationRecorder, One, Access::Write, delete);
operation!(DeleteDeliveryChannel, One, Access::Write, delete_channel);
operation!(DeliverConfigSnapshot, One, Access::Read, deliver_now);
operation!(DescribeConfigurationRecorderStatus, Recorders, Access::List, status);
operation!(DescribeConfigurationRecorders, Recorders, Access::List, describe);
operation!(DescribeDeliveryChannelStatus, Channels, Access::List, channel_status);
operation!(DescribeDeliveryChannels, Channels, Access::List, channels);
operation!(PutDeliveryChannel, PutChannel, Access::Write, put_channel);
operation!(StartConfigurationRecorder, One, Access::Write, start);
operation!(StopConfigurationRecorder, One, Access::Write, stop);
