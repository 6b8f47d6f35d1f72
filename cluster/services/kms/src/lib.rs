//! KMS: keys, their aliases, grants, policies and rotation, and what is done with them. Key material is only ever open in
//! kms-nodes; this is the part that knows who may use which key.
//!
//! Start reading at [`on_key`]: nearly all operations are about one key.

mod aliases;
mod conditions;
mod context;
mod data_keys;
mod deletion;
mod encryption;
mod grants;
mod keys;
mod macs;
mod on_key;
mod policies;
mod prelude;
mod rotation;
mod shapes;
mod signing;
mod start;
mod tags;
mod upkeep;

pub use context::Context;
pub use start::start;

use breakwater_aws::{OperationEntry, Protocol, Service, entry};
use on_key::On;

pub static SERVICE: Service<Context> = Service {
    name: "kms",
    global: false,
    target_prefix: "",
    model_namespace: "",
    protocol: Protocol::Model("kms"),
    operations: OPERATIONS,
    missing: &[],
};

static OPERATIONS: &[OperationEntry<Context>] = &[
    entry::<On<deletion::CancelKeyDeletion>>(),
    entry::<aliases::CreateAlias>(),
    entry::<On<grants::CreateGrant>>(),
    entry::<keys::CreateKey>(),
    entry::<On<encryption::Decrypt>>(),
    entry::<aliases::DeleteAlias>(),
    entry::<On<keys::DescribeKey>>(),
    entry::<On<keys::DisableKey>>(),
    entry::<On<rotation::DisableKeyRotation>>(),
    entry::<On<keys::EnableKey>>(),
    entry::<On<rotation::EnableKeyRotation>>(),
    entry::<On<encryption::Encrypt>>(),
    entry::<On<data_keys::GenerateDataKey>>(),
    entry::<On<data_keys::GenerateDataKeyPair>>(),
    entry::<On<data_keys::GenerateDataKeyPairWithoutPlaintext>>(),
    entry::<On<data_keys::GenerateDataKeyWithoutPlaintext>>(),
    entry::<On<macs::GenerateMac>>(),
    entry::<data_keys::GenerateRandom>(),
    entry::<On<policies::GetKeyPolicy>>(),
    entry::<On<rotation::GetKeyRotationStatus>>(),
    entry::<On<keys::GetPublicKey>>(),
    entry::<aliases::ListAliases>(),
    entry::<On<grants::ListGrants>>(),
    entry::<On<policies::ListKeyPolicies>>(),
    entry::<On<rotation::ListKeyRotations>>(),
    entry::<keys::ListKeys>(),
    entry::<On<tags::ListResourceTags>>(),
    entry::<grants::ListRetirableGrants>(),
    entry::<On<policies::PutKeyPolicy>>(),
    entry::<encryption::ReEncrypt>(),
    entry::<grants::RetireGrant>(),
    entry::<On<grants::RevokeGrant>>(),
    entry::<On<rotation::RotateKeyOnDemand>>(),
    entry::<On<deletion::ScheduleKeyDeletion>>(),
    entry::<On<signing::Sign>>(),
    entry::<On<tags::TagResource>>(),
    entry::<On<tags::UntagResource>>(),
    entry::<aliases::UpdateAlias>(),
    entry::<On<keys::UpdateKeyDescription>>(),
    entry::<On<signing::Verify>>(),
    entry::<On<macs::VerifyMac>>(),
];
