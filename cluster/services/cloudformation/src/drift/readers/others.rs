//! The types of the services that have few of them.

use super::*;

/// Config's responses write `roleARN` for `RoleARN`.
fn pascal_case(value: &Value) -> Value {
    let upper = |name: &String| {
        let mut letters = name.chars();
        letters.next().map(|first| first.to_ascii_uppercase()).into_iter().chain(letters).collect::<String>()
    };
    match value {
        Value::Object(members) => members.iter().map(|(name, value)| (upper(name), pascal_case(value))).collect(),
        Value::Array(values) => values.iter().map(pascal_case).collect(),
        value => value.clone(),
    }
}

fn scaling_policy(target: &Target<'_>) -> Step {
    let properties = &target.properties;
    let mut parts = properties["ScalingTargetId"].as_str().into_iter().flat_map(|id| id.split('|'));
    let mut request = json!({"PolicyNames": [properties["PolicyName"]]});
    for name in ["ResourceId", "ScalableDimension", "ServiceNamespace"] {
        request[name] = parts.next().map_or_else(|| properties[name].clone(), Value::from);
    }
    ("DescribeScalingPolicies", request)
}

fn key(operation: &'static str, target: &Target<'_>) -> Step {
    (operation, json!({"KeyId": target.id}))
}

pub const READERS: &[Reader] = &[
    Reader {
        kinds: &["AWS::ApplicationAutoScaling::ScalingPolicy"],
        find: Some((scaling_policy, "/ScalingPolicies/0")),
        ..DEFAULT
    },
    Reader {
        kinds: &["AWS::CloudTrail::Trail"],
        optional: &["S3KeyPrefix"],
        reads: &[Read::new(
            &["IsLogging"],
            |target| ("GetTrailStatus", json!({"Name": target.id})),
            |_, response| json!({"IsLogging": response["IsLogging"]}),
        )],
        converted: |Target { description: trail, .. }| json!({"TrailName": trail["Name"], "EnableLogFileValidation": trail["LogFileValidationEnabled"]}),
        ..DEFAULT
    },
    Reader {
        kinds: &["AWS::CloudWatch::Alarm"],
        optional: &["AlarmActions", "AlarmDescription", "Dimensions", "InsufficientDataActions", "OKActions", "Unit"],
        ..DEFAULT
    },
    Reader {
        kinds: &["AWS::Config::ConfigRule"],
        optional: &["Description", "InputParameters", "MaximumExecutionFrequency"],
        ..DEFAULT
    },
    Reader {
        kinds: &["AWS::Config::ConfigurationRecorder"],
        converted: |target| pascal_case(&target.description["ConfigurationRecorders"][0]),
        ..DEFAULT
    },
    Reader {
        kinds: &["AWS::Config::DeliveryChannel"],
        converted: |target| pascal_case(&target.description["DeliveryChannels"][0]),
        ..DEFAULT
    },
    Reader {
        kinds: &["AWS::KMS::Key"],
        is_deleted: |target| target.description["KeyState"] == "PendingDeletion",
        reads: &[
            Read::new(
                &["EnableKeyRotation"],
                |target| key("GetKeyRotationStatus", target),
                |_, response| json!({"EnableKeyRotation": response["KeyRotationEnabled"]}),
            ),
            Read::new(
                &["KeyPolicy"],
                |target| key("GetKeyPolicy", target),
                |_, response| json!({"KeyPolicy": response["Policy"]}),
            ),
        ],
        ..DEFAULT
    },
    Reader {
        kinds: &["AWS::KMS::Alias"],
        converted: |target| json!({"AliasName": target.id, "TargetKeyId": target.description["KeyId"]}),
        ..DEFAULT
    },
    Reader {
        kinds: &["AWS::SecretsManager::Secret"],
        is_deleted: |target| target.description.get("DeletedDate").is_some(),
        optional: &["Description", "KmsKeyId"],
        ..DEFAULT
    },
    Reader {
        kinds: &["AWS::SNS::Topic"],
        optional: &["DisplayName", "KmsMasterKeyId"],
        converted: |target| json!({"TopicName": target.id.rsplit(':').next()}),
        ..DEFAULT
    },
    Reader {
        kinds: &["AWS::SNS::Subscription"],
        find: Some((|target| ("GetSubscriptionAttributes", json!({"SubscriptionArn": target.id})), "/Attributes")),
        optional: &["FilterPolicy", "RedrivePolicy"],
        // It can't be changed, and its URL may contain a password.
        is_skipped: |_, name| name == "Endpoint",
        ..DEFAULT
    },
    Reader {
        kinds: &["AWS::SSM::Parameter"],
        reads: &[Read::new(
            &["AllowedPattern", "Description"],
            |target| ("DescribeParameters", json!({"ParameterFilters": [{"Key": "Name", "Values": [target.id]}]})),
            |_, response| match response["Parameters"].get(0) {
                Some(one) => json!({"AllowedPattern": one["AllowedPattern"], "Description": one["Description"]}),
                None => json!({}),
            },
        )],
        is_skipped: |target, name| {
            name == "Value" && [&target.description, &target.properties].iter().any(|one| one["Type"] == "SecureString")
        },
        ..DEFAULT
    },
];
