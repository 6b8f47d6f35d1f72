//! KMS's own condition keys.

use crate::context::Context;
use breakwater_aws::{Call, ConditionKeys};
use breakwater_kms_contract::{EncryptionContext, Key};

pub const ALL: &[&str] = &[
    "aws:RequestTag/${TagKey}",
    "aws:TagKeys",
    "kms:BypassPolicyLockoutSafetyCheck",
    "kms:CallerAccount",
    "kms:DataKeyPairSpec",
    "kms:EncryptionAlgorithm",
    "kms:EncryptionContext:${EncryptionContextKey}",
    "kms:EncryptionContextKeys",
    "kms:GrantOperations",
    "kms:GranteePrincipal",
    "kms:KeyOrigin",
    "kms:KeySpec",
    "kms:KeyUsage",
    "kms:MacAlgorithm",
    "kms:MessageType",
    "kms:MultiRegion",
    "kms:RequestAlias",
    "kms:ResourceAliases",
    "kms:RetiringPrincipal",
    "kms:RotationPeriodInDays",
    "kms:ScheduleKeyDeletionPendingWindowInDays",
    "kms:SigningAlgorithm",
];

/// Those that every request about a key has. `named` is the key as the request names it.
pub fn of_key(ctx: &Context, call: &Call, key: &Key, named: &str, keys: &mut ConditionKeys) {
    keys.set("kms:CallerAccount", call.principal.account.as_str());
    keys.set("kms:KeyOrigin", "AWS_KMS");
    keys.set("kms:KeySpec", key.record.spec.name());
    keys.set("kms:KeyUsage", key.record.usage.name());
    keys.set("kms:MultiRegion", "false");
    let resource = named.rsplit(':').next().unwrap_or_default();
    if resource.starts_with("alias/") {
        keys.set("kms:RequestAlias", resource);
    }
    keys.set_many("kms:ResourceAliases", ctx.aliases_of(key));
}

pub fn of_context(context: Option<&EncryptionContext>, keys: &mut ConditionKeys) {
    let Some(EncryptionContext(pairs)) = context.filter(|context| !context.0.is_empty()) else { return };
    keys.set_many("kms:EncryptionContextKeys", pairs.keys().cloned().collect());
    for (name, value) in pairs {
        keys.set(format!("kms:EncryptionContext:{name}"), value.as_str());
    }
}
