//! The configuration recorder. An account has one in each Region.

mod group;

pub use group::RecordingGroup;

use crate::context::RECORDER;
use crate::prelude::*;
use crate::record::Recorder;

pub const DEFAULT_NAME: &str = "default";
const SERVICE_PRINCIPAL: &str = "config:ConfigurationRecorderServicePrincipal";

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PutRequest {
    configuration_recorder: Value,
    #[serde(default)]
    tags: Vec<Tag>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeRequest {
    #[serde(default)]
    configuration_recorder_names: Vec<String>,
    arn: Option<String>,
    service_principal: Option<String>,
}

#[derive(Deserialize)]
pub struct NameRequest {
    #[serde(rename = "ConfigurationRecorderName")]
    name: String,
}

fn no_such_recorder(name: &str) -> AwsError {
    let message = format!("Cannot find configuration recorder with the specified name '{name}'.");
    error("NoSuchConfigurationRecorderException", message)
}

pub fn text<'v>(value: &'v Value, name: &str) -> &'v str {
    value[name].as_str().unwrap_or_default()
}

pub struct PutConfigurationRecorder;

impl ResourceOperation for PutConfigurationRecorder {
    operation!(PutConfigurationRecorder, PutRequest, Access::Write, RECORDER);
    const TAGS: RequestTags<PutRequest> = RequestTags::Adds(|request| &request.tags);
    const FURTHER_ACTIONS: &'static [&'static str] = &["iam:PassRole"];

    fn name(request: &PutRequest) -> &str {
        Some(text(&request.configuration_recorder, "name")).filter(|name| !name.is_empty()).unwrap_or(DEFAULT_NAME)
    }

    fn further_grants(_call: &Call, request: &PutRequest) -> Vec<(&'static str, Arn)> {
        vec![("iam:PassRole", Arn::raw(text(&request.configuration_recorder, "roleARN")))]
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: PutRequest) -> Result<Value, AwsError> {
        let definition = &request.configuration_recorder;
        let name = Self::name(&request);
        let role = text(definition, "roleARN");
        ctx.client(&call.scope, role).await.map_err(|e| match e.status {
            500.. => e,
            _ => error("InvalidRoleException", format!("AWS Config can't assume the role {role}: {}", e.message)),
        })?;
        let group = match &definition["recordingGroup"] {
            Value::Null => json!({"allSupported": true, "includeGlobalResourceTypes": false}),
            group => group.clone(),
        };
        let has_types = group["resourceTypes"].as_array().is_some_and(|all| !all.is_empty());
        if group["allSupported"] == true && has_types {
            let message =
                "The recording group provided is not valid: allSupported and resourceTypes exclude each other.";
            return Err(error("InvalidRecordingGroupException", message));
        }
        group::validate_mode(&definition["recordingMode"])?;
        let tags = API.new_tags(&request.tags)?;
        let plan = || async {
            let stored = ctx.recorder(call).await?;
            let key = Keys(&call.scope).recorder();
            let (compare, mut recorder) = match stored {
                Some(stored) if stored.record.name != name => {
                    let message = format!(
                        "Failed to put configuration recorder '{name}' because the maximum number of configuration recorders: 1 is reached."
                    );
                    return Err(error("MaxNumberOfConfigurationRecordersExceededException", message));
                }
                Some(stored) => (stored.unchanged(), stored.record),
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
                        scanned_unix_ms: None,
                        tags: tags.clone(),
                    },
                ),
            };
            recorder.role = role.to_owned();
            recorder.group = group.to_string();
            recorder.mode = match &definition["recordingMode"] {
                Value::Null => json!({"recordingFrequency": "CONTINUOUS"}).to_string(),
                mode => mode.to_string(),
            };
            Ok(Change { compares: vec![compare], ops: vec![put(key, &recorder)?], response: json!({}) })
        };
        ctx.commit(call, plan).await
    }
}

impl DescribeRequest {
    fn name(&self) -> &str {
        self.configuration_recorder_names.first().map_or("*", String::as_str)
    }

    fn conditions(&self, keys: &mut ConditionKeys) {
        if let Some(principal) = &self.service_principal {
            keys.set(SERVICE_PRINCIPAL, principal.as_str());
        }
    }

    /// Returns the account's recorder if the request selects it. It fails if the request names another one.
    async fn find(&self, ctx: &Context, call: &Call) -> Result<Option<Recorder>, AwsError> {
        let recorder = ctx.recorder(call).await?.map(|stored| stored.record);
        let name = recorder.as_ref().map(|recorder| &recorder.name);
        let arn = name.map(|name| Keys(&call.scope).recorder_arn(name));
        let other_name = self.configuration_recorder_names.iter().find(|other| Some(*other) != name);
        match other_name.or(self.arn.as_ref().filter(|_| self.arn != arn)) {
            Some(missing) => Err(no_such_recorder(missing)),
            // Only service-linked recorders have a service principal, and there are none.
            None => Ok(recorder.filter(|_| self.service_principal.is_none())),
        }
    }
}

pub struct DescribeConfigurationRecorders;

impl ResourceOperation for DescribeConfigurationRecorders {
    operation!(DescribeConfigurationRecorders, DescribeRequest, Access::List, RECORDER);
    const CONDITION_KEYS: &'static [&'static str] = &[SERVICE_PRINCIPAL];

    fn name(request: &DescribeRequest) -> &str {
        request.name()
    }

    fn conditions(request: &DescribeRequest, keys: &mut ConditionKeys) {
        request.conditions(keys);
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let parsed = |text: &str| serde_json::from_str::<Value>(text).unwrap_or_default();
        let description = request.find(ctx, call).await?.map(|recorder| {
            json!({"name": recorder.name, "roleARN": recorder.role, "recordingGroup": parsed(&recorder.group),
            "recordingMode": parsed(&recorder.mode), "recordingScope": "PAID",
            "arn": Keys(&call.scope).recorder_arn(&recorder.name)})
        });
        Ok(json!({"ConfigurationRecorders": Vec::from_iter(description)}))
    }
}

pub struct DescribeConfigurationRecorderStatus;

impl ResourceOperation for DescribeConfigurationRecorderStatus {
    operation!(DescribeConfigurationRecorderStatus, DescribeRequest, Access::List, RECORDER);
    const CONDITION_KEYS: &'static [&'static str] = &[SERVICE_PRINCIPAL];

    fn name(request: &DescribeRequest) -> &str {
        request.name()
    }

    fn conditions(request: &DescribeRequest, keys: &mut ConditionKeys) {
        request.conditions(keys);
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let description = request.find(ctx, call).await?.map(|recorder| {
            let status = match (&recorder.error, recorder.scanned_unix_ms) {
                (Some(_), _) => "Failure",
                (None, Some(_)) => "Success",
                (None, None) => "Pending",
            };
            let mut description =
                json!({"name": recorder.name, "recording": recorder.is_recording, "lastStatus": status});
            let times = [
                ("lastStartTime", recorder.started_unix_ms),
                ("lastStopTime", recorder.stopped_unix_ms),
                ("lastStatusChangeTime", recorder.scanned_unix_ms),
            ];
            for (name, unix_ms) in times {
                if let Some(unix_ms) = unix_ms {
                    description[name] = seconds(unix_ms);
                }
            }
            if let Some((code, message)) = &recorder.error {
                (description["lastErrorCode"], description["lastErrorMessage"]) = (json!(code), json!(message));
            }
            description
        });
        Ok(json!({"ConfigurationRecordersStatus": Vec::from_iter(description)}))
    }
}

async fn set_recording(ctx: &Context, call: &Call, name: &str, is_recording: bool) -> Result<Value, AwsError> {
    let plan = || async {
        let stored = ctx.recorder(call).await?.filter(|stored| stored.record.name == name);
        let mut stored = stored.ok_or_else(|| no_such_recorder(name))?;
        if is_recording && ctx.channel(call).await?.is_none() {
            let message = "Delivery channel is not available to start configuration recorder.";
            return Err(error("NoAvailableDeliveryChannelException", message));
        }
        let now = Some(ctx.clock.unix_ms());
        if is_recording && !stored.record.is_recording {
            (stored.record.started_unix_ms, stored.record.scanned_unix_ms) = (now, None);
        }
        if !is_recording && (stored.record.is_recording || stored.record.stopped_unix_ms.is_none()) {
            stored.record.stopped_unix_ms = now;
        }
        stored.record.is_recording = is_recording;
        Ok(Change { compares: vec![stored.unchanged()], ops: vec![stored.put()?], response: json!({}) })
    };
    ctx.commit(call, plan).await
}

pub struct StartConfigurationRecorder;

impl ResourceOperation for StartConfigurationRecorder {
    operation!(StartConfigurationRecorder, NameRequest, Access::Write, RECORDER);

    fn name(request: &NameRequest) -> &str {
        &request.name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: NameRequest) -> Result<Value, AwsError> {
        set_recording(ctx, call, &request.name, true).await
    }
}

pub struct StopConfigurationRecorder;

impl ResourceOperation for StopConfigurationRecorder {
    operation!(StopConfigurationRecorder, NameRequest, Access::Write, RECORDER);

    fn name(request: &NameRequest) -> &str {
        &request.name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: NameRequest) -> Result<Value, AwsError> {
        set_recording(ctx, call, &request.name, false).await
    }
}

pub struct DeleteConfigurationRecorder;

impl ResourceOperation for DeleteConfigurationRecorder {
    operation!(DeleteConfigurationRecorder, NameRequest, Access::Write, RECORDER);

    fn name(request: &NameRequest) -> &str {
        &request.name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: NameRequest) -> Result<Value, AwsError> {
        let plan = || async {
            let stored = ctx.recorder(call).await?.filter(|stored| stored.record.name == request.name);
            let stored = stored.ok_or_else(|| no_such_recorder(&request.name))?;
            Ok(Change { compares: vec![stored.unchanged()], ops: vec![stored.delete()], response: json!({}) })
        };
        ctx.commit(call, plan).await
    }
}
