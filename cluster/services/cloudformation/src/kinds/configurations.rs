//! AWS Config.

use super::*;

/// Templates write members as `RoleARN`, and requests as `roleARN`.
fn lowered(value: &Value) -> Value {
    match value {
        Value::Object(members) => {
            let lower = |name: &String| {
                let mut letters = name.chars();
                letters.next().map(|first| first.to_ascii_lowercase()).into_iter().chain(letters).collect::<String>()
            };
            members.iter().map(|(name, value)| (lower(name), lowered(value))).collect()
        }
        Value::Array(all) => all.iter().map(lowered).collect(),
        value => value.clone(),
    }
}

fn recorder(properties: &Properties) -> Option<Step> {
    let wanted = lowered(&properties.clone().into());
    Some(("PutConfigurationRecorder", json!({"ConfigurationRecorder": wanted})))
}

pub const RECORDER: Kind = Kind {
    name: "AWS::Config::ConfigurationRecorder",
    service: "config",
    model: "config",
    naming: Some(Naming { property: "Name", chars_max: 256, is_lower: false }),
    create: recorder,
    find: |id| Some(("DescribeConfigurationRecorders", json!({"ConfigurationRecorderNames": [id]}))),
    defaults: |_| {
        json!({"RecordingGroup": {"AllSupported": true}, "RecordingGroup/IncludeGlobalResourceTypes": false,
            "RecordingMode": {"RecordingFrequency": "CONTINUOUS"}})
    },
    unordered: &["RecordingGroup/ExclusionByResourceTypes/ResourceTypes", "RecordingGroup/ResourceTypes"],
    ignored: &["StartedOnCreate"],
    update: |update| Vec::from_iter(recorder(&whole(update, "Name"))),
    delete: |id, _, _| vec![("DeleteConfigurationRecorder", json!({"ConfigurationRecorderName": id}))],
    // While it records, it needs its channel.
    goes_first: true,
    ..NOTHING
};

/// Where a channel's properties have the name of the account's recorder.
const OWN_RECORDER: &str = "OwnRecorder";

fn channel(properties: &Properties) -> Option<Step> {
    let mut properties = properties.clone();
    properties.remove(OWN_RECORDER);
    let wanted = lowered(&properties.into());
    Some(("PutDeliveryChannel", json!({"DeliveryChannel": wanted})))
}

pub const CHANNEL: Kind = Kind {
    name: "AWS::Config::DeliveryChannel",
    service: "config",
    model: "config",
    naming: Some(Naming { property: "Name", chars_max: 256, is_lower: false }),
    prepare: |_| Some(("DescribeConfigurationRecorders", json!({}))),
    prepared: |properties, answer| {
        let name = answer["ConfigurationRecorders"][0]["name"].clone();
        properties.insert(OWN_RECORDER.to_owned(), name);
    },
    create: channel,
    // As at AWS, a recorder starts when there is a channel.
    complete: |_, properties| {
        let name = properties.get(OWN_RECORDER).cloned().unwrap_or_default();
        vec![("StartConfigurationRecorder", json!({"ConfigurationRecorderName": name}))]
    },
    find: |id| Some(("DescribeDeliveryChannels", json!({"DeliveryChannelNames": [id]}))),
    update: |update| Vec::from_iter(channel(&whole(update, "Name"))),
    delete: |id, _, _| vec![("DeleteDeliveryChannel", json!({"DeliveryChannelName": id}))],
    ..NOTHING
};

/// Parameters are an object in a template, and a text in a request.
fn rule(properties: &Properties) -> Option<Step> {
    let mut wanted = properties.clone();
    if let Some(parameters) = wanted.get("InputParameters").filter(|parameters| parameters.is_object()) {
        let text = parameters.to_string();
        wanted.insert("InputParameters".to_owned(), text.into());
    }
    Some(("PutConfigRule", json!({"ConfigRule": wanted})))
}

pub const RULE: Kind = Kind {
    name: "AWS::Config::ConfigRule",
    service: "config",
    model: "config",
    naming: Some(Naming { property: "ConfigRuleName", chars_max: 128, is_lower: false }),
    create: rule,
    find: |id| Some(("DescribeConfigRules", json!({"ConfigRuleNames": [id]}))),
    found: "/ConfigRules/0",
    attributes: |_, found| json!({"Arn": found["ConfigRuleArn"], "ConfigRuleId": found["ConfigRuleId"]}),
    defaults: |_| json!({"EvaluationModes": [{"Mode": "DETECTIVE"}]}),
    unordered: &["Scope/ComplianceResourceTypes"],
    ignored: &["Compliance"],
    update: |update| Vec::from_iter(rule(&whole(update, "ConfigRuleName"))),
    delete: |id, _, _| vec![("DeleteConfigRule", json!({"ConfigRuleName": id}))],
    ..NOTHING
};
