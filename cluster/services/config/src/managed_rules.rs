//! The supported AWS managed rules. Each evaluates the recorded configuration of one resource.

use crate::prelude::*;
use crate::record::{Compliance, Item};
use breakwater_types::Scope;

/// The result of a rule, with an annotation if the resource isn't compliant.
pub type Outcome = (Compliance, &'static str);

/// The input of an evaluation: an item, its parsed configuration, and the rule's parameters.
pub struct Subject<'i> {
    pub item: &'i Item,
    pub configuration: Value,
    pub parameters: &'i Map<String, Value>,
    /// The account and Region of the resource.
    pub scope: &'i Scope,
    pub now_unix_ms: i64,
}

impl<'i> Subject<'i> {
    pub fn new(scope: &'i Scope, item: &'i Item, parameters: &'i Map<String, Value>, now_unix_ms: i64) -> Self {
        let configuration = serde_json::from_str(&item.configuration).unwrap_or_default();
        Subject { item, configuration, parameters, scope, now_unix_ms }
    }

    fn supplementary(&self, name: &str) -> Value {
        self.item.supplementary.get(name).and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
    }

    /// Returns a parameter as a string, because numbers and booleans are often written as strings.
    fn parameter(&self, name: &str) -> Option<String> {
        match self.parameters.get(name)? {
            Value::Null => None,
            Value::String(text) => Some(text.trim().to_owned()),
            value => Some(value.to_string()),
        }
    }

    fn number(&self, name: &str) -> Option<i64> {
        self.parameter(name)?.parse().ok()
    }

    /// Whether an element of a comma-separated parameter matches; None if the rule doesn't have the parameter.
    fn list_contains(&self, name: &str, matches: impl Fn(&str) -> bool) -> Option<bool> {
        self.parameter(name).map(|list| list.split(',').any(|one| matches(one.trim())))
    }

    fn is(&self, pointer: &str, expected: &Value) -> bool {
        self.configuration.pointer(pointer) == Some(expected)
    }

    /// Whether a resource's KMS key is customer managed and, if the rule has the parameter `listed`, one of its keys.
    fn has_key(&self, key: &Value, listed: &str) -> bool {
        let Some(key) = key.as_str().filter(|key| !key.contains("alias/aws/")) else { return false };
        let is_same = |one: &str| one == key || one.ends_with(&format!("/{key}")) || key.ends_with(&format!("/{one}"));
        self.list_contains(listed, is_same).unwrap_or(true)
    }
}

pub struct ManagedRule {
    pub name: &'static str,
    pub kinds: &'static [&'static str],
    /// The names of the parameters that the rule accepts.
    pub parameters: &'static [&'static str],
    pub evaluate: fn(&Subject<'_>) -> Outcome,
}

impl ManagedRule {
    pub fn applies_to(&self, kind: &str) -> bool {
        self.kinds.contains(&kind)
    }

    pub fn evaluate(&self, subject: &Subject<'_>) -> Outcome {
        (self.evaluate)(subject)
    }

    /// Whether AWS triggers the rule on a schedule, so that it accepts a `MaximumExecutionFrequency`.
    pub fn is_periodic(&self) -> bool {
        ["CMK_BACKING_KEY_ROTATION_ENABLED", "IAM_USER_MFA_ENABLED", "KMS_CMK_NOT_SCHEDULED_FOR_DELETION"]
            .contains(&self.name)
    }

    /// Checks a rule's parsed `InputParameters`.
    pub fn validate(&self, parameters: &Map<String, Value>) -> Result<(), AwsError> {
        let invalid = |message: String| Err(error("InvalidParameterValueException", message));
        let mut unknown = parameters.clone();
        unknown.retain(|name, _| !self.parameters.contains(&name.as_str()));
        if !unknown.is_empty() {
            return invalid(format!("Unknown parameters provided in the inputParameters: {}", Value::Object(unknown)));
        }
        if self.name == "REQUIRED_TAGS" && !parameters.contains_key("tag1Key") {
            return invalid("Missing required parameter: tag1Key".to_owned());
        }
        Ok(())
    }
}

fn outcome(is_compliant: bool, reason: &'static str) -> Outcome {
    if is_compliant { (Compliance::Compliant, "") } else { (Compliance::NonCompliant, reason) }
}

fn has_any(value: &Value) -> bool {
    value.as_array().is_some_and(|all| !all.is_empty())
}

const BUCKET: &[&str] = &["AWS::S3::Bucket"];
const DATABASE: &[&str] = &["AWS::RDS::DBInstance"];
const TABLE: &[&str] = &["AWS::DynamoDB::Table"];
const USER: &[&str] = &["AWS::IAM::User"];
const KEY: &[&str] = &["AWS::KMS::Key"];
const SECRET: &[&str] = &["AWS::SecretsManager::Secret"];
/// The recorded types that `REQUIRED_TAGS` applies to.
const TAGGED: &[&str] =
    &["AWS::CloudFormation::Stack", "AWS::DynamoDB::Table", "AWS::RDS::DBInstance", "AWS::S3::Bucket"];

/// Each state that requires an action must have one. If the rule names actions, the alarm must have one of them.
fn alarm_actions(subject: &Subject<'_>) -> Outcome {
    let states = [
        ("alarmActionRequired", "alarmActions", true),
        ("insufficientDataActionRequired", "insufficientDataActions", true),
        ("okActionRequired", "oKActions", false),
    ];
    let is_required = |name: &str, default: bool| subject.parameter(name).map_or(default, |value| value == "true");
    let lacks = |(parameter, actions, default): &(&str, &str, bool)| {
        is_required(parameter, *default) && !has_any(&subject.configuration[*actions])
    };
    if states.iter().any(lacks) {
        return outcome(false, "The alarm has no action for a state that requires one.");
    }
    let named: Vec<String> = (1..=5).filter_map(|number| subject.parameter(&format!("action{number}"))).collect();
    let mut actions = states.iter().flat_map(|(_, actions, _)| subject.configuration[*actions].as_array()).flatten();
    let has_named = named.is_empty() || actions.any(|action| named.iter().any(|one| action == one.as_str()));
    outcome(has_named, "The alarm has none of the named actions.")
}

fn backups(subject: &Subject<'_>) -> Outcome {
    let days = subject.configuration["backupRetentionPeriod"].as_i64().unwrap_or_default();
    let expected = subject.number("backupRetentionPeriod").max(subject.number("backupRetentionMinimum")).unwrap_or(1);
    let is_replica = subject.configuration["readReplicaSourceDBInstanceIdentifier"].is_string();
    if is_replica && subject.parameter("checkReadReplicas").is_some_and(|value| value == "false") {
        return (Compliance::NotApplicable, "");
    }
    let has_window = subject.parameter("preferredBackupWindow");
    let has_window = has_window.is_none_or(|window| subject.is("/preferredBackupWindow", &json!(window)));
    outcome(
        days >= expected.max(1) && has_window,
        "Automated backups are disabled, or have another retention period or window.",
    )
}

fn rotation(subject: &Subject<'_>) -> Outcome {
    let days = subject.configuration["rotationRules"]["automaticallyAfterDays"].as_i64();
    let days_max = subject.number("maximumAllowedRotationFrequency");
    let days_max = days_max.or(subject.number("maximumAllowedRotationFrequencyInHours").map(|hours| hours / 24));
    let is_frequent_enough = days_max.is_none_or(|days_max| days.is_some_and(|days| days <= days_max));
    outcome(
        subject.is("/rotationEnabled", &json!(true)) && is_frequent_enough,
        "The secret isn't rotated, or not often enough.",
    )
}

fn required_tags(subject: &Subject<'_>) -> Outcome {
    let is_missing = |number: usize| {
        let Some(key) = subject.parameter(&format!("tag{number}Key")) else { return false };
        let values = subject.parameter(&format!("tag{number}Value"));
        match (subject.item.tags.get(&key), values) {
            (None, _) => true,
            (Some(value), Some(values)) => !values.split(',').any(|one| one.trim() == value),
            (Some(_), None) => false,
        }
    };
    outcome(!(1..=6).any(is_missing), "A required tag is missing, or has another value.")
}

pub static MANAGED_RULES: &[ManagedRule] = &[
    ManagedRule {
        name: "CLOUDWATCH_ALARM_ACTION_CHECK",
        kinds: &["AWS::CloudWatch::Alarm"],
        parameters: &[
            "alarmActionRequired",
            "insufficientDataActionRequired",
            "okActionRequired",
            "action1",
            "action2",
            "action3",
            "action4",
            "action5",
        ],
        evaluate: alarm_actions,
    },
    ManagedRule {
        name: "CMK_BACKING_KEY_ROTATION_ENABLED",
        kinds: KEY,
        parameters: &[],
        evaluate: |s| match s.is("/keyManager", &json!("CUSTOMER")) && s.is("/keySpec", &json!("SYMMETRIC_DEFAULT")) {
            true => {
                outcome(s.supplementary("KeyRotationStatus")["keyRotationEnabled"] == true, "The key isn't rotated.")
            }
            false => (Compliance::NotApplicable, ""),
        },
    },
    ManagedRule {
        name: "DB_INSTANCE_BACKUP_ENABLED",
        kinds: DATABASE,
        parameters: &["backupRetentionPeriod", "backupRetentionMinimum", "preferredBackupWindow", "checkReadReplicas"],
        evaluate: backups,
    },
    ManagedRule {
        name: "DYNAMODB_PITR_ENABLED",
        kinds: TABLE,
        parameters: &[],
        evaluate: |s| {
            let backups = s.supplementary("ContinuousBackups");
            let status = &backups["pointInTimeRecoveryDescription"]["pointInTimeRecoveryStatus"];
            outcome(status == "ENABLED", "Point-in-time recovery is disabled.")
        },
    },
    ManagedRule {
        name: "DYNAMODB_TABLE_DELETION_PROTECTION_ENABLED",
        kinds: TABLE,
        parameters: &[],
        evaluate: |s| {
            outcome(s.is("/deletionProtectionEnabled", &json!(true)), "The table isn't protected from deletion.")
        },
    },
    ManagedRule {
        name: "DYNAMODB_TABLE_ENCRYPTED_KMS",
        kinds: TABLE,
        parameters: &["kmsKeyArns"],
        evaluate: |s| {
            let sse = &s.configuration["sSEDescription"];
            let is_listed = s.parameter("kmsKeyArns").is_none() || s.has_key(&sse["kMSMasterKeyArn"], "kmsKeyArns");
            outcome(sse["sSEType"] == "KMS" && is_listed, "The table isn't encrypted with an allowed KMS key.")
        },
    },
    ManagedRule {
        name: "IAM_USER_GROUP_MEMBERSHIP_CHECK",
        kinds: USER,
        parameters: &["groupNames"],
        evaluate: |s| {
            let groups = s.supplementary("GroupList");
            let is_in = |name: &str| groups.as_array().into_iter().flatten().any(|group| group["groupName"] == name);
            outcome(
                s.list_contains("groupNames", is_in).unwrap_or(has_any(&groups)),
                "The user isn't a member of a required group.",
            )
        },
    },
    ManagedRule {
        name: "IAM_USER_MFA_ENABLED",
        kinds: USER,
        parameters: &[],
        evaluate: |s| outcome(has_any(&s.supplementary("MFADevices")), "The user has no MFA device."),
    },
    ManagedRule {
        name: "IAM_USER_NO_POLICIES_CHECK",
        kinds: USER,
        parameters: &[],
        evaluate: |s| {
            let has_policies =
                has_any(&s.supplementary("UserPolicyList")) || has_any(&s.supplementary("AttachedManagedPolicies"));
            outcome(!has_policies, "The user has inline or attached policies.")
        },
    },
    ManagedRule {
        name: "KMS_CMK_NOT_SCHEDULED_FOR_DELETION",
        kinds: KEY,
        parameters: &["kmsKeyIds"],
        evaluate: |s| match s.list_contains("kmsKeyIds", |id| id == s.item.id || id == s.item.arn) {
            Some(false) => (Compliance::NotApplicable, ""),
            _ => outcome(!s.is("/keyState", &json!("PendingDeletion")), "The key is scheduled for deletion."),
        },
    },
    ManagedRule {
        name: "RDS_INSTANCE_DELETION_PROTECTION_ENABLED",
        kinds: DATABASE,
        parameters: &["databaseEngines"],
        evaluate: |s| match s.list_contains("databaseEngines", |engine| s.is("/engine", &json!(engine))) {
            Some(false) => (Compliance::NotApplicable, ""),
            _ => outcome(s.is("/deletionProtection", &json!(true)), "The instance isn't protected from deletion."),
        },
    },
    ManagedRule {
        name: "RDS_INSTANCE_IAM_AUTHENTICATION_ENABLED",
        kinds: DATABASE,
        parameters: &[],
        evaluate: |s| {
            outcome(s.is("/iAMDatabaseAuthenticationEnabled", &json!(true)), "IAM authentication is disabled.")
        },
    },
    ManagedRule {
        name: "RDS_INSTANCE_PUBLIC_ACCESS_CHECK",
        kinds: DATABASE,
        parameters: &[],
        evaluate: |s| outcome(!s.is("/publiclyAccessible", &json!(true)), "The instance is publicly accessible."),
    },
    ManagedRule {
        name: "RDS_MULTI_AZ_SUPPORT",
        kinds: DATABASE,
        parameters: &[],
        evaluate: |s| outcome(s.is("/multiAZ", &json!(true)), "The instance has no standby in another zone."),
    },
    ManagedRule {
        name: "RDS_STORAGE_ENCRYPTED",
        kinds: DATABASE,
        parameters: &[],
        evaluate: |s| outcome(s.is("/storageEncrypted", &json!(true)), "The instance's storage isn't encrypted."),
    },
    ManagedRule {
        name: "REQUIRED_TAGS",
        kinds: TAGGED,
        parameters: &[
            "tag1Key",
            "tag1Value",
            "tag2Key",
            "tag2Value",
            "tag3Key",
            "tag3Value",
            "tag4Key",
            "tag4Value",
            "tag5Key",
            "tag5Value",
            "tag6Key",
            "tag6Value",
        ],
        evaluate: required_tags,
    },
    ManagedRule {
        name: "S3_BUCKET_LEVEL_PUBLIC_ACCESS_PROHIBITED",
        kinds: BUCKET,
        parameters: &["excludedPublicBuckets"],
        evaluate: |s| {
            if s.list_contains("excludedPublicBuckets", |bucket| bucket == s.item.id) == Some(true) {
                return (Compliance::Compliant, "");
            }
            let block = s.supplementary("PublicAccessBlockConfiguration");
            let all = ["blockPublicAcls", "blockPublicPolicy", "ignorePublicAcls", "restrictPublicBuckets"];
            outcome(all.iter().all(|name| block[*name] == true), "The bucket doesn't block all public access.")
        },
    },
    ManagedRule {
        name: "S3_BUCKET_SERVER_SIDE_ENCRYPTION_ENABLED",
        kinds: BUCKET,
        parameters: &[],
        evaluate: |s| {
            outcome(
                has_any(&s.supplementary("ServerSideEncryptionConfiguration")["rules"]),
                "The bucket has no encryption.",
            )
        },
    },
    ManagedRule {
        name: "S3_BUCKET_VERSIONING_ENABLED",
        kinds: BUCKET,
        parameters: &[],
        evaluate: |s| {
            outcome(
                s.supplementary("BucketVersioningConfiguration")["status"] == "Enabled",
                "Versioning isn't enabled for the bucket.",
            )
        },
    },
    ManagedRule {
        name: "SECRETSMANAGER_ROTATION_ENABLED_CHECK",
        kinds: SECRET,
        parameters: &["maximumAllowedRotationFrequency", "maximumAllowedRotationFrequencyInHours"],
        evaluate: rotation,
    },
    ManagedRule {
        name: "SECRETSMANAGER_USING_CMK",
        kinds: SECRET,
        parameters: &["kmsKeyArns"],
        evaluate: |s| {
            outcome(
                s.has_key(&s.configuration["kmsKeyId"], "kmsKeyArns"),
                "The secret isn't encrypted with an allowed customer managed key.",
            )
        },
    },
    ManagedRule {
        name: "SNS_ENCRYPTED_KMS",
        kinds: &["AWS::SNS::Topic"],
        parameters: &["kmsKeyIds"],
        evaluate: |s| {
            let key = &s.configuration["kmsMasterKeyId"];
            let is_listed = s.parameter("kmsKeyIds").is_none() || s.has_key(key, "kmsKeyIds");
            outcome(key.is_string() && is_listed, "The topic isn't encrypted with an allowed KMS key.")
        },
    },
];

pub fn find(name: &str) -> Option<&'static ManagedRule> {
    MANAGED_RULES.iter().find(|rule| rule.name == name)
}

/// Whether AWS has a managed rule with this identifier that can't apply here, because the region lacks its service.
pub fn is_known_elsewhere(name: &str) -> bool {
    ["LAMBDA_INSIDE_VPC", "REDSHIFT_REQUIRE_TLS_SSL"].contains(&name)
}

/// Whether a resource is within a rule's scope.
pub fn is_in_scope(rule: &ManagedRule, scope: &Value, item: &Item) -> bool {
    let kinds = scope["ComplianceResourceTypes"].as_array();
    let text = |name: &str| scope[name].as_str();
    let has_tag = match (text("TagKey"), text("TagValue")) {
        (None, _) => true,
        (Some(key), value) => item.tags.get(key).is_some_and(|actual| value.is_none_or(|value| value == actual)),
    };
    rule.applies_to(&item.kind)
        && kinds.is_none_or(|kinds| kinds.is_empty() || kinds.iter().any(|kind| *kind == item.kind))
        && text("ComplianceResourceId").is_none_or(|id| id == item.id)
        && has_tag
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::Status;

    fn item(kind: &str, tags: &[(&str, &str)]) -> Item {
        Item {
            kind: kind.to_owned(),
            id: "i".to_owned(),
            name: "i".to_owned(),
            arn: String::new(),
            zone: String::new(),
            status: Status::Changed,
            captured_unix_ms: 0,
            created_unix_ms: None,
            tags: tags.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect(),
            configuration: "{}".to_owned(),
            supplementary: BTreeMap::new(),
            relationships: Vec::new(),
            causes: Vec::new(),
        }
    }

    #[test]
    fn required_tags_may_have_one_of_several_values() {
        let parameters = json!({"tag1Key": "stage", "tag1Value": "test, live", "tag2Key": "team"});
        let Value::Object(parameters) = parameters else { unreachable!() };
        let evaluate = |tags: &[(&str, &str)]| {
            let item = item("AWS::S3::Bucket", tags);
            let scope = Scope::new("123456789012".parse().unwrap(), "us-east-1".parse().unwrap());
            required_tags(&Subject::new(&scope, &item, &parameters, 0)).0
        };
        assert_eq!(evaluate(&[("stage", "live"), ("team", "")]), Compliance::Compliant);
        assert_eq!(evaluate(&[("stage", "old"), ("team", "")]), Compliance::NonCompliant);
        assert_eq!(evaluate(&[("stage", "test")]), Compliance::NonCompliant);
    }

    #[test]
    fn a_scope_narrows_a_rule() {
        let rule = find("REQUIRED_TAGS").unwrap();
        let bucket = item("AWS::S3::Bucket", &[("stage", "live")]);
        for (scope, matches) in [
            (json!({}), true),
            (json!({"ComplianceResourceTypes": ["AWS::S3::Bucket"]}), true),
            (json!({"ComplianceResourceTypes": ["AWS::IAM::User"]}), false),
            (json!({"TagKey": "stage", "TagValue": "test"}), false),
            (json!({"ComplianceResourceTypes": ["AWS::S3::Bucket"], "ComplianceResourceId": "j"}), false),
        ] {
            assert_eq!(is_in_scope(rule, &scope, &bucket), matches, "{scope}");
        }
        assert!(!is_in_scope(find("RDS_MULTI_AZ_SUPPORT").unwrap(), &json!({}), &bucket));
    }
}
