//! The rules that require AWS Backup for a resource. The region lacks that service, so they can't be satisfied.

use super::table::*;
use serde_json::{Map, Value};

const PLAN_PARAMETERS: &[Parameter] = &[
    text("resourceTags"),
    text("resourceId"),
    text("crossRegionList"),
    text("crossAccountList"),
    number("maxRetentionDays"),
    number("minRetentionDays"),
    text("backupVaultLockCheck"),
];
const RECOVERY_POINT_PARAMETERS: &[Parameter] =
    &[text("resourceTags"), text("resourceId"), number("recoveryPointAgeValue"), text("recoveryPointAgeUnit")];

fn is_selected(subject: &Subject<'_>) -> bool {
    let item = subject.item;
    let tags = subject.parameter("resourceTags").and_then(|tags| serde_json::from_str::<Map<_, Value>>(&tags).ok());
    tags.iter().flatten().all(|(key, value)| item.tags.get(key).map(String::as_str) == value.as_str())
        && subject.allows("resourceId", |id| id == item.id || id == item.name)
}

const fn in_plan(name: &'static str, kinds: &'static [&'static str]) -> ManagedRule {
    rule(name, kinds, Unavailable, "No backup plan covers the resource. This region has no AWS Backup.").periodic()
}

const fn protected(name: &'static str, kinds: &'static [&'static str]) -> ManagedRule {
    in_plan(name, kinds).when(Function(is_selected)).takes(PLAN_PARAMETERS)
}

const fn recovery_point(name: &'static str, kinds: &'static [&'static str]) -> ManagedRule {
    rule(
        name,
        kinds,
        Unavailable,
        "No backup vault has a recovery point of the resource. This region has no AWS Backup.",
    )
    .when(Function(is_selected))
    .takes(RECOVERY_POINT_PARAMETERS)
    .periodic()
}

pub(super) static RULES: &[ManagedRule] = &[
    in_plan("DYNAMODB_IN_BACKUP_PLAN", TABLE),
    in_plan("EBS_IN_BACKUP_PLAN", VOLUME),
    in_plan("RDS_IN_BACKUP_PLAN", DATABASE),
    protected("DYNAMODB_RESOURCES_PROTECTED_BY_BACKUP_PLAN", TABLE),
    protected("EBS_RESOURCES_PROTECTED_BY_BACKUP_PLAN", VOLUME),
    protected("EC2_RESOURCES_PROTECTED_BY_BACKUP_PLAN", INSTANCE)
        .when(All(&[Function(is_selected), super::instances::IS_RUNNING])),
    protected("RDS_RESOURCES_PROTECTED_BY_BACKUP_PLAN", DATABASE),
    protected("S3_RESOURCES_PROTECTED_BY_BACKUP_PLAN", BUCKET),
    recovery_point("DYNAMODB_LAST_BACKUP_RECOVERY_POINT_CREATED", TABLE),
    recovery_point("EBS_LAST_BACKUP_RECOVERY_POINT_CREATED", VOLUME),
    recovery_point("RDS_LAST_BACKUP_RECOVERY_POINT_CREATED", DATABASE),
    recovery_point("EBS_RESOURCES_IN_LOGICALLY_AIR_GAPPED_VAULT", VOLUME),
    recovery_point("EC2_RESOURCES_IN_LOGICALLY_AIR_GAPPED_VAULT", INSTANCE),
    recovery_point("S3_RESOURCES_IN_LOGICALLY_AIR_GAPPED_VAULT", BUCKET),
];
