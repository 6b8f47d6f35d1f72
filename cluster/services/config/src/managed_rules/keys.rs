//! The rules about KMS's keys and the secrets of Secrets Manager.

use super::subject::as_number;
use super::table::*;
use breakwater_descriptions::json::unix_ms;

const KEY: &[&str] = &["AWS::KMS::Key"];
const SECRET: &[&str] = &["AWS::SecretsManager::Secret"];

/// A rotation's window can be a whole day.
const ROTATION_WINDOW_MS: i64 = 86_400_000;
const IS_ROTATED: Test = Is("/rotationEnabled", "true");

fn rotates_often_enough(subject: &Subject<'_>) -> bool {
    let days = as_number(&subject.value("/rotationRules/automaticallyAfterDays"));
    let days_max = subject.number("maximumAllowedRotationFrequency");
    let days_max = days_max.or(subject.number("maximumAllowedRotationFrequencyInHours").map(|hours| hours / 24.0));
    days_max.is_none_or(|days_max| days.is_some_and(|days| days <= days_max))
}

fn was_rotated_recently(subject: &Subject<'_>) -> bool {
    let last = ["/lastRotatedDate", "/createdDate"].iter().find_map(|path| unix_ms(&subject.value(path)));
    last.is_none_or(|time| subject.is_within_days(time, "maxDaysSinceRotation"))
}

fn is_on_schedule(subject: &Subject<'_>) -> bool {
    unix_ms(&subject.value("/nextRotationDate")).is_none_or(|due| subject.now_unix_ms - ROTATION_WINDOW_MS <= due)
}

pub(super) static RULES: &[ManagedRule] = &[
    rule(
        "CMK_BACKING_KEY_ROTATION_ENABLED",
        KEY,
        // Before format 9, the entry is the API's response.
        Any(&[Is("KeyRotationStatus", "true"), Is("KeyRotationStatus/keyRotationEnabled", "true")]),
        "The key isn't rotated.",
    )
    .when(All(&[Is("/keyManager", "CUSTOMER"), Is("/keySpec", "SYMMETRIC_DEFAULT")]))
    .periodic(),
    rule(
        "KMS_CMK_NOT_SCHEDULED_FOR_DELETION",
        KEY,
        Not(&Is("/keyState", "PendingDeletion")),
        "The key is scheduled for deletion.",
    )
    .when(Function(|s| s.allows("kmsKeyIds", |id| id == s.item.id || id == s.item.arn)))
    .takes(&[text("kmsKeyIds")])
    .periodic(),
    rule(
        "SECRETSMANAGER_ROTATION_ENABLED_CHECK",
        SECRET,
        All(&[IS_ROTATED, Function(rotates_often_enough)]),
        "The secret isn't rotated, or not often enough.",
    )
    // Earlier releases accepted any text for these numbers.
    .takes(&[text("maximumAllowedRotationFrequency"), text("maximumAllowedRotationFrequencyInHours")]),
    rule(
        "SECRETSMANAGER_SCHEDULED_ROTATION_SUCCESS_CHECK",
        SECRET,
        Function(is_on_schedule),
        "The secret's rotation is overdue.",
    )
    .when(IS_ROTATED),
    rule(
        "SECRETSMANAGER_SECRET_PERIODIC_ROTATION",
        SECRET,
        Function(was_rotated_recently),
        "The secret hasn't been rotated for too long.",
    )
    .takes(&[number("maxDaysSinceRotation").or("90")])
    .periodic(),
    rule(
        "SECRETSMANAGER_SECRET_UNUSED",
        SECRET,
        Within("UnusedSince", "unusedForDays"),
        "The secret hasn't been read for too long.",
    )
    .takes(&[number("unusedForDays").or("90")])
    .periodic(),
    rule(
        "SECRETSMANAGER_USING_CMK",
        SECRET,
        Function(|s| s.has_customer_key("/kmsKeyId", "kmsKeyArns")),
        "The secret isn't encrypted with an allowed customer managed key.",
    )
    .takes(&[text("kmsKeyArns")]),
];
