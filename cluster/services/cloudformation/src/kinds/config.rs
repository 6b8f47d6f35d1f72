//! AWS Config.

use super::*;

/// Templates write members as `RoleARN`, and requests as `roleARN`.
pub(super) fn camel_case(value: &Value) -> Value {
    match value {
        Value::Object(members) => {
            let lower = |name: &String| {
                let mut letters = name.chars();
                letters.next().map(|first| first.to_ascii_lowercase()).into_iter().chain(letters).collect::<String>()
            };
            members.iter().map(|(name, value)| (lower(name), camel_case(value))).collect()
        }
        Value::Array(all) => all.iter().map(camel_case).collect(),
        value => value.clone(),
    }
}

fn recorder(properties: &Properties) -> Option<Step> {
    let request = camel_case(&properties.clone().into());
    Some(("PutConfigurationRecorder", json!({"ConfigurationRecorder": request})))
}

pub const RECORDER: Kind = Kind {
    name: "AWS::Config::ConfigurationRecorder",
    service: "config",
    model: "config",
    naming: Some(Naming { property: "Name", chars_max: 256, is_lowercase: false }),
    create: recorder,
    find: |id| Some(("DescribeConfigurationRecorders", json!({"ConfigurationRecorderNames": [id]}))),
    attributes: |_, response| json!({"ResourceARN": response["ConfigurationRecorders"][0]["arn"]}),
    defaults: |_| {
        json!({"RecordingGroup": {"AllSupported": true}, "RecordingGroup/IncludeGlobalResourceTypes": false,
            "RecordingMode": {"RecordingFrequency": "CONTINUOUS"}})
    },
    unordered: &["RecordingGroup/ExclusionByResourceTypes/ResourceTypes", "RecordingGroup/ResourceTypes"],
    ignored: &["StartedOnCreate"],
    update: |update| Vec::from_iter(recorder(&full_definition(update, "Name"))),
    delete: |id, _, _| vec![("DeleteConfigurationRecorder", json!({"ConfigurationRecorderName": id}))],
    // The channel can't be deleted while the recorder is running.
    is_deleted_first: true,
    ..DEFAULT
};

/// The property under which `add_prepared` passes the name of the account's recorder.
const RECORDER_NAME: &str = "OwnRecorder";

fn channel(properties: &Properties) -> Option<Step> {
    let mut properties = properties.clone();
    properties.remove(RECORDER_NAME);
    let request = camel_case(&properties.into());
    Some(("PutDeliveryChannel", json!({"DeliveryChannel": request})))
}

pub const CHANNEL: Kind = Kind {
    name: "AWS::Config::DeliveryChannel",
    service: "config",
    model: "config",
    naming: Some(Naming { property: "Name", chars_max: 256, is_lowercase: false }),
    prepare: |_| Some(("DescribeConfigurationRecorders", json!({}))),
    add_prepared: |properties, response| {
        let name = response["ConfigurationRecorders"][0]["name"].clone();
        properties.insert(RECORDER_NAME.to_owned(), name);
    },
    create: channel,
    // As at AWS, a recorder starts when there is a channel.
    complete: |_, properties| {
        let name = properties.get(RECORDER_NAME).cloned().unwrap_or_default();
        vec![("StartConfigurationRecorder", json!({"ConfigurationRecorderName": name}))]
    },
    find: |id| Some(("DescribeDeliveryChannels", json!({"DeliveryChannelNames": [id]}))),
    update: |update| Vec::from_iter(channel(&full_definition(update, "Name"))),
    // Few templates declare that the channel depends on the policies that allow its deliveries.
    on_error: |_, e| if e.code == "InsufficientDeliveryPolicyException" { Reaction::Retry } else { Reaction::Fail },
    delete: |id, _, _| vec![("DeleteDeliveryChannel", json!({"DeliveryChannelName": id}))],
    ..DEFAULT
};

/// Parameters are an object in a template, and a JSON string in a request.
fn rule(properties: &Properties) -> Option<Step> {
    let mut request = properties.clone();
    if let Some(parameters) = request.get("InputParameters").filter(|parameters| parameters.is_object()) {
        let text = parameters.to_string();
        request.insert("InputParameters".to_owned(), text.into());
    }
    Some(("PutConfigRule", json!({"ConfigRule": request})))
}

pub const RULE: Kind = Kind {
    name: "AWS::Config::ConfigRule",
    service: "config",
    model: "config",
    naming: Some(Naming { property: "ConfigRuleName", chars_max: 128, is_lowercase: false }),
    create: rule,
    find: |id| Some(("DescribeConfigRules", json!({"ConfigRuleNames": [id]}))),
    description_pointer: "/ConfigRules/0",
    attributes: |_, rule| json!({"Arn": rule["ConfigRuleArn"], "ConfigRuleId": rule["ConfigRuleId"]}),
    defaults: |_| json!({"EvaluationModes": [{"Mode": "DETECTIVE"}]}),
    unordered: &["Scope/ComplianceResourceTypes"],
    ignored: &["Compliance"],
    update: |update| Vec::from_iter(rule(&full_definition(update, "ConfigRuleName"))),
    delete: |id, _, _| vec![("DeleteConfigRule", json!({"ConfigRuleName": id}))],
    ..DEFAULT
};

fn remediation(properties: Properties) -> Step {
    ("PutRemediationConfigurations", json!({"RemediationConfigurations": [properties]}))
}

pub const REMEDIATION: Kind = Kind {
    name: "AWS::Config::RemediationConfiguration",
    service: "config",
    model: "config",
    naming: Some(Naming { property: "ConfigRuleName", chars_max: 128, is_lowercase: false }),
    create: |properties| Some(remediation(properties.clone())),
    find: |id| Some(("DescribeRemediationConfigurations", json!({"ConfigRuleNames": [id]}))),
    description_pointer: "/RemediationConfigurations/0",
    defaults: |_| json!({"Automatic": false}),
    update: |update| vec![remediation(full_definition(update, "ConfigRuleName"))],
    on_error: |_, e| {
        if e.code == "RemediationInProgressException" { Reaction::WaitUntilUnused } else { Reaction::Fail }
    },
    delete: |id, _, _| vec![("DeleteRemediationConfiguration", json!({"ConfigRuleName": id}))],
    ..DEFAULT
};

pub const PACK: Kind = Kind {
    name: "AWS::Config::ConformancePack",
    service: "config",
    model: "config",
    naming: Some(Naming { property: "ConformancePackName", chars_max: 256, is_lowercase: false }),
    create: |properties| Some(("PutConformancePack", properties.clone().into())),
    find: |id| Some(("DescribeConformancePackStatus", json!({"ConformancePackNames": [id]}))),
    description_pointer: "/ConformancePackStatusDetails/0",
    is_ready: |pack| pack["ConformancePackState"] == "CREATE_COMPLETE",
    is_failed: |pack| pack["ConformancePackState"] == "CREATE_FAILED",
    failure_pointer: Some("/ConformancePackStatusReason"),
    attributes: |_, pack| json!({"ConformancePackArn": pack["ConformancePackArn"]}),
    tagging: Some(Tagging::new(|_, pack| json!({"ResourceArn": pack["ConformancePackArn"]}))),
    unordered: &["ConformancePackInputParameters"],
    refused: &["Scope", "Source", "TemplateSSMDocumentDetails"],
    update: |update| vec![("PutConformancePack", full_definition(update, "ConformancePackName").into())],
    delete: |id, _, _| vec![("DeleteConformancePack", json!({"ConformancePackName": id}))],
    ..DEFAULT
};
