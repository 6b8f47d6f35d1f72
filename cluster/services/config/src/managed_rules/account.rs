//! The rules about an account as a whole. They evaluate the item of `AWS::::Account`.

use super::subject::as_number;
use super::table::*;
use breakwater_descriptions::json::{select, texts};
use serde_json::Value;

const SUMMARY: &[&str] = &["GetAccountSummary"];
const TRAILS: &[&str] = &["DescribeTrails", "GetTrailStatus", "GetEventSelectors"];
const HAS_ROOT_MFA: Test = Is("/summary/accountMFAEnabled", "1");
const NO_ROOT_MFA: &str = "The root user has no MFA device.";
const PUBLIC_ACCESS_SETTINGS: &[Parameter] = &[
    text("IgnorePublicAcls").or("True"),
    text("BlockPublicPolicy").or("True"),
    text("BlockPublicAcls").or("True"),
    text("RestrictPublicBuckets").or("True"),
];

#[derive(Clone, Copy, PartialEq)]
enum Direction {
    Read,
    Write,
}

const BOTH: &[Direction] = &[Direction::Read, Direction::Write];

const fn account_rule(name: &'static str, test: Test, annotation: &'static str) -> ManagedRule {
    rule(name, ACCOUNT, test, annotation).periodic()
}

/// Returns the trails that are logging to the destinations in the rule's parameters.
fn logging_trails(subject: &Subject<'_>) -> impl Iterator<Item = Value> {
    let destinations = [
        ("s3BucketName", "s3BucketName"),
        ("snsTopicArn", "snsTopicARN"),
        ("cloudWatchLogsLogGroupArn", "cloudWatchLogsLogGroupArn"),
    ];
    subject.values("/trails/*").into_iter().filter(move |trail| {
        let delivers = |(parameter, member): &(&str, &str)| subject.allows(parameter, |one| trail[*member] == one);
        trail["isLogging"] == true && destinations.iter().all(delivers)
    })
}

fn multi_region_trails(subject: &Subject<'_>) -> impl Iterator<Item = Value> {
    logging_trails(subject).filter(|trail| trail["isMultiRegionTrail"] == true)
}

fn basic_selectors(trail: &Value, direction: Direction) -> impl Iterator<Item = &Value> {
    let excluded = if direction == Direction::Read { "WriteOnly" } else { "ReadOnly" };
    select(trail, "/selectors/eventSelectors/*").into_iter().filter(move |one| one["readWriteType"] != excluded)
}

/// Whether an advanced selector takes all events of a category and direction, except as `allows` lets a field narrow it.
fn has_advanced_selector(trail: &Value, category: &str, direction: Direction, allows: impl Fn(&Value) -> bool) -> bool {
    let read_only = if direction == Direction::Read { "true" } else { "false" };
    select(trail, "/selectors/advancedEventSelectors/*").into_iter().any(|selector| {
        select(selector, "/fieldSelectors/*").into_iter().all(|field| match field["field"].as_str() {
            Some("eventCategory") => texts(field, "/equals/*").contains(&category),
            Some("readOnly") => texts(field, "/equals/*").contains(&read_only),
            _ => allows(field),
        })
    })
}

fn logs_management_events(trail: &Value, direction: Direction) -> bool {
    let mut basic = basic_selectors(trail, direction);
    basic
        .any(|one| one["includeManagementEvents"] == true && select(one, "/excludeManagementEventSources/*").is_empty())
        || has_advanced_selector(trail, "Management", direction, |_| false)
}

/// Whether a trail logs the events of all objects in a bucket, or in every bucket.
fn logs_objects(trail: &Value, direction: Direction, bucket: Option<&str>) -> bool {
    let prefix = format!("arn:aws:s3:::{}", bucket.map(|name| format!("{name}/")).unwrap_or_default());
    let has_prefix = |value: &Value, path: &str| texts(value, path).iter().any(|selected| prefix.starts_with(selected));
    let mut resources = basic_selectors(trail, direction).flat_map(|selector| select(selector, "/dataResources/*"));
    resources.any(|resource| resource["type"] == "AWS::S3::Object" && has_prefix(resource, "/values/*"))
        || has_advanced_selector(trail, "Data", direction, |field| match field["field"].as_str() {
            Some("resources.type") => texts(field, "/equals/*").contains(&"AWS::S3::Object"),
            Some("resources.ARN") => {
                let excludes = ["/notEquals/*", "/notStartsWith/*", "/notEndsWith/*"].map(|path| select(field, path));
                has_prefix(field, "/startsWith/*") && excludes.iter().all(Vec::is_empty)
            }
            _ => false,
        })
}

fn logs_s3_data_events(subject: &Subject<'_>) -> bool {
    let is_logged = |bucket: Option<&str>| {
        logging_trails(subject).any(|trail| BOTH.iter().any(|direction| logs_objects(&trail, *direction, bucket)))
    };
    is_logged(None)
        || subject.parameter("S3BucketNames").is_some()
            && subject.list("S3BucketNames").iter().all(|bucket| is_logged(Some(bucket)))
}

fn has_security_trail(subject: &Subject<'_>) -> bool {
    multi_region_trails(subject).any(|trail| {
        trail["includeGlobalServiceEvents"] == true
            && trail["logFileValidationEnabled"] == true
            && trail["kmsKeyId"].is_string()
            && BOTH.iter().all(|direction| logs_management_events(&trail, *direction))
    })
}

fn has_multi_region_trail(subject: &Subject<'_>) -> bool {
    let required = subject.parameter("readWriteType").map(|name| match name.to_lowercase().as_str() {
        "readonly" => &[Direction::Read],
        "writeonly" => &[Direction::Write],
        _ => BOTH,
    });
    multi_region_trails(subject).any(|trail| {
        let logs = |direction: &Direction| logs_management_events(&trail, *direction);
        let logs_required = required.map_or_else(|| BOTH.iter().any(logs), |required| required.iter().all(logs));
        logs_required == subject.flag("includeManagementEvents").unwrap_or(true)
    })
}

fn is_below_limit(subject: &Subject<'_>, direction: &str, parameter: &str) -> bool {
    let units = |path: String| as_number(&subject.value(&path));
    let provisioned = units(format!("/dynamoDbCapacity/{}CapacityUnits", direction.to_lowercase()));
    let limit = units(format!("/dynamoDbLimits/accountMax{direction}CapacityUnits"));
    let threshold = limit.zip(subject.number(parameter)).map(|(limit, percent)| limit * percent / 100.0);
    threshold.is_none_or(|threshold| provisioned.unwrap_or_default() < threshold)
}

/// As at AWS, only `true` in lower case requires a kind of character.
fn requires_characters(subject: &Subject<'_>) -> bool {
    ["UppercaseCharacters", "LowercaseCharacters", "Symbols", "Numbers"].iter().all(|kind| {
        subject.parameter(&format!("Require{kind}")).as_deref() != Some("true")
            || subject.value(&format!("/passwordPolicy/require{kind}")) == true
    })
}

fn has_public_access_settings(subject: &Subject<'_>) -> bool {
    PUBLIC_ACCESS_SETTINGS.iter().all(|setting| {
        let (first, rest) = setting.name.split_at(1);
        let is_enabled = subject.value(&format!("/publicAccessBlock/{}{rest}", first.to_lowercase())) == true;
        subject.flag(setting.name).is_none_or(|required| required == is_enabled)
    })
}

fn is_policy_in_use(subject: &Subject<'_>) -> bool {
    let arn = subject.parameter("policyARN").unwrap_or_default();
    [("IAM_USER", "users"), ("IAM_GROUP", "groups"), ("IAM_ROLE", "roles")].iter().any(|(usage, identities)| {
        subject.allows("policyUsageType", |given| given == *usage || given == "ANY")
            && subject.texts(&format!("/policiesInUse/{identities}/*")).contains(&arn)
    })
}

pub(super) static RULES: &[ManagedRule] = &[
    account_rule(
        "CLOUDTRAIL_ALL_READ_S3_DATA_EVENT_CHECK",
        Function(|s| multi_region_trails(s).any(|trail| logs_objects(&trail, Direction::Read, None))),
        "No multi-Region trail logs the reads of all S3 objects.",
    )
    .needs(TRAILS),
    account_rule(
        "CLOUDTRAIL_ALL_WRITE_S3_DATA_EVENT_CHECK",
        Function(|s| multi_region_trails(s).any(|trail| logs_objects(&trail, Direction::Write, None))),
        "No multi-Region trail logs the writes of all S3 objects.",
    )
    .needs(TRAILS),
    account_rule(
        "CLOUDTRAIL_S3_DATAEVENTS_ENABLED",
        Function(logs_s3_data_events),
        "No trail logs the data events of the required buckets.",
    )
    .needs(TRAILS)
    .takes(&[text("S3BucketNames")]),
    account_rule(
        "CLOUDTRAIL_SECURITY_TRAIL_ENABLED",
        Function(has_security_trail),
        "No multi-Region trail logs all management events with digest files and a KMS key.",
    )
    .needs(TRAILS),
    account_rule(
        "CLOUD_TRAIL_ENABLED",
        Function(|s| logging_trails(s).next().is_some()),
        "No trail is logging, or none has the required destinations.",
    )
    .needs(&["DescribeTrails", "GetTrailStatus"])
    .takes(&[text("s3BucketName"), text("snsTopicArn"), text("cloudWatchLogsLogGroupArn")]),
    account_rule(
        "DYNAMODB_THROUGHPUT_LIMIT_CHECK",
        Function(|s| {
            is_below_limit(s, "Read", "accountRCUThresholdPercentage")
                && is_below_limit(s, "Write", "accountWCUThresholdPercentage")
        }),
        "The provisioned capacity of the tables is close to the account's limit.",
    )
    .needs(&["DescribeLimits", "ListTables", "DescribeTable"])
    .takes(&[number("accountRCUThresholdPercentage").or("80"), number("accountWCUThresholdPercentage").or("80")]),
    account_rule(
        "EBS_SNAPSHOT_PUBLIC_RESTORABLE_CHECK",
        Not(&Has("/publicSnapshots")),
        "Every account can restore one of the snapshots.",
    )
    .needs(&["DescribeSnapshots"]),
    account_rule(
        "EC2_EBS_ENCRYPTION_BY_DEFAULT",
        Is("/ebsEncryptionByDefault", "true"),
        "New volumes aren't encrypted by default.",
    )
    .needs(&["GetEbsEncryptionByDefault"]),
    account_rule("IAM_PASSWORD_POLICY", Has("/passwordPolicy"), "The account has no password policy.")
        .and(
            All(&[
                Function(requires_characters),
                AtLeast("/passwordPolicy/minimumPasswordLength", "MinimumPasswordLength"),
                AtLeast("/passwordPolicy/passwordReusePrevention", "PasswordReusePrevention"),
                AtMost("/passwordPolicy/maxPasswordAge", "MaxPasswordAge"),
            ]),
            "The account's password policy is weaker than required.",
        )
        .needs(&["GetAccountPasswordPolicy"])
        .takes(&[
            text("RequireUppercaseCharacters").or("true"),
            text("RequireLowercaseCharacters").or("true"),
            text("RequireSymbols").or("true"),
            text("RequireNumbers").or("true"),
            number("MinimumPasswordLength").or("14"),
            number("PasswordReusePrevention").or("24"),
            number("MaxPasswordAge").or("90"),
        ]),
    account_rule("IAM_POLICY_IN_USE", Function(is_policy_in_use), "No identity of the required kind has the policy.")
        .needs(&["GetAccountAuthorizationDetails"])
        .takes(&[text("policyARN").required(), text("policyUsageType")]),
    account_rule(
        "IAM_ROOT_ACCESS_KEY_CHECK",
        Is("/summary/accountAccessKeysPresent", "0"),
        "The root user has an access key.",
    )
    .needs(SUMMARY),
    account_rule(
        "INSPECTOR_EC2_SCAN_ENABLED",
        Is("/inspector/*/resourceState/ec2/status", "ENABLED"),
        "Inspector doesn't scan the account's instances.",
    )
    .needs(&["BatchGetAccountStatus"]),
    account_rule(
        "MULTI_REGION_CLOUD_TRAIL_ENABLED",
        Function(has_multi_region_trail),
        "No multi-Region trail is logging with the required settings.",
    )
    .needs(TRAILS)
    .takes(&[
        text("s3BucketName"),
        text("snsTopicArn"),
        text("cloudWatchLogsLogGroupArn"),
        text("includeManagementEvents"),
        text("readWriteType"),
    ]),
    account_rule("ROOT_ACCOUNT_HARDWARE_MFA_ENABLED", HAS_ROOT_MFA, NO_ROOT_MFA)
        .and(Not(&Has("/rootVirtualMfaDevices")), "The root user has a virtual MFA device.")
        .needs(&["GetAccountSummary", "ListVirtualMFADevices"]),
    account_rule("ROOT_ACCOUNT_MFA_ENABLED", HAS_ROOT_MFA, NO_ROOT_MFA).needs(SUMMARY),
    account_rule(
        "S3_ACCOUNT_LEVEL_PUBLIC_ACCESS_BLOCKS_PERIODIC",
        Function(has_public_access_settings),
        "The account's Block Public Access settings differ from the required ones.",
    )
    .needs(&["GetPublicAccessBlock"])
    .takes(PUBLIC_ACCESS_SETTINGS),
];
