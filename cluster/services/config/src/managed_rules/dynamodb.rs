//! The rules about DynamoDB's tables.

use super::subject::as_number;
use super::table::*;
use serde_json::Value;

/// Whether the reads or writes of the table or one of its indexes scale, with the limits that the rule gives.
fn is_scaled(subject: &Subject<'_>, resource_id: &str, direction: &str) -> bool {
    let find = |entry: &str| {
        let dimension = format!(":{direction}CapacityUnits");
        subject.values(entry).into_iter().find(|one| {
            one["resourceId"] == resource_id
                && one["scalableDimension"].as_str().is_some_and(|own| own.ends_with(&dimension))
        })
    };
    let (Some(target), Some(policy)) = (find("ScalableTargets/*"), find("ScalingPolicies/*")) else { return false };
    let has = |value: &Value, name: String| subject.number(&name).is_none_or(|given| as_number(value) == Some(given));
    has(&target["minCapacity"], format!("minProvisioned{direction}Capacity"))
        && has(&target["maxCapacity"], format!("maxProvisioned{direction}Capacity"))
        && has(
            &policy["targetTrackingScalingPolicyConfiguration"]["targetValue"],
            format!("target{direction}Utilization"),
        )
}

fn has_auto_scaling(subject: &Subject<'_>) -> bool {
    let table = format!("table/{}", subject.item.id);
    let indexes = subject.texts("/globalSecondaryIndexes/*/indexName");
    let mut resource_ids = indexes.iter().map(|index| format!("{table}/index/{index}")).chain([table.clone()]);
    resource_ids.all(|id| is_scaled(subject, &id, "Read") && is_scaled(subject, &id, "Write"))
}

pub(super) static RULES: &[ManagedRule] = &[
    rule(
        "DYNAMODB_AUTOSCALING_ENABLED",
        TABLE,
        Any(&[Is("/billingModeSummary/billingMode", "PAY_PER_REQUEST"), Function(has_auto_scaling)]),
        "The capacity of the table or of an index doesn't scale automatically with the required settings.",
    )
    .needs(&["DescribeScalableTargets", "DescribeScalingPolicies"])
    .takes(&[
        number("minProvisionedReadCapacity"),
        number("maxProvisionedReadCapacity"),
        number("targetReadUtilization"),
        number("minProvisionedWriteCapacity"),
        number("maxProvisionedWriteCapacity"),
        number("targetWriteUtilization"),
    ])
    .periodic(),
    rule(
        "DYNAMODB_PITR_ENABLED",
        TABLE,
        Is("ContinuousBackups/pointInTimeRecoveryDescription/pointInTimeRecoveryStatus", "ENABLED"),
        "Point-in-time recovery is disabled.",
    ),
    rule(
        "DYNAMODB_TABLE_DELETION_PROTECTION_ENABLED",
        TABLE,
        Is("/deletionProtectionEnabled", "true"),
        "The table isn't protected from deletion.",
    ),
    rule(
        "DYNAMODB_TABLE_ENCRYPTED_KMS",
        TABLE,
        All(&[Is("/sSEDescription/sSEType", "KMS"), KeyListed("/sSEDescription/kMSMasterKeyArn", "kmsKeyArns")]),
        "The table isn't encrypted with an allowed KMS key.",
    )
    .takes(&[text("kmsKeyArns")]),
    rule(
        "DYNAMODB_TABLE_ENCRYPTION_ENABLED",
        TABLE,
        IsOneOf("/sSEDescription/status", &["ENABLED", "ENABLING", "UPDATING"]),
        "The table isn't encrypted with a key of the account.",
    ),
];
