//! KMS's keys and aliases, and the secrets of Secrets Manager.

use super::sources::{Query, keep_if, only, query, unused_since};
use super::{DEFAULT, Draft, ResourceType};
use serde_json::{Value, json};

const SECRETS: Query = query("secretsmanager", "ListSecrets", "/SecretList/*");

const fn of_key(operation: &'static str, path: &'static str) -> Query {
    query("kms", operation, path).with(|key| json!({"KeyId": key.id}))
}

fn customer_alias(alias: Value) -> Value {
    let is_own = alias["AliasName"].as_str().is_some_and(|name| !name.starts_with("alias/aws/"));
    keep_if(is_own, only(&alias, &["AliasName", "AliasArn", "TargetKeyId", "CreationDate"]))
}

fn mark_unused_secret(draft: &mut Draft) {
    let times = [&draft.configuration["LastAccessedDate"], &draft.configuration["CreatedDate"]];
    draft.supplementary.extend(unused_since(&times, draft.now_unix_ms).map(|time| ("UnusedSince", time)));
}

fn rotation_schedule(secret: Value) -> Value {
    let mut schedule = only(&secret, &["RotationRules", "RotationLambdaARN"]);
    schedule["SecretId"] = secret["ARN"].clone();
    keep_if(secret["RotationEnabled"] == true, schedule)
}

fn resource_policy(response: Value) -> Value {
    let policy = &response["ResourcePolicy"];
    keep_if(policy.is_string(), json!({"SecretId": response["ARN"], "ResourcePolicy": policy}))
}

pub static TYPES: &[ResourceType] = &[
    ResourceType {
        name: "AWS::KMS::Key",
        list: Some(query("kms", "ListKeys", "/Keys/*")),
        id: "/KeyId",
        describe: Some(of_key("DescribeKey", "/KeyMetadata")),
        created: "/CreationDate",
        supplementary: &[("KeyRotationStatus", of_key("GetKeyRotationStatus", ""))],
        tags: Some(of_key("ListResourceTags", "/Tags/*")),
        is_original: true,
        synonyms: &[("aWSAccountId", "awsaccountId")],
        ..DEFAULT
    },
    ResourceType {
        name: "AWS::KMS::Alias",
        list: Some(query("kms", "ListAliases", "/Aliases/*").map(customer_alias)),
        id: "/AliasName",
        arn: "/AliasArn",
        created: "/CreationDate",
        keeps_spelling: true,
        ..DEFAULT
    },
    ResourceType {
        name: "AWS::SecretsManager::Secret",
        list: Some(SECRETS),
        id: "/ARN",
        name_path: "/Name",
        arn: "/ARN",
        created: "/CreatedDate",
        volatile: &["LastAccessedDate", "LastChangedDate"],
        is_original: true,
        adjust: mark_unused_secret,
        synonyms: &[
            ("aRN", "ARN"),
            ("name", "Name"),
            ("description", "Description"),
            ("kmsKeyId", "KMSKeyId"),
            ("rotationEnabled", "RotationEnabled"),
            ("rotationRules", "RotationRules"),
            ("automaticallyAfterDays", "AutomaticallyAfterDays"),
        ],
        ..DEFAULT
    },
    ResourceType {
        name: "AWS::SecretsManager::ResourcePolicy",
        list: Some(SECRETS),
        id: "/ARN",
        describe: Some(
            query("secretsmanager", "GetResourcePolicy", "")
                .with(|secret| json!({"SecretId": secret.id}))
                .map(resource_policy),
        ),
        arn: "/SecretId",
        created: "",
        keeps_spelling: true,
        ..DEFAULT
    },
    ResourceType {
        name: "AWS::SecretsManager::RotationSchedule",
        list: Some(SECRETS.map(rotation_schedule)),
        id: "/SecretId",
        arn: "/SecretId",
        created: "",
        keeps_spelling: true,
        ..DEFAULT
    },
];
