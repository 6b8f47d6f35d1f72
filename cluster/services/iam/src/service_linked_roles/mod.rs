//! Service-linked roles. The service defines their trust policy and permissions, which users cannot change.

mod create_service_linked_role;
mod delete_service_linked_role;
mod get_service_linked_role_deletion_status;
mod services;
mod task;

pub use create_service_linked_role::CreateServiceLinkedRole;
pub use delete_service_linked_role::DeleteServiceLinkedRole;
pub use get_service_linked_role_deletion_status::GetServiceLinkedRoleDeletionStatus;

use super::prelude::*;

/// The path prefix of all service-linked roles.
pub const PATH: &str = "/aws-service-role/";

/// Rejects a change to a service-linked role.
pub fn protect(role: &Role) -> Result<(), AwsError> {
    if !role.path.starts_with(PATH) {
        return Ok(());
    }
    let message = format!(
        "Cannot perform the operation on the protected role '{}' - this role is only modifiable by AWS",
        role.name
    );
    Err(AwsError::new("UnmodifiableEntity", 400, message))
}

/// Rejects attaching a service-linked role's policy to anything else.
pub fn check_attachable(arn: &str) -> Result<(), AwsError> {
    if !arn.starts_with("arn:aws:iam::aws:policy/aws-service-role/") {
        return Ok(());
    }
    Err(AwsError::new("PolicyNotAttachable", 400, "Cannot attach a Service Role Policy to a Customer Role."))
}
