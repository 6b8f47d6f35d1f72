//! DynamoDB's tables.

use super::sources::{Query, only, query};
use super::{DEFAULT, ResourceType, Source, Target};
use serde_json::{Value, json};

pub const TABLE_NAMES: Query = query("dynamodb", "ListTables", "/TableNames/*");

const SCALABLE_TARGETS: Query = scaling("DescribeScalableTargets", "/ScalableTargets/*")
    .map(|target| with_table(&target, &["ResourceId", "ScalableDimension", "MinCapacity", "MaxCapacity"]));
const SCALING_POLICIES: Query = scaling("DescribeScalingPolicies", "/ScalingPolicies/*").map(|policy| {
    with_table(&policy, &["ResourceId", "ScalableDimension", "TargetTrackingScalingPolicyConfiguration"])
});

const fn scaling(operation: &'static str, path: &'static str) -> Query {
    query("application-autoscaling", operation, path).with(|_| json!({"ServiceNamespace": "dynamodb"}))
}

/// Keeps these members, and adds the table of a `ResourceId` such as `table/orders/index/by-date`.
fn with_table(value: &Value, members: &[&str]) -> Value {
    let mut kept = only(value, members);
    kept["TableName"] = json!(value["ResourceId"].as_str().and_then(|id| id.split('/').nth(1)));
    kept
}

pub static TYPES: &[ResourceType] = &[ResourceType {
    name: "AWS::DynamoDB::Table",
    list: Some(TABLE_NAMES),
    affected_by: &["application-autoscaling"],
    describe: Some(query("dynamodb", "DescribeTable", "/Table").with(|table| json!({"TableName": table.id}))),
    arn: "/TableArn",
    created: "/CreationDateTime",
    supplementary: &[(
        "ContinuousBackups",
        query("dynamodb", "DescribeContinuousBackups", "/ContinuousBackupsDescription")
            .with(|table| json!({"TableName": table.id})),
    )],
    tags: Some(query("dynamodb", "ListTagsOfResource", "/Tags/*").with(|table| json!({"ResourceArn": table.arn}))),
    volatile: &[
        "ItemCount",
        "TableSizeBytes",
        "IndexSizeBytes",
        "EarliestRestorableDateTime",
        "LatestRestorableDateTime",
    ],
    is_original: true,
    extras: &[
        (Target::Entry("ScalableTargets"), Source::Join(SCALABLE_TARGETS, "/TableName", "/TableName")),
        (Target::Entry("ScalingPolicies"), Source::Join(SCALING_POLICIES, "/TableName", "/TableName")),
    ],
    adjust: |draft| {
        let backups = draft.supplementary.get("ContinuousBackups").cloned();
        draft.supplementary.extend(backups.map(|backups| ("ContinuousBackupsDescription", backups)));
    },
    synonyms: &[("sSEDescription", "ssedescription"), ("sSEType", "ssetype"), ("kMSMasterKeyArn", "kmsmasterKeyArn")],
    ..DEFAULT
}];
