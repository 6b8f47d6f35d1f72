//! KMS, Secrets Manager, and the parameters of Systems Manager.

use super::tags::kms_tags;
use super::*;
use crate::properties::is_reference;

fn rotation(id: &str, properties: &Properties) -> Step {
    let operation = if is_set(properties, "EnableKeyRotation") { "EnableKeyRotation" } else { "DisableKeyRotation" };
    (operation, json!({"KeyId": id, "RotationPeriodInDays": properties.get("RotationPeriodInDays")}))
}

/// The policy of a key that is created without one.
fn default_policy(scope: &Scope) -> Value {
    let statement = json!({"Sid": "Enable IAM User Permissions", "Effect": "Allow", "Action": "kms:*", "Resource": "*",
        "Principal": {"AWS": format!("arn:aws:iam::{}:root", scope.account)}});
    json!({"Version": "2012-10-17", "Id": "key-default-1", "Statement": [statement]})
}

fn update_key(update: &Update<'_>) -> Vec<Step> {
    let (id, new) = (update.id, &update.new.effective);
    let mut steps = Vec::new();
    // A disabled key refuses changes of its rotation.
    let was_misread = update.is_uncertain("Enabled") && update.description["Enabled"] == false;
    if (update.differs("Enabled") || was_misread) && !is_disabled(new) {
        steps.push(("EnableKey", json!({"KeyId": id})));
    }
    steps.extend(modify("UpdateKeyDescription", update.changes(&["Description"]), json!({"KeyId": id})));
    if update.differs("EnableKeyRotation")
        || (update.differs("RotationPeriodInDays") && is_set(new, "EnableKeyRotation"))
    {
        let (operation, mut request) = rotation(id, new);
        request["RotationPeriodInDays"] = json!(update.new.value("RotationPeriodInDays"));
        steps.push((operation, request));
    }
    if update.differs("Enabled") && is_disabled(new) {
        steps.push(("DisableKey", json!({"KeyId": id})));
    }
    // Last, because it may deny the other calls.
    if update.differs("KeyPolicy") {
        let policy = new.get("KeyPolicy").cloned().unwrap_or_else(|| default_policy(update.scope));
        let request = json!({"KeyId": id, "PolicyName": "default", "Policy": policy});
        steps.push(("PutKeyPolicy", renamed(&only(new, &["BypassPolicyLockoutSafetyCheck"]), &[], request)));
    }
    steps
}

fn is_disabled(properties: &Properties) -> bool {
    properties.contains_key("Enabled") && !is_set(properties, "Enabled")
}

pub const KEY: Kind = Kind {
    name: "AWS::KMS::Key",
    service: "kms",
    model: "kms",
    create: |properties| {
        let request = renamed(properties, &[("KeyPolicy", "Policy")], json!({"Tags": kms_tags(&tags_of(properties))}));
        Some(("CreateKey", request))
    },
    id: Id::Created("/KeyMetadata/KeyId"),
    complete: |id, properties| {
        let mut steps = Vec::new();
        if is_set(properties, "EnableKeyRotation") {
            steps.push(rotation(id, properties));
        }
        if is_disabled(properties) {
            steps.push(("DisableKey", json!({"KeyId": id})));
        }
        steps
    },
    find: |id| Some(("DescribeKey", json!({"KeyId": id}))),
    description_pointer: "/KeyMetadata",
    attributes: |_, description| json!({"Arn": description["Arn"], "KeyId": description["KeyId"]}),
    defaults: |_| json!({"Description": "", "Enabled": true, "EnableKeyRotation": false, "PendingWindowInDays": 30}),
    fixed: &["KeySpec", "KeyUsage", "MultiRegion", "Origin"],
    // `yes` and `on` were read as false.
    is_uncertain: |name, old| {
        let is_misread = |text: &str| text.eq_ignore_ascii_case("yes") || text.eq_ignore_ascii_case("on");
        name == "Enabled" && old.and_then(Value::as_str).is_some_and(is_misread)
    },
    update: update_key,
    delete: |id, properties, _| {
        let days = properties.get("PendingWindowInDays").cloned().unwrap_or(30.into());
        vec![("ScheduleKeyDeletion", json!({"KeyId": id, "PendingWindowInDays": days}))]
    },
    tagging: Some(Tagging { form: Form::Kms, ..Tagging::new(|id, _| json!({"KeyId": id})) }),
    ..DEFAULT
};

pub const ALIAS: Kind = Kind {
    name: "AWS::KMS::Alias",
    service: "kms",
    model: "kms",
    naming: Some(Naming { property: "AliasName", chars_max: 256, is_lowercase: false }),
    create: |properties| Some(("CreateAlias", properties.clone().into())),
    find: |id| Some(("DescribeKey", json!({"KeyId": id}))),
    description_pointer: "/KeyMetadata",
    update: |update| vec![("UpdateAlias", full_definition(update, "AliasName").into())],
    delete: |id, _, _| vec![("DeleteAlias", json!({"AliasName": id}))],
    ..DEFAULT
};

/// PutParameter needs a value. Unless the template changes it, that is the current one, which a user may have set.
fn update_parameter(update: &Update<'_>) -> Vec<Step> {
    let mut request = full_definition(update, "Name");
    let is_plain = |value: &Value| value.as_str().is_some_and(|text| !is_reference(text));
    let (current, kind) = (&update.description["Value"], &update.description["Type"]);
    let is_readable = request.get("Type") == Some(kind) && kind != "SecureString" && is_plain(current);
    if !update.differs("Value") && is_readable && request.get("Value").is_some_and(is_plain) {
        request.insert("Value".to_owned(), current.clone());
    }
    request.extend(update.changes(&["Tier"]));
    vec![("PutParameter", renamed(&request, &[], json!({"Overwrite": true})))]
}

pub const PARAMETER: Kind = Kind {
    name: "AWS::SSM::Parameter",
    service: "ssm",
    model: "ssm",
    naming: Some(Naming { property: "Name", chars_max: 1_011, is_lowercase: false }),
    create: |properties| {
        Some(("PutParameter", renamed(properties, &[], json!({"Tags": tag_list(&tags_of(properties))}))))
    },
    find: |id| Some(("GetParameter", json!({"Name": id}))),
    description_pointer: "/Parameter",
    attributes: |_, description| json!({"Arn": description["ARN"], "Type": description["Type"], "Value": description["Value"]}),
    defaults: |_| json!({"DataType": "text", "Tier": "Standard"}),
    update: update_parameter,
    delete: |id, _, _| vec![("DeleteParameter", json!({"Name": id}))],
    tagging: Some(Tagging::of_resource(|id, _| json!({"ResourceType": "Parameter", "ResourceId": id}))),
    ..DEFAULT
};

/// The value of a secret, from its `GenerateSecretString` and the response of GetRandomPassword.
fn generated(settings: &Value, response: &Value) -> Value {
    let password = response["RandomPassword"].clone();
    let template =
        settings["SecretStringTemplate"].as_str().and_then(|text| serde_json::from_str::<Properties>(text).ok());
    match (template, settings["GenerateStringKey"].as_str()) {
        (Some(mut members), Some(key)) => {
            members.insert(key.to_owned(), password);
            Value::Object(members).to_string().into()
        }
        _ => password,
    }
}

/// A new value is written as the version whose id is the update's token. So a resumed update writes it once, and a
/// rollback returns to the value that was in use, whatever the previous template says.
fn update_secret(update: &Update<'_>) -> Vec<Step> {
    let mut changes = update.changes(&["Description", "KmsKeyId"]);
    let versions = update.description["VersionIdsToStages"].as_object().cloned().unwrap_or_default();
    let with_stage = |stage: &str| {
        let has_stage = |stages: &Value| stages.as_array().is_some_and(|stages| stages.contains(&stage.into()));
        versions.iter().find(|(_, stages)| has_stage(stages)).map(|(version, _)| version)
    };
    let mut steps = Vec::new();
    if update.is_rollback {
        if let Some(previous) = with_stage("AWSPREVIOUS").filter(|_| with_stage("AWSCURRENT") == Some(&update.token)) {
            let request = json!({"SecretId": update.id, "VersionStage": "AWSCURRENT", "MoveToVersionId": previous,
                "RemoveFromVersionId": update.token});
            steps.push(("UpdateSecretVersionStage", request));
        }
    } else if !versions.contains_key(&update.token) {
        let random = update.change("GenerateSecretString").map(|settings| generated(settings, &update.response));
        if let Some(value) = random.or_else(|| update.change("SecretString").cloned()) {
            changes.insert("SecretString".to_owned(), value);
            changes.insert("ClientRequestToken".to_owned(), update.token.clone().into());
        }
    }
    steps.extend(modify("UpdateSecret", changes, json!({"SecretId": update.id})));
    steps
}

pub const SECRET: Kind = Kind {
    name: "AWS::SecretsManager::Secret",
    service: "secretsmanager",
    model: "secretsmanager",
    naming: Some(Naming { property: "Name", chars_max: 512, is_lowercase: false }),
    prepare: |properties| Some(("GetRandomPassword", properties.get("GenerateSecretString")?.clone())),
    add_prepared: |properties, response| {
        let settings = properties.remove("GenerateSecretString").unwrap_or_default();
        properties.insert("SecretString".to_owned(), generated(&settings, response));
    },
    create: |properties| Some(("CreateSecret", properties.clone().into())),
    id: Id::Described("/ARN"),
    find: |id| Some(("DescribeSecret", json!({"SecretId": id}))),
    attributes: |id, _| json!({"Id": id}),
    defaults: |_| {
        json!({"Description": "", "KmsKeyId": "alias/aws/secretsmanager", "GenerateSecretString/PasswordLength": 32,
            "GenerateSecretString/ExcludeLowercase": false, "GenerateSecretString/ExcludeNumbers": false,
            "GenerateSecretString/ExcludePunctuation": false, "GenerateSecretString/ExcludeUppercase": false,
            "GenerateSecretString/IncludeSpace": false, "GenerateSecretString/RequireEachIncludedType": true})
    },
    refused: &["ReplicaRegions"],
    ignored: &["Type"],
    lookup: |update| {
        let settings = update.change("GenerateSecretString").filter(|_| !update.is_rollback)?;
        Some(("GetRandomPassword", settings.clone()))
    },
    update: update_secret,
    delete: |id, _, _| vec![("DeleteSecret", json!({"SecretId": id, "ForceDeleteWithoutRecovery": true}))],
    tagging: Some(Tagging::new(|id, _| json!({"SecretId": id}))),
    ..DEFAULT
};
