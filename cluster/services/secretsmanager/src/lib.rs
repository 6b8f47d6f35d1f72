//! Secrets Manager: secrets in versions with staging labels, each value encrypted under a KMS key.
//!
//! Start reading at [`on_secret`] and [`versions`].

mod batch;
mod bus_events;
mod context;
mod decryption_keys;
mod deletion;
mod errors;
mod functions;
mod list;
mod managed;
mod on_secret;
mod passwords;
mod policies;
mod prelude;
mod proposals;
mod record;
mod reencryption;
mod resource_types;
mod rotation;
mod rotation_pause;
mod secret;
mod secrets;
mod stages;
mod start;
mod tags;
mod tasks;
mod values;
mod versions;

pub use context::Context;
pub use functions::{Databases, Functions, Login};
pub use managed::ManagedSecret;
pub use resource_types::DESCRIPTION;
pub use start::start;

use breakwater_aws::{OperationEntry, Protocol, Service, entry};
use breakwater_resources::resource_entry;
use errors::invalid_parameter;
use on_secret::On;

#[inline(never)]
pub fn service() -> &'static Service<Context> {
    &SERVICE
}

const SERVICE: Service<Context> = Service {
    name: "secretsmanager",
    global: false,
    target_prefix: "",
    model_namespace: "",
    protocol: Protocol::Model("secretsmanager"),
    operations: OPERATIONS,
    missing: &[],
};

const OPERATIONS: &[OperationEntry<Context>] = &[
    entry::<batch::BatchGetSecretValue>(),
    entry::<On<rotation::CancelRotateSecret>>(),
    // Replicas are refused, so there is none to overwrite.
    entry::<secrets::CreateSecret>().ignores(&["ForceOverwriteReplicaSecret"]),
    entry::<On<policies::DeleteResourcePolicy>>(),
    entry::<On<deletion::DeleteSecret>>(),
    entry::<On<secrets::DescribeSecret>>(),
    resource_entry::<passwords::GetRandomPassword>(),
    entry::<On<policies::GetResourcePolicy>>(),
    entry::<On<values::GetSecretValue>>(),
    entry::<On<stages::ListSecretVersionIds>>(),
    resource_entry::<list::ListSecrets>(),
    entry::<On<policies::PutResourcePolicy>>(),
    // A rotation function is authorized like any other caller, so its token grants nothing.
    entry::<On<values::PutSecretValue>>().ignores(&["RotationToken"]),
    entry::<On<deletion::RestoreSecret>>(),
    entry::<On<rotation::RotateSecret>>()
        .refuses(&["ExternalSecretRotationMetadata", "ExternalSecretRotationRoleArn"], invalid_parameter),
    entry::<On<tags::TagResource>>(),
    entry::<On<tags::UntagResource>>(),
    entry::<On<secrets::UpdateSecret>>(),
    entry::<On<stages::UpdateSecretVersionStage>>(),
    entry::<policies::ValidateResourcePolicy>(),
];
