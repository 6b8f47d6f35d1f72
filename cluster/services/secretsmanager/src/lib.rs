//! Secrets Manager: secrets in versions with staging labels, each value sealed under a KMS key.
//!
//! Start reading at [`on_secret`] and [`versions`].

mod access_keys;
mod batch;
mod context;
mod deletion;
mod functions;
mod logins;
mod managed;
mod on_secret;
mod passwords;
mod policies;
mod prelude;
mod record;
mod rotation;
mod rotator;
mod secrets;
mod shapes;
mod stages;
mod start;
mod steps;
mod tags;
mod values;
mod versions;

pub use context::Context;
pub use functions::Functions;
pub use logins::{Databases, Login};
pub use managed::Owned;
pub use start::start;

use breakwater_aws::{OperationEntry, Protocol, Service, entry};
use on_secret::On;

pub static SERVICE: Service<Context> = Service {
    name: "secretsmanager",
    global: false,
    target_prefix: "",
    model_namespace: "",
    protocol: Protocol::Model("secretsmanager"),
    operations: OPERATIONS,
    missing: &[],
};

static OPERATIONS: &[OperationEntry<Context>] = &[
    entry::<batch::BatchGetSecretValue>(),
    entry::<On<rotation::CancelRotateSecret>>(),
    entry::<secrets::CreateSecret>(),
    entry::<On<policies::DeleteResourcePolicy>>(),
    entry::<On<deletion::DeleteSecret>>(),
    entry::<On<secrets::DescribeSecret>>(),
    entry::<passwords::GetRandomPassword>(),
    entry::<On<policies::GetResourcePolicy>>(),
    entry::<On<values::GetSecretValue>>(),
    entry::<On<stages::ListSecretVersionIds>>(),
    entry::<secrets::ListSecrets>(),
    entry::<On<policies::PutResourcePolicy>>(),
    entry::<On<values::PutSecretValue>>(),
    entry::<On<deletion::RestoreSecret>>(),
    entry::<On<rotation::RotateSecret>>(),
    entry::<On<tags::TagResource>>(),
    entry::<On<tags::UntagResource>>(),
    entry::<On<secrets::UpdateSecret>>(),
    entry::<On<stages::UpdateSecretVersionStage>>(),
    entry::<policies::ValidateResourcePolicy>(),
];
