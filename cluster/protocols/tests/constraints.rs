//! Constraint checks must produce AWS's messages.

use breakwater_protocols::WireError;
use serde_json::{Value, json};

fn refused(service: &str, operation: &str, input: &Value) -> String {
    let operation = breakwater_models::get(service).unwrap().operation(operation).unwrap();
    operation.check(input).map_or_else(|violations| violations.to_string(), |()| "nothing".to_owned())
}

const FAILED: &str = "failed to satisfy constraint: Member must";

#[test]
fn violations_read_as_at_aws() {
    for (service, operation, input, expected) in [
        ("dynamodb", "PutItem", json!({"Item": {}}), format!("Value null at 'tableName' {FAILED} not be null")),
        (
            "dynamodb",
            "ListTables",
            json!({"Limit": 0}),
            format!("Value '0' at 'limit' {FAILED} have value greater than or equal to 1"),
        ),
        (
            "dynamodb",
            "ListTables",
            json!({"Limit": 101}),
            format!("Value '101' at 'limit' {FAILED} have value less than or equal to 100"),
        ),
        (
            "dynamodb",
            "PutItem",
            json!({"TableName": "t", "Item": {}, "ReturnConsumedCapacity": "BOGUS"}),
            format!(
                "Value 'BOGUS' at 'returnConsumedCapacity' {FAILED} satisfy enum value set: [INDEXES, TOTAL, NONE]"
            ),
        ),
        (
            "dynamodb",
            "PutItem",
            json!({"TableName": "t", "Item": {}, "Expected": {"n": {"ComparisonOperator": "eq"}}}),
            format!(
                "Value 'eq' at 'expected.n.member.comparisonOperator' {FAILED} satisfy enum value set: [IN, NULL, BETWEEN, LT, \
                 NOT_CONTAINS, EQ, GT, NOT_NULL, NE, LE, BEGINS_WITH, GE, CONTAINS]"
            ),
        ),
        (
            "dynamodb",
            "BatchWriteItem",
            json!({"RequestItems": {"table": []}}),
            "Value '{table=[]}' at 'requestItems' failed to satisfy constraint: Map value must satisfy constraint: \
             [Member must have length less than or equal to 25, Member must have length greater than or equal to 1]"
                .to_owned(),
        ),
        (
            "cloudformation",
            "CreateStackInstances",
            json!({"StackSetName": "s", "Regions": [], "DeploymentTargets": {"OrganizationalUnitIds": ["unknown"]}}),
            format!(
                "Value '[unknown]' at 'deploymentTargets.organizationalUnitIds' {FAILED} satisfy constraint: [Member must \
                 satisfy regular expression pattern: ^(ou-[a-z0-9]{{4,32}}-[a-z0-9]{{8,32}}|r-[a-z0-9]{{4,32}})$]"
            ),
        ),
        (
            "sns",
            "PublishBatch",
            json!({"TopicArn": "t", "PublishBatchRequestEntries": [{"Id": "1", "Message": "m", "MessageAttributes": {"a": {}}}]}),
            format!(
                "Value null at 'publishBatchRequestEntries.1.member.messageAttributes.a.member.dataType' {FAILED} not be null"
            ),
        ),
        (
            "sts",
            "AssumeRole",
            json!({"RoleArn": "arn:aws:iam::111122223333:role/r", "RoleSessionName": "a:b"}),
            format!("Value 'a:b' at 'roleSessionName' {FAILED} satisfy regular expression pattern: [\\w+=,.@-]*"),
        ),
        (
            "kms",
            "TagResource",
            json!({"KeyId": "k", "Tags": [{"TagKey": "a", "TagValue": "v".repeat(257)}]}),
            format!(
                "Value '{}' at 'tags.1.member.tagValue' {FAILED} have length less than or equal to 256",
                "v".repeat(257)
            ),
        ),
        // The length counts decoded bytes.
        (
            "kms",
            "Decrypt",
            json!({"CiphertextBlob": ""}),
            format!("Value at 'ciphertextBlob' {FAILED} have length greater than or equal to 1"),
        ),
        ("kms", "ScheduleKeyDeletion", json!({"KeyId": null}), format!("Value null at 'keyId' {FAILED} not be null")),
        (
            "iam",
            "UntagUser",
            json!({"UserName": "u", "TagKeys": ["a", null]}),
            format!("Value '[a, null]' at 'tagKeys' {FAILED} satisfy constraint: [Member must not be null]"),
        ),
    ] {
        assert_eq!(refused(service, operation, &input), format!("1 validation error detected: {expected}"));
    }
    assert_eq!(
        refused("dynamodb", "PutItem", &json!({})),
        format!(
            "2 validation errors detected: Value null at 'tableName' {FAILED} not be null; Value null at 'item' {FAILED} not be null"
        )
    );
    assert_eq!(refused("kms", "ListKeys", &json!({})), "nothing");
    assert_eq!(refused("kms", "Decrypt", &json!({"CiphertextBlob": "AA=="})), "nothing");
}

#[test]
fn secrets_appear_in_no_message() {
    let secret = "s3cret-".repeat(30);
    for (service, operation, input) in [
        ("iam", "CreateLoginProfile", json!({"UserName": "u", "Password": secret})),
        (
            "iam",
            "EnableMFADevice",
            json!({"UserName": "u", "SerialNumber": "x".repeat(9), "AuthenticationCode1": secret, "AuthenticationCode2": secret}),
        ),
        (
            "secretsmanager",
            "CreateSecret",
            json!({"Name": "n", "SecretString": "", "ClientRequestToken": "t".repeat(32)}),
        ),
        ("ssm", "PutParameter", json!({"Name": "", "Value": secret, "Type": "?"})),
        (
            "elasticache",
            "CreateUser",
            json!({"UserId": "u", "UserName": "n", "Engine": "redis", "AccessString": "a", "Passwords": []}),
        ),
    ] {
        let message = refused(service, operation, &input);
        assert!(message.contains("validation error") && !message.contains("s3cret"), "{message}");
    }
    let message = refused("iam", "CreateLoginProfile", &json!({"UserName": "u", "Password": secret}));
    assert_eq!(
        message,
        format!("1 validation error detected: Value at 'password' {FAILED} have length less than or equal to 128")
    );
}

#[test]
fn messages_are_bounded_and_so_is_the_time() {
    let tags: Vec<_> = (0..20_000).map(|_| json!({"Key": "k".repeat(200), "Value": "v"})).collect();
    let message = refused("rds", "AddTagsToResource", &json!({"Tags": tags}));
    assert_eq!(message, format!("1 validation error detected: Value null at 'resourceName' {FAILED} not be null"));
    let message = refused("iam", "TagUser", &json!({"UserName": "u", "Tags": tags}));
    assert!(message.starts_with("10 validation errors detected: Value at 'tags' "), "{}", &message[..200]);
    assert!(
        message.contains("'tags.9.member.key'") && !message.contains("'tags.10.member.key'") && message.len() < 10_000
    );
    let long = "x".repeat(1_000_000);
    let message = refused("iam", "GetUser", &json!({"UserName": long}));
    assert!(
        message.starts_with("1 validation error detected: Value at 'userName' ") && message.len() < 1_000,
        "{message}"
    );
    let keys = vec![long.as_str(); 10];
    assert!(refused("iam", "UntagUser", &json!({"UserName": "u", "TagKeys": keys})).len() < 1_000);
}

#[test]
fn violations_are_an_error_that_clients_know() {
    let operation = breakwater_models::get("kms").unwrap().operation("DescribeKey").unwrap();
    let error = WireError::from(operation.check(&json!({})).unwrap_err());
    assert_eq!((&*error.code, error.status), ("ValidationException", 400));
}
