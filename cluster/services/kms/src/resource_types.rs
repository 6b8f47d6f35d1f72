//! Keys and aliases.

use breakwater_descriptions::config::ConfigType;
use breakwater_descriptions::json::{keep_if, pick};
use breakwater_descriptions::stack::{
    Calls, Drift, Id, Naming, Observed, Properties, Read, Rules, StackType, Step, Update, full_definition, is_set,
    modify, only, renamed,
};
use breakwater_descriptions::tags::{kms_tags, tags_of};
use breakwater_descriptions::{
    ArnForm, Facet, Find, Form, Listing, NOT_AT_AWS, NameInArn, Query, ResourceType, ServiceDescription, Tagging, query,
};
use breakwater_types::Scope;
use serde_json::{Value, json};

pub static DESCRIPTION: ServiceDescription = ServiceDescription {
    types: &[&KEY, &ALIAS],
    schemas: &[include_str!("../schemas.json")],
    ..ServiceDescription::new("kms", "AWS Key Management Service")
};

const BASE: ResourceType = ResourceType::of_service("kms", "kms");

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

const KEY: ResourceType = ResourceType {
    name: "AWS::KMS::Key",
    arn: Some(ArnForm { name: NameInArn::Rest, ..ArnForm::new("key") }),
    find: Some(Find::new("DescribeKey", "/KeyMetadata", |id| json!({"KeyId": id}))),
    listing: Some(Listing {
        id: "/KeyId",
        is_summary: true,
        arn: "/Arn",
        created: "/CreationDate",
        ..Listing::new("Keys", query("kms", "ListKeys", "/Keys/*"))
    }),
    tagging: Some(Tagging {
        form: Form::Kms,
        ..Tagging::new(|id, _| json!({"KeyId": id})).read_by("ListResourceTags", "/Tags/*")
    }),
    stack: Some(&KEY_STACK),
    config: Some(&KEY_ITEM),
    ..BASE
};

const KEY_STACK: StackType = StackType {
    id: Id::Created("/KeyMetadata/KeyId"),
    identifiers: &["KeyId"],
    calls: Calls {
        create: |properties| {
            let request =
                renamed(properties, &[("KeyPolicy", "Policy")], json!({"Tags": kms_tags(&tags_of(properties))}));
            Some(("CreateKey", request))
        },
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
        update: update_key,
        delete: |id, properties, _| {
            let days = properties.get("PendingWindowInDays").cloned().unwrap_or(30.into());
            vec![("ScheduleKeyDeletion", json!({"KeyId": id, "PendingWindowInDays": days}))]
        },
        ..Calls::NONE
    },
    attributes: |_, description| json!({"Arn": description["Arn"], "KeyId": description["KeyId"]}),
    rules: Rules {
        defaults: |_| json!({"Description": "", "Enabled": true, "EnableKeyRotation": false, "PendingWindowInDays": 30}),
        fixed: &["KeySpec", "KeyUsage", "MultiRegion", "Origin"],
        // `yes` and `on` were read as false.
        is_uncertain: |name, old| {
            let is_misread = |text: &str| text.eq_ignore_ascii_case("yes") || text.eq_ignore_ascii_case("on");
            name == "Enabled" && old.and_then(Value::as_str).is_some_and(is_misread)
        },
        ..Rules::NONE
    },
    drift: Drift {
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
        ..Drift::DEFAULT
    },
    ..StackType::DEFAULT
};

const KEY_ITEM: ConfigType = ConfigType {
    supplementary: &[("KeyRotationStatus", of_key("GetKeyRotationStatus", ""))],
    is_original: true,
    synonyms: &[("aWSAccountId", "awsaccountId")],
    complete: |draft| {
        // In AWS's item, the entry is only whether the key is rotated.
        if let Some(rotation) = draft.supplementary.remove("KeyRotationStatus") {
            draft.supplementary.insert("KeyRotationStatus", rotation["keyRotationEnabled"].clone());
            draft.supplementary.insert("KeyRotation", rotation);
        }
    },
    propose: Some(crate::proposals::key),
    ..ConfigType::DEFAULT
};

const ALIAS: ResourceType = ResourceType {
    name: "AWS::KMS::Alias",
    arn: Some(ArnForm { name: NameInArn::Rest, ..ArnForm::new("alias") }),
    find: Some(Find::new("DescribeKey", "/KeyMetadata", |id| json!({"KeyId": id}))),
    listing: Some(Listing {
        id: "/AliasName",
        arn: "/AliasArn",
        created: "/CreationDate",
        columns: &[("Key", "/TargetKeyId")],
        ..Listing::new("Aliases", query("kms", "ListAliases", "/Aliases/*").map(customer_alias))
    }),
    stack: Some(&ALIAS_STACK),
    config: Some(&ALIAS_ITEM),
    lacks: &[(Facet::Tags, NOT_AT_AWS)],
    ..BASE
};

const ALIAS_STACK: StackType = StackType {
    naming: Some(Naming { property: "AliasName", chars_max: 256, is_lowercase: false }),
    calls: Calls {
        create: |properties| Some(("CreateAlias", properties.clone().into())),
        update: |update| vec![("UpdateAlias", full_definition(update, "AliasName").into())],
        delete: |id, _, _| vec![("DeleteAlias", json!({"AliasName": id}))],
        ..Calls::NONE
    },
    drift: Drift {
        converted: |target| json!({"AliasName": target.id, "TargetKeyId": target.description["KeyId"]}),
        ..Drift::DEFAULT
    },
    ..StackType::DEFAULT
};

const ALIAS_ITEM: ConfigType = ConfigType { keeps_spelling: true, ..ConfigType::DEFAULT };

fn key(operation: &'static str, target: &Observed<'_>) -> Step {
    (operation, json!({"KeyId": target.id}))
}

const fn of_key(operation: &'static str, path: &'static str) -> Query {
    query("kms", operation, path).with(|key| json!({"KeyId": key.id}))
}

fn customer_alias(alias: Value) -> Value {
    let is_own = alias["AliasName"].as_str().is_some_and(|name| !name.starts_with("alias/aws/"));
    keep_if(is_own, pick(&alias, &["AliasName", "AliasArn", "TargetKeyId", "CreationDate"]))
}
