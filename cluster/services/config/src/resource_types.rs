//! The resource types that are recorded, and the operations that list and describe them.

use breakwater_aws::AwsError;
use serde_json::{Value, json};

/// An operation, a function that builds its request for one resource, and a JSON pointer into its response.
pub type Query = (&'static str, fn(&str) -> Value, &'static str);

pub struct ResourceType {
    pub name: &'static str,
    /// The signing name.
    pub service: &'static str,
    /// The `eventSource` of the service's events.
    pub source: &'static str,
    /// The operation that lists the resources, and a JSON pointer to the list in its response.
    pub list: (&'static str, &'static str),
    /// The members that have the page token in the response and in the request.
    pub next: (&'static str, &'static str),
    /// A JSON pointer into an element of the list; empty if the element is the id.
    pub id: &'static str,
    /// A JSON pointer, into an element of the list, to the argument of the queries; empty if they take the id.
    pub lookup_key: &'static str,
    /// This and `arn`, `created` and `zone` are JSON pointers into the configuration; empty if it has no such member.
    pub name_pointer: &'static str,
    pub arn: &'static str,
    /// Builds the ARN if the configuration has none.
    pub arn_from_id: fn(&str) -> String,
    pub created: &'static str,
    pub zone: &'static str,
    /// Reads the configuration, unless that is the element of the list.
    pub describe: Option<Query>,
    /// The entries of `supplementaryConfiguration`. A setting that isn't configured is omitted.
    pub supplementary: &'static [(&'static str, Query)],
    /// Reads the tags, unless the configuration contains them.
    pub tags: Option<Query>,
    /// Whether the query for tags takes the ARN.
    pub are_tags_by_arn: bool,
    /// The members that change without a call. They aren't recorded.
    pub volatile: &'static [&'static str],
}

const DEFAULT: ResourceType = ResourceType {
    name: "",
    service: "",
    source: "",
    list: ("", ""),
    next: ("NextToken", "NextToken"),
    id: "",
    lookup_key: "",
    name_pointer: "",
    arn: "/Arn",
    arn_from_id: |id| id.to_owned(),
    created: "/CreateDate",
    zone: "",
    describe: None,
    supplementary: &[],
    tags: None,
    are_tags_by_arn: false,
    volatile: &[],
};

const BUCKET: ResourceType = ResourceType {
    name: "AWS::S3::Bucket",
    service: "s3",
    source: "s3.amazonaws.com",
    list: ("ListBuckets", "/Buckets"),
    next: ("ContinuationToken", "ContinuationToken"),
    id: "/Name",
    arn: "/BucketArn",
    created: "/CreationDate",
    supplementary: &[
        ("BucketVersioningConfiguration", ("GetBucketVersioning", |id| json!({"Bucket": id}), "")),
        (
            "PublicAccessBlockConfiguration",
            ("GetPublicAccessBlock", |id| json!({"Bucket": id}), "/PublicAccessBlockConfiguration"),
        ),
        (
            "ServerSideEncryptionConfiguration",
            ("GetBucketEncryption", |id| json!({"Bucket": id}), "/ServerSideEncryptionConfiguration"),
        ),
        ("BucketPolicy", ("GetBucketPolicy", |id| json!({"Bucket": id}), "")),
    ],
    tags: Some(("GetBucketTagging", |id| json!({"Bucket": id}), "/TagSet")),
    ..DEFAULT
};

const TABLE: ResourceType = ResourceType {
    name: "AWS::DynamoDB::Table",
    service: "dynamodb",
    source: "dynamodb.amazonaws.com",
    list: ("ListTables", "/TableNames"),
    next: ("LastEvaluatedTableName", "ExclusiveStartTableName"),
    arn: "/TableArn",
    created: "/CreationDateTime",
    describe: Some(("DescribeTable", |id| json!({"TableName": id}), "/Table")),
    supplementary: &[(
        "ContinuousBackups",
        ("DescribeContinuousBackups", |id| json!({"TableName": id}), "/ContinuousBackupsDescription"),
    )],
    tags: Some(("ListTagsOfResource", |arn| json!({"ResourceArn": arn}), "/Tags")),
    are_tags_by_arn: true,
    volatile: &[
        "ItemCount",
        "TableSizeBytes",
        "IndexSizeBytes",
        "EarliestRestorableDateTime",
        "LatestRestorableDateTime",
    ],
    ..DEFAULT
};

const DATABASE: ResourceType = ResourceType {
    name: "AWS::RDS::DBInstance",
    service: "rds",
    source: "rds.amazonaws.com",
    list: ("DescribeDBInstances", "/DBInstances"),
    next: ("Marker", "Marker"),
    id: "/DbiResourceId",
    name_pointer: "/DBInstanceIdentifier",
    arn: "/DBInstanceArn",
    created: "/InstanceCreateTime",
    zone: "/AvailabilityZone",
    volatile: &["LatestRestorableTime"],
    ..DEFAULT
};

const USER: ResourceType = ResourceType {
    name: "AWS::IAM::User",
    service: "iam",
    source: "iam.amazonaws.com",
    list: ("ListUsers", "/Users"),
    next: ("Marker", "Marker"),
    id: "/UserId",
    lookup_key: "/UserName",
    name_pointer: "/UserName",
    supplementary: &[
        ("GroupList", ("ListGroupsForUser", |id| json!({"UserName": id}), "/Groups")),
        ("UserPolicyList", ("ListUserPolicies", |id| json!({"UserName": id}), "/PolicyNames")),
        ("AttachedManagedPolicies", ("ListAttachedUserPolicies", |id| json!({"UserName": id}), "/AttachedPolicies")),
        ("MFADevices", ("ListMFADevices", |id| json!({"UserName": id}), "/MFADevices")),
    ],
    tags: Some(("ListUserTags", |id| json!({"UserName": id}), "/Tags")),
    volatile: &["PasswordLastUsed"],
    ..DEFAULT
};

const ROLE: ResourceType = ResourceType {
    name: "AWS::IAM::Role",
    service: "iam",
    source: "iam.amazonaws.com",
    list: ("ListRoles", "/Roles"),
    next: ("Marker", "Marker"),
    id: "/RoleId",
    lookup_key: "/RoleName",
    name_pointer: "/RoleName",
    supplementary: &[
        ("RolePolicyList", ("ListRolePolicies", |id| json!({"RoleName": id}), "/PolicyNames")),
        ("AttachedManagedPolicies", ("ListAttachedRolePolicies", |id| json!({"RoleName": id}), "/AttachedPolicies")),
    ],
    tags: Some(("ListRoleTags", |id| json!({"RoleName": id}), "/Tags")),
    volatile: &["RoleLastUsed"],
    ..DEFAULT
};

const KEY: ResourceType = ResourceType {
    name: "AWS::KMS::Key",
    service: "kms",
    source: "kms.amazonaws.com",
    list: ("ListKeys", "/Keys"),
    next: ("NextMarker", "Marker"),
    id: "/KeyId",
    created: "/CreationDate",
    describe: Some(("DescribeKey", |id| json!({"KeyId": id}), "/KeyMetadata")),
    supplementary: &[("KeyRotationStatus", ("GetKeyRotationStatus", |id| json!({"KeyId": id}), ""))],
    tags: Some(("ListResourceTags", |id| json!({"KeyId": id}), "/Tags")),
    ..DEFAULT
};

const SECRET: ResourceType = ResourceType {
    name: "AWS::SecretsManager::Secret",
    service: "secretsmanager",
    source: "secretsmanager.amazonaws.com",
    list: ("ListSecrets", "/SecretList"),
    id: "/ARN",
    name_pointer: "/Name",
    arn: "/ARN",
    created: "/CreatedDate",
    volatile: &["LastAccessedDate", "LastChangedDate"],
    ..DEFAULT
};

const TOPIC: ResourceType = ResourceType {
    name: "AWS::SNS::Topic",
    service: "sns",
    source: "sns.amazonaws.com",
    list: ("ListTopics", "/Topics"),
    id: "/TopicArn",
    arn: "/TopicArn",
    created: "",
    describe: Some(("GetTopicAttributes", |id| json!({"TopicArn": id}), "/Attributes")),
    tags: Some(("ListTagsForResource", |arn| json!({"ResourceArn": arn}), "/Tags")),
    are_tags_by_arn: true,
    volatile: &["SubscriptionsConfirmed", "SubscriptionsPending", "SubscriptionsDeleted"],
    ..DEFAULT
};

const ALARM: ResourceType = ResourceType {
    name: "AWS::CloudWatch::Alarm",
    service: "monitoring",
    source: "monitoring.amazonaws.com",
    list: ("DescribeAlarms", "/MetricAlarms"),
    id: "/AlarmName",
    arn: "/AlarmArn",
    created: "",
    tags: Some(("ListTagsForResource", |arn| json!({"ResourceARN": arn}), "/Tags")),
    are_tags_by_arn: true,
    volatile: &["StateReason", "StateReasonData", "StateUpdatedTimestamp", "StateValue", "StateTransitionedTimestamp"],
    ..DEFAULT
};

const STACK: ResourceType = ResourceType {
    name: "AWS::CloudFormation::Stack",
    service: "cloudformation",
    source: "cloudformation.amazonaws.com",
    list: ("DescribeStacks", "/Stacks"),
    id: "/StackId",
    name_pointer: "/StackName",
    arn: "/StackId",
    created: "/CreationTime",
    ..DEFAULT
};

const TRAIL: ResourceType = ResourceType {
    name: "AWS::CloudTrail::Trail",
    service: "cloudtrail",
    source: "cloudtrail.amazonaws.com",
    list: ("DescribeTrails", "/trailList"),
    id: "/Name",
    arn: "/TrailARN",
    created: "",
    tags: Some(("ListTags", |arn| json!({"ResourceIdList": [arn]}), "/ResourceTagList/0/TagsList")),
    are_tags_by_arn: true,
    ..DEFAULT
};

pub static RESOURCE_TYPES: [&ResourceType; 11] =
    [&ALARM, &BUCKET, &DATABASE, &KEY, &ROLE, &SECRET, &STACK, &TABLE, &TOPIC, &TRAIL, &USER];

/// The pseudo type whose only item holds what the rules about an account as a whole need.
pub const ACCOUNT_TYPE: &str = "AWS::::Account";

/// Returns every type that is scanned.
pub fn all() -> &'static [&'static ResourceType] {
    &RESOURCE_TYPES
}

impl ResourceType {
    /// Whether a call with this `eventSource` may change the items of this type.
    pub fn is_affected_by(&self, event_source: &str) -> bool {
        self.source == event_source
    }

    /// Whether its items are resources to the user: listed, counted, queried, delivered and notified.
    pub fn is_recorded(&self) -> bool {
        self.name != ACCOUNT_TYPE
    }

    /// Whether a scan's error sets the recorder's status to `Failure`. A role that was written for the types of an
    /// earlier release isn't allowed to read those that were added since.
    pub fn fails_recorder(&self, e: &AwsError) -> bool {
        e.status >= 500 || RESOURCE_TYPES.iter().any(|original| original.name == self.name)
    }
}

/// Whether a type is recorded only with `includeGlobalResourceTypes`.
pub fn is_global(kind: &str) -> bool {
    kind.starts_with("AWS::IAM::")
}

#[cfg(test)]
mod tests {
    use super::*;
    use breakwater_protocols::Model;

    #[test]
    fn operations_exist_in_the_models() {
        for kind in RESOURCE_TYPES {
            let name = if kind.service == "monitoring" { "cloudwatch" } else { kind.service };
            let model = Model::of(name).unwrap();
            let queries =
                kind.describe.iter().chain(&kind.tags).chain(kind.supplementary.iter().map(|(_, query)| query));
            for operation in queries.map(|(operation, ..)| *operation).chain([kind.list.0]) {
                assert!(model.operation(operation).is_some(), "{}: {operation}", kind.name);
            }
        }
    }
}
